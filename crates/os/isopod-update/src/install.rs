//! Installation: the partition table, the ESP and slot A on an empty disk or image file.

use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::Path;

use isopod_base::files::FileError;
use isopod_block::devices::{self, Device};
use isopod_block::partitions::{Part, Table, dimensions};
use isopod_block::{probe, uuid};
use isopod_boot_image::{Architecture, MIB, Node, Tree, Uuid, fat};

use crate::entry::{Entry, KernelArguments, Slot};
use crate::release::{Directory, Source};
use crate::slots::ENTRIES;
use crate::{Result, bios, data_mark, refuse};

/// The number of the data partition, which is the last on the disk.
pub const DATA_PARTITION: usize = 6;
/// The place on the ESP of a configuration for the first boot.
pub const INSTALLED_CONFIG: &str = "isopod/config.ign";

const MIN_ESP_BYTES: u64 = 128 * MIB;
const MIN_ROOT_BYTES: u64 = 256 * MIB;
const MIN_DATA_BYTES: u64 = 64 * MIB;

/// Installs a release. A disk that holds data is refused unless `wipe` is set.
pub fn install(disk: &Path, source: &Directory, config: Option<&[u8]>, wipe: bool) -> Result<()> {
    let failed = || FileError::at("write", disk);
    let mut file = File::options().read(true).write(true).open(disk).map_err(failed())?;
    let device = Device::at(disk);
    if device.as_ref().is_some_and(|device| device.is_busy() || device.number().is_some()) {
        return Err(refuse(format!("{} is in use, or is a partition", disk.display())));
    }
    if !wipe && let Some(contents) = contents(&file, disk).map_err(failed())? {
        return Err(refuse(format!("{} holds {contents}: use --wipe to erase it", disk.display())));
    }
    let (bytes, sector_bytes) = dimensions(&file).map_err(failed())?;
    if sector_bytes != 512 {
        return Err(refuse("only disks with logical sectors of 512 bytes are supported"));
    }
    let bios_loader = source.bios_loader()?;
    bios_loader.as_deref().map(bios::check_loader).transpose()?;
    let mut table = lay_out(source, bytes, bios_loader.is_some())?;
    let release = source.release();
    // Check the whole release before the disk loses anything.
    for blob in [&release.root, &release.verity] {
        source.copy(blob, &mut std::io::sink())?;
    }
    let files = esp_files(source, config, bios_loader.is_some())?;
    let esp = fat(&files, "ISOPOD-ESP", table.parts[0].sectors * 512)?;
    devices::wipe(&file).map_err(failed())?;
    file.write_all_at(&esp.to_vec(), table.parts[0].start * 512).map_err(failed())?;
    for part in &table.parts[3..DATA_PARTITION] {
        file.write_all_at(&vec![0; MIB as usize], part.start * 512).map_err(failed())?;
    }
    data_mark::write(&file, &table, &table.parts[DATA_PARTITION - 1]).map_err(failed())?;
    for (index, blob) in Slot::A.partitions().into_iter().zip([&release.root, &release.verity]) {
        file.seek(SeekFrom::Start(table.parts[index].start * 512)).map_err(failed())?;
        source.copy(blob, &mut file)?;
    }
    if let Some(loader) = &bios_loader {
        bios::write_loader(&file, loader).map_err(failed())?;
    }
    file.sync_all().and_then(|()| table.write(&file)).map_err(failed())?;
    Ok(device.map_or(Ok(()), |device| device.update_partitions(&file, &table)).map_err(failed())?)
}

/// Describes what a disk holds, if anything.
fn contents(file: &File, disk: &Path) -> std::io::Result<Option<String>> {
    if let Some(signature) = probe::file(disk.as_os_str()) {
        return Ok(Some(format!("{} data", signature.kind)));
    }
    if let Some(table) = Table::read(file)? {
        let count = table.parts.iter().filter(|part| part.sectors > 0).count();
        return Ok((count > 0).then(|| format!("{count} partitions")));
    }
    let mut head = vec![0; MIB as usize];
    let length = file.read_at(&mut head, 0)?;
    Ok(head[..length].iter().any(|&byte| byte != 0).then(|| "data of an unknown kind".into()))
}

