//! The meaning of a layer's entries: whiteouts, links into lower layers, and usage. The files
//! themselves are created by `isopod-archive`.

use std::io::{self, Read};
use std::os::fd::OwnedFd;

use isopod_archive::path::{join, split};
use isopod_archive::{Action, Extractor, Owner, Parents, Policy, Resolve, Root, TypeConflict};
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Stat, fchmod, mknodat, openat, statat};
use rustix::io::Errno;

use super::path::{clean, name as display, refuse};
use crate::error::LayerError;
use crate::limits::Limits;
use crate::snapshot::{Fixups, Usage, WhiteoutStyle, xattr};
use crate::tar::{Entry, Kind, Reader, WHITEOUT_OPAQUE, WHITEOUT_PREFIX};

/// Skipped things that are listed by name; more are not worth the memory.
const SKIPPED: usize = 100;

/// Turns entries into files under a root.
pub(super) struct Sink<'a> {
    extractor: Extractor,
    style: WhiteoutStyle,
    limits: &'a Limits,
    lists_root: bool,
    has_whiteouts: bool,
    fixups: Fixups,
    usage: Usage,
    skipped: Vec<String>,
}

impl<'a> Sink<'a> {
    /// A sink for a layer, in an empty directory.
    pub(super) fn new(
        root: OwnedFd,
        style: WhiteoutStyle,
        limits: &'a Limits,
    ) -> Result<Self, LayerError> {
        // No set-group-id bit that new files would inherit.
        fchmod(&root, Mode::from_raw_mode(0o755))
            .map_err(|error| LayerError::io("prepare the layer's directory")(error.into()))?;

        Ok(Self {
            // A layer's directory has no mounts.
            extractor: Extractor::new(Root::new(root, Resolve::InMount), policy()),
            style,
            limits,
            lists_root: false,
            has_whiteouts: false,
            fixups: Fixups::default(),
            usage: Usage::default(),
            skipped: Vec::new(),
        })
    }

    /// Takes one entry, and its data from `reader`.
    pub(super) fn entry<R: Read>(
        &mut self,
        entry: Entry,
        reader: &mut Reader<R>,
    ) -> Result<(), LayerError> {
        let entry = self.checked(entry)?;
        if entry.path.is_empty() {
            self.lists_root = true;
            return Ok(self.extractor.entry(&entry, reader)?);
        }
        let (dir, name) = split(&entry.path);
        if dir.split(|&byte| byte == b'/').any(|part| part.starts_with(WHITEOUT_PREFIX)) {
            return Err(refuse(&entry.path, "a whiteout cannot have content"));
        }
        if name.starts_with(WHITEOUT_PREFIX) {
            return self.whiteout(&entry, dir, name);
        }
        if entry.kind == Kind::Char && entry.device == (0, 0) {
            self.usage.entries += 1;
            return self.hide(dir, name);
        }
        self.usage.entries += 1;
        self.usage.bytes += entry.stored;
        let parent = self.extractor.parent(dir)?;
        // The files that a whiteout hid must not shine through a directory that replaces it.
        let replaces_whiteout = self.has_whiteouts
            && entry.kind == Kind::Directory
            && inspect(&parent, name).is_ok_and(|stat| is_whiteout(&stat));
        match self.extractor.entry(&entry, reader) {
            Err(error) if matches!(error.action, Action::HardLink(_)) && error.is(Errno::NOENT) => {
                self.fixups.links.push((entry.path.clone(), entry.link));
            }
            other => other?,
        }
        if replaces_whiteout {
            self.set_opaque(&parent, name).map_err(io_error(&entry.path, "mark opaque"))?;
        }
        record_skipped(&mut self.skipped, self.extractor.take_warnings())
    }

    /// Sets what had to wait, and tells what is left to be settled with the layers below.
    pub(super) fn finish(mut self) -> Result<(Fixups, Usage, Vec<String>), LayerError> {
        self.fixups.implicit = self.extractor.implicit_directories().map(Vec::from).collect();
        self.usage.entries += self.fixups.implicit.len() as u64;
        if !self.lists_root {
            self.fixups.implicit.insert(0, Vec::new());
        }
        record_skipped(&mut self.skipped, self.extractor.finish())?;
        Ok((self.fixups, self.usage, self.skipped))
    }

    /// Whether the usage has to be measured, since entries replaced each other.
    pub(super) fn must_measure(&self) -> bool {
        self.extractor.has_replaced()
    }

