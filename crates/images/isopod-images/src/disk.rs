//! A directory that holds no more than a size: ext4 in a file, mounted by a loop device.
//!
//! It stays mounted when the process ends, for the containers that go on. Needs root.
//!
//! Writes into a sparse file fail long after they were acknowledged if the host's disk is full. So a
//! disk for data that matters has its space reserved.

mod e2fsprogs;

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use isopod_base::lock;
use isopod_base::units::human_size;
use isopod_sys::loop_device::LoopDevice;
use isopod_sys::requests::{self, LOOP_RESIZE, RESIZE_EXT4};
use rustix::fs::{AtFlags, CWD, FallocateFlags, fallocate, fstatvfs, unlinkat};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, UnmountFlags, fsconfig_create,
    fsconfig_set_string, fsmount, fsopen, move_mount, unmount,
};

/// The smallest size that a file system is worth making in.
const LEAST_BYTES: u64 = 1 << 20;
/// The share of the host's disk that stays free when a sparse disk is reserved afterwards. Nodes
/// begin to delete images at 15 percent.
const HEADROOM_PERCENT: u64 = 20;

/// The file system in `disk.img` beside a mount point; neither has to exist.
#[derive(Debug)]
pub struct Disk {
    mountpoint: PathBuf,
}

impl Disk {
    /// The one that belongs on `mountpoint`.
    pub fn at(mountpoint: impl Into<PathBuf>) -> Self {
        Self { mountpoint: mountpoint.into() }
    }

    /// Reads a size such as `10g`, in bytes; the error says what was expected.
    pub fn parse_size(text: &str) -> Result<u64, String> {
        match isopod_base::units::parse_bytes(text).map_err(|error| error.to_string())? {
            ..LEAST_BYTES => Err(format!("expected at least {LEAST_BYTES} bytes")),
            bytes => Ok(bytes),
        }
    }

    /// Makes it, empty and sparse, and returns a mount of it that stands nowhere. The file is
    /// synced, its directory is not.
    pub fn create(&self, bytes: u64) -> io::Result<OwnedFd> {
        let file = File::create_new(self.file())?;
        file.set_len(bytes)?;
        e2fsprogs::format(&self.file(), &[])?;
        open_new(&file)
    }

    /// As [`Disk::create`], with all of its space taken from the host's disk at once.
    pub fn create_reserved(&self, bytes: u64) -> io::Result<OwnedFd> {
        let file = File::create_new(self.file())?;
        check_room(&file, bytes, 0)?;
        file.set_len(bytes)?;

        // With an inode for each block, the space runs out before the inodes do.
        e2fsprogs::format(&self.file(), &["-i", "4096"])?;
        // Formatting punches holes, so this comes after it.
        allocate(&file, bytes)?;
        open_new(&file)
    }

    /// Reserves the space of a sparse disk, unless that would nearly fill the host's.
    pub fn reserve(&self) -> io::Result<()> {
        let file = File::options().write(true).open(self.file())?;
        let bytes = file.metadata()?.len();
        check_room(&file, bytes, HEADROOM_PERCENT)?;
        allocate(&file, bytes)
    }

    /// Grows a mounted disk to at least this size, and reserves its space. The kernel demands
    /// `CAP_SYS_RESOURCE` for that.
    pub fn grow(&self, bytes: u64) -> io::Result<()> {
        let device = LoopDevice::find(&self.file())?.filter(|_| self.is_mounted());
        let device = device.ok_or_else(|| io::Error::other("the disk is not mounted"))?;
        let file = File::options().write(true).open(self.file())?;
        let bytes = bytes.max(file.metadata()?.len());

        check_room(&file, bytes, 0)?;
        allocate(&file, bytes)?;
        file.set_len(bytes)?;
        file.sync_all()?;
        requests::command(device.file(), &LOOP_RESIZE, 0)?;

        let root = File::open(&self.mountpoint)?;
        let blocks = bytes / fstatvfs(&root)?.f_bsize;
        requests::exchange(&root, &RESIZE_EXT4, blocks)?;
        // Initializing the new inode tables may have punched holes.
        allocate(&file, bytes)
    }

    /// Puts what [`Disk::create`] returned on the mount point.
    pub fn attach(&self, root: OwnedFd) -> io::Result<()> {
        Ok(move_mount(root, c"", CWD, &self.mountpoint, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?)
    }

    /// Checks, repairs and mounts it, unless it is mounted.
    ///
    /// It may be mounted out of sight: in a container, or in an earlier engine's mount namespace.
    /// By that device it is one file system; by a second there would be two, which overwrite each other.
    pub fn mount(&self) -> io::Result<()> {
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        let _alone = lock(&ONE_AT_A_TIME);
        if self.is_mounted() {
            return Ok(());
        }
        let file = File::options().read(true).write(true).open(self.file())?;
        let device = match LoopDevice::find(&self.file())? {
            Some(device) => device,
            None => {
                e2fsprogs::check(&self.file())?;
                LoopDevice::attach(file.as_fd())?
            }
        };
        self.attach(open(&device)?)
    }

    /// Unmounts it, if it is mounted. Who still uses it keeps it.
    pub fn unmount(&self) -> io::Result<()> {
        if self.is_mounted() {
            unmount(&self.mountpoint, UnmountFlags::DETACH)?;
        }
        Ok(())
    }

    fn file(&self) -> PathBuf {
        self.mountpoint.with_file_name("disk.img")
    }

    fn is_mounted(&self) -> bool {
        let device = |path: &Path| rustix::fs::stat(path).ok().map(|stat| stat.st_dev);
        device(&self.mountpoint)
            .is_some_and(|own| Some(own) != self.mountpoint.parent().and_then(device))
    }
}

/// Fails unless a file can have this many bytes, with a share of the host's disk to spare.
fn check_room(file: &File, bytes: u64, headroom_percent: u64) -> io::Result<()> {
    let missing = bytes.saturating_sub(file.metadata()?.blocks() * 512);
    let host = fstatvfs(file)?;
    let free = host.f_bavail.saturating_mul(host.f_frsize);
    let headroom = host.f_blocks.saturating_mul(host.f_frsize) / 100 * headroom_percent;
    if missing <= free.saturating_sub(headroom) {
        return Ok(());
    }

    let missing = human_size(missing);
    let free = human_size(free);
    let message = format!("cannot reserve {missing}: the host's disk has only {free} free");
    Err(io::Error::new(io::ErrorKind::StorageFull, message))
}

/// Allocates a file's holes. Its content and its length do not change.
fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes) {
        // NFS 3 and some others cannot. `isopod doctor` names such disks.
        Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn open_new(file: &File) -> io::Result<OwnedFd> {
    let root = open(&LoopDevice::attach(file.as_fd())?)?;
    unlinkat(&root, c"lost+found", AtFlags::REMOVEDIR)?;
    Ok(root)
}

fn open(device: &LoopDevice) -> io::Result<OwnedFd> {
    let context = fsopen(c"ext4", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_set_string(&context, c"source", device.path())?;
    fsconfig_create(&context)?;
    let attributes = MountAttrFlags::MOUNT_ATTR_NODEV | MountAttrFlags::MOUNT_ATTR_NOSUID;
    Ok(fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}
