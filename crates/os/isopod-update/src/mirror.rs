//! Keeps the ESP and the slots alike on the two disks of a mirror.
//!
//! Only the data partition is a RAID array. Boot loaders count attempts by writing to one ESP, which
//! would make an array inconsistent. So these partitions are copied, and each disk boots alone.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use isopod_base::files::{self, FileError, replace, sync_directory};
use isopod_block::devices::Device;
use isopod_block::partitions::Table;
use isopod_block::uuid;
use isopod_boot_image::{MIB, Uuid};

use crate::entry::{Entry, Slot};
use crate::slots::{ENTRIES, forget_slot, read_entries};
use crate::{DATA_PARTITION, Result, bios, refuse};

/// The GPT type of a mirror's data partitions.
pub(crate) const LINUX_RAID: Uuid = Uuid(0xa19d880f_05fc_4d3b_a006_743f0f84911e);
/// The directories with files other than entries. The boot loader comes last, so that the firmware
/// passes over an ESP that is still being filled.
const DIRECTORIES: [&str; 4] = ["isopod", bios::BIOS_DIRECTORY, "loader", "EFI/BOOT"];
/// The boot sector's code, before its partition table.
const BOOT_CODE_BYTES: u64 = 440;

/// Returns the UUID that a mirror's data partitions and their array share, if the disk is of one.
pub fn mirror_id(table: &Table) -> Option<String> {
    let data = table.parts.get(DATA_PARTITION - 1)?;
    let is_mirrored =
        data.label == "isopod-data" && data.guid == uuid::mixed(LINUX_RAID.0.to_be_bytes());
    is_mirrored.then(|| uuid::text(&uuid::mixed(data.id)))
}

/// Makes the mounted ESP `to` a copy of `from`. It can boot at every step, if it could before.
///
/// Returns whether it had other entries, apart from their counts of attempts.
pub fn copy_esp(from: &Path, to: &Path) -> Result<bool> {
    let wanted = read_entries(from)?;
    if wanted.is_empty() {
        return Err(refuse(format!("{} has no boot entries", from.display())));
    }
    for directory in
        DIRECTORIES.into_iter().chain([ENTRIES]).filter(|name| from.join(name).is_dir())
    {
        let directory = to.join(directory);
        fs::create_dir_all(&directory).map_err(FileError::at("create", &directory))?;
    }

    let former = read_entries(to)?;
    // The slot that would boot now is touched last, when the other one can take over.
    let spare = former.first().map_or(Slot::A, |entry| entry.slot.other());
    for slot in [spare, spare.other()] {
        copy_entries(from, to, slot, &wanted)?;
    }
    for directory in DIRECTORIES {
        copy_directory(from, to, directory)?;
    }

    let summarize = |entries: Vec<Entry>| -> BTreeSet<_> {
        entries.into_iter().map(|entry| (entry.generation, entry.options)).collect()
    };
    Ok(summarize(former) != summarize(wanted))
}

fn kernel_files(slot: Slot) -> [String; 3] {
    let [linux, initrd] = bios::kernel_paths(slot);
    [slot.kernel().into(), linux, initrd]
}

/// Copies a slot's kernel and then its entries, as an update writes them.
fn copy_entries(from: &Path, to: &Path, slot: Slot, wanted: &[Entry]) -> Result<()> {
    let entries = || wanted.iter().filter(|entry| entry.slot == slot);
    if entries().next().is_some() {
        for file in kernel_files(slot) {
            let Some(bytes) = read_if_different(from, to, &file)? else { continue };
            remove_entries(to, slot, &[])?;
            // Written in place, because the ESP need not have room for another copy.
            let path = to.join(file);
            let write = |mut file: File| file.write_all(&bytes).and_then(|()| file.sync_all());
            File::create(&path).and_then(write).map_err(FileError::at("write", &path))?;
            sync_directory(path.parent().unwrap_or(to))?;
        }
    }

    for entry in entries() {
        copy_file(from, to, &bios::state_path(entry.generation))?;
        copy_file(from, to, &format!("{ENTRIES}/{}", entry.file_name))?;
    }
    remove_entries(to, slot, wanted)
}

fn remove_entries(esp: &Path, slot: Slot, except: &[Entry]) -> Result<()> {
    for entry in read_entries(esp)? {
        if entry.slot == slot && except.iter().all(|kept| kept.file_name != entry.file_name) {
            remove(&esp.join(ENTRIES).join(entry.file_name))?;
        }
    }
    Ok(())
}

/// Copies the files of a directory except the kernels, and removes those that `from` lacks.
fn copy_directory(from: &Path, to: &Path, directory: &str) -> Result<()> {
    let kernels = [Slot::A, Slot::B].map(kernel_files).concat();
    let list = |esp: &Path| -> BTreeSet<String> {
        let files = fs::read_dir(esp.join(directory)).into_iter().flatten().flatten();
        let files = files.filter(|file| file.path().is_file());
        let paths = files.map(|file| format!("{directory}/{}", file.file_name().display()));
        paths.filter(|path| !kernels.contains(path)).collect()
    };

    for file in list(from) {
        copy_file(from, to, &file)?;
    }
    for file in list(to) {
        let original = from.join(&file);
        if !original.try_exists().map_err(FileError::at("read", &original))? {
            remove(&to.join(file))?;
        }
    }
    Ok(())
}

