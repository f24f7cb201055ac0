//! The places in which a first boot looks for its configuration.

use std::fs;
use std::io::ErrorKind;

use anyhow::{Context, Result};
use isopod_block::devices::resolve;
use isopod_ignition::Fetcher;
use isopod_ignition_config::{Document, Ignition, Resource, encode_data_url};
use isopod_update::INSTALLED_CONFIG;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use crate::host::{ESP, Host};

const FIRMWARE_FILES: [&str; 2] = [
    "/sys/firmware/qemu_fw_cfg/by_name/opt/com.coreos/config/raw",
    "/sys/firmware/qemu_fw_cfg/by_name/opt/org.flatcar-linux/config/raw",
];

/// Config drives, by label and file.
const DRIVES: [(&str, &str); 4] = [
    ("config-2", "openstack/latest/user_data"),
    ("CONFIG-2", "openstack/latest/user_data"),
    ("ignition", "config.ign"),
    ("IGNITION", "config.ign"),
];

/// Returns the first configuration that is found. No metadata service is asked.
pub(crate) fn find_config(host: &Host) -> Result<Option<Document>> {
    let cmdline = host.cmdline()?;
    if let Some(url) =
        cmdline.split_whitespace().find_map(|word| word.strip_prefix("ignition.config.url="))
    {
        return Ok(Some(Fetcher::new(&Ignition::default())?.config(&Resource::at(url))?));
    }
    for file in [format!("{ESP}/{INSTALLED_CONFIG}").as_str()].into_iter().chain(FIRMWARE_FILES) {
        if let Some(document) = read(&host.path(file)?)? {
            return Ok(Some(document));
        }
    }
    for (label, file) in DRIVES {
        let Some(device) = resolve(&format!("/dev/disk/by-label/{label}")) else { continue };
        let kind =
            isopod_block::probe::file(device.as_os_str()).map_or("iso9660", |found| found.kind);
        let directory = host.path("/run/isopod/host/config-drive")?;
        fs::create_dir_all(&directory)?;
        mount(&device, &directory, kind, MountFlags::RDONLY, None)
            .context("cannot mount the config drive")?;
        let document = read(&directory.join(file));
        unmount(&directory, UnmountFlags::empty())?;
        return document;
    }
    Ok(None)
}

/// Reads a configuration. A missing or empty file holds none.
pub(crate) fn read(file: &std::path::Path) -> Result<Option<Document>> {
    let text = match fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        result => result.with_context(|| format!("cannot read {}", file.display()))?,
    };
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    let compression = text.starts_with(b"\x1f\x8b").then(|| "gzip".into());
    let resource = Resource { compression, ..Resource::at(encode_data_url(&text)) };
    let document = Fetcher::new(&Ignition::default())?.config(&resource);
    Ok(Some(document.with_context(|| file.display().to_string())?))
}
