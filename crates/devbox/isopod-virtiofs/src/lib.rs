//! A virtiofs server that needs no privileges.
//!
//! It shares one directory with one QEMU over vhost-user. Files belong to the serving user on the
//! host, and all appear to belong to one [`Owner`] in the guest. Nothing is cached, so both sides
//! see each other's changes at once.
//!
//! ```no_run
//! let listener = std::os::unix::net::UnixListener::bind("share.socket")?;
//! let options = isopod_virtiofs::MountOptions::default;
//! isopod_virtiofs::serve(listener.accept()?.0, "project".as_ref(), &options)?;
//! # Ok::<(), std::io::Error>(())
//! ```

mod fuse;
mod queue;
mod vhost;
mod wire;

pub use fuse::{MountOptions, Owner};
pub use vhost::serve;
