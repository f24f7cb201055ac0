//! The mounted cgroup hierarchies, and this process's place in them.
//!
//! Only [`Hierarchy::detect`] and [`Hierarchy::delegated_controllers`] look at the host. The rest
//! parses text, and knows nothing of containers.

use std::io::{self, Read as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Component, Path, PathBuf};

use isopod_base::path::from_mount_table;

use crate::error::{Error, Result};

/// The conventional mount point of the control groups.
const DEFAULT_ROOT: &str = "/sys/fs/cgroup";

/// `f_type` of a cgroup2 file system, from `linux/magic.h`.
const CGROUP2_SUPER_MAGIC: u64 = 0x6367_7270;

/// The version 1 controllers that a container joins; hierarchies with others are left alone.
pub(crate) const V1_CONTROLLERS: [&str; 15] = [
    "cpuset",
    "devices",
    "memory",
    "cpu",
    "cpuacct",
    "pids",
    "blkio",
    "hugetlb",
    "net_cls",
    "net_prio",
    "perf_event",
    "freezer",
    "rdma",
    "misc",
    "name=systemd",
];

/// A machine's cgroup mount layout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Version 1 hierarchies only.
    V1,
    /// Version 1 hierarchies, and a version 2 tree beside them.
    Hybrid,
    /// One version 2 tree.
    V2,
}

/// A mounted version 1 hierarchy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct V1Mount {
    /// Its controllers, such as `cpu` and `cpuacct`, or `name=systemd`.
    pub controllers: Vec<String>,
    /// The mount point.
    pub mountpoint: PathBuf,
    /// The cgroup that the mount shows as its root.
    pub root: PathBuf,
    /// The group of this process in the hierarchy, as `/proc/self/cgroup` has it.
    pub own: PathBuf,
}

/// The mounted version 2 tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct V2Mount {
    /// The mount point.
    pub mountpoint: PathBuf,
    /// The cgroup that the mount shows as its root.
    pub root: PathBuf,
    /// The group of this process in the tree, as `/proc/self/cgroup` has it.
    pub own: PathBuf,
}

/// The mounted control groups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hierarchy {
    mode: Mode,
    v1: Vec<V1Mount>,
    v2: Option<V2Mount>,
}

/// A line of `/proc` that is not what the kernel documents.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{file}, line {line}: {content:?}: expected {expected}")]
pub struct ParseError {
    /// The file.
    pub file: &'static str,
    /// The line, from 1.
    pub line: usize,
    /// The file's content.
    pub content: String,
    /// The expected content.
    pub expected: &'static str,
}

impl Hierarchy {
    /// Detects the host's hierarchies.
    ///
    /// If `/sys/fs/cgroup` is a v2 tree, the mount table is not read. It is long on a host with
    /// many containers.
    pub fn detect() -> Result<Self> {
        let own = read("/proc/self/cgroup")?;
        if rustix::fs::statfs(DEFAULT_ROOT)
            .is_ok_and(|stat| stat.f_type as u64 == CGROUP2_SUPER_MAGIC)
        {
            let own = parse_membership(&own)?;
            return Ok(Self {
                mode: Mode::V2,
                v1: Vec::new(),
                v2: Some(V2Mount {
                    mountpoint: DEFAULT_ROOT.into(),
                    root: "/".into(),
                    own: membership(&own, "").unwrap_or_else(|| "/".into()),
                }),
            });
        }

        Self::parse(&read("/proc/self/mountinfo")?, &own)?.ok_or(Error::NotMounted)
    }

