//! Installation: the partition table, the ESP and slot A on an empty disk or image file.

use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt};
use std::path::Path;

use isopod_base::files::FileError;
use isopod_block::devices::{self, Device};
use isopod_block::partitions::{Part, Table, dimensions};
use isopod_block::{probe, uuid};
use isopod_boot_image::{Architecture, MIB, Node, Tree, Uuid, fat};

use crate::entry::{Entry, KernelArguments, Slot};
use crate::mirror::LINUX_RAID;
use crate::release::{Directory, Source};
use crate::slots::ENTRIES;
use crate::{Result, bios, data_mark, refuse};

/// The number of the data partition, which is the last on the disk.
pub const DATA_PARTITION: usize = 6;
/// The place on the ESP of a configuration for the first boot.
pub const INSTALLED_CONFIG: &str = "isopod/config.ign";

/// The indexes in the table of the data partition, and of GRUB's partition if there is one.
const DATA_INDEX: usize = DATA_PARTITION - 1;
const BIOS_INDEX: usize = DATA_INDEX + 1;
const SECTOR_BYTES: u64 = 512;

const ESP_LABEL: &str = "ISOPOD-ESP";
const MIN_ESP_BYTES: u64 = 128 * MIB;
const MAX_ESP_BYTES: u64 = 1 << 30;
const MIN_ROOT_BYTES: u64 = 256 * MIB;
const MAX_ROOT_BYTES: u64 = 1 << 40;
/// A root partition is so many times as large as its verity partition. The hash tree takes about
/// 1/127 of the root, with 32 bytes for each block of 4 KiB.
const ROOT_TO_VERITY_RATIO: u64 = 64;
/// Each slot takes the disk's size divided by this, up to [`MAX_SHARE_BYTES`].
const SHARE_DIVISOR: u64 = 10;
const MAX_SHARE_BYTES: u64 = 2048 * MIB;
const MIN_DATA_BYTES: u64 = 64 * MIB;

/// Installs a release. A disk that holds data is refused unless `wipe` is set.
pub fn install(disk: &Path, source: &Directory, config: Option<&[u8]>, wipe: bool) -> Result<()> {
    install_on(&[Target::open(disk, wipe)?], Uuid::LINUX_DATA, source, config)
}

/// Installs a release on both disks of a mirror. The first boot joins their data partitions.
pub fn install_mirror(
    [one, other]: [&Path; 2],
    source: &Directory,
    config: Option<&[u8]>,
    wipe: bool,
) -> Result<()> {
    let targets = [Target::open(one, wipe)?, Target::open(other, wipe)?];
    if targets[0].identity()? == targets[1].identity()? {
        return Err(refuse("a mirror needs two different disks"));
    }
    install_on(&targets, LINUX_RAID, source, config)
}

