//! Where the engine listens.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use isopod_base::user_places;

use crate::error::ClientError;
use crate::{Transport, ssh};

/// The socket of the system's engine.
pub const SYSTEM_SOCKET: &str = "/run/isopod.sock";

/// The default port of an engine without TLS.
pub const PLAIN_PORT: u16 = 2375;

/// The default port of an engine with TLS.
pub const TLS_PORT: u16 = 2376;

/// An address of the engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Endpoint {
    /// A unix socket.
    Unix(PathBuf),
    /// Another machine: `host:port`, where TLS is the client's choice, or a whole `ssh://` URL.
    Tcp(String),
}

impl Endpoint {
    /// Reads `unix:///path`, `tcp://host:port`, `ssh://user@host`, or an absolute path. TCP without
    /// a port uses `default_port`, which is [`PLAIN_PORT`] or [`TLS_PORT`] by custom.
    pub fn parse(text: &str, default_port: u16) -> Result<Self, ClientError> {
        let text = text.trim();
        let bad = |reason| ClientError::Host { host: without_password(text), reason };
        if let Some(path) = text.strip_prefix("unix://") {
            if path.is_empty() {
                return Err(bad("expected a path after unix://"));
            }
            return Ok(Self::Unix(path.into()));
        }
        if let Some(address) = text.strip_prefix("tcp://").or(text.strip_prefix("http://")) {
            let address = address.trim_end_matches('/');
            let (host, port) = match address.rsplit_once(':') {
                // The colons of an IPv6 address without a port.
                Some((_, rest)) if rest.ends_with(']') => (address, None),
                Some((host, port)) => (host, Some(port)),
                None => (address, None),
            };
            let host = if host.is_empty() { "127.0.0.1" } else { host };
            let port = port.map_or(Ok(default_port), str::parse);
            let port = port.map_err(|_| bad("expected a port from 0 to 65535 after the colon"))?;
            return Ok(Self::Tcp(format!("{host}:{port}")));
        }
        if let Some(destination) = text.strip_prefix(ssh::SCHEME) {
            ssh::Destination::parse(destination).map_err(bad)?;
            return Ok(Self::Tcp(text.to_owned()));
        }
        if text.starts_with('/') {
            return Ok(Self::Unix(text.into()));
        }
        Err(bad("expected unix:///PATH, tcp://HOST:PORT or ssh://USER@HOST"))
    }

    /// Reports whether the engine is reached through SSH.
    pub fn is_ssh(&self) -> bool {
        matches!(self, Self::Tcp(address) if address.starts_with(ssh::SCHEME))
    }

    /// Returns the host of an `ssh://` URL.
    pub fn ssh_host(&self) -> Option<&str> {
        Some(self.ssh_destination()?.host())
    }

    /// Runs a shell script without single quotes on the machine of an `ssh://` URL. Returns its
    /// standard input and output. The script is a constant, so its quotes are not checked here.
    pub fn run_over_ssh(&self, script: &'static str) -> io::Result<Box<dyn Transport>> {
        let destination = self.ssh_destination().ok_or(io::ErrorKind::InvalidInput)?;
        Ok(Box::new(ssh::connect(&destination, script)?))
    }

    /// Returns the `ssh` command, with further options, that runs a script without single quotes.
    pub fn ssh_command(&self, options: &[&str], script: &str) -> io::Result<std::process::Command> {
        if script.contains('\'') {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let destination = self.ssh_destination().ok_or(io::ErrorKind::InvalidInput)?;
        let mut command = std::process::Command::new("ssh");
        command.args(destination.arguments(options, script));
        Ok(command)
    }

    fn ssh_destination(&self) -> Option<ssh::Destination<'_>> {
        let Self::Tcp(address) = self else { return None };
        ssh::Destination::parse(address.strip_prefix(ssh::SCHEME)?).ok()
    }

    /// Returns the default socket: `/run/isopod.sock` for root, and
    /// `$XDG_RUNTIME_DIR/isopod.sock` for others. A user who has no engine of her own and may use
    /// the system's, as the group `docker` may, gets that.
    pub fn default_socket() -> Self {
        if rustix::process::geteuid().is_root() {
            return Self::Unix(SYSTEM_SOCKET.into());
        }

        let own_socket = user_places::runtime_directory().join("isopod.sock");
        let own_data = std::env::var_os("ISOPOD_DATA_ROOT").filter(|path| !path.is_empty());
        // A socket or data root that this user cannot even examine is no engine that she can use.
        let has_own_engine = own_socket.exists()
            || own_data.is_some()
            || user_places::data_directory().is_some_and(|data| is_data_root(&data.join("isopod")));

        if !has_own_engine && UnixStream::connect(SYSTEM_SOCKET).is_ok() {
            return Self::Unix(SYSTEM_SOCKET.into());
        }
        Self::Unix(own_socket)
    }
}

/// Reports whether an engine has used a directory. Other parts, such as devbox, keep files there too.
fn is_data_root(directory: &Path) -> bool {
    ["journal", "containers"].iter().any(|name| directory.join(name).exists())
}

/// Hides the password of a URL, for an error message.
fn without_password(url: &str) -> String {
    let hidden = || {
        let (scheme, rest) = url.split_once("://")?;
        let (credentials, host) = rest.rsplit_once('@')?;
        let (user, _) = credentials.split_once(':')?;
        Some(format!("{scheme}://{user}:xxxxx@{host}"))
    };
    hidden().unwrap_or_else(|| url.to_owned())
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp(url) if self.is_ssh() => f.write_str(url),
            Self::Tcp(address) => write!(f, "tcp://{address}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_hides_the_password() {
        let error = Endpoint::parse("ssh://me:secret@box", PLAIN_PORT).expect_err("it is refused");
        assert!(error.to_string().contains("ssh://me:xxxxx@box"), "{error}");
    }

    #[test]
    fn the_files_of_other_parts_make_no_engine() -> std::io::Result<()> {
        let directory = tempfile::tempdir()?;
        std::fs::create_dir(directory.path().join("devbox"))?;
        assert!(!is_data_root(directory.path()));

        std::fs::create_dir(directory.path().join("containers"))?;
        assert!(is_data_root(directory.path()));
        Ok(())
    }

    #[test]
    fn forms() {
        let parse =
            |text| Endpoint::parse(text, PLAIN_PORT).map(|endpoint| endpoint.to_string()).ok();
        for (text, endpoint) in [
            ("unix:///run/x.sock", Some("unix:///run/x.sock")),
            ("/run/x.sock", Some("unix:///run/x.sock")),
            ("tcp://:2375", Some("tcp://127.0.0.1:2375")),
            ("tcp://box", Some("tcp://box:2375")),
            ("tcp://[::1]:99", Some("tcp://[::1]:99")),
            ("tcp://[::1]", Some("tcp://[::1]:2375")),
            ("unix://", None),
            ("ssh://me@box:22", Some("ssh://me@box:22")),
            ("ssh://", None),
            ("tcp://box:http", None),
        ] {
            assert_eq!(parse(text).as_deref(), endpoint, "{text}");
        }
    }
}
