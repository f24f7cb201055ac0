//! A virtual machine's disks: overlays on its box's images, and those that the Vagrantfile declares.
//!
//! Disks are added and grown at each start. None is shrunk or deleted before `destroy`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use isopod_vagrantfile::{text, texts};
use serde_json::{Value, json};

use crate::project::Machine;
use crate::{boxes, host, ui};

/// The names of the disks by index. A declaration finds its disk by name, wherever it moves.
const NAMES_FILE: &str = "disks.json";
const DEFAULT_SIZE: &str = "10G";
/// A cloud image has almost no free space, and grows its file system at the first boot.
const CLOUD_IMAGE_SIZE: &str = "40G";

/// A disk that the Vagrantfile asks for.
struct Declared {
    /// `None` for the boot disk.
    name: Option<String>,
    size_bytes: u64,
}

pub(crate) fn paths(directory: &Path) -> Vec<PathBuf> {
    (0..).map(|index| path(directory, index)).take_while(|disk| disk.exists()).collect()
}

fn path(directory: &Path, index: usize) -> PathBuf {
    directory.join(format!("disk{index}.qcow2"))
}

/// Returns `qemu-img`'s description of a disk, which may be in use.
pub(crate) fn describe(disk: &Path) -> Result<Value> {
    let mut command = Command::new("qemu-img");
    command.args(["info", "-U", "-f", "qcow2", "--output=json"]).arg(disk);
    Ok(serde_json::from_str(&host::output(&mut command)?)?)
}

/// Creates an overlay on each image of the machine's box.
pub(crate) fn clone_box(machine: &Machine<'_>) -> Result<()> {
    let directory = &machine.directory;
    let images = boxes::archive::images(&directory.join("box"))?;
    for (index, image) in images.iter().enumerate() {
        let mut command = Command::new("qemu-img");
        command.args(["create", "-f", "qcow2", "-F", "qcow2", "-b", &format!("box/{image}")]);
        host::output(command.arg(path(directory, index)))?;
    }
    let names: Vec<_> = images.iter().map(|image| format!("box/{image}")).collect();
    host::write(&directory.join(NAMES_FILE), &json!(names).to_string())?;

    let has_size = declared(machine)?.iter().any(|disk| disk.name.is_none());
    if crate::cloud_init::is_used(machine) && !has_size {
        grow(&path(directory, 0), size_bytes(&CLOUD_IMAGE_SIZE.into())?)?;
    }
    Ok(())
}

/// Returns the name of each of the box's images that the machine uses, with the overlay on it.
pub(crate) fn overlays(directory: &Path) -> Result<Vec<(String, PathBuf)>> {
    let file = directory.join(NAMES_FILE);
    let names =
        if file.exists() { texts(&host::read_json(&file)?) } else { vec!["box/box.img".into()] };
    let images = names.iter().map_while(|name| name.strip_prefix("box/").map(str::to_owned));
    Ok(images.zip(paths(directory)).collect())
}

/// Creates and grows the declared disks of a stopped machine.
pub(crate) fn reconcile(machine: &Machine<'_>) -> Result<()> {
    let directory = &machine.directory;
    let declared = declared(machine)?;
    let file = directory.join(NAMES_FILE);
    let existing = paths(directory).len();

    let mut names = if file.exists() {
        texts(&host::read_json(&file)?)
    } else {
        // The first release numbered the disks in the order of their declarations.
        let extra = declared.iter().filter_map(|disk| disk.name.clone());
        let unclaimed = (0..).map(|index| format!("disk-{index}"));
        ["box/box.img".to_owned()]
            .into_iter()
            .chain(extra)
            .chain(unclaimed)
            .take(existing)
            .collect()
    };
    // A disk is named before it is created, so a crash leaves at most a name without a disk.
    names.truncate(existing);

    for disk in &declared {
        let known =
            disk.name.as_ref().map_or(Some(0), |name| names.iter().position(|known| known == name));
        if let Some(index) = known {
            if grow(&path(directory, index), disk.size_bytes)? > disk.size_bytes {
                let name = disk.name.as_deref().unwrap_or("primary");
                ui::warn(&format!(
                    "==> {}: The disk {name} is larger than asked for, and is not shrunk.",
                    machine.name
                ));
            }
            continue;
        }

        names.extend(disk.name.clone());
        host::write(&file, &json!(names).to_string())?;
        let partial = directory.join("new.qcow2");
        let mut command = Command::new("qemu-img");
        command.args(["create", "-f", "qcow2"]).arg(&partial).arg(disk.size_bytes.to_string());
        host::output(&mut command)?;
        std::fs::rename(partial, path(directory, names.len() - 1))?;
    }

    for name in names.iter().filter(|name| !name.starts_with("box/")) {
        if !declared.iter().any(|disk| disk.name.as_ref() == Some(name)) {
            ui::warn(&format!(
                "==> {}: The disk {name} is no longer declared. It stays until `destroy`.",
                machine.name
            ));
        }
    }
    host::write(&file, &json!(names).to_string())
}

