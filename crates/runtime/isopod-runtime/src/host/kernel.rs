//! The minimum kernel, and the check for it.

use std::io;

use isopod_sys::mount_attr::{MountAttr, mount_setattr};
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use rustix::mount::{FsOpenFlags, OpenTreeFlags};
use rustix::process::PidfdFlags;

/// Major and minor number of the oldest supported kernel.
pub const MINIMUM: (u32, u32) = (5, 14);

/// A kernel feature that is used without a fallback.
struct Feature {
    name: &'static str,
    since: (u32, u32),
    /// Makes the system call without effect. A sandbox can hide it on any kernel.
    probe: Option<fn() -> io::Result<()>>,
}

const FEATURES: [Feature; 8] = [
    Feature {
        name: "fsopen",
        since: (5, 2),
        probe: Some(|| discard(rustix::mount::fsopen(c"tmpfs", FsOpenFlags::FSOPEN_CLOEXEC))),
    },
    Feature {
        name: "open_tree",
        since: (5, 2),
        probe: Some(|| {
            discard(rustix::mount::open_tree(CWD, c"/", OpenTreeFlags::OPEN_TREE_CLOEXEC))
        }),
    },
    Feature {
        name: "pidfd_open",
        since: (5, 3),
        probe: Some(|| {
            discard(rustix::process::pidfd_open(rustix::process::getpid(), PidfdFlags::empty()))
        }),
    },
    Feature {
        name: "openat2",
        since: (5, 6),
        probe: Some(|| {
            let flags = OFlags::PATH | OFlags::CLOEXEC;
            discard(rustix::fs::openat2(CWD, c"/", flags, Mode::empty(), ResolveFlags::empty()))
        }),
    },
    Feature { name: "clone3 with CLONE_INTO_CGROUP", since: (5, 7), probe: None },
    Feature {
        name: "close_range",
        since: (5, 11),
        probe: Some(|| isopod_sys::execute::close_on_exec_from(u32::MAX)),
    },
    Feature {
        name: "mount_setattr",
        since: (5, 12),
        probe: Some(|| mount_setattr(CWD, c"/", false, &MountAttr::default(), None)),
    },
    Feature { name: "MOUNT_ATTR_NOSYMFOLLOW", since: (5, 14), probe: None },
];

/// The kernel lacks features that containers need.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "Linux {release} lacks {}: isopod needs Linux {}.{} or newer, with no sandbox that blocks these system calls",
    missing.join(", "), MINIMUM.0, MINIMUM.1
)]
pub struct Unsupported {
    release: String,
    missing: Vec<&'static str>,
}

/// Returns the running kernel's release, such as `6.1.0-28-amd64`.
#[must_use]
pub fn release() -> String {
    rustix::system::uname().release().to_string_lossy().into_owned()
}

/// Checks the running kernel, and names every feature that it lacks.
pub fn check() -> Result<(), Unsupported> {
    check_release(release(), |feature| {
        let error = feature.probe.and_then(|probe| probe().err());
        error.is_some_and(|error| Errno::from_io_error(&error) == Some(Errno::NOSYS))
    })
}

fn check_release(
    release: String,
    is_blocked: impl Fn(&Feature) -> bool,
) -> Result<(), Unsupported> {
    // A release that cannot be parsed is left to the probes.
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse);
    let version = match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor),
        _ => MINIMUM,
    };

    let missing = FEATURES.iter().filter(|feature| feature.since > version || is_blocked(feature));
    let missing: Vec<_> = missing.map(|feature| feature.name).collect();
    if missing.is_empty() { Ok(()) } else { Err(Unsupported { release, missing }) }
}

fn discard<T>(result: rustix::io::Result<T>) -> io::Result<()> {
    result.map(drop).map_err(io::Error::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_features_are_named() {
        for (release, blocked, missing) in [
            ("6.1.0-28-amd64", "", &[][..]),
            ("5.14.0-427.el9.x86_64", "", &[]),
            ("10.0", "", &[]),
            ("custom", "", &[]),
            ("5.10.0-33-amd64", "", &["close_range", "mount_setattr", "MOUNT_ATTR_NOSYMFOLLOW"]),
            ("6.12.9", "openat2", &["openat2"]),
        ] {
            let outcome = check_release(release.into(), |feature| feature.name == blocked);
            let found = outcome.err().map(|error| error.missing).unwrap_or_default();
            assert_eq!(found, missing, "{release}");
        }
    }

    #[test]
    fn the_running_kernel_passes() {
        assert_eq!(check(), Ok(()));
    }
}
