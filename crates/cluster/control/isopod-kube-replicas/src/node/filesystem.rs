//! A group's ext4 file system on its primary.
//!
//! `open`, `serve` and `unmount` block for as long as the DRBD device is frozen. `withdraw` never does.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use isopod_base::files::ignore_missing;
use isopod_sys::requests::{self, RESIZE_EXT4};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};

use super::drbd::Drbd;
use super::users;
use crate::group::{MAX_BYTES, Record, VOLUMES, VolumeState};
use crate::program::{run, run_accepting};
use crate::{Error, Result, at};

/// An empty file beside the volumes. Opening it shows whether the file system takes writes.
const PROBE_FILE: &str = "probe";
const BLOCK_BYTES: u64 = 4096;
/// The position and the value of `s_magic` in an ext4 superblock.
const MAGIC_OFFSET: u64 = 1080;
const MAGIC: [u8; 2] = [0x53, 0xef];
/// With less than this share of its blocks or inodes free, a file system grows by half.
const FREE_PERCENT_MIN: u64 = 20;

#[derive(Clone)]
pub(super) struct Filesystem {
    pub(super) drbd: Drbd,
    pub(super) mount_point: PathBuf,
    /// The link through which pods reach the mount point.
    pub(super) link: PathBuf,
}

/// The work that [`Filesystem::serve`] has done, for the record.
pub(super) struct Served {
    size_bytes: u64,
    is_nearly_full: bool,
    /// The volumes that were created or deleted, each with the state that asked for that.
    volumes: Vec<(String, VolumeState)>,
}

impl Filesystem {
    /// Mounts the file system if need be. Fails if no pod could write to it.
    pub(super) fn open(&self, record: &Record) -> Result<()> {
        if !self.is_mounted()? {
            self.mount(record)?;
        }

        match self.try_writing().as_ref().map_err(Errno::from_io_error) {
            Err(Some(Errno::ROFS | Errno::IO)) => Err(Error::Refused(
                "the file system takes no writes after an error; see `dmesg` there".into(),
            )),
            // A full file system would be as full on the other node, and `serve` grows it.
            _ => Ok(()),
        }
    }

    /// Fails if the file system refuses writes. After an error, newer kernels keep the mount's flags.
    fn try_writing(&self) -> io::Result<()> {
        // This writes nothing, and is refused if ext4 was shut down or closed to writers.
        File::options().append(true).create(true).open(self.mount_point.join(PROBE_FILE))?;

        // Debian 12's kernel only aborts the journal, which takes a real write to notice.
        let count =
            fs::read_to_string(format!("/sys/fs/ext4/{}/errors_count", self.drbd.device_name()))?;
        if count.trim() != "0" {
            rustix::fs::open(
                &self.mount_point,
                OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC,
                Mode::empty(),
            )?;
        }
        Ok(())
    }

    /// Offers the open file system to pods, and brings its size and directories into line with a record.
    pub(super) fn serve(&self, record: &Record) -> Result<Served> {
        self.point_link_at(&self.mount_point)?;
        let root = File::open(&self.mount_point).map_err(at("open", &self.mount_point))?;

        let mut volumes = Vec::new();
        for (name, state) in &record.volumes {
            let path = self.mount_point.join(VOLUMES).join(name);
            match state {
                VolumeState::Requested => create_volume(&path).map_err(at("create", &path))?,
                VolumeState::Released => {
                    ignore_missing(fs::remove_dir_all(&path)).map_err(at("delete", &path))?;
                }
                VolumeState::Created | VolumeState::Published => continue,
            }
            rustix::fs::syncfs(&root).map_err(at("sync", &path))?;
            volumes.push((name.clone(), *state));
        }

        let size_bytes = self.grow(&root, record)?;
        let usage = rustix::fs::fstatvfs(&root).map_err(at("inspect", &self.mount_point))?;
        let is_low = |free: u64, all: u64| free * 100 < all * FREE_PERCENT_MIN;
        let is_nearly_full =
            is_low(usage.f_bavail, usage.f_blocks) || is_low(usage.f_favail, usage.f_files);
        Ok(Served { size_bytes, is_nearly_full, volumes })
    }

    /// Returns whether the whole file system is mounted. Mounts of single volumes do not count.
    pub(super) fn is_mounted(&self) -> Result<bool> {
        Ok(users::mounts(&self.drbd.number())?.iter().any(|mount| !mount.is_volume))
    }

    /// Keeps further containers from starting on the volumes, by pointing the link at `/dev/null`.
    pub(super) fn withdraw(&self) -> Result<()> {
        self.point_link_at(Path::new("/dev/null"))
    }

