//! Extracts archive entries below a root that no path leads out of, and packs file trees.
//!
//! The unit is one [`Entry`] with a [`Source`] of its data, so that tar, cpio, zip and apk can all
//! feed the [`Extractor`]; a [`Policy`] holds the choices in which those programs differ. The
//! [`Packer`] goes the other way. This crate is synchronous and knows no compression.
//!
//! ```
//! use isopod_archive::{Entry, Extractor, Kind, Policy, Resolve, Root, path};
//!
//! let directory = tempfile::tempdir()?;
//! let root = Root::new(std::fs::File::open(directory.path())?.into(), Resolve::InRoot);
//! let mut extractor = Extractor::new(root, Policy::default());
//! let name = path::clean(b"./etc/motd").expect("stays below the root");
//! extractor.entry(&Entry::plain(&name, Kind::File, 0o644), &mut &b"hello"[..])?;
//! assert!(extractor.finish().is_empty());
//! assert_eq!(std::fs::read(directory.path().join("etc/motd"))?, b"hello");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod attributes;
mod error;
mod extract;
mod pack;
pub mod path;
mod policy;
mod root;
mod source;
#[cfg(test)]
mod tests;
pub mod xattr;

pub use error::{Action, Error};
pub use extract::{Extractor, is_mount_point};
pub use isopod_tar::{Entry, Kind};
pub use pack::{
    PackOptions, PackXattrs, Packer, Visitor, WHITEOUT_OPAQUE, WHITEOUT_PREFIX, list, tar_visitor,
};
pub use policy::{Existing, Owner, Parents, Policy, TypeConflict};
pub use root::{Resolve, Root};
pub use source::{FromReader, Source};
