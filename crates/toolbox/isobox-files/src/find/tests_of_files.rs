//! The tests of `find`.

use std::cmp::Ordering;

use isobox_applet::glob::{self, Flags};
use isobox_applet::users::Names;
use isobox_regex::Regex;
use rustix::fs::{Access, AtFlags, FileType};

use super::Visit;

/// A numeric argument: `N` for exactly, `+N` for more, and `-N` for less.
#[derive(Clone, Copy)]
pub(super) struct Count {
    pub(super) ordering: Ordering,
    pub(super) value: u64,
}

impl Count {
    pub(super) fn holds(self, value: u64) -> bool {
        match self.ordering {
            Ordering::Greater => value > self.value,
            Ordering::Less => value < self.value,
            Ordering::Equal => value == self.value,
        }
    }
}

/// The way `-perm` compares permission bits.
pub(super) enum ModeMatch {
    /// `MODE`
    Exact,
    /// `-MODE`
    All,
    /// `/MODE`
    Any,
}

/// One of a file's timestamps.
#[derive(Clone, Copy)]
pub(super) enum Clock {
    Access,
    Modification,
    Change,
}

/// A condition on a file.
pub(super) enum Test {
    True,
    False,
    Name {
        pattern: Vec<u8>,
        fold: bool,
    },
    Path {
        pattern: Vec<u8>,
        fold: bool,
    },
    Link {
        pattern: Vec<u8>,
        fold: bool,
    },
    Regex(Regex),
    Type(Vec<FileType>),
    /// `-xtype`: the type at the other end of a symlink than the one that the walk sees.
    OtherType(Vec<FileType>),
    Permissions {
        mode: u32,
        matching: ModeMatch,
    },
    Accessible(Access),
    Age {
        clock: Clock,
        unit: i64,
        count: Count,
    },
    Newer {
        clock: Clock,
        than: (i64, u64),
    },
    Uid(Count),
    Gid(Count),
    NoUser,
    NoGroup,
    Size {
        count: Count,
        unit: u64,
    },
    Empty,
    Links(Count),
    Inode(Count),
    Same(u64, u64),
    FileSystem(Vec<u64>),
}

impl Test {
    /// Evaluates the test, without a `stat` where the name or the directory entry is enough.
    pub(super) fn holds(&self, file: &mut Visit<'_>, now: (i64, u32), names: &mut Names) -> bool {
        let flags = |ignore_case| Flags { ignore_case, ..Flags::default() };
        match self {
            Self::True => true,
            Self::False => false,
            Self::Name { pattern, fold } => glob::matches(pattern, file.base(), flags(*fold)),
            Self::Path { pattern, fold } => {
                glob::matches(pattern, file.path.as_encoded_bytes(), flags(*fold))
            }
            Self::Link { pattern, fold } => {
                file.kind.is_symlink()
                    && rustix::fs::readlinkat(file.dir, file.name, Vec::new())
                        .is_ok_and(|link| glob::matches(pattern, link.to_bytes(), flags(*fold)))
            }
            Self::Regex(regex) => {
                let path = file.path.as_encoded_bytes();
                matches!(regex.find_at(path, 0), Ok(Some((0, end))) if end == path.len())
            }
            Self::Type(kinds) => kinds.contains(&file.kind),
            Self::OtherType(kinds) => super::look(file.dir, file.name, !file.follow)
                .is_ok_and(|stat| kinds.contains(&FileType::from_raw_mode(stat.st_mode))),
            Self::Accessible(access) => {
                rustix::fs::accessat(file.dir, file.name, *access, AtFlags::EACCESS).is_ok()
            }
            Self::Inode(count) if file.stat.is_none() => count.holds(file.inode),
            _ => self.holds_of_stat(file, now, names),
        }
    }

    fn holds_of_stat(&self, file: &mut Visit<'_>, now: (i64, u32), names: &mut Names) -> bool {
        let Some(stat) = file.stat() else { return false };
        let time = |clock| match clock {
            Clock::Access => (stat.st_atime, stat.st_atime_nsec),
            Clock::Modification => (stat.st_mtime, stat.st_mtime_nsec),
            Clock::Change => (stat.st_ctime, stat.st_ctime_nsec),
        };

        match self {
            Self::Permissions { mode, matching } => {
                let own = stat.st_mode & 0o7777;
                match matching {
                    ModeMatch::All => own & mode == *mode,
                    ModeMatch::Any => *mode == 0 || own & mode != 0,
                    ModeMatch::Exact => own == *mode,
                }
            }
            Self::Age { clock, unit, count } => {
                let age = now.0 - time(*clock).0;
                let Ok(age) = u64::try_from(age) else { return count.ordering.is_lt() };
                let unit = unit.unsigned_abs();
                match count.ordering {
                    Ordering::Less => age < count.value.saturating_mul(unit),
                    Ordering::Greater => age / unit > count.value,
                    Ordering::Equal => age / unit == count.value,
                }
            }
            Self::Newer { clock, than } => time(*clock) > *than,
            Self::Uid(count) => count.holds(stat.st_uid.into()),
            Self::Gid(count) => count.holds(stat.st_gid.into()),
            Self::NoUser => names.known_user(stat.st_uid).is_none(),
            Self::NoGroup => names.known_group(stat.st_gid).is_none(),
            Self::Size { count, unit } => {
                count.holds(u64::try_from(stat.st_size).unwrap_or(0).div_ceil(*unit))
            }
            Self::Empty => {
                file.kind.is_file() && stat.st_size == 0
                    || file.kind.is_dir()
                        && isobox_applet::tree::open(file.dir, file.name, file.follow)
                            .and_then(isobox_applet::tree::entries)
                            .is_ok_and(|entries| entries.is_empty())
            }
            #[allow(clippy::useless_conversion, reason = "it has 32 bits on arm64")]
            Self::Links(count) => count.holds(stat.st_nlink.into()),
            Self::Inode(count) => count.holds(stat.st_ino),
            Self::Same(device, inode) => (stat.st_dev, stat.st_ino) == (*device, *inode),
            Self::FileSystem(devices) => devices.contains(&stat.st_dev),
            _ => false,
        }
    }
}
