//! Options of mounts: which are the kernel's flags, which are for `mount` itself, and which the
//! file system reads.

use isobox_applet::{Result, number};
use isopod_sys::loop_device::Setup;
use rustix::mount::{MountFlags, MountPropagationFlags};

const NOTHING: MountFlags = MountFlags::empty();

/// Name, flags that it clears, flags that it sets.
const FLAGS: &[(&str, MountFlags, MountFlags)] = &[
    ("ro", NOTHING, MountFlags::RDONLY),
    ("rw", MountFlags::RDONLY, NOTHING),
    ("suid", MountFlags::NOSUID, NOTHING),
    ("nosuid", NOTHING, MountFlags::NOSUID),
    ("dev", MountFlags::NODEV, NOTHING),
    ("nodev", NOTHING, MountFlags::NODEV),
    ("exec", MountFlags::NOEXEC, NOTHING),
    ("noexec", NOTHING, MountFlags::NOEXEC),
    ("symfollow", MountFlags::NOSYMFOLLOW, NOTHING),
    ("nosymfollow", NOTHING, MountFlags::NOSYMFOLLOW),
    ("sync", NOTHING, MountFlags::SYNCHRONOUS),
    ("async", MountFlags::SYNCHRONOUS, NOTHING),
    ("dirsync", NOTHING, MountFlags::DIRSYNC),
    ("atime", MountFlags::NOATIME, NOTHING),
    ("noatime", TIMES, MountFlags::NOATIME),
    ("diratime", MountFlags::NODIRATIME, NOTHING),
    ("nodiratime", NOTHING, MountFlags::NODIRATIME),
    ("relatime", TIMES, MountFlags::RELATIME),
    ("norelatime", MountFlags::RELATIME, NOTHING),
    ("strictatime", TIMES, MountFlags::STRICTATIME),
    ("nostrictatime", MountFlags::STRICTATIME, NOTHING),
    ("lazytime", NOTHING, MountFlags::LAZYTIME),
    ("nolazytime", MountFlags::LAZYTIME, NOTHING),
    ("mand", NOTHING, MountFlags::PERMIT_MANDATORY_FILE_LOCKING),
    ("nomand", MountFlags::PERMIT_MANDATORY_FILE_LOCKING, NOTHING),
    ("silent", NOTHING, MountFlags::SILENT),
    ("loud", MountFlags::SILENT, NOTHING),
    ("user", NOTHING, UNTRUSTED),
    ("users", NOTHING, UNTRUSTED),
    ("owner", NOTHING, UNTRUSTED_DEVICE),
    ("group", NOTHING, UNTRUSTED_DEVICE),
];

/// The flags that control access times.
const TIMES: MountFlags =
    MountFlags::NOATIME.union(MountFlags::RELATIME).union(MountFlags::STRICTATIME);
const UNTRUSTED_DEVICE: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);
const UNTRUSTED: MountFlags = UNTRUSTED_DEVICE.union(MountFlags::NOEXEC);

/// The options that concern only readers of `/etc/fstab`.
const FOR_OTHERS: &[&str] =
    &["defaults", "auto", "noauto", "nouser", "nousers", "noowner", "nogroup", "_netdev", "nofail"];

/// The operation on a mount point.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Operation {
    /// A file system appears there.
    #[default]
    Mount,
    /// Its settings change.
    Remount,
    /// A directory or file appears there as well; with what is mounted below it, if so.
    Bind { recursive: bool },
    /// A mount moves there.
    Move,
}

/// Options, sorted out.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Options {
    pub(crate) operation: Operation,
    pub(crate) flags: Flags,
    /// Settings of mount events' ways, in the order given.
    pub(crate) propagation: Vec<MountPropagationFlags>,
    /// The options for the file system itself.
    pub(crate) data: Vec<String>,
    /// A file becomes a device first, even if that was not said.
    pub(crate) wants_loop: bool,
    pub(crate) loop_setup: Setup,
    /// A chosen loop device.
    pub(crate) loop_device: Option<String>,
    /// The mount point is made if it is not there.
    pub(crate) make_target: bool,
    pub(crate) may_fail: bool,
}

/// The kernel's flags, and which of them somebody asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Flags {
    pub(crate) set: MountFlags,
    pub(crate) cleared: MountFlags,
}