    /// Removes every mount of the file system. The device stays open until its last user has ended.
    pub(super) fn unmount(&self) -> Result<()> {
        self.withdraw()?;
        for mount in users::mounts(&self.drbd.number())?.iter().rev() {
            match unmount(&mount.target, UnmountFlags::DETACH) {
                // The mount may be gone already: an earlier unmount has propagated to it, or its
                // pod has ended.
                Ok(()) | Err(Errno::INVAL | Errno::NOENT) => {}
                Err(error) => return Err(at("unmount", &mount.target)(error)),
            }
        }
        // This also ends the copies of the mount in other processes' namespaces.
        ignore_missing(fs::remove_dir(&self.mount_point)).map_err(at("delete", &self.mount_point))
    }

    /// Formats the device if it is blank, checks it, and mounts it.
    fn mount(&self, record: &Record) -> Result<()> {
        self.withdraw()?;
        let device = self.drbd.path();
        if !record.is_formatted && !has_superblock(Path::new(&device))? {
            // A new copy is all zeros, and zeroing or discarding would give its space back.
            let lazy = "nodiscard,lazy_itable_init=1,lazy_journal_init=1";
            let block = BLOCK_BYTES.to_string();
            run("mke2fs", &["-q", "-t", "ext4", "-m", "0", "-b", &block, "-E", lazy, &device])?;
        }
        // The statuses 1 and 2 mean that e2fsck has repaired something.
        run_accepting("e2fsck", &["-p", &device], &[0, 1, 2])?;

        fs::create_dir_all(&self.mount_point).map_err(at("create", &self.mount_point))?;
        let flags = MountFlags::NODEV | MountFlags::NOSUID;
        mount(&device, &self.mount_point, "ext4", flags, c"errors=remount-ro,noinit_itable")
            .map_err(at("mount", &self.mount_point))
    }

    /// Grows the device once both members have the room, and returns its size.
    fn grow(&self, root: &File, record: &Record) -> Result<u64> {
        let has_room = record.roles.members().iter().all(|member| {
            let report = record.reports.get(&member.node);
            report.is_some_and(|report| report.reserved_bytes >= record.desired_bytes)
        });
        let is_due = has_room && self.drbd.size_bytes()? < record.desired_bytes;
        if is_due && self.drbd.observe()?.is_some_and(|device| device.is_replicating()) {
            // The new part is zeros on both members, so it needs no resync.
            self.drbd.setup("resize", &["--assume-clean"])?;
        }

        let size_bytes = self.drbd.size_bytes()?;
        if size_bytes > record.size_bytes {
            let grown = requests::exchange(root, &RESIZE_EXT4, size_bytes / BLOCK_BYTES);
            grown.map_err(at("grow", &self.mount_point))?;
            rustix::fs::syncfs(root).map_err(at("sync", &self.mount_point))?;
        }
        Ok(size_bytes)
    }

    fn point_link_at(&self, target: &Path) -> Result<()> {
        // A link that cannot be read is replaced, which reports any lasting error.
        if fs::read_link(&self.link).is_ok_and(|current| current == target) {
            return Ok(());
        }
        let temporary = self.link.with_extension("new");
        ignore_missing(fs::remove_file(&temporary))
            .and_then(|()| symlink(target, &temporary))
            .and_then(|()| fs::rename(&temporary, &self.link))
            .map_err(at("replace", &self.link))
    }
}

impl Served {
    /// Enters the work into a record, which may have changed meanwhile.
    pub(super) fn apply_to(&self, record: &mut Record) {
        record.is_formatted = true;
        record.size_bytes = self.size_bytes;
        if self.is_nearly_full {
            record.desired_bytes = record.desired_bytes.max(next_size_bytes(self.size_bytes));
        }

        for (name, state) in &self.volumes {
            if record.volumes.get(name) != Some(state) {
                continue;
            }
            match state {
                VolumeState::Released => record.volumes.remove(name),
                _ => record.volumes.insert(name.clone(), VolumeState::Created),
            };
        }
    }
}

/// Returns a size plus half, in whole MiB and within the limit.
fn next_size_bytes(size_bytes: u64) -> u64 {
    (size_bytes / 2 * 3).next_multiple_of(1 << 20).min(MAX_BYTES)
}

/// Creates a volume's directory. Any user of a pod may write to it, as in the local storage classes.
fn create_volume(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o777))
}

/// `mke2fs` writes the superblock last, so an interrupted run leaves none.
fn has_superblock(device: &Path) -> Result<bool> {
    let mut magic = [0; 2];
    let file = File::open(device).map_err(at("open", device))?;
    file.read_exact_at(&mut magic, MAGIC_OFFSET).map_err(at("read", device))?;
    Ok(magic == MAGIC)
}