/// Returns the ISO images of `config.vm.disk :dvd` and of libvirt's `storage` for a CD drive.
pub(crate) fn optical(machine: &Machine<'_>) -> Vec<PathBuf> {
    let images = declarations(machine).filter(|options| is_optical(options));
    images
        .filter_map(|options| text(&options["file"]).or(text(&options["path"])))
        .map(|path| machine.path(&path))
        .collect()
}

fn is_optical(options: &Value) -> bool {
    options["device"] == "cdrom" || !options["file"].is_null()
}

/// Returns the options of each call of `config.vm.disk` and of libvirt's `storage`.
fn declarations<'a>(machine: &'a Machine<'_>) -> impl Iterator<Item = &'a Value> {
    let calls = machine.config.vm.calls.iter().chain(&machine.config.provider.calls);
    calls.filter(|(name, _)| name == "disk" || name == "storage").filter_map(|call| call.1.last())
}

fn declared(machine: &Machine<'_>) -> Result<Vec<Declared>> {
    let config = &machine.config;
    let mut disks: Vec<Declared> = Vec::new();
    let mut declare = |name: Option<String>, size: &Value| -> Result<()> {
        let size_bytes = size_bytes(size)?;
        match disks.iter_mut().find(|disk| disk.name == name) {
            Some(earlier) => earlier.size_bytes = size_bytes,
            None => disks.push(Declared { name, size_bytes }),
        }
        Ok(())
    };

    let mut unnamed = (1..).map(|number| format!("unnamed-{number}"));
    for options in declarations(machine).filter(|options| !is_optical(options)) {
        if options["primary"] == true {
            declare(None, &options["size"])?;
        } else {
            let name = text(&options["name"]).or(text(&options["path"])).or_else(|| unnamed.next());
            declare(name, &options["size"])?;
        }
    }
    if let Some(size) = config.plugins.get("disksize").and_then(|plugin| plugin.text("size")) {
        // The plugin reads a plain number as megabytes.
        let unit = if size.bytes().all(|digit| digit.is_ascii_digit()) { "M" } else { "" };
        declare(None, &format!("{size}{unit}").into())?;
    }

    for words in config.provider.calls.iter().filter_map(|call| call.1.last()).map(texts) {
        let option = |name: &str| Some(&words.windows(2).find(|pair| pair[0] == name)?[1]);
        if words.first().is_some_and(|verb| verb == "createhd" || verb == "createmedium")
            && let Some(size) = option("--size")
        {
            // The file's directory changes when the project moves.
            let file =
                option("--filename").and_then(|path| path.rsplit('/').next()).map(str::to_owned);
            declare(file.or_else(|| unnamed.next()), &format!("{size}M").into())?;
        }
    }
    Ok(disks)
}

fn size_bytes(size: &Value) -> Result<u64> {
    let size = text(size).unwrap_or_else(|| DEFAULT_SIZE.to_owned());
    let bytes = isopod_base::units::parse_bytes(&size).context("a disk's size is invalid")?;
    Ok(bytes.next_multiple_of(512))
}

/// Grows a disk that is smaller than `size_bytes`, and returns its previous size.
fn grow(disk: &Path, size_bytes: u64) -> Result<u64> {
    let current = describe(disk)?["virtual-size"].as_u64().context("qemu-img reports no size")?;
    if current < size_bytes {
        let mut command = Command::new("qemu-img");
        host::output(
            command.args(["resize", "-f", "qcow2"]).arg(disk).arg(size_bytes.to_string()),
        )?;
    }
    Ok(current)
}
