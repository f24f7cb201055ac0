//! Reads the files that `fileKeyRef` names. Containers write them, so nothing about them is trusted.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::path::Path;

use isopod_kube_pods::{ContainerSpec, EnvFiles};
use isopod_kube_types::core::FileKeySelector;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};

use super::Error;
use crate::volumes::Volumes;

/// The limit on all env files of a container together.
const FILES_MAX_BYTES: u64 = 1 << 20;

/// Returns those of a container's env files that exist.
pub(super) fn read_all(spec: &ContainerSpec, volumes: &Volumes) -> Result<EnvFiles, Error> {
    let selectors =
        spec.env.iter().filter_map(|it| it.value_from.as_ref()?.file_key_ref.as_deref());

    let mut files = EnvFiles::new();
    let mut left_bytes = FILES_MAX_BYTES;
    for FileKeySelector { volume_name, path, key: _, optional: _, other: _ } in selectors {
        let name = format!("{volume_name}/{path}");
        if files.contains_key(&name) {
            continue;
        }

        let volume = volumes.get(volume_name).filter(|volume| !volume.is_block);
        let volume = volume.ok_or_else(|| Error::NoEnvVolume(volume_name.clone()))?;
        match read(&volume.path, path, left_bytes) {
            Ok(text) => {
                left_bytes -= text.len() as u64;
                files.insert(name, text);
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(source) => return Err(Error::EnvFile { name, source }),
        }
    }
    Ok(files)
}

/// Reads a regular file. The kernel resolves links as if the volume were the root, so no link or
/// rename leads out of it.
fn read(volume: &Path, path: &str, limit_bytes: u64) -> io::Result<String> {
    // With `O_PATH`, a FIFO does not block and a device is not opened.
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    let root = rustix::fs::open(volume, flags, Mode::empty())?;
    let found = File::from(openat2(root, path, flags, Mode::empty(), resolve)?);
    if !found.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }

    // A container's lease on the file would block an ordinary open for 45 seconds.
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let descriptor = format!("/proc/self/fd/{}", found.as_raw_fd());
    let file = File::from(rustix::fs::open(descriptor, flags, Mode::empty())?);

    let mut text = String::new();
    if file.take(limit_bytes + 1).read_to_string(&mut text)? as u64 > limit_bytes {
        return Err(io::Error::other("a container's env files may have 1 MiB together"));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_a_small_regular_file_in_the_volume_is_read() {
        let top = tempfile::tempdir().unwrap();
        let volume = top.path().join("volume");
        fs::create_dir(&volume).unwrap();
        fs::write(top.path().join("outside"), "out").unwrap();
        fs::write(volume.join("file"), "in").unwrap();
        fs::write(volume.join("large"), "123456").unwrap();
        symlink("file", volume.join("link")).unwrap();
        symlink("..", volume.join("up")).unwrap();
        symlink(top.path().join("outside"), volume.join("absolute")).unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, volume.join("fifo"), Mode::RWXU).unwrap();

        for path in ["file", "link"] {
            assert_eq!(read(&volume, path, 5).unwrap(), "in");
        }
        for path in ["../outside", "up/outside", "absolute", "fifo", "large", "."] {
            assert!(read(&volume, path, 5).is_err(), "{path}");
        }
    }
}
