//! Checks of ext2, ext3 and ext4 file systems before they are mounted, by e2fsprogs' `e2fsck`.

use std::io;
use std::path::Path;
use std::process::Command;

use crate::devices::Device;
use crate::probe;

/// The path of the checker on a system that has one.
pub const E2FSCK: &str = "/sbin/e2fsck";
/// The highest exit status of e2fsck that means "corrected".
const CORRECTED: i32 = 3;

/// Repairs a file system as far as is safe, and fails if it is still damaged.
///
/// As under systemd, `fsck.mode=` and `fsck.repair=` in `cmdline` change that, and a file system
/// passes if it is mounted already or has no checker.
pub fn check(e2fsck: &Path, cmdline: &str, device: &Path) -> io::Result<()> {
    let argument = |name| cmdline.split_whitespace().rev().find_map(|it| it.strip_prefix(name));
    let is_ext = probe::file(device.as_os_str()).is_some_and(|it| it.kind.starts_with("ext"));
    let is_mounted = Device::at(device).is_some_and(|it| it.is_busy());
    if !e2fsck.exists() || !is_ext || is_mounted || argument("fsck.mode=") == Some("skip") {
        return Ok(());
    }

    let repair = match argument("fsck.repair=") {
        Some("yes") => "-y",
        Some("no") => "-n",
        _ => "-p",
    };
    let force = (argument("fsck.mode=") == Some("force")).then_some("-f");
    let status = Command::new(e2fsck).arg(repair).args(force).arg(device).status()?;
    if status.code().is_some_and(|code| code <= CORRECTED) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} is damaged (e2fsck: {status}): repair it with e2fsck, which the installer has too",
        device.display()
    )))
}
