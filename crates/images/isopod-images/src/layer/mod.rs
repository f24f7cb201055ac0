//! Layers: decompressed, hashed and unpacked in one pass.

mod compression;
mod job;
mod path;
mod sink;
mod unpack;

pub use compression::{Compression, decompress};
pub(crate) use job::Slots;
pub use job::{LayerJob, UnpackedLayer};
pub(crate) use path::name as entry_name;
pub use unpack::Outcome;
pub(crate) use unpack::unpack;
