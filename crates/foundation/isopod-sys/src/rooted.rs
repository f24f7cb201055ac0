//! Paths below a root that no link, `..` or race leads out of.

use std::os::fd::{AsFd, OwnedFd};

use rustix::fs::{Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use rustix::path::Arg;

/// How often a resolution is repeated when a rename elsewhere disturbed it.
const RETRIES: usize = 128;

/// Opens `path` below `root` as a process would whose root directory it is: links are followed
/// inside, magic ones never. `path` is relative; `more` narrows the resolution further.
pub fn open(
    root: impl AsFd,
    path: impl Arg,
    flags: OFlags,
    more: ResolveFlags,
) -> Result<OwnedFd, Errno> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS | more;
    openat2(root, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve)
}

/// Calls `openat2(2)`, and repeats it while it fails with `EAGAIN` or `EINTR`. Below a root, the
/// kernel returns `EAGAIN` for any path or link with `..` if something is renamed or mounted
/// meanwhile, anywhere on the machine.
pub fn openat2(
    root: impl AsFd,
    path: impl Arg,
    flags: OFlags,
    mode: Mode,
    resolve: ResolveFlags,
) -> Result<OwnedFd, Errno> {
    path.into_with_c_str(|path| {
        for _ in 0..RETRIES {
            match rustix::fs::openat2(&root, path, flags, mode, resolve) {
                // The kernel could not rule out that a rename moved the path out of the root.
                Err(Errno::AGAIN | Errno::INTR) => {}
                other => return other,
            }
        }
        Err(Errno::AGAIN)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renames_elsewhere_fail_no_lookup() {
        let directory = tempfile::tempdir().unwrap();
        let root = std::fs::File::open(directory.path()).unwrap();
        rustix::fs::mkdirat(&root, "a", Mode::RWXU).unwrap();

        std::thread::scope(|scope| {
            let renames = scope.spawn(|| {
                for _ in 0..2000 {
                    rustix::fs::renameat(&root, "a", &root, "b").unwrap();
                    rustix::fs::renameat(&root, "b", &root, "a").unwrap();
                    std::thread::sleep(std::time::Duration::from_micros(100));
                }
            });
            while !renames.is_finished() {
                openat2(&root, "..", OFlags::PATH, Mode::empty(), ResolveFlags::IN_ROOT).unwrap();
            }
        });
    }
}
