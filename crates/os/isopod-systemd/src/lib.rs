//! systemd unit files, and their translation to the units of isopod-init.
//!
//! Ignition configurations describe services as systemd units. This crate translates the common
//! subset and reports every key that it cannot honour. It does no IO.
//!
//! ```
//! use isopod_systemd::{Entry, UnitDirectory, translate};
//!
//! let mut directory = UnitDirectory::default();
//! let text = "[Service]\nExecStart=/bin/sleep 9\nCPUQuota=5%\n[Install]\nWantedBy=multi-user.target";
//! directory.entries.insert("nap.service".into(), Entry::File(text.into()));
//! directory.presets = "enable nap.service".into();
//! let (units, notes) = translate(&directory);
//! assert!(units[0].unit.enabled);
//! assert_eq!(notes[0].to_string(), "nap.service: CPUQuota= is not supported and is ignored");
//! ```

mod calendar;
mod conditions;
mod dependencies;
mod devices;
mod directory;
mod error;
mod manager;
mod names;
mod network;
mod quadlet;
mod sandbox;
mod settings;
mod socket;
mod syntax;
mod timer;
mod values;

pub use dependencies::translate;
pub use directory::{Entry, UnitDirectory};
pub use error::ValueError;
pub use manager::Manager;
pub use names::canonical_name;
pub use names::{escape_path, split_instance};
pub use network::read_network;
pub use quadlet::service_of as quadlet_service;
pub use syntax::{Assignment, SyntaxError, parse};
pub use timer::{Observed, Timer};
pub use values::time_span_ms;

/// The file whose presence makes `ConditionFirstBoot=` true.
pub const FIRST_BOOT_FLAG: &str = "/run/isopod/host/first-boot";

/// A part of a unit that is not honoured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// The unit's name.
    pub unit: String,
    /// The key or feature, and the consequence.
    pub message: String,
}

impl std::fmt::Display for Note {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.unit, self.message)
    }
}
