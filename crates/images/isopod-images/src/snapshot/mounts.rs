//! How to make a snapshot visible: a mount that stands nowhere yet.
//!
//! The mount is made by `fsopen` and handed out as a descriptor, so that a container's root can be
//! moved into its own mount namespace and never exists in the host's.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use isopod_sys::mount_attr::{self, MountAttr, mount_setattr};
use rustix::fs::CWD;
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MountPropagationFlags, MoveMountFlags,
    OpenTreeFlags, UnmountFlags, fsconfig_create, fsconfig_set_flag, fsconfig_set_string, fsmount,
    fsopen, mount, mount_change, move_mount, open_tree, unmount,
};
use rustix::thread::{CapabilitiesSecureBits, Gid, Uid, set_capabilities_secure_bits};

use crate::error::SnapshotError;

/// Longest string that `fsconfig` takes, without its NUL.
const FSCONFIG_STRING: usize = 255;

/// Set once `mount(2)` has made an overlay that `fsconfig(2)` refused. Kernels before 6.8 do not
/// know `lowerdir+`, and log every attempt.
static NEEDS_LEGACY_MOUNT: AtomicBool = AtomicBool::new(false);

/// The mounts of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mounts {
    /// An overlay.
    Overlay(OverlayMount),
    /// A directory as it is.
    Directory {
        /// The snapshot's name.
        key: String,
        /// The directory.
        path: PathBuf,
        /// Whether it must not be written to.
        read_only: bool,
    },
}

/// The layers of an overlay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OverlayMount {
    /// The snapshot's name, for errors.
    pub key: String,
    /// The trees below, the highest first; at least one, two if nothing is writable.
    pub lower: Vec<PathBuf>,
    /// The directory that holds the upper tree as `fs`, and `work` beside it.
    pub writable: Option<PathBuf>,
    /// Whether overlayfs is to keep its marks in `user.overlay.*`.
    pub userxattr: bool,
}

/// The options of a snapshot's mount.
#[derive(Debug, Clone, Copy, Default)]
pub struct MountOptions<'a> {
    /// A user namespace whose ids the files are to have: the disk keeps the unshifted ones
    /// (Linux 5.19).
    pub idmap: Option<BorrowedFd<'a>>,
    /// Mount read-only, whatever the snapshot is.
    pub read_only: bool,
    /// SELinux context for all files.
    pub label: Option<&'a str>,
    /// Marks the writes as useless after a power cut (Linux 5.10). Syncs in the mount then skip the
    /// disk, and so does the unmount, which would otherwise flush the whole underlying file system.
    pub volatile: bool,
}

impl Mounts {
    /// Makes the mount, attached nowhere.
    pub fn open(&self, options: &MountOptions<'_>) -> Result<OwnedFd, SnapshotError> {
        match self {
            Self::Overlay(overlay) => overlay.open(options),
            Self::Directory { key, path, read_only } => {
                let at = |what: &str| {
                    let what = format!("{what} {}", path.display());
                    move |source: io::Error| SnapshotError::Mount { key: key.clone(), what, source }
                };
                let fd = clone_tree(path).map_err(at("directory"))?;
                let attributes = MountAttr {
                    set: if *read_only || options.read_only { mount_attr::RDONLY } else { 0 },
                    // A clone of a shared mount would pass what is mounted in it to the host.
                    propagation: mount_attr::PRIVATE,
                    ..MountAttr::default()
                };
                mount_setattr(fd.as_fd(), c"", false, &attributes, options.idmap)
                    .map_err(at("attributes of directory"))?;
                Ok(fd)
            }
        }
    }

    /// Makes the mount at `target`, until the guard is dropped.
    pub fn attach(
        &self,
        target: &Path,
        options: &MountOptions<'_>,
    ) -> Result<AttachedMount, SnapshotError> {
        let fd = self.open(options)?;
        move_mount(&fd, c"", CWD, target, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH).map_err(
            |error| SnapshotError::Mount {
                key: self.key().to_owned(),
                what: format!("at {}", target.display()),
                source: error.into(),
            },
        )?;
        Ok(AttachedMount { target: target.to_path_buf() })
    }

