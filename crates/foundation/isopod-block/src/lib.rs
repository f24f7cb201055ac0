//! Partition tables, file system signatures and the kernel's block devices.
//!
//! ```
//! assert_eq!(isopod_block::probe::bytes(b"hsqs").map(|signature| signature.kind), Some("squashfs"));
//! ```

pub mod devices;
pub mod fsck;
mod identifiers;
pub mod partitions;
pub mod probe;
pub mod uuid;
