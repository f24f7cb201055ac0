//! Makes one directory equal to another, in passes that get shorter.
//!
//! Containers may change the source meanwhile, and are not trusted. So every name is opened
//! relative to its directory, and no link is followed. Nobody else may use the destination.

use std::collections::{HashMap, HashSet};
use std::ffi::{CStr, OsStr};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_archive::{list, xattr};
use isopod_base::times::Timestamp;
use rustix::fs::{
    self, AtFlags, FileType, Gid, Mode, OFlags, SeekFrom, Stat, Timespec, Timestamps, Uid,
};
use rustix::io::Errno;

const BLOCK_BYTES: usize = 256 << 10;
/// Each level holds two descriptors and a frame of the stack.
const DEPTH_MAX: usize = 256;
/// More than the granularity of any file system's times.
const CLOCK_SLACK_S: i64 = 2;
const TMPFS_MAGIC: fs::FsWord = 0x0102_1994;

/// A file's device and inode.
type Identity = (u64, u64);

/// A source and its copy.
pub(super) struct Mirror {
    source: PathBuf,
    destination: PathBuf,
    /// The source and its `ctime` of each copy that an earlier pass has compared in full.
    compared: HashMap<Identity, (Identity, (i64, i64))>,
}

/// The state of one pass.
struct Pass<'a> {
    compared: &'a mut HashMap<Identity, (Identity, (i64, i64))>,
    root: &'a OwnedFd,
    is_live: bool,
    /// Any later write to a file that is older than this changes its `ctime`.
    settled_before_s: i64,
    /// The first path of each source file that has several.
    first_names: HashMap<Identity, PathBuf>,
    /// The files of the destination with several names that already stand for a source file.
    taken: HashSet<Identity>,
    changes: u64,
}

impl Mirror {
    pub(super) fn new(source: PathBuf, destination: PathBuf) -> Self {
        Self { source, destination, compared: HashMap::new() }
    }

    /// Copies while the source may be written to. The result is not consistent.
    pub(super) fn copy_live(&mut self) -> Result<()> {
        self.pass(true).map(drop)
    }

    /// Copies a source that is at rest, compares both sides again, and syncs the copy.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.pass(false)?;
        let changes = self.pass(false)?;
        ensure!(changes == 0, "something still writes to {}", self.source.display());
        Ok(())
    }

    /// Returns the number of files that differed.
    fn pass(&mut self, is_live: bool) -> Result<u64> {
        let source = open_root(&self.source)?;
        let destination = open_root(&self.destination)?;

        // A write through a shared mapping changes the times only if its page was clean. tmpfs
        // never cleans one, so its times prove nothing.
        let mut settled_before_s = Timestamp::now().seconds() - CLOCK_SLACK_S;
        if is_live {
            fs::syncfs(&source)?;
            if fs::fstatfs(&source)?.f_type == TMPFS_MAGIC {
                settled_before_s = i64::MIN;
            }
        }

        let mut pass = Pass {
            compared: &mut self.compared,
            root: &destination,
            is_live,
            settled_before_s,
            first_names: HashMap::new(),
            taken: HashSet::new(),
            changes: 0,
        };
        let copied = pass.directory(&source, &destination, Path::new(""));
        copied.with_context(|| format!("cannot copy {}", self.source.display()))?;

        if pass.changes > 0 {
            fs::syncfs(&destination).context("cannot write the copy to the disk")?;
        }
        Ok(pass.changes)
    }
}

/// Returns the space that a directory takes on its disk.
pub(super) fn used_bytes(path: &Path) -> Result<u64> {
    fn measure(directory: &OwnedFd, depth: usize) -> u64 {
        let mut total = 0;
        for name in list(directory).unwrap_or_default() {
            let Ok(Some(stat)) = look(directory, &name) else { continue };
            total += u64::try_from(stat.st_blocks).unwrap_or(0) * 512;
            if kind(&stat) == FileType::Directory && depth < DEPTH_MAX {
                total += open_directory(directory, &name).map_or(0, |it| measure(&it, depth + 1));
            }
        }
        total
    }
    Ok(measure(&open_root(path)?, 0))
}

