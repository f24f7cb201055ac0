//! How members of a store reach each other: long-lived connections, with TLS or without.
//!
//! Each member connects to every other one and says on that connection what it has to say; what
//! the other says comes on the connection that the other made. `DESIGN.md` draws the bytes. What a
//! message means is [`isopod_store`]'s affair; here it is a string of bytes with a checksum.
//!
//! [`Peers`] is made first and given to the store as its network; then it is given the store and
//! where to listen.

mod accept;
mod address;
mod connection;
mod join;
mod link;
mod peers;
mod san;
mod snapshot;
mod tls;

use std::io;

pub use address::{Address, NotAnAddress};
pub use join::{JoinError, find_cluster};
pub use peers::Peers;
pub use tls::{PeerTls, TlsFiles, TlsOptions};

/// An error communicating with a member.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The connection failed.
    #[error("connection")]
    Io(#[from] io::Error),
    /// Certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] isopod_tls::TlsError),
    /// The other one refuses.
    #[error("{0}")]
    Refused(Refusal),
    /// The peer sent something that this version's protocol does not have.
    #[error("the other side does not speak this protocol: {0}")]
    Protocol(&'static str),
    /// A connecting peer has the certificate of another machine.
    #[error("the peer's certificate is not for its address")]
    WrongAddress,
    /// It took too long.
    #[error("no answer in time")]
    Timeout,
}

/// A member's reason for refusing a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// It belongs to another cluster.
    OtherCluster,
    /// It is not the member that was asked for.
    OtherMember,
    /// The caller was removed from the cluster.
    Removed,
    /// It is taking another state, or cannot take this one.
    Busy,
    /// It does not serve yet.
    Starting,
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::OtherCluster => "cluster ID mismatch",
            Self::OtherMember => "another member serves at this address",
            Self::Removed => "the member has been permanently removed from the cluster",
            Self::Busy => "the member cannot receive a snapshot now",
            Self::Starting => "the member is starting",
        })
    }
}
