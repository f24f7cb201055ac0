//! Joining machines to a cluster: tokens, enrollment and the Raft group of its servers.
//!
//! [`Enrollment`] adds the routes to an API server, [`Joiner`] calls them, and [`Member`] is a
//! server's place in the Raft group. This crate reads no flags and starts no process.
//!
//! ```
//! let token: isopod_kube_join::Token = "a shared secret".parse()?;
//! let printed = token.pinned_to("-----BEGIN CERTIFICATE-----", "server").to_string();
//! assert!(printed.starts_with("K10") && printed.ends_with("::server:a shared secret"));
//! # Ok::<(), isopod_kube_join::JoinError>(())
//! ```

mod address;
pub mod ca;
mod enrollment;
mod joiner;
mod member;
mod nodes;
mod plaintext;
mod protocol;
pub mod state;
mod token;
mod token_records;

pub use address::choose_address;
pub use enrollment::{Enrollment, EnrollmentOptions};
pub use joiner::wait_for_other_trust;
pub use joiner::{Cluster, Joiner, wait_for_servers};
pub use member::{Member, MemberOptions, PeerPort, RaftTiming};
pub use plaintext::{PodNetwork, is_public};
pub use protocol::{
    NewToken, NodeCertificates, NodeGrant, NodeRequest, Role, ServerGrant, ServerRequest, Settings,
};
pub use token::Token;
pub use token_records::stored_ca;

/// The name that only the certificates of API servers have. isopod's own clients verify it in
/// place of the URL's host, so a node's serving certificate can never pass for a server's.
pub const SERVER_NAME: &str = "kubernetes";

/// The files that all servers share, relative to the server's directory.
pub const SHARED_FILES: &[&str] = &[
    "agent-token",
    "token",
    "cred/encryption.key",
    "pki/service-account.key",
    "pki/front-proxy/ca.key",
    "pki/front-proxy/ca.crt",
    PEER_CA_KEY,
    PEER_CA,
    CA_KEY,
    CA,
];

/// The shared files that exist only during or after a rotation of the CA.
const ROTATION_FILES: &[&str] = &[RETIRED_CAS, NEXT_CA_KEY, NEXT_CA];

/// The files of rotations, which may be absent, followed by [`SHARED_FILES`].
pub const ALL_SHARED_FILES: &[&str] = &{
    let mut all = [""; ROTATION_FILES.len() + SHARED_FILES.len()];
    let (optional, required) = all.split_at_mut(ROTATION_FILES.len());
    optional.copy_from_slice(ROTATION_FILES);
    required.copy_from_slice(SHARED_FILES);
    all
};

/// The cluster's CA certificate, relative to the server's directory.
pub const CA: &str = "pki/ca.crt";
const CA_KEY: &str = "pki/ca.key";
const NEXT_CA: &str = "pki/next-ca.crt";
const NEXT_CA_KEY: &str = "pki/next-ca.key";
/// The hashes of the CAs that rotations have replaced, one a line.
const RETIRED_CAS: &str = "pki/retired-cas.sha256";
const PEER_CA: &str = "pki/peer/ca.crt";
const PEER_CA_KEY: &str = "pki/peer/ca.key";

/// A failure to join a cluster, or to take part in it.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The token is not well formed.
    #[error("the token is not valid: {0}")]
    Token(&'static str),
    /// The machine cannot join, for a reason that another attempt would not change.
    #[error("{0}")]
    Refused(String),
    /// The server cannot be reached, or cannot answer yet.
    #[error("{0}")]
    Unavailable(String),
    /// The peer port is not free.
    #[error("cannot listen for other servers on {address}; free the port or set --peer-port")]
    Listen {
        /// The address.
        address: std::net::SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// A file cannot be read.
    #[error(transparent)]
    File(#[from] isopod_base::files::FileError),
    /// A CA cannot be used.
    #[error(transparent)]
    Certificate(#[from] isopod_certificates::CertificateError),
    /// The peer certificate cannot be used.
    #[error(transparent)]
    Tls(#[from] isopod_tls::TlsError),
    /// The store does not open.
    #[error("cannot open the store")]
    Open(#[from] isopod_store::OpenError),
    /// This server's member has stopped.
    #[error("the store failed")]
    Store(#[source] isopod_store::StoreError),
    /// This server was removed from the Raft group.
    #[error(
        "this server was removed from the cluster; to join again, delete {} and start it with \
         --server and --token",
        .0.display()
    )]
    Removed(std::path::PathBuf),
}

type Result<T> = std::result::Result<T, JoinError>;

fn read_file(path: &std::path::Path) -> Result<Vec<u8>> {
    Ok(std::fs::read(path).map_err(isopod_base::files::FileError::at("read", path))?)
}

fn sha256_hex(bytes: impl AsRef<[u8]>) -> String {
    isopod_base::Digest::sha256(bytes.as_ref()).hex().to_owned()
}