impl Pass<'_> {
    fn directory(&mut self, source: &OwnedFd, destination: &OwnedFd, path: &Path) -> Result<()> {
        ensure!(path.components().count() < DEPTH_MAX, "{} is nested too deeply", path.display());
        let names = list(source)?;
        for name in list(destination)?.iter().filter(|name| names.binary_search(name).is_err()) {
            self.remove(destination, name)?;
        }

        for name in &names {
            let path = path.join(OsStr::from_bytes(name.to_bytes()));
            match self.entry(source, destination, name, &path) {
                // The name has vanished, or now is another kind of file. The next pass sees that.
                Err(error) if self.is_live && is_race(&error) => {}
                Err(error) if error.chain().len() == 1 => {
                    return Err(error.context(path.display().to_string()));
                }
                outcome => outcome?,
            }
        }
        self.attributes(source, destination, c".", &fs::fstat(source)?)
    }

    fn entry(
        &mut self,
        source: &OwnedFd,
        destination: &OwnedFd,
        name: &CStr,
        path: &Path,
    ) -> Result<()> {
        let wanted = look(source, name)?.ok_or(Errno::NOENT)?;
        let mut present = look(destination, name)?;
        let is_linked = wanted.st_nlink > 1 && kind(&wanted) != FileType::Directory;

        if let Some(first) = self.first_names.get(&identity(&wanted)).filter(|_| is_linked).cloned()
        {
            let original = fs::statat(self.root, &first, AtFlags::SYMLINK_NOFOLLOW)?;
            if present.is_none_or(|present| identity(&present) != identity(&original)) {
                self.remove(destination, name)?;
                fs::linkat(self.root, &first, destination, name, AtFlags::empty())?;
            }
            return Ok(());
        }

        if let Some(old) = &present
            && !self.can_keep(source, destination, name, &wanted, old)?
        {
            self.remove(destination, name)?;
            present = None;
        }
        self.changes += u64::from(present.is_none());

        match kind(&wanted) {
            FileType::Directory => {
                if present.is_none() {
                    fs::mkdirat(destination, name, Mode::RWXU)?;
                }
                let below = open_directory(source, name)?;
                return self.directory(&below, &open_directory(destination, name)?, path);
            }
            FileType::RegularFile => self.file(source, destination, name, &wanted, present)?,
            _ if present.is_some() => {}
            FileType::Symlink => {
                fs::symlinkat(&fs::readlinkat(source, name, Vec::new())?, destination, name)?;
            }
            other => fs::mknodat(destination, name, other, Mode::empty(), wanted.st_rdev)?,
        }

        if is_linked {
            self.first_names.insert(identity(&wanted), path.to_owned());
            self.taken.extend(look(destination, name)?.as_ref().map(identity));
        }
        self.attributes(source, destination, name, &wanted)
    }

    /// Reports whether a file of the destination can be made equal in place.
    fn can_keep(
        &mut self,
        source: &OwnedFd,
        destination: &OwnedFd,
        name: &CStr,
        wanted: &Stat,
        present: &Stat,
    ) -> Result<bool> {
        let link = |directory| fs::readlinkat(directory, name, Vec::new());
        let is_alike = match kind(wanted) {
            other if other != kind(present) => false,
            FileType::Directory => return Ok(true),
            FileType::Symlink => link(source)? == link(destination)?,
            _ => wanted.st_rdev == present.st_rdev,
        };
        // Two names of one file cannot stand for two files of the source.
        Ok(is_alike && (present.st_nlink == 1 || self.taken.insert(identity(present))))
    }

    fn file(
        &mut self,
        source: &OwnedFd,
        destination: &OwnedFd,
        name: &CStr,
        wanted: &Stat,
        present: Option<Stat>,
    ) -> Result<()> {
        let version = (identity(wanted), ctime(wanted));
        if present.is_some_and(|it| self.compared.get(&identity(&it)) == Some(&version)) {
            return Ok(());
        }

        // Opening a device has effects, so the name is pinned before its kind is trusted.
        let flags = OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let pinned = fs::openat(source, name, flags | OFlags::PATH, Mode::empty())?;
        let now = fs::fstat(&pinned)?;
        if kind(&now) != FileType::RegularFile || identity(&now) != identity(wanted) {
            return Err(Errno::NOENT.into());
        }
        let from = File::open(format!("/proc/self/fd/{}", pinned.as_raw_fd()))?;
        let flags = flags | OFlags::RDWR | OFlags::CREATE;
        let to = File::from(fs::openat(destination, name, flags, Mode::RUSR | Mode::WUSR)?);

        let copy = identity(&fs::fstat(&to)?);
        self.compared.remove(&copy);
        self.changes += u64::from(copy_content(&from, &to)?);
        if ctime(wanted).0 < self.settled_before_s {
            self.compared.insert(copy, version);
        }
        Ok(())
    }

    /// Sets the owner, mode, extended attributes and time. A new owner clears the next two.
    fn attributes(
        &mut self,
        source: &OwnedFd,
        destination: &OwnedFd,
        name: &CStr,
        wanted: &Stat,
    ) -> Result<()> {
        let present = fs::statat(destination, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let has_owner = (present.st_uid, present.st_gid) == (wanted.st_uid, wanted.st_gid);
        if !has_owner {
            let (user, group) = (Uid::from_raw(wanted.st_uid), Gid::from_raw(wanted.st_gid));
            fs::chownat(destination, name, Some(user), Some(group), AtFlags::SYMLINK_NOFOLLOW)?;
        }
        let has_mode = has_owner && present.st_mode == wanted.st_mode;
        if !has_mode && kind(wanted) != FileType::Symlink {
            fs::chmodat(destination, name, Mode::from_raw_mode(wanted.st_mode), AtFlags::empty())?;
        }

        let (theirs, ours) = (extended(source, name)?, extended(destination, name)?);
        for (key, _) in ours.iter().filter(|pair| !theirs.contains(pair)) {
            fs::lremovexattr(xattr::path_at(destination, name), key.as_slice())?;
        }
        for (key, value) in theirs.iter().filter(|pair| !ours.contains(pair)) {
            let is_set = xattr::set(destination, name, key, value)?;
            ensure!(is_set, "the disk cannot store the attribute {}", String::from_utf8_lossy(key));
        }

        let has_time = mtime(&present) == mtime(wanted);
        if !has_time {
            let time = mtime(wanted);
            let times = Timestamps { last_access: time, last_modification: time };
            fs::utimensat(destination, name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        }
        self.changes += u64::from(!has_mode || !has_time || theirs != ours);
        Ok(())
    }

    fn remove(&mut self, directory: &OwnedFd, name: &CStr) -> io::Result<()> {
        self.changes += 1;
        match fs::unlinkat(directory, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(Errno::ISDIR) => {
                let path = xattr::path_at(directory, name);
                std::fs::remove_dir_all(OsStr::from_bytes(path.to_bytes()))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Writes the blocks that differ, so holes stay holes. Returns whether there were any.
fn copy_content(from: &File, to: &File) -> io::Result<bool> {
    let length = from.metadata()?.len();
    let mut has_changed = to.metadata()?.len() != length;
    if has_changed {
        to.set_len(length)?;
    }

    let size = usize::try_from(length).unwrap_or(BLOCK_BYTES).min(BLOCK_BYTES);
    let (mut theirs, mut ours) = (vec![0; size], vec![0; size]);
    let next_data = |file: &File, offset| match fs::seek(file, SeekFrom::Data(offset)) {
        Err(Errno::NXIO) => length,
        found => found.unwrap_or(offset),
    };

    let mut offset = next_data(from, 0).min(next_data(to, 0));
    while offset < length {
        let wanted = usize::try_from(length - offset).unwrap_or(size).min(size);
        let count = from.read_at(&mut theirs[..wanted], offset)?;
        if count == 0 {
            return Ok(true);
        }

        to.read_exact_at(&mut ours[..count], offset)?;
        if theirs[..count] != ours[..count] {
            to.write_all_at(&theirs[..count], offset)?;
            has_changed = true;
        }
        offset += count as u64;
        offset = next_data(from, offset).min(next_data(to, offset));
    }
    Ok(has_changed)
}

/// Returns the extended attributes, without the label that the host's policy gives each place.
fn extended(directory: &OwnedFd, name: &CStr) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut all = xattr::all(directory, name)?;
    all.retain(|(key, _)| key != b"security.selinux");
    all.sort();
    Ok(all)
}

fn is_race(error: &anyhow::Error) -> bool {
    let of_io = || error.downcast_ref::<io::Error>().and_then(Errno::from_io_error);
    let errno = error.downcast_ref::<Errno>().copied().or_else(of_io);
    matches!(errno, Some(Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::INVAL))
}

fn open_root(path: &Path) -> Result<OwnedFd> {
    let opened = fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    opened.with_context(|| format!("cannot open {}", path.display()))
}

fn open_directory(parent: &OwnedFd, name: &CStr) -> rustix::io::Result<OwnedFd> {
    fs::openat(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

fn look(directory: &OwnedFd, name: &CStr) -> rustix::io::Result<Option<Stat>> {
    match fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => Ok(None),
        found => found.map(Some),
    }
}

fn kind(stat: &Stat) -> FileType {
    FileType::from_raw_mode(stat.st_mode)
}

fn identity(stat: &Stat) -> Identity {
    (stat.st_dev, stat.st_ino)
}

fn ctime(stat: &Stat) -> (i64, i64) {
    (stat.st_ctime, stat.st_ctime_nsec.try_into().unwrap_or(0))
}

fn mtime(stat: &Stat) -> Timespec {
    Timespec { tv_sec: stat.st_mtime, tv_nsec: stat.st_mtime_nsec.try_into().unwrap_or(0) }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn shell(directory: &Path, script: &str) -> String {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Copies the tree of one script, changes it with another, and expects an equal copy.
    fn check(before: &str, change: &str) {
        let root = tempfile::tempdir().unwrap();
        let [source, copy] = ["source", "copy"].map(|name| root.path().join(name));
        shell(root.path(), "mkdir source copy outside; echo secret >outside/file");
        let mut mirror = Mirror::new(source.clone(), copy.clone());

        shell(&source, before);
        mirror.copy_live().unwrap();
        shell(&source, change);
        mirror.finish().unwrap();

        let describe = "find . -printf '%p %y %m %U:%G %n %T@ %l\\n' | sort; \
                        find . -type f -size -9M -exec cksum {} + | sort";
        assert_eq!(shell(&copy, describe), shell(&source, describe), "{before}; {change}");
        assert_eq!(shell(root.path(), "cat outside/*"), "secret\n");
    }

    #[test]
    fn the_copy_equals_the_source_whatever_changes_between_the_passes() {
        check("mkdir -p a/b; echo 1 >a/b/f; chmod 700 . a; chmod 4750 a/b/f; mkfifo p", ":");
        check("echo 1 >gone; mkdir -p d/e; echo 1 >d/e/f", "rm -r gone d; echo 2 >new");
        check("echo old >f; touch -d 2020-01-01 f", "echo new >f; touch -d 2020-01-01 f");
        check("seq 99999 >long; echo 1 >short", "echo 1 >long; seq 99999 >short");
        check("echo 1 >f; mkdir d; echo 1 >d/f", "rm -r f d; mkdir f; echo 2 >d");
        check("ln -s ../outside l; ln -s a m", "rm l m; mkdir l; echo 1 >l/file; ln -s b m");
        check("mkdir d; echo 1 >d/file", "rm -r d; ln -s ../outside d");
        check("echo 1 >a; ln a b; echo 1 >c; echo 1 >d", "rm b d; echo 2 >b; ln c d");
        check("seq 99999 >f", "truncate -s 0 f; truncate -s 600K f");
    }

    #[test]
    fn holes_take_no_space() {
        let root = tempfile::tempdir().unwrap();
        shell(root.path(), "mkdir source copy; truncate -s 50G source/f; echo end >>source/f");
        Mirror::new(root.path().join("source"), root.path().join("copy")).finish().unwrap();

        assert_eq!(shell(root.path(), "tail -c 4 copy/f"), "end\n");
        assert!(used_bytes(&root.path().join("copy")).unwrap() < 1 << 20);
    }
}
