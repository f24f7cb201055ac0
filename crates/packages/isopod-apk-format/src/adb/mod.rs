//! ADB, the container and value encoding of the v3 format.

mod container;
mod value;

pub use container::{Block, Compression, Container, Signature, write_block, write_head};
pub use value::{Builder, Handle, Value};
