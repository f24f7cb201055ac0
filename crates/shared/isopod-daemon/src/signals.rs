//! The signals that stop a daemon or make it reload. These functions need a tokio runtime.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

/// The signal that asked for the shutdown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// SIGTERM.
    Terminated,
    /// SIGINT.
    Interrupt,
}

impl Stop {
    /// Returns the name as Go prints it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Terminated => "terminated",
            Self::Interrupt => "interrupt",
        }
    }
}

/// Installs the handlers now, and returns a future that is ready at the first SIGTERM or SIGINT.
/// A second one ends the process at once with status 1.
pub fn stop() -> io::Result<impl Future<Output = Stop> + Send + use<>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let (first, stopped) = oneshot::channel();
    tokio::spawn(async move {
        let mut next = async || {
            tokio::select! {
                _ = terminate.recv() => Stop::Terminated,
                _ = interrupt.recv() => Stop::Interrupt,
            }
        };
        // The daemon may have stopped waiting for a signal.
        let _ = first.send(next().await);
        next().await;
        std::process::exit(1);
    });
    // The sender is dropped only with the runtime.
    Ok(async move { stopped.await.unwrap_or(Stop::Terminated) })
}

/// Sends a message for each SIGHUP. Signals that arrive while the channel is full are merged.
pub fn forward_hangups(hangups: mpsc::Sender<()>) -> io::Result<()> {
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            // A full channel already asks for a reload.
            let _ = hangups.try_send(());
        }
    });
    Ok(())
}

/// Keeps SIGQUIT from ending the process. Unlike `SIG_IGN`, child processes do not inherit this.
pub fn ignore_quit() -> io::Result<()> {
    // tokio never removes a handler that it has installed.
    signal(SignalKind::quit()).map(drop)
}