/// Returns the table. Slots leave room for releases of twice the size.
fn lay_out(source: &Directory, disk_bytes: u64, with_bios: bool) -> Result<Table> {
    let release = source.release();
    let [root_id, verity_id] =
        release.partition_ids().ok_or_else(|| refuse("invalid root hash"))?;
    let root_bytes = release.root.size.saturating_mul(2).clamp(MIN_ROOT_BYTES, 1 << 40);
    // GRUB needs a second copy of each kernel.
    let kernel_copies = if with_bios { 8 } else { 4 };
    let esp_bytes = release.kernel.size.saturating_mul(kernel_copies).clamp(MIN_ESP_BYTES, 1 << 30);
    let root = Uuid::root(architecture(source));
    let verity = Uuid::root_verity(architecture(source));
    let mut table = Table::new(true, disk_bytes, 512);
    let mut start = MIB / 512;
    for (index, (label, kind, id, bytes)) in [
        ("isopod-esp", Uuid::ESP, uuid::random(), esp_bytes),
        ("isopod-root-a", root, root_id, root_bytes),
        ("isopod-verity-a", verity, verity_id, root_bytes / 64),
        ("isopod-root-b", root, uuid::random(), root_bytes),
        ("isopod-verity-b", verity, uuid::random(), root_bytes / 64),
        ("isopod-data", Uuid::LINUX_DATA, uuid::random(), MIN_DATA_BYTES),
    ]
    .into_iter()
    .enumerate()
    {
        let sectors = bytes.next_multiple_of(MIB) / 512;
        let guid = uuid::mixed(kind.0.to_be_bytes());
        let id = uuid::mixed(id);
        table.parts[index] =
            Part { start, sectors, guid, id, label: label.into(), ..Part::default() };
        start += sectors;
    }
    if with_bios {
        table.parts[DATA_PARTITION] = Part {
            start: bios::FIRST_SECTOR,
            sectors: bios::SECTORS,
            guid: uuid::mixed(bios::PARTITION_TYPE.to_be_bytes()),
            id: uuid::mixed(uuid::random()),
            label: "isopod-bios".into(),
            ..Part::default()
        };
    }
    let needed_mib = start * 512 / MIB + 1;
    if disk_bytes < needed_mib * MIB {
        return Err(refuse(format!("the disk is too small: it needs {needed_mib} MiB")));
    }
    Ok(table)
}

fn architecture(source: &Directory) -> Architecture {
    if source.release().architecture == "aarch64" {
        Architecture::Arm64
    } else {
        Architecture::Amd64
    }
}

fn esp_files(source: &Directory, config: Option<&[u8]>, with_bios: bool) -> Result<Tree> {
    let mut kernel = Vec::new();
    source.copy(&source.release().kernel, &mut kernel)?;
    let entry = Entry::new(Slot::A, source.release(), &KernelArguments::default());
    let mut tree = Tree::default();
    if with_bios {
        for (path, bytes) in bios::first_files(&entry, &kernel)? {
            tree.insert(path, Node::file(bytes, 0o644))?;
        }
    }
    let (name, entry) = entry.render();
    tree.insert(
        architecture(source).default_boot_path(),
        Node::file(source.boot_loader()?, 0o644),
    )?;
    tree.insert("loader/loader.conf", Node::file("timeout 0\neditor no\n", 0o644))?;
    tree.insert(format!("{ENTRIES}/{name}"), Node::file(entry, 0o644))?;
    tree.insert(Slot::A.kernel(), Node::file(kernel, 0o644))?;
    if let Some(config) = config {
        tree.insert(INSTALLED_CONFIG, Node::file(config, 0o600))?;
    }
    Ok(tree)
}
