//! `subPath` mounts that cannot leave their volume.
//!
//! A container can replace any path in its volume by a symbolic link at any moment
//! (CVE-2017-1002101, CVE-2021-25741). So the path is opened without following links, and the open
//! file is bound to a place that no container can write, which the runtime then mounts.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Component, Path};

use rustix::fs::{FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::MountPropagationFlags;

use crate::{Error, at, mounts};

/// Binds `subpath` of `volume` at `target`. Missing directories are created with the volume's mode.
pub fn bind_subpath(volume: &Path, subpath: &Path, target: &Path) -> Result<(), Error> {
    let (source, kind) = open_subpath(volume, subpath)?;
    // An earlier run of the container may have seen another file at this path.
    mounts::unmount(target)?;
    // At a first start there is none. One that stays is used again, or fails the mount.
    fs::remove_file(target).or_else(|_| fs::remove_dir(target)).ok();
    let created = match kind {
        FileType::Directory => fs::create_dir_all(target),
        _ => fs::create_dir_all(target.parent().unwrap_or(target))
            .and_then(|()| fs::File::create_new(target).map(drop)),
    };
    created.map_err(at("create", target))?;
    rustix::mount::mount_bind(descriptor_path(&source), target)
        // Unmounting the bind must not propagate to mounts inside the volume.
        .and_then(|()| rustix::mount::mount_change(target, MountPropagationFlags::DOWNSTREAM))
        .map_err(at("bind a subPath at", target))
}

fn descriptor_path(file: &OwnedFd) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

fn open_subpath(volume: &Path, subpath: &Path) -> Result<(OwnedFd, FileType), Error> {
    let escapes = || Error::Escapes(subpath.to_owned());
    if !subpath.components().all(|part| matches!(part, Component::Normal(_) | Component::CurDir)) {
        return Err(escapes());
    }
    // Links that stay inside are allowed: each file of a ConfigMap volume is one.
    let volume = volume.canonicalize().map_err(at("resolve", volume))?;
    let wanted = volume.join(subpath);
    let resolved = wanted.ancestors().find_map(|existing| {
        Some(existing.canonicalize().ok()?.join(wanted.strip_prefix(existing).ok()?))
    });
    let inside =
        resolved.as_deref().and_then(|path| path.strip_prefix(&volume).ok()).ok_or_else(escapes)?;

    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut current =
        rustix::fs::open(&volume, flags, Mode::empty()).map_err(at("open", &volume))?;
    let mut status = rustix::fs::fstat(&current).map_err(at("inspect", &volume))?;
    let mode = Mode::from_raw_mode(status.st_mode);
    for name in inside {
        let open = || rustix::fs::openat(&current, name, flags, Mode::empty());
        let is_new = matches!(open(), Err(Errno::NOENT));
        if is_new {
            rustix::fs::mkdirat(&current, name, mode).map_err(at("create", &wanted))?;
        }
        current = open().map_err(at("open", &wanted))?;
        status = rustix::fs::fstat(&current).map_err(at("inspect", &wanted))?;
        match FileType::from_raw_mode(status.st_mode) {
            FileType::Symlink => return Err(escapes()),
            FileType::Directory if is_new => {
                rustix::fs::chmod(descriptor_path(&current), mode)
                    .map_err(at("set the mode of", &wanted))?;
            }
            _ => {}
        }
    }
    Ok((current, FileType::from_raw_mode(status.st_mode)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_subpath_stays_in_its_volume() {
        let top = tempfile::tempdir().unwrap();
        let volume = top.path().join("volume");
        let outside = top.path().join("outside");
        fs::create_dir_all(volume.join("real")).unwrap();
        fs::create_dir(&outside).unwrap();
        symlink("real", volume.join("inside")).unwrap();
        symlink(&outside, volume.join("absolute")).unwrap();
        symlink("../outside", volume.join("relative")).unwrap();
        symlink("../outside/new", volume.join("dangling")).unwrap();
        symlink("loop", volume.join("loop")).unwrap();
        for (subpath, expected) in [("real", "real"), ("./inside/a/b", "real/a/b"), ("new/", "new")]
        {
            let (opened, _) = open_subpath(&volume, subpath.as_ref()).unwrap();
            assert!(
                fs::read_link(descriptor_path(&opened))
                    .unwrap()
                    .ends_with(Path::new("volume").join(expected))
            );
        }
        for subpath in [
            "absolute",
            "relative",
            "relative/new",
            "dangling",
            "dangling/a",
            "loop",
            "../outside",
            "/",
        ] {
            assert!(
                matches!(open_subpath(&volume, subpath.as_ref()), Err(Error::Escapes(_))),
                "{subpath}"
            );
        }
        assert_eq!(fs::read_dir(outside).unwrap().count(), 0);
    }
}
