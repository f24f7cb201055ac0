//! `disk-links`: keeps the links in `/dev/disk/by-*`, as udev does.

use std::collections::BTreeMap;
use std::fs;
use std::mem::MaybeUninit;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_block::devices::Device;
use isopod_block::probe;
use isopod_command::boolean;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use crate::Action;

const LINKS: &str = "/dev/disk";
const KINDS: [&str; 5] = ["id", "label", "partlabel", "partuuid", "uuid"];

pub(crate) static DISK_LINKS: Action = Action {
    names: &["disk-links"],
    summary: "Create the links in /dev/disk (init runs this)",
    flags: &[&[boolean("watch", ' ', "Keep them current")]],
    run: |(), flags| if flags.on("watch") { watch() } else { refresh() },
    ..Action::DEFAULT
};

/// Refreshes the links when a device appears or disappears, or a program has written to one.
fn watch() -> Result<()> {
    let events = inotify::init(CreateFlags::CLOEXEC)?;
    let changes = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::CLOSE_WRITE;
    inotify::add_watch(&events, "/dev", changes)?;
    refresh()?;

    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut reader = inotify::Reader::new(&events, &mut buffer);
    loop {
        let event = reader.next()?;
        let name = event.file_name().unwrap_or_default().to_string_lossy();
        if event.events().intersects(ReadFlags::DELETE | ReadFlags::QUEUE_OVERFLOW)
            || Device::at(&Path::new("/dev").join(&*name)).is_some()
        {
            refresh()?;
        }
    }
}

fn refresh() -> Result<()> {
    let mut wanted = BTreeMap::new();
    for device in Device::all() {
        for link in links(&device) {
            wanted.entry(link).or_insert_with(|| device.path());
        }
    }

    let directories = KINDS.map(|kind| Path::new(LINKS).join(format!("by-{kind}")));
    for entry in directories.iter().flat_map(fs::read_dir).flatten() {
        let link = entry?.path();
        if fs::read_link(&link).ok().as_ref() != wanted.get(&link) {
            fs::remove_file(&link).with_context(|| format!("cannot remove {}", link.display()))?;
        }
    }
    for (link, device) in wanted.iter().filter(|(link, _)| !link.is_symlink()) {
        link.parent().map(fs::create_dir_all).transpose()?;
        if let Err(error) = std::os::unix::fs::symlink(device, link) {
            tracing::warn!("cannot create {}: {error}", link.display());
        }
    }
    Ok(())
}

fn links(device: &Device) -> Vec<PathBuf> {
    let mut names = Vec::new();
    if let Some(signature) = probe::file(device.path().as_os_str()) {
        names.extend([("label", signature.label), ("uuid", signature.uuid)]);
    }
    if let Some(partition) = device.names() {
        names.extend([("partlabel", partition.label), ("partuuid", partition.uuid.to_lowercase())]);
    }
    names.extend(device.identifiers().into_iter().map(|name| ("id", name)));

    names.retain(|(_, name)| !matches!(name.as_str(), "" | "." | ".."));
    names.iter().map(|(kind, name)| format!("{LINKS}/by-{kind}/{}", escape(name)).into()).collect()
}

/// Escapes a name as udev does, so that a label cannot lead out of its directory.
fn escape(name: &str) -> String {
    let escape = |letter: char| {
        let is_plain =
            !letter.is_ascii() || letter.is_ascii_alphanumeric() || "#+-.:=@_".contains(letter);
        if is_plain { letter.to_string() } else { format!("\\x{:02x}", u32::from(letter)) }
    };
    name.chars().map(escape).collect()
}