impl Default for Flags {
    fn default() -> Self {
        Self { set: NOTHING, cleared: NOTHING }
    }
}

impl Flags {
    fn change(&mut self, clear: MountFlags, set: MountFlags) {
        self.set = self.set.difference(clear).union(set);
        self.cleared = self.cleared.difference(set).union(clear);
    }
}

impl Options {
    /// Adds options; later ones win.
    pub(crate) fn add(&mut self, list: &str) -> Result<()> {
        for option in split(list) {
            self.add_one(option)?;
        }
        Ok(())
    }

    fn add_one(&mut self, option: &str) -> Result<()> {
        if let Some((_, clear, set)) = FLAGS.iter().find(|(name, ..)| *name == option) {
            self.flags.change(*clear, *set);
            return Ok(());
        }
        if let Some(flags) = propagation(option) {
            self.propagation.push(flags);
            return Ok(());
        }
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        match name {
            "bind" => self.operation = Operation::Bind { recursive: false },
            "rbind" => self.operation = Operation::Bind { recursive: true },
            "move" => self.operation = Operation::Move,
            "remount" => self.operation = Operation::Remount,
            "loop" => {
                self.wants_loop = true;
                self.loop_device = Some(value.to_owned()).filter(|device| !device.is_empty());
            }
            "offset" => self.loop_setup.offset = number::size(value.as_ref())?,
            "sizelimit" => self.loop_setup.size_limit = number::size(value.as_ref())?,
            "X-mount.mkdir" | "x-mount.mkdir" => self.make_target = true,
            _ if name.starts_with("x-") || name.starts_with("X-") || name == "comment" => {}
            _ if FOR_OTHERS.contains(&name) => self.may_fail |= name == "nofail",
            "" => {}
            _ => self.data.push(option.to_owned()),
        }
        Ok(())
    }

    /// The data, as the kernel reads it.
    pub(crate) fn data_text(&self) -> String {
        self.data.join(",")
    }

    /// All that was asked for, as a helper program reads it.
    pub(crate) fn for_helper(&self) -> String {
        let mut words = vec![if self.flags.set.contains(MountFlags::RDONLY) { "ro" } else { "rw" }];
        let known = FLAGS.iter().filter(|(name, _, set)| {
            !matches!(*name, "ro" | "user" | "users" | "owner" | "group")
                && !set.is_empty()
                && self.flags.set.contains(*set)
        });
        words.extend(known.map(|(name, ..)| *name));
        words.extend(self.data.iter().map(String::as_str));
        words.join(",")
    }
}

/// `shared`, `rprivate` and the like.
pub(crate) fn propagation(option: &str) -> Option<MountPropagationFlags> {
    let find = |name: &str| {
        Some(match name {
            "shared" => MountPropagationFlags::SHARED,
            "private" => MountPropagationFlags::PRIVATE,
            "slave" => MountPropagationFlags::DOWNSTREAM,
            "unbindable" => MountPropagationFlags::UNBINDABLE,
            _ => return None,
        })
    };
    find(option).or_else(|| {
        option.strip_prefix('r').and_then(find).map(|flags| flags | MountPropagationFlags::REC)
    })
}

/// Commas within double quotes belong to an option, as labels of SELinux have them.
fn split(list: &str) -> impl Iterator<Item = &str> {
    let mut quoted = false;
    list.split(move |letter| {
        quoted ^= letter == '"';
        letter == ',' && !quoted
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_sorted_out() {
        let mut options = Options::default();
        options.add("defaults,noatime,ro,size=1m,context=\"a,b\",x-y=1,nofail").unwrap();
        options.add("rw,relatime,rslave,loop,offset=2k").unwrap();
        assert_eq!(options.flags.set, MountFlags::RELATIME);
        assert_eq!(options.data_text(), "size=1m,context=\"a,b\"");
        assert_eq!(options.for_helper(), "rw,relatime,size=1m,context=\"a,b\"");
        assert_eq!(
            (options.wants_loop, options.loop_setup.offset, options.may_fail),
            (true, 2048, true)
        );
        assert_eq!(
            options.propagation,
            [MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC]
        );
        options.add("rbind").unwrap();
        assert_eq!(options.operation, Operation::Bind { recursive: true });
        assert!(options.add("offset=x").is_err());
    }
}
