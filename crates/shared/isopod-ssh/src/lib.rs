//! An SSH client: commands, terminals and file copies. Its calls block.
//!
//! ```no_run
//! use isopod_ssh::{Session, Target};
//!
//! let key = std::fs::read_to_string("id_ed25519")?;
//! let target = Target { private_keys: vec![key], ..Target::new("127.0.0.1", 2222, "vagrant") };
//! let session = Session::connect(&target)?;
//! session.write_file("greeting", &mut &b"hello"[..])?;
//! assert_eq!(session.output("cat greeting")?.stdout, b"hello");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod agent;
mod connect;
mod files;
mod keys;
mod proxy;
mod session;
mod terminal;

pub use connect::{ConnectOptions, Target};
pub use files::{quote, quote_path};
pub use keys::KeyPair;
pub use proxy::Proxy;
pub use session::{Output, Session, Stream, Terminal};

/// A failure of a connection or a command.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No SSH server answers, or not yet.
    #[error("cannot connect to {address}: {cause}")]
    Connect {
        /// The host and port.
        address: String,
        /// The cause.
        cause: String,
    },
    /// The server's key is not the expected one.
    #[error("host key mismatch for {0}")]
    HostKey(String),
    /// The server accepted none of this user's credentials.
    #[error("the server accepted no key or password for the user {0}")]
    Authentication(String),
    /// A key or certificate cannot be parsed.
    #[error("invalid {what}: {cause}")]
    Key {
        /// Which one.
        what: &'static str,
        /// The cause.
        cause: String,
    },
    /// The connection ended before the command did.
    #[error("the connection closed before the command reported its exit status")]
    Closed,
    /// A file copy failed on the remote side.
    #[error("cannot write {path} on the remote host: {cause}")]
    Remote {
        /// The remote path.
        path: String,
        /// The remote error output.
        cause: String,
    },
    /// A local file cannot be read.
    #[error("cannot read {}: {cause}", path.display())]
    Local {
        /// The local path.
        path: std::path::PathBuf,
        /// The cause.
        cause: std::io::Error,
    },
    /// The protocol failed.
    #[error(transparent)]
    Protocol(#[from] russh::Error),
    /// A local stream failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl Error {
    /// Returns whether a machine that is still booting could cause this.
    pub fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Connect { .. } | Self::Authentication(_) | Self::Closed | Self::Protocol(_)
        )
    }

    fn key<E: std::fmt::Display>(what: &'static str) -> impl Fn(E) -> Self {
        move |cause| Self::Key { what, cause: cause.to_string() }
    }
}
