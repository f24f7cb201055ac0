//! A copy's files on the node's disk. `isopod-replication`'s DESIGN.md has the layout.
//!
//! A copy is named after its *seat*: the epoch at which this node joined the group.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use isopod_base::files::{self, ignore_missing};
use isopod_base::units::human_size;
use isopod_sys::loop_device::{AUTOCLEAR, DIRECT_IO, LoopDevice, Setup};
use rustix::fs::{FallocateFlags, IFlags, fallocate, fstatvfs, ioctl_getflags, ioctl_setflags};
use rustix::io::Errno;

use super::drbd::{Drbd, read_optional};
use crate::{Error, Result, at};

/// Room for DRBD's activity log and bitmap, which has a bit for each 4 KiB of the largest copy.
const METADATA_BYTES: u64 = 36 << 20;
/// The share of the host's disk that a copy leaves free, so that it causes no eviction.
const HEADROOM_PERCENT: u64 = 10;

#[derive(Clone)]
pub(super) struct Image {
    pub(super) directory: PathBuf,
}

/// A copy's loop devices. The kernel removes them once this is dropped and DRBD has closed them.
pub(super) struct Backing {
    pub(super) metadata: LoopDevice,
    pub(super) data: LoopDevice,
}

impl Image {
    /// Returns the seat of the newest copy.
    pub(super) fn seat(&self) -> Result<Option<u64>> {
        let entries = match fs::read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
        };
        let seat = |entry: &fs::DirEntry| {
            entry.file_name().to_str()?.strip_prefix("copy-")?.strip_suffix(".img")?.parse().ok()
        };
        Ok(entries.map_err(at("list", &self.directory))?.iter().filter_map(seat).max())
    }

    /// Returns the highest epoch that this node has seen, or 0 if none is saved.
    pub(super) fn highest_epoch(&self) -> Result<u64> {
        let path = self.directory.join("epoch");
        let Some(text) = read_optional(&path)? else { return Ok(0) };
        text.trim().parse().map_err(io::Error::other).map_err(at("read", &path))
    }

    pub(super) fn save_epoch(&self, epoch: u64) -> Result<()> {
        Ok(files::replace(&self.directory.join("epoch"), epoch.to_string().as_bytes(), 0o600)?)
    }

    /// Makes a blank copy, unless this seat has one. A copy of an earlier seat is deleted.
    pub(super) fn create(&self, drbd: &Drbd, seat: u64, bytes: u64) -> Result<()> {
        match self.seat()? {
            Some(old) if old == seat => return Ok(()),
            Some(old) if old > seat => {
                let old = self.file(old);
                let old = old.display();
                return Err(Error::Refused(format!(
                    "{old} is newer than the record; move it away"
                )));
            }
            Some(_) => self.delete()?,
            None => {}
        }

        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory);
        created.map_err(at("create", &self.directory))?;
        let temporary = self.directory.join("copy.new");
        let file = File::create(&temporary).map_err(at("create", &temporary))?;
        reserve(&temporary, bytes)?;
        drbd.create_metadata(attach(&temporary, 0, METADATA_BYTES)?.path())?;

        file.sync_all().map_err(at("sync", &temporary))?;
        fs::rename(&temporary, self.file(seat)).map_err(at("rename", &temporary))?;
        // The two directories above may be new too.
        Ok(self.directory.ancestors().take(3).try_for_each(files::sync_directory)?)
    }

    /// Makes block devices of the copy.
    pub(super) fn attach(&self, seat: u64) -> Result<Backing> {
        let metadata = attach(&self.file(seat), 0, METADATA_BYTES)?;
        let data = attach(&self.file(seat), METADATA_BYTES, 0)?;
        Ok(Backing { metadata, data })
    }

    /// Sets the synchronous attribute (`chattr +S`), if the host's file system has attributes.
    /// The copy must not be in use, since writes that are under way would still need a flush.
    pub(super) fn make_synchronous(&self, seat: u64) -> Result<()> {
        let path = self.file(seat);
        let file = open(&path)?;
        match ioctl_getflags(&file).and_then(|flags| ioctl_setflags(&file, flags | IFlags::SYNC)) {
            Err(Errno::NOTTY | Errno::OPNOTSUPP) => Ok(()),
            set => set.map_err(at("set the attributes of", &path)),
        }
    }

    /// Reports whether each write to the copy is known to be durable when it completes.
    pub(super) fn is_synchronous(&self, seat: u64) -> Result<bool> {
        // The ioctl fails on a file system without attributes. "No" is the safe answer after any
        // failure, since the device then keeps its flushes.
        let flags = ioctl_getflags(open(&self.file(seat))?);
        Ok(loop_devices_honour_sync() && flags.is_ok_and(|flags| flags.contains(IFlags::SYNC)))
    }

    /// Reserves room for this much data, and again for the holes that `fstrim` has made.
    pub(super) fn reserve(&self, seat: u64, bytes: u64) -> Result<()> {
        reserve(&self.file(seat), bytes)
    }

    pub(super) fn delete(&self) -> Result<()> {
        ignore_missing(fs::remove_dir_all(&self.directory)).map_err(at("delete", &self.directory))
    }

    fn file(&self, seat: u64) -> PathBuf {
        self.directory.join(format!("copy-{seat}.img"))
    }
}

/// Before Linux 6.0 (`iocb_is_dsync`), a loop device's direct writes ignored its file's synchronous
/// attribute. A release that cannot be parsed counts as old.
fn loop_devices_honour_sync() -> bool {
    let system = rustix::system::uname();
    let release = system.release().to_string_lossy();
    let major = release.split('.').next().and_then(|number| number.parse::<u32>().ok());
    major.is_some_and(|major| major >= 6)
}

fn open(path: &Path) -> Result<File> {
    File::options().read(true).write(true).open(path).map_err(at("open", path))
}

/// Makes a loop device of a part of a file. A `size_limit` of 0 means up to the file's end.
fn attach(path: &Path, offset: u64, size_limit: u64) -> Result<LoopDevice> {
    // Both nodes must have one sector size, whatever their disks have.
    let flags = AUTOCLEAR | DIRECT_IO;
    let setup = Setup { offset, size_limit, flags, sector_bytes: 512, ..Setup::default() };
    LoopDevice::attach_part(open(path)?.as_fd(), &setup).map_err(at("make a loop device of", path))
}

/// A write into a sparse file can fail long after it was accepted, so all space is taken at once.
fn reserve(path: &Path, data_bytes: u64) -> Result<()> {
    let file = open(path)?;
    let metadata = file.metadata().map_err(at("inspect", path))?;
    let bytes = metadata.len().max(METADATA_BYTES + data_bytes);
    let missing = bytes.saturating_sub(metadata.blocks() * 512);
    if missing == 0 && bytes == metadata.len() {
        return Ok(());
    }

    let host = fstatvfs(&file).map_err(at("inspect", path))?;
    let spare_blocks = host.f_bavail.saturating_sub(host.f_blocks / 100 * HEADROOM_PERCENT);
    if missing > spare_blocks.saturating_mul(host.f_frsize) {
        return Err(Error::Refused(format!(
            "the disk has no room for a copy of {} with {HEADROOM_PERCENT}% to spare; free some space",
            human_size(data_bytes)
        )));
    }

    // The length comes last, so that DRBD never sees space that is not reserved.
    fallocate(&file, FallocateFlags::KEEP_SIZE, 0, bytes).map_err(at("reserve", path))?;
    file.set_len(bytes).and_then(|()| file.sync_all()).map_err(at("grow", path))
}
