//! Names to addresses: `/etc/hosts`, then the servers of `/etc/resolv.conf` (RFC 1035).
//!
//! In Rust since a static glibc binary cannot load the modules that `getaddrinfo` needs. No cache.
//! A caller with its own event loop takes [`Query`], [`addresses`] and [`Settings`] alone.
//!
//! ```
//! let addresses = isopod_dns::lookup("127.0.0.1")?;
//! assert!(addresses[0].is_loopback());
//! # Ok::<(), isopod_dns::Failure>(())
//! ```

mod client;
mod files;
mod message;

pub use client::{ask, lookup, lookup_with_port, name_of, services};
pub use files::{Settings, known_address, known_name, name_server};
pub use message::{Answer, Data, Query, Record, Records, addresses, kinds, reverse_name};

/// How many addresses of a name are kept.
pub const MAX_ADDRESSES: usize = 16;
/// How many places of a service are kept.
pub const MAX_SERVICES: usize = 64;
/// Room for an answer by UDP.
pub const MAX_UDP_BYTES: usize = 4096;

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The name does not exist, or has no such records.
    #[error("no such host")]
    NoSuchHost,
    /// The server cannot or will not answer, or answers nonsense.
    #[error("server misbehaving")]
    ServerFailed,
    /// Nobody answered in time.
    #[error("i/o timeout")]
    Timeout,
    /// The network failed.
    #[error("{0}")]
    Io(String),
    /// The name cannot be asked for.
    #[error("not a host name")]
    Malformed,
}
