//! Reproducible file systems, disks and boot files, written without root.
//!
//! Every writer is a function of its input: no clock, random source, mount or helper program is
//! involved. This crate knows nothing of container images or of how a system is laid out.
//!
//! ```
//! use isopod_boot_image::{Architecture, Node, Partition, Tree, Uuid, Verity, erofs, gpt_disk};
//!
//! let mut tree = Tree::default();
//! tree.insert("etc/motd", Node::file("hello\n", 0o644))?;
//! let root = erofs(&tree)?;
//! let verity = Verity::new(&root)?;
//! let root_type = Uuid::root(Architecture::Amd64);
//! let partition = Partition::new("root", root_type, verity.data_uuid(), root.as_slice().into());
//! assert_eq!(gpt_disk(vec![partition], None)?.size(), 3 << 20);
//! # Ok::<(), isopod_boot_image::Error>(())
//! ```

mod cloud;
mod cpio;
mod disk;
mod erofs;
mod error;
mod fat;
pub mod grub;
mod iso;
mod qcow2;
mod sparse;
mod squashfs;
mod tar;
mod tree;
mod uki;
mod verity;

pub use cloud::{vhd_footer, write_gce_tar, write_vmdk};
pub use cpio::write_cpio;
pub use disk::{Partition, Uuid, gpt_disk};
pub use erofs::erofs;
pub use error::Error;
pub use fat::{fat, fat_size};
pub use iso::{hybrid_iso, iso};
pub use qcow2::write_qcow2;
pub use sparse::SparseImage;
pub use squashfs::squashfs;
pub use tar::{MAX_ARCHIVE_BYTES, write_tar};
pub use tree::{Content, Node, Tree};
pub use uki::{Architecture, Uki, uki_section};
pub use verity::Verity;

/// One mebibyte, the alignment of partitions.
pub const MIB: u64 = 1 << 20;

/// Copies `bytes` into `buffer` at `offset`.
fn put(buffer: &mut [u8], offset: usize, bytes: &[u8]) {
    buffer[offset..offset + bytes.len()].copy_from_slice(bytes);
}
