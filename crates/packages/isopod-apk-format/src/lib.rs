//! Alpine's package formats: versions, dependencies, indexes, v2 and v3 packages, signatures, and
//! the installed database. Everything works on streams and bytes; this crate opens no file.
//!
//! ```
//! use isopod_apk_format::{Dependency, records};
//!
//! let index = records::parse(&"C:Q1AAAAAAAAAAAAAAAAAAAAAAAAAAA=\nP:curl\nV:8.9.1-r2\n".into())?;
//! assert!(index.packages[0].satisfies(&Dependency::parse("curl~8.9")));
//! # Ok::<(), isopod_apk_format::Error>(())
//! ```

pub mod adb;
mod checksum;
mod dependency;
mod error;
pub mod glob;
mod info;
pub mod installed;
mod keys;
mod read;
pub mod records;
pub mod repositories;
mod text;
pub mod v2;
pub mod v3;
pub mod version;

use std::io::{self, Read, Write};

pub use checksum::{Checksum, Hasher, xattr_checksum};
pub use dependency::{Dependency, Operator};
pub use error::{Error, io_text};
pub use info::{Control, Index, PackageFile, PackageInfo, Script, host_arch, name_order};
pub use keys::{Keyring, PublicKey, SigningKey};
pub use read::{
    ControlOnly, Data, Discard, METADATA_LIMIT_BYTES, Manifest, Sink, Trust, read_index,
    read_package,
};
pub use text::Text;

/// Opens the data of the file with this index in a [`Manifest`].
pub type OpenFile<'a> = dyn FnMut(usize) -> io::Result<Box<dyn Read + 'a>> + 'a;

fn copy_exactly(input: &mut dyn Read, out: &mut dyn Write, length: u64) -> io::Result<u64> {
    match io::copy(&mut input.take(length), out)? == length {
        true => Ok(length),
        false => Err(io::Error::other("a file shrank while it was packed")),
    }
}
