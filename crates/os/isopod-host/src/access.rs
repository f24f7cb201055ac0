//! A copy, on the ESP, of the files that let an operator in: accounts, keys and network settings.
//!
//! It serves a boot whose data partition is damaged. It also proves that the host has been
//! provisioned, so that such a boot never passes for a first one.

use std::fs::{self, File, Permissions};
use std::io::Read;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::Path;

use anyhow::{Context, Result};
use isopod_boot_image::{Content, Node, Tree, write_tar};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, fstat, openat, readlinkat, statat};
use rustix::io::Errno;

use crate::host::{Host, drop_ins};

/// A tar archive. The number is the version of the format.
pub(crate) const ACCESS_COPY: &str = "/boot/isopod/access-1.tar";

/// The files and trees below `/etc` that are copied.
const ETC_PATHS: [&str; 20] = [
    "NetworkManager/system-connections",
    "group",
    "hostname",
    "hosts",
    "machine-id",
    "nftables",
    "nftables.conf",
    "passwd",
    "shadow",
    "ssh",
    "sudoers",
    "sudoers.d",
    "sysconfig/nftables.conf",
    "systemd/network",
    "systemd/system-preset",
    "systemd/system/console-getty.service",
    "systemd/system/multi-user.target.wants/sshd.service",
    "systemd/system/sshd.service",
    "systemd/system/sshd.service.d",
    "systemd/timesyncd.conf",
];
const HOME_PATHS: [&str; 2] = [".ssh/authorized_keys", ".ssh/authorized_keys.d"];

/// The most that is copied from `/etc`, and from each home. No user can crowd out the others.
const MAX_ETC_BYTES: u64 = 4 << 20;
const MAX_HOME_BYTES: u64 = 128 << 10;
/// The space that any file takes in the archive, which also bounds their number and depth.
const HEADER_BYTES: u64 = 1024;

/// Tests whether the host has a copy, and so has been provisioned.
pub(crate) fn exists(host: &Host) -> Result<bool> {
    host.path(ACCESS_COPY)?.try_exists().context(ACCESS_COPY)
}

/// Brings the copy up to date, if a boot has made one and does not depend on it.
pub(crate) fn refresh(host: &Host) -> Result<()> {
    if !exists(host)? || crate::rescue::is_active(host)? {
        return Ok(());
    }
    store(host, &collect(host)?)
}

/// Reads the files. It fails only if the file system is damaged.
pub(crate) fn collect(host: &Host) -> Result<Tree> {
    let mut tree = Tree::default();
    let gettys = getty_files(host);
    let mut paths: Vec<&str> = ETC_PATHS.to_vec();
    paths.extend(gettys.iter().map(String::as_str));
    copy_below(host, "/etc", &paths, MAX_ETC_BYTES, &mut tree)?;

    let accounts =
        String::from_utf8_lossy(tree.read("etc/passwd").unwrap_or_default()).into_owned();
    for home in accounts.lines().filter_map(|line| line.split(':').nth(5)) {
        copy_below(host, home, &HOME_PATHS, MAX_HOME_BYTES, &mut tree)?;
    }
    Ok(tree)
}

/// Returns the paths below `/etc` of the gettys' unit files. Without a mask among them, a rescue
/// would offer a login that the configuration has turned off.
fn getty_files(host: &Host) -> Vec<String> {
    // If the directory is damaged, copying its other files reports that.
    let units = drop_ins(&host.root, &["/etc/systemd/system"], ".service").unwrap_or_default();
    let gettys = units.iter().filter(|path| path.contains("getty@"));
    gettys.filter_map(|path| path.strip_prefix("/etc/")).map(String::from).collect()
}

/// Writes the copy if it has changed. The ESP is thus seldom written.
pub(crate) fn store(host: &Host, tree: &Tree) -> Result<()> {
    let mut archive = Vec::new();
    write_tar(tree, &mut archive)?;
    let path = host.path(ACCESS_COPY)?;
    if fs::read(&path).is_ok_and(|old| old == archive) {
        return Ok(());
    }
    tracing::debug!("saving the logins in {ACCESS_COPY}");
    isopod_base::files::replace(&path, &archive, 0o600)?;
    crate::mirror::synchronize(host);
    Ok(())
}

