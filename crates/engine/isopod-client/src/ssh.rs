//! Engines behind `ssh://`. The user's own `ssh`, with its configuration, keys and agent, runs
//! `system dial-stdio` on the server, and its standard streams are the connection.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::process::{Child, Command};
use std::sync::Arc;
use std::task::{Context, Poll};

pub(crate) use isopod_base::ssh::{Destination, SCHEME};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use crate::multiplex::Multiplexer;

/// The logins that may be under way at once. sshd drops new ones from ten on (`MaxStartups`), and
/// other clients count too.
const LOGINS_MAX: usize = 4;

/// A client's logins to its server.
pub(crate) struct Logins {
    /// It is locked during the first login, for which all other requests wait.
    pub(crate) sharing: Mutex<Sharing>,
    under_way: Arc<Semaphore>,
}

/// The server's ability to carry all connections over one login.
pub(crate) enum Sharing {
    Unknown,
    Unsupported,
    Open(Multiplexer),
}

impl Default for Logins {
    fn default() -> Self {
        Self { sharing: Mutex::new(Sharing::Unknown), under_way: Semaphore::new(LOGINS_MAX).into() }
    }
}

impl Logins {
    /// Logs in, and connects to the server's engine.
    pub(crate) async fn dial(&self, destination: &Destination<'_>) -> io::Result<Connection> {
        let turn = Arc::clone(&self.under_way).acquire_owned().await.map_err(io::Error::other)?;
        let mut connection = connect(destination, &destination.dial_script())?;
        connection.login = Some(turn);
        Ok(connection)
    }
}

/// Starts `ssh`. Its messages, such as a refused key, go to our standard error.
pub(crate) fn connect(destination: &Destination<'_>, script: &str) -> io::Result<Connection> {
    let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
    ours.set_nonblocking(true)?;
    let stream = UnixStream::from_std(ours)?;

    // ssh stays in the terminal's process group, so that it can ask for a passphrase. It must
    // outlive Ctrl+C, which `run` and `up` pass on to containers over this connection.
    let child = Command::new("/bin/sh")
        .args(["-c", r#"trap '' INT; exec ssh "$@""#, "isopod"])
        .args(destination.arguments(&["-T"], script))
        .stdin(OwnedFd::from(theirs.try_clone()?))
        .stdout(OwnedFd::from(theirs))
        .spawn()?;
    Ok(Connection { stream, child, login: None })
}

/// The standard streams of an `ssh` process, which ends when this is dropped.
pub(crate) struct Connection {
    stream: UnixStream,
    child: Child,
    /// Held until the server's first bytes show that the login is over.
    login: Option<OwnedSemaphorePermit>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        // Either fails only if the process has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = std::task::ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        self.login = None;
        Poll::Ready(read)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
