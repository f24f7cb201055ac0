//! The places in which a first boot looks for its configuration.

use std::fs;

use anyhow::{Context, Result, bail};
use isopod_base::files;
use isopod_block::devices::resolve;
use isopod_ignition::{Cloud, Fetcher, METADATA_URL};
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

/// Returns the first configuration that is found.
pub(crate) fn find_config(host: &Host) -> Result<Option<Document>> {
    let cmdline = host.cmdline()?;
    if let Some(url) = argument(&cmdline, "ignition.config.url") {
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

    // A metadata service is asked only on a platform that is known to have one. Elsewhere any
    // machine on the link could answer at its address.
    let Some(id) = argument(&cmdline, "ignition.platform.id") else { return Ok(None) };
    match Cloud::from_id(id) {
        Some(cloud) => {
            from_cloud(cloud, argument(&cmdline, "isopod.metadata.url").unwrap_or(METADATA_URL))
        }
        None if matches!(id, "metal" | "qemu") => Ok(None),
        None => bail!("ignition.platform.id={id}: user data is read only on {}", Cloud::IDS),
    }
}

fn argument<'a>(cmdline: &'a str, key: &str) -> Option<&'a str> {
    cmdline.split_whitespace().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

/// Fetches the configuration in a machine's user data from the metadata service at `url`.
pub(crate) fn from_cloud(cloud: Cloud, url: &str) -> Result<Option<Document>> {
    let text = cloud.user_data(url).context("cannot get the user data")?;
    if text.is_empty() && cloud == Cloud::Azure {
        tracing::warn!("Azure's custom data is not read: pass the configuration as user data");
    }
    parse(&text).context("the user data is not an Ignition or Butane configuration")
}

/// Reads a configuration. A missing or empty file holds none.
pub(crate) fn read(file: &std::path::Path) -> Result<Option<Document>> {
    let Some(text) = files::read(file)? else { return Ok(None) };
    parse(&text).with_context(|| file.display().to_string())
}

fn parse(text: &[u8]) -> Result<Option<Document>> {
    if text.trim_ascii().is_empty() {
        return Ok(None);
    }
    let compression = text.starts_with(b"\x1f\x8b").then(|| "gzip".into());
    let resource = Resource { compression, ..Resource::at(encode_data_url(text)) };
    Ok(Some(Fetcher::new(&Ignition::default())?.config(&resource)?))
}