fn install_on(
    targets: &[Target<'_>],
    data_type: Uuid,
    source: &Directory,
    config: Option<&[u8]>,
) -> Result<()> {
    let bios_loader = source.bios_loader()?;
    if let Some(loader) = &bios_loader {
        bios::check_loader(loader)?;
    }

    // The disks of a mirror get the same slots, and one PARTUUID for their data partitions.
    let data_id = uuid::mixed(uuid::random());
    let smallest_bytes = targets.iter().map(|target| target.bytes).min().unwrap_or_default();
    let root_bytes = slot_bytes(source.release().root.size, smallest_bytes);
    let mut tables = Vec::new();
    for target in targets {
        let mut table = lay_out(source, target.bytes, root_bytes, bios_loader.is_some())?;
        let data = &mut table.parts[DATA_INDEX];
        data.guid = uuid::mixed(data_type.0.to_be_bytes());
        data.id = data_id;
        tables.push(table);
    }

    // Check the whole release before a disk loses anything.
    let images = [&source.release().root, &source.release().verity];
    for blob in images {
        source.copy(blob, &mut std::io::sink())?;
    }
    let files = esp_files(source, config, bios_loader.is_some())?;
    let esp = fat(&files, ESP_LABEL, tables[0].parts[0].sectors * SECTOR_BYTES)?.to_vec();

    for (target, mut table) in targets.iter().zip(tables) {
        let failed = || FileError::at("write", target.path);
        let mut file = &target.file;
        target.erase(&table)?;
        file.write_all_at(&esp, table.parts[0].start * SECTOR_BYTES).map_err(failed())?;
        data_mark::write(file, &table, &table.parts[DATA_INDEX]).map_err(failed())?;
        for (index, blob) in Slot::A.partitions().into_iter().zip(images) {
            file.seek(SeekFrom::Start(table.parts[index].start * SECTOR_BYTES)).map_err(failed())?;
            source.copy(blob, &mut file)?;
        }
        if let Some(loader) = &bios_loader {
            bios::write_loader(file, loader).map_err(failed())?;
        }
        target.commit(&mut table)?;
    }
    Ok(())
}

/// Gives a new disk the partitions of a mirror's remaining one, all of them empty.
pub fn partition_like(model: &Table, disk: &Path, wipe: bool) -> Result<()> {
    let target = Target::open(disk, wipe)?;
    let mut table = Table::new(true, target.bytes, SECTOR_BYTES);
    table.parts[..=BIOS_INDEX].clone_from_slice(&model.parts[..=BIOS_INDEX]);
    for (index, part) in table.parts.iter_mut().enumerate() {
        if part.sectors > 0 && index != DATA_INDEX {
            part.id = uuid::mixed(uuid::random());
        }
    }

    // The data partition ends at the last whole MiB of the disk.
    let end = table.usable().1 + 1;
    let data = &mut table.parts[DATA_INDEX];
    data.sectors = (end - end % (MIB / SECTOR_BYTES)).saturating_sub(data.start);
    if data.sectors * SECTOR_BYTES < MIN_DATA_BYTES {
        return Err(refuse(format!("{} is too small", disk.display())));
    }
    target.erase(&table)?;
    target.commit(&mut table)
}

/// Writes an empty FAT file system to the partition of an ESP.
pub fn format_esp(partition: &Path) -> Result<()> {
    let failed = || FileError::at("format", partition);
    let file = File::options().write(true).open(partition).map_err(failed())?;
    let (bytes, _) = dimensions(&file).map_err(failed())?;
    let esp = fat(&Tree::default(), ESP_LABEL, bytes)?.to_vec();
    Ok(file.write_all_at(&esp, 0).and_then(|()| file.sync_all()).map_err(failed())?)
}

/// A disk that may be overwritten.
struct Target<'a> {
    path: &'a Path,
    file: File,
    device: Option<Device>,
    bytes: u64,
}

impl<'a> Target<'a> {
    fn open(path: &'a Path, wipe: bool) -> Result<Self> {
        let name = path.display();
        let failed = || FileError::at("write", path);
        let file = File::options().read(true).write(true).open(path).map_err(failed())?;
        let device = Device::at(path);
        let is_block_device = file.metadata().map_err(failed())?.file_type().is_block_device();
        if is_block_device && device.is_none() {
            return Err(refuse(format!("cannot tell whether {name} is in use: mount /sys")));
        }
        if device.as_ref().is_some_and(|device| device.is_busy() || device.number().is_some()) {
            return Err(refuse(format!("{name} is in use, or is a partition")));
        }
        if !wipe && let Some(contents) = contents(&file, path).map_err(failed())? {
            return Err(refuse(format!("{name} holds {contents}: use --wipe to erase it")));
        }
        let (bytes, sector_bytes) = dimensions(&file).map_err(failed())?;
        if sector_bytes != SECTOR_BYTES {
            return Err(refuse("only disks with logical sectors of 512 bytes are supported"));
        }
        Ok(Self { path, file, device, bytes })
    }

    /// Returns the device number of a disk, or the device and inode numbers of an image file. They
    /// are the same for all of its names.
    fn identity(&self) -> Result<(u64, u64)> {
        let node = self.file.metadata().map_err(FileError::at("read", self.path))?;
        Ok(if self.device.is_some() { (node.rdev(), 0) } else { (node.dev(), node.ino()) })
    }

