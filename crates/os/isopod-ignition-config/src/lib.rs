//! Ignition and Butane configurations: parsing, validation and merging.
//!
//! Ignition specifications 3.0 to 3.6 and their Butane forms become a [`Document`].
//! This crate does no IO: Butane's local files come through [`LocalFiles`].
//!
//! ```
//! use isopod_ignition_config::{NoLocalFiles, parse};
//!
//! let text = "variant: fcos\nversion: 1.5.0\nstorage:\n  files:\n    - path: etc/motd\n";
//! let (document, report) = parse(text.as_bytes(), &NoLocalFiles);
//! assert!(document.is_none());
//! assert_eq!(report.entries[0].position, Some((5, 13)));
//! ```

mod butane;
mod data_url;
mod decode;
mod document;
mod report;
mod schema;
mod types;
mod validate;
mod volumes;

pub use butane::{LocalFiles, NoLocalFiles, TreeEntry};
pub use data_url::{DataUrlError, decode_data_url, encode_data_url};
pub use document::{Document, MAX_CONFIG_BYTES, parse, parse_ignition};
pub use report::{Diagnostic, Report, Severity};
pub use types::*;
pub use volumes::{BOOT_MIRROR_FILE, LuksVolume, RaidArray, Volumes};