    /// Returns the entry with clean paths, if a layer may have it.
    fn checked(&self, mut entry: Entry) -> Result<Entry, LayerError> {
        let path = clean(&entry.path, self.limits).map_err(|reason| refuse(&entry.path, reason))?;
        if entry.kind == Kind::HardLink {
            entry.link = clean(&entry.link, self.limits).map_err(|reason| {
                refuse(&entry.path, format!("hard link to {:?}: {reason}", display(&entry.link)))
            })?;
        }
        let length = entry.link.len();
        let limit = self.limits.path_bytes;
        let reason = match entry.kind {
            Kind::Directory => return Ok(Entry { path, ..entry }),
            _ if path.is_empty() => "the root of a layer must be a directory".to_owned(),
            Kind::HardLink if length == 0 => "hard link to the root".to_owned(),
            Kind::Symlink if length == 0 || length > limit => format!(
                "a symbolic link needs a target of 1 to {limit} bytes, this one has {length}"
            ),
            Kind::Other(flag) => format!("unsupported entry type {:?}", char::from(flag)),
            _ => return Ok(Entry { path, ..entry }),
        };
        Err(refuse(&entry.path, reason))
    }

    /// An entry whose name says that another one is hidden.
    fn whiteout(&mut self, entry: &Entry, dir: &[u8], name: &[u8]) -> Result<(), LayerError> {
        if name == WHITEOUT_OPAQUE {
            let parent = self.extractor.parent(dir)?;
            return match self.style {
                // The root of an overlay is never opaque by itself.
                WhiteoutStyle::Overlay { userxattr } if !dir.is_empty() => {
                    xattr::set_opaque(&*parent, userxattr)
                        .map_err(io_error(&entry.path, "mark the directory opaque"))
                }
                _ => {
                    self.fixups.opaque.push(dir.to_vec());
                    Ok(())
                }
            };
        }
        if name.starts_with(b".wh..wh.") {
            // Bookkeeping of aufs, which means nothing elsewhere.
            return Ok(());
        }
        let hidden = &name[WHITEOUT_PREFIX.len()..];
        if matches!(hidden, b"" | b"." | b"..") {
            return Err(refuse(&entry.path, "the whiteout hides no name"));
        }
        self.hide(dir, hidden)
    }

    /// Hides a name of the layers below. What this layer itself has under that name stays.
    fn hide(&mut self, dir: &[u8], name: &[u8]) -> Result<(), LayerError> {
        let parent = self.extractor.parent(dir)?;
        let path = join(dir, name);
        let at = |action| io_error(&path, action);
        if self.style == WhiteoutStyle::Recorded {
            self.fixups.whiteouts.push(path);
            return Ok(());
        }
        self.has_whiteouts = true;
        match mknodat(&parent, name, FileType::CharacterDevice, Mode::empty(), 0) {
            Ok(()) => Ok(()),
            Err(Errno::EXIST) => {
                let stat = inspect(&parent, name).map_err(at("inspect"))?;
                if FileType::from_raw_mode(stat.st_mode) == FileType::Directory {
                    self.set_opaque(&parent, name).map_err(at("mark the directory opaque"))?;
                }
                Ok(())
            }
            Err(error) => Err(at("make the whiteout")(error.into())),
        }
    }

    fn set_opaque(&self, parent: &OwnedFd, name: &[u8]) -> io::Result<()> {
        let WhiteoutStyle::Overlay { userxattr } = self.style else {
            return Ok(());
        };
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let dir = openat(parent, name, flags, Mode::empty())?;
        xattr::set_opaque(&dir, userxattr)
    }
}

fn policy() -> Policy {
    Policy {
        type_conflict: TypeConflict::ReplaceTree,
        owner: if rustix::process::geteuid().is_root() { Owner::Archive } else { Owner::Process },
        parents: Parents::Implicit,
        permissions: true,
        umask: umask().unwrap_or(0o7777),
        times: true,
        xattrs: true,
        // A container gets its devices from the runtime, not from its image.
        skip_devices: true,
        pristine: true,
        ..Policy::default()
    }
}

/// Reads the umask without changing it, which `umask(2)` would do for all threads.
fn umask() -> Option<u32> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("Umask:"))?;
    u32::from_str_radix(line.trim(), 8).ok()
}

/// Lists the devices and attributes that were not permitted; any other failure is an error.
fn record_skipped(
    skipped: &mut Vec<String>,
    failures: Vec<isopod_archive::Error>,
) -> Result<(), LayerError> {
    for failure in failures {
        let what = match &failure.action {
            Action::SetXattr(key) if failure.is(Errno::PERM) || failure.is(Errno::NOTSUP) => {
                format!("the attribute {}", display(key))
            }
            Action::Create => "a device, which this user may not create".to_owned(),
            _ => return Err(failure.into()),
        };
        if skipped.len() < SKIPPED {
            skipped.push(format!("{}: {what}", display(&failure.path)));
        }
    }
    Ok(())
}

fn inspect(parent: &OwnedFd, name: &[u8]) -> io::Result<Stat> {
    Ok(statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?)
}

fn is_whiteout(stat: &Stat) -> bool {
    FileType::from_raw_mode(stat.st_mode) == FileType::CharacterDevice && stat.st_rdev == 0
}

fn io_error(entry: &[u8], action: &'static str) -> impl FnOnce(io::Error) -> LayerError {
    let entry = display(entry);
    move |source| LayerError::EntryIo { entry, action, source }
}
