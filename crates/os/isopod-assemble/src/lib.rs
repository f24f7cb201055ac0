//! Assembles a system from container images and writes it in bootable formats.
//!
//! It needs no engine, root or virtual machine, and equal inputs give equal bytes.
//!
//! ```no_run
//! use isopod_assemble::{Cache, Format, OutputOptions, Outputs, System};
//!
//! let mut config = isopod_linuxkit::Config::default();
//! config.append("os.yml", "kernel: {image: isopod/kernel}\ninit: [isopod/init]")?;
//! let system = System::assemble(&config, &Cache::new("/var/tmp/cache"))?;
//! let mut outputs = Outputs::default();
//! Format::Iso.write(&system, &OutputOptions::default(), "os".as_ref(), &mut outputs)?;
//! outputs.commit()?;
//! # Ok::<(), isopod_assemble::Error>(())
//! ```

mod bios;
mod builtin;
mod cache;
mod debian;
mod error;
mod firmware;
mod formats;
mod initrd;
mod kernel;
mod outputs;
mod pull;
mod sbom;
mod system;

pub use bios::BiosFormat;
pub use bios::{bios_iso, grub_loader};
pub use builtin::require_loader;
pub use cache::{Cache, Image, canonical_name};
pub use debian::DebianPackage;
pub use error::Error;
pub use formats::{Format, OutputOptions, RootFileSystem};
pub use kernel::{DEFAULT_MODULES, KERNEL_IMAGE, KernelImage};
pub use outputs::Outputs;
pub use system::System;
