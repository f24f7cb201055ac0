//! Certificates and keys from PEM files, and settings of TLS made of them. `ring` does the
//! cryptography, and the `p521` crate that one curve. No sockets here.
//!
//! ```no_run
//! # fn example() -> Result<(), isopod_tls::TlsError> {
//! let mut roots = isopod_tls::system_roots();
//! isopod_tls::add_authorities(&mut roots, "ca.crt".as_ref())?;
//! let client = isopod_tls::client(roots, None)?;
//! # Ok(())
//! # }
//! ```

mod ca_leaf;
mod checked;
mod files;
mod followed;
mod own_authority;
mod p521;
mod pem;
mod policy;
mod settings;
mod version1;

use std::io;
use std::path::PathBuf;

pub use checked::CheckedCertificate;
pub use files::{SERVER_DIRECTORY, SideFiles};
pub use followed::Followed;
pub use pem::{Identity, add_authorities, read_certificates, read_identity, read_revocations};
pub use policy::{Policy, Version, common_name};
pub use settings::{
    ClientAuthorities, client, client_of_any, client_of_any_with, client_verifier, client_with,
    provider, server, server_with, system_roots, trusting,
};

/// Why certificates, keys or settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The file cannot be read.
    #[error("{}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The file does not hold what it should.
    #[error("{}: {reason}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// The fault, and the expected input.
        reason: String,
    },
    /// The parts do not make settings: a key of another certificate, for example.
    #[error("TLS settings")]
    Settings(#[source] Box<dyn std::error::Error + Send + Sync>),
}