/// Writes the copied files into the host's `/etc` and `/var`, which must be empty stand-ins.
pub(crate) fn restore(host: &Host) -> Result<()> {
    let mut tree = Tree::default();
    tree.apply_tar(&mut File::open(host.path(ACCESS_COPY)?).context(ACCESS_COPY)?)?;
    for (path, node) in tree.iter() {
        let path = format!("/{}", String::from_utf8_lossy(path));
        // A home may be on the read-only root, and must not keep the other users out.
        if let Err(error) = restore_node(&host.root.join(&path)?, node) {
            tracing::warn!("cannot restore {path}: {error}");
        }
    }
    Ok(())
}

fn restore_node(place: &Path, node: &Node) -> std::io::Result<()> {
    if !node.is_directory() {
        // It is usually missing. Any other cause also fails the write below.
        fs::remove_file(place).ok();
    }
    match &node.content {
        Content::Directory if place.is_dir() && node.uid == 0 => return Ok(()),
        Content::Directory => fs::create_dir_all(place)?,
        Content::Symlink(target) => return symlink(&*String::from_utf8_lossy(target), place),
        _ => fs::write(place, node.data())?,
    }
    lchown(place, Some(node.uid), Some(node.gid))?;
    fs::set_permissions(place, Permissions::from_mode(node.mode & 0o777))
}

fn copy_below(host: &Host, base: &str, paths: &[&str], limit: u64, tree: &mut Tree) -> Result<()> {
    let Ok(place) = host.path(base) else { return Ok(()) };
    let Ok(name) = place.strip_prefix(host.path("/")?) else { return Ok(()) };
    let name = name.to_string_lossy();

    let mut copier = Copier { tree, bytes_left: limit };
    for path in paths {
        let rest: Vec<_> = path.split('/').collect();
        let copied = copier.copy(rustix::fs::CWD, &place.to_string_lossy(), &name, &rest);
        copied.with_context(|| format!("cannot read {base}/{path}"))?;
    }
    Ok(())
}

struct Copier<'a> {
    tree: &'a mut Tree,
    bytes_left: u64,
}

impl Copier<'_> {
    /// Copies `name` in `parent` to `path`. Of a directory it copies the entry `rest`, or else all.
    ///
    /// Whatever a user can cause, such as a loop of links, only leaves that file out.
    fn copy(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &str,
        path: &str,
        rest: &[&str],
    ) -> Result<(), Errno> {
        match self.try_copy(parent, name, path, rest) {
            Err(damage @ (Errno::IO | Errno::UCLEAN | Errno::BADMSG)) => Err(damage),
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(errno) => {
                tracing::debug!("/{path} is left out of {ACCESS_COPY}: {errno}");
                Ok(())
            }
        }
    }

    /// It works through descriptors and follows no link, since users own some of these directories.
    fn try_copy(
        &mut self,
        parent: BorrowedFd<'_>,
        name: &str,
        path: &str,
        rest: &[&str],
    ) -> Result<(), Errno> {
        let mode = statat(parent, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode;
        match FileType::from_raw_mode(mode) {
            FileType::Symlink => {
                let target = readlinkat(parent, name, Vec::new())?;
                return self.add(path, Node::symlink(target.into_bytes()));
            }
            FileType::RegularFile | FileType::Directory => {}
            _ => return Err(Errno::INVAL),
        }

        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(openat(parent, name, flags, Mode::empty())?);
        let status = fstat(&file)?;
        let owned = |node| Node { uid: status.st_uid, gid: status.st_gid, ..node };
        if !FileType::from_raw_mode(status.st_mode).is_dir() {
            let mut bytes = Vec::new();
            let read = file.take(self.bytes_left).read_to_end(&mut bytes);
            read.map_err(|error| Errno::from_io_error(&error).unwrap_or(Errno::INVAL))?;
            return self.add(path, owned(Node::file(bytes, status.st_mode & 0o777)));
        }

        self.add(path, owned(Node::directory(status.st_mode & 0o777)))?;
        if let [next, rest @ ..] = rest {
            return self.copy(file.as_fd(), next, &format!("{path}/{next}"), rest);
        }
        for entry in Dir::read_from(&file)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if name != "." && name != ".." && self.bytes_left >= HEADER_BYTES {
                self.copy(file.as_fd(), &name, &format!("{path}/{name}"), &[])?;
            }
        }
        Ok(())
    }

    fn add(&mut self, path: &str, node: Node) -> Result<(), Errno> {
        let bytes = HEADER_BYTES + node.data().len() as u64;
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(Errno::FBIG)?;
        self.tree.insert(path, node).map_err(|_| Errno::INVAL)
    }
}
