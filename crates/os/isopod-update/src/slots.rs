//! The two slots of a running system: staging, confirming, rejecting and rolling back.
//!
//! An entry is never edited. Its successor is written and synced before it is deleted, and the
//! running slot's files are never touched, so some complete entry exists at every instant.

use std::fs::{self, File};
use std::io::{ErrorKind, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use isopod_base::files::{FileError, ignore_missing, replace, sync_directory};
use isopod_block::partitions::Table;
use isopod_block::uuid;

use crate::entry::{Entry, KernelArguments, Slot, root_hash};
use crate::release::{Release, Source};
use crate::{Result, bios, refuse};

/// The boots that a new release gets. More than one, so that a power cut does not reject it.
const TRIES: u32 = 3;

/// The boot entries of a running system.
#[derive(Debug)]
pub struct Slots {
    esp: PathBuf,
    running: Slot,
    /// Sorted by the loader's preference, the best first.
    entries: Vec<Entry>,
    /// The entry files that could not be read, so that their slots are unknown.
    unreadable: Vec<PathBuf>,
    grub: Option<bios::Files>,
    is_bios_boot: bool,
    _lock: Option<File>,
}

impl Slots {
    /// Reads the entries on a mounted ESP. `cmdline` is that of the running kernel.
    pub fn read(esp: &Path, cmdline: &str) -> Result<Self> {
        let Listing { entries, unreadable } = list_entries(esp)?;
        let running = entries.iter().find(|entry| entry.root_hash() == root_hash(cmdline));
        let running = running.ok_or_else(|| refuse("the running system is in neither slot"))?.slot;
        let grub = bios::Files::on(esp);
        let is_bios_boot = bios::has_booted(cmdline);
        Ok(Self { esp: esp.into(), running, entries, unreadable, grub, is_bios_boot, _lock: None })
    }

    /// Like [`Self::read`], but first waits for other processes that change the slots.
    pub fn lock(esp: &Path, cmdline: &str) -> Result<Self> {
        let lock = File::open(esp).and_then(|lock| lock.lock().map(|()| lock));
        let lock = lock.map_err(FileError::at("lock", esp))?;
        Ok(Self { _lock: Some(lock), ..Self::read(esp, cmdline)? })
    }

    /// Returns the entry of the running system.
    pub fn running(&self) -> &Entry {
        self.entry(self.running).expect("the running slot always has an entry")
    }

    /// Returns the entry of the other slot.
    pub fn passive(&self) -> Option<&Entry> {
        self.entry(self.running.other())
    }

    /// Returns the entry that the next boot uses.
    pub fn next(&self) -> &Entry {
        &self.entries[0]
    }

    fn entry(&self, slot: Slot) -> Option<&Entry> {
        self.entries.iter().filter(|entry| entry.slot == slot).max_by_key(|entry| entry.generation)
    }

    /// Writes a release to the passive slot of `disk`, and makes it the next to be tried.
    pub fn stage(
        &mut self,
        disk: &Path,
        source: &dyn Source,
        arguments: &KernelArguments,
    ) -> Result<()> {
        let release = source.release();
        let slot = self.running.other();
        self.check_stageable(release)?;

        let failed = || FileError::at("write", disk);
        let mut file = File::options().read(true).write(true).open(disk).map_err(failed())?;
        let table = Table::read(&file).map_err(failed())?.filter(|table| self.boots_from(table));
        let mut table =
            table.ok_or_else(|| refuse(format!("{} is not the boot disk", disk.display())))?;
        let ids = release.partition_ids().ok_or_else(|| refuse("invalid root hash"))?;
        let images = || slot.partitions().into_iter().zip([&release.root, &release.verity]);
        for (index, blob) in images() {
            let room = table.parts[index].sectors * table.sector_bytes;
            if blob.size > room {
                return Err(refuse(format!(
                    "the release needs {} bytes in a partition of {room}",
                    blob.size
                )));
            }
        }

        // The slot has no entry from here until all of its files are on the disk.
        self.remove_unreadable_entries()?;
        self.remove_entries(slot, None)?;
        forget_slot(&file, &mut table, slot).map_err(failed())?;
        for ((index, blob), id) in images().zip(ids) {
            file.seek(SeekFrom::Start(table.parts[index].start * table.sector_bytes))
                .map_err(failed())?;
            source.copy(blob, &mut file)?;
            table.parts[index].id = uuid::mixed(id);
        }
        file.sync_all().and_then(|()| table.write(&file)).map_err(failed())?;
        self.write_kernel(slot, source)?;

        self.promote(Entry { tries_left: Some(TRIES), ..Entry::new(slot, release, arguments) })
    }

    /// Refuses a release that this host could not try, or could not fall back from.
    fn check_stageable(&self, release: &Release) -> Result<()> {
        if self.running().tries_left.is_some() {
            return Err(refuse("the running release is still on trial, and needs its fallback"));
        }
        if release.architecture != std::env::consts::ARCH {
            return Err(refuse(format!("the release is for {}", release.architecture)));
        }
        if self.is_bios_boot && !release.supports_bios {
            return Err(refuse(
                "this host boots with a BIOS: build the release with a newer isopod",
            ));
        }
        if self.running().root_hash() == Some(&release.root_hash) {
            return Err(refuse("the release has the same root image as the running one"));
        }
        Ok(())
    }

    /// Writes a slot's kernel to the ESP, and GRUB's copy of it.
    fn write_kernel(&self, slot: Slot, source: &dyn Source) -> Result<()> {
        let path = self.esp.join(slot.kernel());
        let mut kernel = File::create(&path).map_err(FileError::at("create", &path))?;
        source.copy(&source.release().kernel, &mut kernel)?;
        kernel.sync_all().map_err(FileError::at("sync", &path))?;
        sync_directory(&self.esp.join("isopod"))?;
        if let Some(grub) = &self.grub {
            grub.unpack_kernel(slot)?;
        }
        Ok(())
    }

    /// Tests whether a table has both slots, and the running root. A root's PARTUUID is the first
    /// half of its root hash.
    fn boots_from(&self, table: &Table) -> bool {
        let id = self.running().root_hash().and_then(|hash| uuid::parse(hash.get(..32)?));
        table.parts.len() > 4
            && id == Some(uuid::mixed(table.parts[self.running.partitions()[0]].id))
    }

    /// Marks the running release as good.
    pub fn confirm(&mut self) -> Result<()> {
        match self.running().clone() {
            Entry { tries_left: None, .. } => Ok(()),
            entry => self.promote(Entry { tries_left: None, ..entry }),
        }
    }

    /// Makes the next boot use the previous release, or cancels an update that has not booted.
    /// Returns the entry that boots next.
    pub fn roll_back(&mut self) -> Result<&Entry> {
        let running = self.running().clone();
        match self.passive().cloned() {
            Some(passive @ Entry { tries_left: Some(1..), .. }) => {
                self.promote(Entry { tries_left: Some(0), ..passive })?;
            }
            Some(Entry { tries_left: None, .. }) if running.tries_left.is_some() => {
                self.promote(Entry { tries_left: Some(0), ..running })?;
            }
            Some(passive @ Entry { tries_left: None, .. }) => self.promote(passive)?,
            _ => return Err(refuse("the other slot has no release that is known to be good")),
        }
        Ok(self.next())
    }

    /// Deletes the entry of a release that waits for its trial, so that it does not count as rejected.
    pub fn discard_staged(&mut self) -> Result<()> {
        match self.passive() {
            Some(&Entry { tries_left: Some(1..), slot, .. }) => self.remove_entries(slot, None),
            _ => Ok(()),
        }
    }

    /// Changes the kernel command line of both slots, and keeps their order.
    pub fn change_arguments(&mut self, arguments: &KernelArguments) -> Result<()> {
        let entries = [Slot::A, Slot::B].map(|slot| self.entry(slot).cloned());
        let mut entries: Vec<_> = entries.into_iter().flatten().collect();
        if entries.iter().all(|entry| arguments.apply(&entry.options) == entry.options) {
            return Ok(());
        }
        entries.sort_by_key(|entry| entry.generation);
        entries.into_iter().try_for_each(|entry| {
            self.promote(Entry { options: arguments.apply(&entry.options), ..entry })
        })
    }

    /// Writes an entry with the highest generation, then deletes its slot's other entries.
    fn promote(&mut self, mut entry: Entry) -> Result<()> {
        entry.generation = self.entries.iter().map(|entry| entry.generation).max().unwrap_or(0) + 1;
        if let Some(grub) = &self.grub {
            grub.add_state(&entry)?;
        }
        let (name, text) = entry.render();
        replace(&self.esp.join(ENTRIES).join(&name), text.as_bytes(), 0o644)?;
        self.remove_entries(entry.slot, Some(name.as_str()))
    }

    /// Deletes the entry files that could not be read. The boot loader might still read such a file,
    /// and boot a half-written slot. The running slot keeps the entry that it was identified by.
    fn remove_unreadable_entries(&self) -> Result<()> {
        for path in &self.unreadable {
            ignore_missing(fs::remove_file(path)).map_err(FileError::at("remove", path))?;
        }
        Ok(())
    }

    /// Deletes a slot's entries, apart from the one with the file name `except`.
    fn remove_entries(&mut self, slot: Slot, except: Option<&str>) -> Result<()> {
        let is_obsolete =
            |entry: &&Entry| entry.slot == slot && Some(entry.file_name.as_str()) != except;
        for entry in self.entries.iter().filter(is_obsolete) {
            let path = self.esp.join(ENTRIES).join(&entry.file_name);
            fs::remove_file(&path).map_err(FileError::at("remove", &path))?;
        }
        sync_directory(&self.esp.join(ENTRIES))?;

        let Listing { entries, unreadable } = list_entries(&self.esp)?;
        self.unreadable = unreadable;
        let former = std::mem::replace(&mut self.entries, entries);
        if let Some(grub) = &self.grub {
            let is_gone = |old: &u64| self.entries.iter().all(|entry| entry.generation != *old);
            let generations = former.iter().map(|entry| entry.generation);
            generations.filter(is_gone).for_each(|generation| grub.remove_state(generation));
        }
        Ok(())
    }
}

/// Gives a slot random PARTUUIDs before it is overwritten. An entry on the other disk of a mirror
/// would otherwise take a half-written partition for its root.
pub(crate) fn forget_slot(disk: &File, table: &mut Table, slot: Slot) -> std::io::Result<()> {
    for index in slot.partitions() {
        table.parts[index].id = uuid::mixed(uuid::random());
    }
    table.write(disk)
}

pub(crate) const ENTRIES: &str = "loader/entries";

/// Returns the entries on a mounted ESP, sorted by the loader's preference, the best first.
///
/// Files that cannot be read are left out, so that a damaged entry does not prevent a rollback or
/// an update. [`Slots::stage`] deletes them.
pub fn read_entries(esp: &Path) -> Result<Vec<Entry>> {
    Ok(list_entries(esp)?.entries)
}

/// The contents of [`ENTRIES`], without the entries of other systems.
struct Listing {
    entries: Vec<Entry>,
    unreadable: Vec<PathBuf>,
}

fn list_entries(esp: &Path) -> Result<Listing> {
    let directory = esp.join(ENTRIES);
    let mut entries: Vec<Entry> = Vec::new();
    let mut unreadable = Vec::new();
    for file in fs::read_dir(&directory).map_err(FileError::at("read", &directory))? {
        let file = file.map_err(FileError::at("read", &directory))?;
        let name = file.file_name().display().to_string();
        let is_own = name.starts_with("isopod-") && name.ends_with(".conf");
        if !is_own {
            continue;
        }
        match fs::read_to_string(file.path()) {
            Ok(text) => entries.extend(Entry::parse(&name, &text)),
            Err(error) if error.kind() == ErrorKind::IsADirectory => {}
            Err(_) => unreadable.push(file.path()),
        }
    }

    if let Some(grub) = bios::Files::on(esp) {
        for entry in &mut entries {
            let attempts = grub.attempts(entry.generation);
            entry.tries_left = entry.tries_left.map(|tries| tries.saturating_sub(attempts));
        }
    }
    entries.sort_by_key(|entry| (entry.tries_left == Some(0), std::cmp::Reverse(entry.generation)));
    Ok(Listing { entries, unreadable })
}
