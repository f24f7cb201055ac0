//! Mounts with fstab's options, and the search for block devices.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::mount::{self as sys, MountFlags, MountPropagationFlags as Propagation};

const DEVICE_TIMEOUT: Duration = Duration::from_secs(30);
const TAGS: [&str; 4] = ["LABEL", "UUID", "PARTLABEL", "PARTUUID"];

/// Creates the mount point and mounts. Bind, remount and propagation options are honoured.
pub(crate) fn mount(
    source: &str,
    target: impl AsRef<Path>,
    kind: &str,
    options: &[&str],
) -> Result<()> {
    let target = target.as_ref();
    let has = |option| options.contains(&option);
    let attempt = || -> std::io::Result<()> {
        if !target.exists() {
            std::fs::create_dir_all(target)?;
        }
        if has("rbind") {
            sys::mount_bind_recursive(source, target)?;
        } else if has("bind") || kind == "bind" {
            sys::mount_bind(source, target)?;
        } else if !has("remount") && !kind.is_empty() {
            let is_for_kernel = |option: &&&str| {
                !matches!(**option, "nofail" | "noauto" | "auto" | "_netdev")
                    && !option.starts_with("x-")
            };
            let options: Vec<_> =
                options.iter().filter(is_for_kernel).map(|option| (*option).to_owned()).collect();
            isopod_runtime::mounts::mount(kind, source, &options, target)?;
        }
        if has("ro") && (has("bind") || has("rbind") || has("remount") || kind == "bind") {
            sys::mount_remount(target, MountFlags::BIND | MountFlags::RDONLY, "")?;
        }
        options
            .iter()
            .filter_map(|option| propagation(option))
            .try_for_each(|flags| Ok(sys::mount_change(target, flags)?))
    };
    attempt().with_context(|| format!("cannot mount {source} on {}", target.display()))
}

fn propagation(option: &str) -> Option<Propagation> {
    match option {
        "private" => Some(Propagation::PRIVATE),
        "shared" => Some(Propagation::SHARED),
        "slave" => Some(Propagation::DOWNSTREAM),
        "unbindable" => Some(Propagation::UNBINDABLE),
        "rprivate" | "rshared" | "rslave" => Some(propagation(&option[1..])? | Propagation::REC),
        _ => None,
    }
}

/// Tests whether a mount source names a block device.
pub(crate) fn is_device(source: &str) -> bool {
    source.starts_with("/dev/")
        || source.split_once('=').is_some_and(|(tag, _)| TAGS.contains(&tag))
}

/// Waits for a device given by path or tag. `idle` runs between attempts.
pub(crate) fn wait_for_device(
    source: &str,
    idle: &mut dyn FnMut() -> Result<()>,
) -> Result<PathBuf> {
    let path = match source.split_once('=') {
        Some((tag, value)) if TAGS.contains(&tag) => {
            format!("/dev/disk/by-{}/{value}", tag.to_lowercase())
        }
        _ => source.to_owned(),
    };
    let deadline = Instant::now() + DEVICE_TIMEOUT;
    while Instant::now() < deadline {
        if let Some(device) = isopod_block::devices::resolve(&path) {
            return Ok(device);
        }
        idle()?;
        std::thread::sleep(Duration::from_millis(20));
    }
    bail!(
        "the device {source} did not appear within {DEVICE_TIMEOUT:?}; is its driver in the kernel image?"
    )
}

/// Returns the type of the file system on a device.
pub(crate) fn detect_type(device: &Path) -> Result<&'static str> {
    let signature = isopod_block::probe::file(device.as_os_str());
    Ok(signature.with_context(|| format!("{} holds no known file system", device.display()))?.kind)
}

/// Returns all mount points, in the order of mounting.
pub(crate) fn mount_points() -> Vec<PathBuf> {
    let table = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let targets = table.lines().filter_map(|line| line.split(' ').nth(1));
    targets.map(|target| isopod_base::path::from_mount_table(target.as_bytes())).collect()
}
