//! Trees of files as tar archives, and what a name in an image's layer means. The format itself
//! is `isopod-tar`'s.

mod tree;

pub(crate) use isopod_archive::{PackOptions as TreeOptions, list as list_names};
pub use isopod_archive::{WHITEOUT_OPAQUE, WHITEOUT_PREFIX};
pub use isopod_tar::{BLOCK, Entry, Kind, Piece, Reader, Writer};
pub(crate) use tree::{write_changes, write_tree};
