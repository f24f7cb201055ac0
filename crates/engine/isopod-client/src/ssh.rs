//! Engines behind `ssh://`. The user's own `ssh`, with its configuration, keys and agent, runs
//! `system dial-stdio` on the server, and its standard streams are the connection.

use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::process::{Child, Command};
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

use crate::multiplex::Multiplexer;

pub(crate) const SCHEME: &str = "ssh://";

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
        let mut connection = destination.connect(&destination.dial_script())?;
        connection.login = Some(turn);
        Ok(connection)
    }
}

/// The parts of `ssh://[USER@]HOST[:PORT][/SOCKET]`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Destination<'a> {
    user: Option<&'a str>,
    host: &'a str,
    port: Option<u16>,
    socket: Option<&'a str>,
}

impl<'a> Destination<'a> {
    /// Parses what follows the scheme. The error says what was expected.
    pub(crate) fn parse(text: &'a str) -> Result<Self, &'static str> {
        if text.contains(['?', '#']) {
            return Err("expected ssh://[USER@]HOST[:PORT][/SOCKET] without a query or fragment");
        }
        let (authority, path) = text.split_at(text.find('/').unwrap_or(text.len()));
        // The path passes through the server's shell.
        if !path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+@:=,".contains(c)) {
            return Err("expected a socket path without blanks or shell characters");
        }

        let (user, address) = match authority.rsplit_once('@') {
            Some((user, address)) => (Some(user), address),
            None => (None, authority),
        };
        if user.is_some_and(|user| user.contains(':')) {
            return Err("a password in the URL is not supported: use a key or an agent");
        }

        let (host, port) = match address.rsplit_once(':') {
            // The colons of an IPv6 address without a port.
            Some((_, rest)) if rest.ends_with(']') => (address, None),
            Some((host, port)) => (host, Some(port)),
            None => (address, None),
        };
        let port = port.map(str::parse).transpose();
        let port = port.map_err(|_| "expected a port from 0 to 65535 after the colon")?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() || host.starts_with('-') {
            return Err("expected a host name after ssh://");
        }

        // A ProxyCommand or `Match exec` in ssh's configuration puts both into a shell command, and
        // OpenSSH checks them itself only since 9.6 (CVE-2023-51385).
        let is_plain =
            |text: &str| text.chars().all(|c| c.is_alphanumeric() || "._-+@:%".contains(c));
        // The accounts of a Windows domain are written `DOMAIN\user`.
        let is_user = |user: &str| !user.ends_with('\\') && user.splitn(2, '\\').all(is_plain);
        if !is_plain(host) || !user.is_none_or(is_user) {
            return Err("expected a user and a host name without blanks or shell characters");
        }

        let user = user.filter(|user| !user.is_empty());
        Ok(Self { user, host, port, socket: Some(path).filter(|path| path.len() > 1) })
    }

    pub(crate) fn host(&self) -> &'a str {
        self.host
    }

    /// Returns the script that connects its standard streams to the server's engine.
    pub(crate) fn dial_script(&self) -> String {
        let host = self.socket.map(|path| format!("--host unix://{path} ")).unwrap_or_default();
        let dial = format!("{host}system dial-stdio");
        format!("command -v isopod >/dev/null && exec isopod {dial}; exec docker {dial}")
    }

    /// Returns the arguments of `ssh` for a script, which has no single quote.
    pub(crate) fn arguments(&self, options: &[&str], script: &str) -> Vec<String> {
        let mut words = Vec::new();
        if let Some(user) = self.user {
            words.extend(["-l".to_owned(), user.to_owned()]);
        }
        if let Some(port) = self.port {
            words.extend(["-p".to_owned(), port.to_string()]);
        }
        // Without this, a client whose link has died waits for the server for ever.
        words.extend(["-o", "ServerAliveInterval=30"].map(str::to_owned));
        words.extend(["-o", "ConnectTimeout=30"].map(str::to_owned));
        words.extend(options.iter().copied().chain(["--", self.host]).map(str::to_owned));

        // The login shell need not be a POSIX shell.
        words.push(format!("sh -c '{script}'"));
        words
    }

    /// Starts `ssh`. Its messages, such as a refused key, go to our standard error.
    pub(crate) fn connect(&self, script: &str) -> io::Result<Connection> {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        let stream = UnixStream::from_std(ours)?;

        // ssh stays in the terminal's process group, so that it can ask for a passphrase. It must
        // outlive Ctrl+C, which `run` and `up` pass on to containers over this connection.
        let child = Command::new("/bin/sh")
            .args(["-c", r#"trap '' INT; exec ssh "$@""#, "isopod"])
            .args(self.arguments(&["-T"], script))
            .stdin(OwnedFd::from(theirs.try_clone()?))
            .stdout(OwnedFd::from(theirs))
            .spawn()?;
        Ok(Connection { stream, child, login: None })
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn command_line(text: &str) -> Result<String, &'static str> {
        let destination = Destination::parse(text)?;
        Ok(destination.arguments(&["-T"], &destination.dial_script()).join(" "))
    }

    #[test]
    fn urls_become_arguments() {
        for (text, expected) in [
            ("box", "-o ConnectTimeout=30 -T -- box sh -c"),
            ("box/", "exec isopod system dial-stdio; exec docker system dial-stdio"),
            ("me@box:2222", "-l me -p 2222 -o"),
            (
                "me@corp@[::1]",
                "-l me@corp -o ServerAliveInterval=30 -o ConnectTimeout=30 -T -- ::1 ",
            ),
            (r"corp\me@box", r"-l corp\me -o"),
            ("[::1]:22", "-p 22 -o ServerAliveInterval=30 -o ConnectTimeout=30 -T -- ::1 "),
            ("box/run/a.sock", "exec isopod --host unix:///run/a.sock system dial-stdio"),
        ] {
            let line = command_line(text).expect(text);
            assert!(line.contains(expected), "{text}: {line}");
        }
    }

    #[test]
    fn malformed_urls_are_refused() {
        for text in [
            "",
            "me@",
            "me:secret@box",
            "box:ssh",
            "-v",
            "box?a=b",
            "box/a b",
            "box/a'b",
            "a`b`",
            "$(a)@box",
            r"me\@box",
        ] {
            assert!(command_line(text).is_err(), "{text}");
        }
    }
}