    /// Parses `/proc/self/mountinfo` and `/proc/self/cgroup`. Returns `None` if no cgroup file
    /// system is mounted.
    pub fn parse(mountinfo: &[u8], cgroup: &[u8]) -> Result<Option<Self>, ParseError> {
        let own = parse_membership(cgroup)?;

        let mut v1: Vec<V1Mount> = Vec::new();
        let mut v2: Option<V2Mount> = None;
        for (index, line) in mountinfo.split(|b| *b == b'\n').enumerate() {
            if line.is_empty() {
                continue;
            }
            let Some(mount) = parse_mount(line) else {
                return Err(ParseError {
                    file: "/proc/self/mountinfo",
                    line: index + 1,
                    content: String::from_utf8_lossy(line).into_owned(),
                    expected: "a mount as in proc(5)",
                });
            };
            match mount.kind {
                b"cgroup" => add_v1(&mut v1, mount, &own),
                b"cgroup2" => add_v2(&mut v2, mount, &own),
                _ => {}
            }
        }

        // A named hierarchy such as `name=systemd` has no controller, so it does not make a host
        // v1.
        let controlled =
            v1.iter().any(|mount| mount.controllers.iter().any(|name| !name.starts_with("name=")));
        let unified = v2.as_ref().is_some_and(|mount| mount.mountpoint == Path::new(DEFAULT_ROOT));
        let mode = match (controlled && !unified, v2.is_some()) {
            (true, true) => Mode::Hybrid,
            (true, false) => Mode::V1,
            (false, true) => Mode::V2,
            (false, false) => return Ok(None),
        };
        if mode == Mode::V2 {
            v1.clear();
        }

        Ok(Some(Self { mode, v1, v2 }))
    }

    /// The machine's cgroup mount layout.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// The version 1 hierarchies with controllers that containers join.
    pub fn v1_mounts(&self) -> &[V1Mount] {
        &self.v1
    }

    /// The version 2 tree.
    pub fn v2(&self) -> Option<&V2Mount> {
        self.v2.as_ref()
    }

    /// Returns the controllers that an unprivileged process can use for containers: those of its
    /// parent cgroup, if that is delegated to its user.
    ///
    /// Returns `None` if it cannot create cgroups there, and always on cgroup v1.
    pub fn delegated_controllers(&self) -> Option<String> {
        let parent = self.v2().filter(|_| self.mode == Mode::V2)?.directory(Path::new(""));
        let is_writable =
            |path: &Path| rustix::fs::access(path, rustix::fs::Access::WRITE_OK).is_ok();
        (is_writable(&parent) && is_writable(&parent.join("cgroup.procs")))
            .then(|| std::fs::read_to_string(parent.join("cgroup.controllers")).unwrap_or_default())
    }

    /// The version 1 hierarchy of a controller.
    pub fn v1_mount(&self, controller: &str) -> Option<&V1Mount> {
        self.v1.iter().find(|mount| mount.controllers.iter().any(|name| name == controller))
    }
}

impl V1Mount {
    /// Returns the directory for `path`. An absolute path starts at the mount's root, and a
    /// relative one at this process's cgroup.
    pub(crate) fn directory(&self, path: &Path) -> PathBuf {
        directory(&self.mountpoint, &self.root, &self.own, path)
    }
}

impl V2Mount {
    /// Like [`V1Mount::directory`], but a relative path starts at the parent of this process's
    /// cgroup. A cgroup with processes cannot enable controllers for its children ("no internal
    /// processes", `cgroups(7)`).
    pub(crate) fn directory(&self, path: &Path) -> PathBuf {
        let parent = self.own.parent().unwrap_or(Path::new("/"));
        directory(&self.mountpoint, &self.root, parent, path)
    }

    /// Returns the directory of a cgroup by its name in `/proc/PID/cgroup`.
    pub(crate) fn directory_of(&self, name: &Path) -> PathBuf {
        directory(&self.mountpoint, &self.root, name, Path::new(""))
    }
}

fn directory(mountpoint: &Path, root: &Path, own: &Path, path: &Path) -> PathBuf {
    let mut full = mountpoint.to_owned();
    if !path.is_absolute() {
        // Inside a container without a cgroup namespace the names in /proc are those of the
        // host, while the mount shows the container's group as its root.
        push_confined(&mut full, own.strip_prefix(root).unwrap_or(Path::new("")));
    }
    push_confined(&mut full, path);
    full
}

/// Appends `path` to `base`; `..` does not lead above `base`.
pub(crate) fn push_confined(base: &mut PathBuf, path: &Path) {
    let mut depth = 0_usize;
    for component in path.components() {
        match component {
            Component::Normal(name) => {
                base.push(name);
                depth += 1;
            }
            Component::ParentDir if depth > 0 => {
                base.pop();
                depth -= 1;
            }
            _ => {}
        }
    }
}