    fn key(&self) -> &str {
        match self {
            Self::Overlay(overlay) => &overlay.key,
            Self::Directory { key, .. } => key,
        }
    }
}

impl OverlayMount {
    fn open(&self, options: &MountOptions<'_>) -> Result<OwnedFd, SnapshotError> {
        let failed = |source: io::Error| SnapshotError::Mount {
            key: self.key.clone(),
            what: "overlay".to_owned(),
            source,
        };
        if let Some(upper) = &self.writable {
            // By this mark the kernel refuses what a volatile mount has left, in case of a power
            // cut in between. After one, nobody asks for that snapshot any more.
            let _ = std::fs::remove_dir_all(upper.join("work/work/incompat"));
        }
        if let Some(user_namespace) = options.idmap {
            let mount = || self.map_layers(user_namespace).and_then(|()| self.by_mount(options));
            return in_private_namespace(mount).map_err(failed);
        }
        if !NEEDS_LEGACY_MOUNT.load(Ordering::Relaxed) {
            match self.by_fsopen(options) {
                Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => {}
                outcome => return outcome.map_err(failed),
            }
        }
        let tree = in_private_namespace(|| self.by_mount(options)).map_err(failed)?;
        NEEDS_LEGACY_MOUNT.store(true, Ordering::Relaxed);
        Ok(tree)
    }

    /// Covers each layer with an idmapped mount of itself, and gives the thread mapped IDs.
    ///
    /// Before Linux 6.15, overlayfs takes only layers that are attached. It writes its work
    /// directory as the user who mounted it, and turns read-only if the mapping lacks that user.
    fn map_layers(&self, user_namespace: BorrowedFd<'_>) -> io::Result<()> {
        for path in self.lower.iter().chain(&self.writable) {
            let tree = clone_tree(path)?;
            mount_setattr(tree.as_fd(), c"", false, &MountAttr::default(), Some(user_namespace))
                .map_err(|error| {
                    let path = path.display();
                    io::Error::other(format!("{path} cannot be an idmapped mount: {error}"))
                })?;
            move_mount(&tree, c"", CWD, path, MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH)?;
        }

        let Some(upper) = &self.writable else { return Ok(()) };
        let owner = rustix::fs::stat(upper)?;
        set_capabilities_secure_bits(CapabilitiesSecureBits::NO_SETUID_FIXUP)?;
        rustix::thread::set_thread_res_gid(None, Gid::from_raw(owner.st_gid), None)?;
        Ok(rustix::thread::set_thread_res_uid(None, Uid::from_raw(owner.st_uid), None)?)
    }

    fn is_read_only(&self, options: &MountOptions<'_>) -> bool {
        options.read_only || self.writable.is_none()
    }

