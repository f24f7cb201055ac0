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
const EXPECTED: &str = "fsck.mode is auto, force or skip, and fsck.repair is preen, yes or no";

#[derive(Debug, Default, PartialEq)]
enum Mode {
    #[default]
    Auto,
    Force,
    Skip,
}

#[derive(Debug, Default, PartialEq)]
enum Repair {
    #[default]
    Safe,
    All,
    Nothing,
}

/// What the kernel's command line asks of the check.
#[derive(Debug, Default, PartialEq)]
struct Options {
    mode: Mode,
    repair: Repair,
}

impl Options {
    /// Returns the options, and the words about the check that it does not understand.
    fn parse(cmdline: &str) -> (Options, Vec<&str>) {
        let mut options = Options::default();
        let mut unknown = Vec::new();
        for word in cmdline.split_whitespace() {
            match word.split_once('=').unwrap_or((word, "")) {
                ("fsck.mode", "auto") => options.mode = Mode::Auto,
                ("fsck.mode", "force") => options.mode = Mode::Force,
                ("fsck.mode", "skip") => options.mode = Mode::Skip,
                ("fsck.repair", "preen") => options.repair = Repair::Safe,
                ("fsck.repair", "yes" | "y" | "true" | "t" | "on" | "1") => {
                    options.repair = Repair::All;
                }
                ("fsck.repair", "no" | "n" | "false" | "f" | "off" | "0") => {
                    options.repair = Repair::Nothing;
                }
                ("fsck.mode" | "fsck.repair", _) => unknown.push(word),
                _ => {}
            }
        }
        (options, unknown)
    }
}

/// Repairs a file system as far as is safe, and fails if it is still damaged.
///
/// As under systemd, `fsck.mode=` and `fsck.repair=` in `cmdline` change that, and a file system
/// passes if it is mounted already or has no checker.
#[expect(clippy::print_stderr, reason = "it runs at boot, where e2fsck writes to the console too")]
pub fn check(e2fsck: &Path, cmdline: &str, device: &Path) -> io::Result<()> {
    let (options, unknown) = Options::parse(cmdline);
    for word in unknown {
        eprintln!("fsck: ignoring {word} on the kernel's command line: {EXPECTED}");
    }
    let is_ext = probe::file(device.as_os_str()).is_some_and(|it| it.kind.starts_with("ext"));
    let is_mounted = Device::at(device).is_some_and(|it| it.is_busy());
    if !e2fsck.exists() || !is_ext || is_mounted || options.mode == Mode::Skip {
        return Ok(());
    }

    let repair = match options.repair {
        Repair::Safe => "-p",
        Repair::All => "-y",
        Repair::Nothing => "-n",
    };
    let force = (options.mode == Mode::Force).then_some("-f");
    let status = Command::new(e2fsck).arg(repair).args(force).arg(device).status()?;
    if status.code().is_some_and(|code| code <= CORRECTED) {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} is damaged (e2fsck: {status}): repair it with e2fsck, which the installer has too",
        device.display()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_value_is_reported_and_keeps_the_last_known_one() {
        let cmdline =
            "quiet fsck.mode=skip fsck.mode=force fsck.mode=always fsck.repair=0 fsck.repair";
        let (options, unknown) = Options::parse(cmdline);
        assert_eq!(options, Options { mode: Mode::Force, repair: Repair::Nothing });
        assert_eq!(unknown, ["fsck.mode=always", "fsck.repair"]);
    }
}