/// Reads a file of `/proc`. Those report a size of zero, so without a capacity the first reads
/// would be tiny.
pub(crate) fn read(path: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(8 * 1024);
    std::fs::File::open(path)
        .and_then(|mut file| file.read_to_end(&mut bytes))
        .map_err(|source: io::Error| Error::read(path, source))?;
    Ok(bytes)
}

struct Mount<'a> {
    root: PathBuf,
    mountpoint: PathBuf,
    kind: &'a [u8],
    options: &'a [u8],
}

/// Parses a mountinfo line: `36 35 98:0 /mnt1 /mnt2 rw master:1 - ext3 /dev/root rw,errors=x`.
fn parse_mount(line: &[u8]) -> Option<Mount<'_>> {
    let mut fields = line.split(|b| *b == b' ');
    let root = from_mount_table(fields.nth(3)?);
    let mountpoint = from_mount_table(fields.next()?);
    // A variable number of optional fields ends with `-`.
    fields.find(|field| *field == b"-")?;
    let kind = fields.next()?;
    let _source = fields.next()?;
    Some(Mount { root, mountpoint, kind, options: fields.next()? })
}

fn add_v1(mounts: &mut Vec<V1Mount>, mount: Mount<'_>, own: &[(String, PathBuf)]) {
    let controllers: Vec<String> = mount
        .options
        .split(|b| *b == b',')
        .filter_map(|option| std::str::from_utf8(option).ok())
        .filter(|option| V1_CONTROLLERS.contains(option))
        .map(str::to_owned)
        .collect();

    // A later mount over the same directory hides the earlier one; elsewhere the first mount
    // of a controller counts.
    mounts.retain(|known| known.mountpoint != mount.mountpoint);
    let known =
        mounts.iter().any(|mount| mount.controllers.iter().any(|name| controllers.contains(name)));
    let Some(first) = controllers.first().filter(|_| !known) else { return };

    let own = membership(own, first).unwrap_or_else(|| mount.root.clone());
    mounts.push(V1Mount { controllers, mountpoint: mount.mountpoint, root: mount.root, own });
}

/// Keeps the best v2 mount: the last one on a mount point, and by preference below the default.
fn add_v2(v2: &mut Option<V2Mount>, mount: Mount<'_>, own: &[(String, PathBuf)]) {
    let preferred = Path::new(DEFAULT_ROOT);
    let replace = match v2 {
        None => true,
        Some(known) => {
            known.mountpoint == mount.mountpoint
                || (mount.mountpoint.starts_with(preferred)
                    && !known.mountpoint.starts_with(preferred))
        }
    };
    if replace {
        let own = membership(own, "").unwrap_or_else(|| mount.root.clone());
        *v2 = Some(V2Mount { mountpoint: mount.mountpoint, root: mount.root, own });
    }
}

/// Parses `/proc/PID/cgroup` into pairs of controller and cgroup. The v2 tree's controller is `""`.
pub(crate) fn parse_membership(text: &[u8]) -> Result<Vec<(String, PathBuf)>, ParseError> {
    let mut memberships = Vec::new();
    for (index, line) in text.split(|b| *b == b'\n').enumerate() {
        if line.is_empty() {
            continue;
        }

        let mut fields = line.splitn(3, |b| *b == b':');
        let (Some(_id), Some(names), Some(group)) = (fields.next(), fields.next(), fields.next())
        else {
            return Err(ParseError {
                file: "/proc/self/cgroup",
                line: index + 1,
                content: String::from_utf8_lossy(line).into_owned(),
                expected: "ID:CONTROLLERS:PATH",
            });
        };

        for name in String::from_utf8_lossy(names).split(',') {
            let group: PathBuf = std::ffi::OsString::from_vec(group.to_owned()).into();
            memberships.push((name.to_owned(), group));
        }
    }
    Ok(memberships)
}

pub(crate) fn membership(all: &[(String, PathBuf)], controller: &str) -> Option<PathBuf> {
    all.iter().find(|(name, _)| name == controller).map(|(_, group)| group.clone())
}

#[cfg(test)]
mod tests;