    /// Erases the old table, and the signatures where the new one has partitions.
    fn erase(&self, table: &Table) -> Result<()> {
        let failed = || FileError::at("write", self.path);
        devices::wipe(&self.file).map_err(failed())?;
        for part in &table.parts[..=DATA_INDEX] {
            self.file
                .write_all_at(&vec![0; MIB as usize], part.start * SECTOR_BYTES)
                .map_err(failed())?;
        }
        Ok(())
    }

    /// Writes the table, after all that it points to.
    fn commit(&self, table: &mut Table) -> Result<()> {
        let Self { path, file, device, .. } = self;
        let failed = || FileError::at("write", path);
        file.sync_all().and_then(|()| table.write(file)).map_err(failed())?;
        if let Some(device) = device {
            device.update_partitions(file, table).map_err(failed())?;
        }
        Ok(())
    }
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

/// Returns the size of a slot's root. Only a new installation can change it, so it leaves room for
/// releases of twice the size, and for much larger ones if the disk can spare that.
fn slot_bytes(release_bytes: u64, disk_bytes: u64) -> u64 {
    let share = (disk_bytes / SHARE_DIVISOR).min(MAX_SHARE_BYTES);
    release_bytes.saturating_mul(2).max(share).clamp(MIN_ROOT_BYTES, MAX_ROOT_BYTES)
}

/// Returns the partition table of a new installation. The data partition gets its smallest size,
/// and grows at boot.
fn lay_out(source: &Directory, disk_bytes: u64, root_bytes: u64, with_bios: bool) -> Result<Table> {
    let release = source.release();
    let [root_id, verity_id] =
        release.partition_ids().ok_or_else(|| refuse("invalid root hash"))?;
    // The ESP has room for two kernels of twice the size. GRUB needs a second copy of each.
    let kernel_copies = if with_bios { 8 } else { 4 };
    let esp_bytes =
        release.kernel.size.saturating_mul(kernel_copies).clamp(MIN_ESP_BYTES, MAX_ESP_BYTES);
    let verity_bytes = root_bytes / ROOT_TO_VERITY_RATIO;
    let architecture = architecture(source)?;
    let root = Uuid::root(architecture);
    let verity = Uuid::root_verity(architecture);

    let mut table = Table::new(true, disk_bytes, SECTOR_BYTES);
    let mut start = MIB / SECTOR_BYTES;
    for (index, (label, kind, id, bytes)) in [
        ("isopod-esp", Uuid::ESP, uuid::random(), esp_bytes),
        ("isopod-root-a", root, root_id, root_bytes),
        ("isopod-verity-a", verity, verity_id, verity_bytes),
        ("isopod-root-b", root, uuid::random(), root_bytes),
        ("isopod-verity-b", verity, uuid::random(), verity_bytes),
        ("isopod-data", Uuid::LINUX_DATA, uuid::random(), MIN_DATA_BYTES),
    ]
    .into_iter()
    .enumerate()
    {
        let sectors = bytes.next_multiple_of(MIB) / SECTOR_BYTES;
        let guid = uuid::mixed(kind.0.to_be_bytes());
        let id = uuid::mixed(id);
        table.parts[index] =
            Part { start, sectors, guid, id, label: label.into(), ..Part::default() };
        start += sectors;
    }
    if with_bios {
        table.parts[BIOS_INDEX] = Part {
            start: bios::FIRST_SECTOR,
            sectors: bios::SECTORS,
            guid: uuid::mixed(bios::PARTITION_TYPE.to_be_bytes()),
            id: uuid::mixed(uuid::random()),
            label: "isopod-bios".into(),
            ..Part::default()
        };
    }

    // The last MiB holds the backup GPT.
    let needed_mib = start * SECTOR_BYTES / MIB + 1;
    if disk_bytes < needed_mib * MIB {
        return Err(refuse(format!("the disk is too small: it needs {needed_mib} MiB")));
    }
    Ok(table)
}

fn architecture(source: &Directory) -> Result<Architecture> {
    match source.release().architecture.as_str() {
        "x86_64" => Ok(Architecture::Amd64),
        "aarch64" => Ok(Architecture::Arm64),
        other => Err(refuse(format!("the release is for {other:?}: expected x86_64 or aarch64"))),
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
        architecture(source)?.default_boot_path(),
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
