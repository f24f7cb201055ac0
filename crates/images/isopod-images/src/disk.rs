//! A directory that holds no more than a size: ext4 in a sparse file, mounted by a loop device.
//!
//! It stays mounted when the process ends, for the containers that go on. Needs root.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use isopod_sys::loop_device::LoopDevice;
use rustix::fs::{AtFlags, CWD, unlinkat};
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, UnmountFlags, fsconfig_create,
    fsconfig_set_string, fsmount, fsopen, move_mount, unmount,
};

/// The smallest size that a file system is worth making in.
const LEAST_BYTES: u64 = 1 << 20;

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

    /// Makes it, empty, and returns a mount of it that stands nowhere. The file is synced, its
    /// directory is not.
    pub fn create(&self, bytes: u64) -> io::Result<OwnedFd> {
        let file = File::create_new(self.file())?;
        file.set_len(bytes)?;
        format(&self.file())?;
        let root = open(&LoopDevice::attach(file.as_fd())?)?;
        unlinkat(&root, c"lost+found", AtFlags::REMOVEDIR)?;
        Ok(root)
    }

    /// Puts what [`Disk::create`] returned on the mount point.
    pub fn attach(&self, root: OwnedFd) -> io::Result<()> {
        Ok(move_mount(root, c"", CWD, &self.mountpoint, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?)
    }

    /// Mounts it, unless it is.
    ///
    /// It may be mounted out of sight: in a container, or in an earlier engine's mount namespace.
    /// By that device it is one file system; by a second there would be two, which overwrite each other.
    pub fn mount(&self) -> io::Result<()> {
        static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
        let _alone = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_mounted() {
            return Ok(());
        }
        let file = File::options().read(true).write(true).open(self.file())?;
        let device = match LoopDevice::find(&self.file())? {
            Some(device) => device,
            None => LoopDevice::attach(file.as_fd())?,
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

fn format(file: &Path) -> io::Result<()> {
    let lacking = "a size needs mkfs.ext4, which this host lacks: install e2fsprogs";
    let program = ["/usr/sbin/mkfs.ext4", "/sbin/mkfs.ext4"]
        .into_iter()
        .find(|program| Path::new(program).exists())
        .ok_or_else(|| io::Error::other(lacking))?;
    let output = Command::new(program)
        .args(["-q", "-F", "-m", "0"])
        .arg(file)
        .stdin(Stdio::null())
        .output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(format!("mkfs.ext4: {}", String::from_utf8_lossy(&output.stderr).trim())))
}

fn open(device: &LoopDevice) -> io::Result<OwnedFd> {
    let context = fsopen(c"ext4", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_set_string(&context, c"source", device.path())?;
    fsconfig_create(&context)?;
    let attributes = MountAttrFlags::MOUNT_ATTR_NODEV | MountAttrFlags::MOUNT_ATTR_NOSUID;
    Ok(fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
}
