//! A remote shell or command on this process's standard streams.

use std::io::{self, Read, Write};

use russh::ChannelWriteHalf;
use russh::client::Msg;
use rustix::termios::{self, OptionalActions, Termios};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::session::{Until, receive};
use crate::{Error, Session, Stream};

/// Restores the terminal's settings when dropped.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> Option<Self> {
        let saved = termios::tcgetattr(io::stdin()).ok()?;
        let mut raw = saved.clone();
        raw.make_raw();
        termios::tcsetattr(io::stdin(), OptionalActions::Drain, &raw).ok()?;
        Some(Self(saved))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // This fails if the terminal is gone, and then nothing needs restoring.
        termios::tcsetattr(io::stdin(), OptionalActions::Drain, &self.0).ok();
    }
}

impl Session {
    /// Runs a command, or the login shell, on this process's standard streams, and returns its
    /// exit status. A thread keeps reading standard input afterwards, so this is a program's last act.
    pub fn interactive(&self, command: Option<&str>, has_terminal: bool) -> Result<u32, Error> {
        self.runtime.block_on(async {
            let (mut reader, writer) = self.open_channel().await?.split();
            let _raw = has_terminal.then(RawMode::enter);
            if has_terminal {
                let (name, (columns, rows)) = (std::env::var("TERM"), size());
                let name = name.as_deref().unwrap_or("xterm");
                writer.request_pty(false, name, columns, rows, 0, 0, &[]).await?;
            }
            match command {
                Some(command) => writer.exec(true, command).await?,
                None => writer.request_shell(true).await?,
            }
            let mut print = |stream, bytes: &[u8]| {
                let out: &mut dyn Write =
                    if stream == Stream::Stdout { &mut io::stdout() } else { &mut io::stderr() };
                // The session goes on even if local output is closed.
                out.write_all(bytes).and_then(|()| out.flush()).ok();
            };
            tokio::select! {
                status = receive(&mut reader, Until::Closed, &mut print) => status,
                never = forward(&writer, signal(SignalKind::window_change())?) => match never {},
            }
        })
    }
}

/// Sends standard input and the terminal's size.
async fn forward(writer: &ChannelWriteHalf<Msg>, mut resized: Signal) -> std::convert::Infallible {
    let (sender, mut chunks) = mpsc::channel(4);
    std::thread::spawn(move || {
        let mut chunk = [0; 16 << 10];
        while let Ok(length @ 1..) = io::stdin().read(&mut chunk)
            && sender.blocking_send(chunk[..length].to_vec()).is_ok()
        {}
    });
    let mut is_open = true;
    loop {
        // The receiving side reports a channel that has closed.
        _ = tokio::select! {
            chunk = chunks.recv(), if is_open => match chunk {
                Some(chunk) => writer.data_bytes(chunk).await,
                None => {
                    is_open = false;
                    writer.eof().await
                }
            },
            _ = resized.recv() => {
                let (columns, rows) = size();
                writer.window_change(columns, rows, 0, 0).await
            }
        };
    }
}

fn size() -> (u32, u32) {
    termios::tcgetwinsize(io::stdin())
        .map_or((80, 24), |size| (size.ws_col.into(), size.ws_row.into()))
}
