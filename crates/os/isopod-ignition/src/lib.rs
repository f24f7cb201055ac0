//! Provisioning by Ignition: fetching, disks, users, files and units.
//!
//! Each stage is a function of a configuration and a [`Root`]. Nothing here knows init or the
//! layout of the host's disk.
//!
//! ```no_run
//! use isopod_ignition::{Existing, Fetcher, Root, write_files};
//! # fn example(document: isopod_ignition_config::Document) -> Result<(), isopod_ignition::Error> {
//! let config = isopod_ignition::render(&document)?.config();
//! let fetcher = Fetcher::new(&config.ignition)?;
//! write_files(&config, &Root::new("/sysroot"), &fetcher, Existing::Refuse)
//! # }
//! ```

mod disks;
mod fetch;
mod files;
mod filesystems;
mod metadata;
mod passwd;
mod root;
mod units;

pub use disks::find_device;
pub use disks::partition_disks;
pub use fetch::{Fetcher, render};
pub use files::{Existing, desired_contents, write_files};
pub use filesystems::{create_filesystems, mount_filesystems, unmount_filesystems};
pub use metadata::{Cloud, METADATA_URL};
pub use root::Root;
pub use units::{read_units, unit_files};

use isopod_base::files::FileError;
use isopod_ignition_config::{Config, Ignition, Report, Resource};

/// A failed stage.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// A download failed.
    #[error(transparent)]
    Http(#[from] isopod_http::Error),
    /// The configuration cannot be applied to this machine.
    #[error("{subject}: {reason}")]
    Refused {
        /// The path, device, account or URL.
        subject: String,
        /// The cause, and what to do.
        reason: String,
    },
}

type Result<T> = std::result::Result<T, Error>;

fn refuse(subject: impl ToString, reason: impl ToString) -> Error {
    Error::Refused { subject: subject.to_string(), reason: reason.to_string() }
}

/// Reports the valid settings that this implementation cannot apply, as errors.
pub fn check_support(config: &Config) -> Report {
    let mut report = Report::default();
    let storage = &config.storage;
    if !storage.raid.is_empty() {
        report.error("$.storage.raid", "RAID is not supported");
    }
    if !storage.luks.is_empty() {
        report.error("$.storage.luks", "LUKS is not supported");
    }
    report.entries.extend(check_sources(config).entries);
    report
}

/// Reports the URLs that cannot be fetched, as errors.
pub fn check_sources(config: &Config) -> Report {
    let mut report = Report::default();
    let storage = &config.storage;
    let mut check_source = |path: &str, resource: &Resource| {
        let source = resource.source.as_deref().unwrap_or_default();
        if let Some((scheme @ ("tftp" | "s3" | "gs" | "arn"), _)) = source.split_once(':') {
            report.error(path, format!("{scheme} URLs are not supported: use http or https"));
        }
    };
    for (path, node) in storage.nodes() {
        node.append
            .iter()
            .chain([&node.contents])
            .for_each(|resource| check_source(&path, resource));
    }
    for (index, volume) in storage.luks.iter().enumerate() {
        check_source(&format!("$.storage.luks.{index}.keyFile"), &volume.key_file);
    }
    let Ignition { config: references, security, .. } = &config.ignition;
    for resource in references.merge.iter().chain([&references.replace]) {
        check_source("$.ignition.config", resource);
    }
    for resource in &security.tls.certificate_authorities {
        check_source("$.ignition.security.tls", resource);
    }
    report
}