    /// Mount options other than the layers and the label.
    ///
    /// Features that would make the layers unreadable as plain trees are off: a renamed directory
    /// is copied, and so is a file whose owner changes.
    fn features(&self, options: &MountOptions<'_>) -> Vec<&'static str> {
        let mut features = vec!["index=off", "metacopy=off"];
        if self.userxattr {
            // With `redirect_always_follow`, which distributions set, `off` means "follow", and
            // the kernel refuses that together with `userxattr`.
            features.extend(["redirect_dir=nofollow", "userxattr"]);
        } else {
            features.push("redirect_dir=off");
        }
        if options.volatile && !self.is_read_only(options) {
            features.push("volatile");
        }
        features
    }

    fn by_fsopen(&self, options: &MountOptions<'_>) -> io::Result<OwnedFd> {
        // Descriptors behind the paths below, open until the mount is made.
        let mut pins = Vec::new();
        let fs = fsopen(c"overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
        fsconfig_set_string(&fs, c"source", c"overlay")?;
        for path in &self.lower {
            fsconfig_set_string(&fs, c"lowerdir+", short_path(path, &mut pins)?)?;
        }
        if let Some(upper) = &self.writable {
            let upper = short_path(upper, &mut pins)?;
            fsconfig_set_string(&fs, c"upperdir", format!("{upper}/fs"))?;
            fsconfig_set_string(&fs, c"workdir", format!("{upper}/work"))?;
        }
        for feature in self.features(options) {
            match feature.split_once('=') {
                Some((key, value)) => fsconfig_set_string(&fs, key, value)?,
                None => fsconfig_set_flag(&fs, feature)?,
            }
        }
        if let Some(label) = options.label {
            fsconfig_set_string(&fs, c"context", label)?;
        }
        fsconfig_create(&fs)?;
        let mut attributes = MountAttrFlags::empty();
        attributes.set(MountAttrFlags::MOUNT_ATTR_RDONLY, self.is_read_only(options));
        Ok(fsmount(&fs, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?)
    }

    /// Mounts the overlay with `mount(2)` over its own top layer, and clones it from there.
    fn by_mount(&self, options: &MountOptions<'_>) -> io::Result<OwnedFd> {
        // One page holds all options, with commas and colons as separators. Paths by descriptor
        // are short and contain neither.
        let lower = self.lower.iter().map(File::open).collect::<io::Result<Vec<_>>>()?;
        let upper = self.writable.as_ref().map(File::open).transpose()?;
        let paths: Vec<String> = lower.iter().map(fd_path).collect();
        let mut data = vec![format!("lowerdir={}", paths.join(":"))];
        if let Some(upper) = upper.as_ref().map(fd_path) {
            data.push(format!("upperdir={upper}/fs,workdir={upper}/work"));
        }
        data.extend(self.features(options).into_iter().map(str::to_owned));
        data.extend(options.label.map(|label| format!("context=\"{label}\"")));
        let data = data.join(",");
        if data.len() >= rustix::param::page_size() {
            let layers = lower.len();
            return Err(io::Error::other(format!("{layers} layers need Linux 6.8 or newer")));
        }
        let mut flags = MountFlags::empty();
        flags.set(MountFlags::RDONLY, self.is_read_only(options));
        let target = self.lower.first().ok_or(io::ErrorKind::InvalidInput)?;
        mount(c"overlay", target, c"overlay", flags, &*CString::new(data)?)?;
        let tree = clone_tree(target);
        // The namespace outlives the wait for its thread by a moment.
        unmount(target, UnmountFlags::DETACH)?;
        tree
    }
}

/// Runs `work` on a thread with a private mount namespace: its mounts never appear on the host,
/// and a crash leaves none behind.
fn in_private_namespace<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            isopod_sys::clone::unshare(isopod_sys::clone::NEW_MOUNT)?;
            mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
            work()
        })?;
        thread.join().map_err(|_| io::Error::other("the mounting thread panicked"))?
    })
}

/// The path as `fsconfig` takes it: itself if it is short, else by a descriptor.
fn short_path(path: &Path, pins: &mut Vec<OwnedFd>) -> io::Result<String> {
    match path.to_str() {
        // Room for the `/work` of the upper directory.
        Some(text) if text.len() + 5 <= FSCONFIG_STRING => Ok(text.to_owned()),
        _ => {
            let fd = OwnedFd::from(File::open(path)?);
            let short = fd_path(&fd);
            pins.push(fd);
            Ok(short)
        }
    }
}

fn fd_path(fd: &impl AsRawFd) -> String {
    format!("/proc/self/fd/{}", fd.as_raw_fd())
}

fn clone_tree(path: &Path) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    Ok(open_tree(CWD, path, flags)?)
}

/// A mount that is undone when this is dropped.
#[derive(Debug)]
pub struct AttachedMount {
    target: PathBuf,
}

impl AttachedMount {
    /// The mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.target
    }
}

impl Drop for AttachedMount {
    fn drop(&mut self) {
        if let Err(error) = unmount(&self.target, UnmountFlags::DETACH) {
            tracing::warn!(target = %self.target.display(), %error, "not unmounted");
        }
    }
}
