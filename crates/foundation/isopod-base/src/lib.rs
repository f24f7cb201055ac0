//! Vocabulary shared by every crate: digests, identifiers, units, error chains, backoff,
//! encodings, paths, wildcards, networks, times, names of signals, users' directories, the program's
//! version, and files that survive a crash.
//!
//! This crate knows nothing of containers, images or protocols, and does no IO but
//! [`files`], [`stored`], [`text::read`], a look at [`user_places`] and the random bytes of [`id`].
//!
//! ```
//! let digest = isopod_base::Digest::sha256(b"hello");
//! assert!(digest.to_string().starts_with("sha256:2cf24dba"));
//! ```

mod backoff;
mod chain;
mod cidr;
mod digest;
pub mod files;
pub mod hex;
pub mod id;
mod lock;
pub mod path;
pub mod percent;
mod quote;
pub mod signals;
pub mod ssh;
pub mod stored;
pub mod text;
pub mod times;
pub mod ulimit;
pub mod units;
#[cfg(unix)]
pub mod user_places;
pub mod uuid;
pub mod varint;
pub mod version;
pub mod wildcard;

pub use backoff::Backoff;
pub use chain::{Chain, chain};
pub use cidr::{Cidr, InvalidCidr};
pub use digest::{Algorithm, Digest, Hasher, InvalidDigest};
pub use lock::lock;
pub use quote::go_quote;