fn copy_file(from: &Path, to: &Path, file: &str) -> Result<()> {
    match read_if_different(from, to, file)? {
        Some(bytes) => Ok(replace(&to.join(file), &bytes, 0o600)?),
        None => Ok(()),
    }
}

/// Returns a file of `from`, unless there is none or `to` has the same.
fn read_if_different(from: &Path, to: &Path, file: &str) -> Result<Option<Vec<u8>>> {
    let Some(bytes) = files::read(&from.join(file))? else { return Ok(None) };
    let is_same = fs::read(to.join(file)).is_ok_and(|copy| copy == bytes);
    Ok((!is_same).then_some(bytes))
}

fn remove(path: &Path) -> Result<()> {
    fs::remove_file(path).map_err(FileError::at("remove", path))?;
    Ok(sync_directory(path.parent().unwrap_or(path))?)
}

/// Copies the root of each entry on the ESP to the disks that lack it.
///
/// A slot that the running system reads from is left for a later boot.
pub fn copy_slots(esp: &Path, disks: &[PathBuf]) -> Result<()> {
    let mut disks = disks.iter().map(|path| Disk::open(path)).collect::<Result<Vec<_>>>()?;
    for entry in read_entries(esp)? {
        let (holders, others): (Vec<_>, Vec<_>) =
            disks.iter_mut().partition(|disk| disk.holds(&entry));
        let Some(source) = holders.first() else { continue };
        for target in others.into_iter().filter(|disk| !disk.is_using(entry.slot)) {
            target.copy_slot(source, entry.slot).map_err(FileError::at("write", target.path))?;
        }
    }
    Ok(())
}

/// Copies GRUB, if the disks have a partition for it.
pub fn copy_bios_loader(from: &Path, to: &Path) -> Result<()> {
    let source = Disk::open(from)?;
    let target = Disk::open(to)?;
    let part = &source.table.parts[DATA_PARTITION];
    if part.sectors == 0 {
        return Ok(());
    }
    for (offset, length) in [(part.start * 512, part.sectors * 512), (0, BOOT_CODE_BYTES)] {
        let mut bytes = vec![0; length as usize];
        source.file.read_exact_at(&mut bytes, offset).map_err(FileError::at("read", from))?;
        let written = target.file.write_all_at(&bytes, offset);
        written.and_then(|()| target.file.sync_all()).map_err(FileError::at("write", to))?;
    }
    Ok(())
}

/// A disk of a mirror.
struct Disk<'a> {
    path: &'a Path,
    file: File,
    table: Table,
}

impl<'a> Disk<'a> {
    fn open(path: &'a Path) -> Result<Self> {
        let failed = || FileError::at("open", path);
        let file = File::options().read(true).write(true).open(path).map_err(failed())?;
        let table = Table::read(&file).map_err(failed())?;
        let table =
            table.filter(|table| mirror_id(table).is_some() && table.parts.len() > DATA_PARTITION);
        let table = table.ok_or_else(|| refuse(format!("{} is of no mirror", path.display())))?;
        Ok(Self { path, file, table })
    }

    /// Tests whether the entry's slot has the PARTUUIDs that its root hash stands for.
    fn holds(&self, entry: &Entry) -> bool {
        let id = |index: usize| uuid::text(&uuid::mixed(self.table.parts[index].id));
        let hash = entry.slot.partitions().map(id).concat().replace('-', "");
        entry.root_hash() == Some(&hash)
    }

    fn is_using(&self, slot: Slot) -> bool {
        let Some(disk) = Device::at(self.path) else { return false };
        let mut partitions =
            slot.partitions().into_iter().filter_map(|index| disk.partition(index + 1));
        partitions.any(|partition| partition.is_busy())
    }

    fn copy_slot(&mut self, source: &Self, slot: Slot) -> io::Result<()> {
        forget_slot(&self.file, &mut self.table, slot)?;
        for index in slot.partitions() {
            let original = &source.table.parts[index];
            let copy = &mut self.table.parts[index];
            if copy.sectors < original.sectors {
                return Err(io::Error::other(format!("partition {} is too small", index + 1)));
            }
            let mut reader = &source.file;
            let mut writer = BufWriter::with_capacity(MIB as usize, &self.file);
            reader.seek(SeekFrom::Start(original.start * 512))?;
            writer.seek(SeekFrom::Start(copy.start * 512))?;
            io::copy(&mut reader.take(original.sectors * 512), &mut writer)?;
            writer.flush()?;
            copy.id = original.id;
        }
        self.file.sync_all()?;
        self.table.write(&self.file)
    }
}
