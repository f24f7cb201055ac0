//! A/B updates: signed releases, slots, boot entries and installation.
//!
//! A disk has two slots, each a root partition with its dm-verity partition, and a boot entry per
//! slot on the ESP. systemd-boot counts a new entry's attempts and falls back to the other one.
//! `DESIGN.md` has the formats and the order of writes. Nothing here reboots or knows init.
//!
//! ```
//! let (private, public) = isopod_update::generate_key()?;
//! let signature = isopod_update::sign(&private, b"release")?;
//! assert!(isopod_update::verify(&[public], b"release", &signature));
//! # Ok::<(), isopod_update::Error>(())
//! ```

mod bios;
mod data_mark;
mod entry;
mod install;
mod mirror;
mod registry;
mod release;
mod signature;
mod slots;

pub use bios::{BIOS_DIRECTORY, BIOS_MODULES};
pub use data_mark::{erase_mark, is_marked_unformatted};
pub use entry::{Entry, KernelArguments, Slot};
pub use install::{DATA_PARTITION, INSTALLED_CONFIG, install};
pub use install::{format_esp, install_mirror, partition_like};
pub use mirror::{copy_bios_loader, copy_esp, copy_slots, mirror_id};
pub use registry::{Remote, publish};
pub use release::{Blob, Directory, Release, Source};
pub use signature::{generate_key, sign, verify};
pub use slots::Slots;
pub use slots::read_entries;

/// A failed operation on a release or a disk.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or disk operation failed.
    #[error(transparent)]
    File(#[from] isopod_base::files::FileError),
    /// A registry request failed.
    #[error(transparent)]
    Registry(#[from] Box<isopod_registry::Error>),
    /// An image cannot be built.
    #[error(transparent)]
    Image(#[from] isopod_boot_image::Error),
    /// The operation is unsafe or impossible, for this reason.
    #[error("{0}")]
    Refused(String),
}

type Result<T> = std::result::Result<T, Error>;

fn refuse(reason: impl ToString) -> Error {
    Error::Refused(reason.to_string())
}
