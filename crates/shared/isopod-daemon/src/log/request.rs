//! The file through which `isopod log-level` reaches all daemons of a machine, or of a rootless user.
//!
//! It holds a level's name, such as `debug`. It is in the runtime directory, so a forgotten request
//! ends with the next boot. Unlike a signal, it also reaches processes that start later, such as the
//! worker of a release.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use isopod_base::files::{self, FileError, ignore_missing};
use isopod_base::user_places;

use super::{LevelFilter, parse_level};

/// Names another file, for an installation with its own directories.
pub const FILE_VARIABLE: &str = "ISOPOD_LOG_LEVEL_FILE";
/// The mode that the engine gives its exec root, which holds the file.
const DIRECTORY_MODE: u32 = 0o711;

/// Returns the file's path for this process.
#[must_use]
pub fn file() -> PathBuf {
    if let Some(path) = std::env::var_os(FILE_VARIABLE).filter(|path| !path.is_empty()) {
        return path.into();
    }
    runtime_directory().join("isopod/log-level")
}

/// Returns the requested level. A file that is missing, or names no level, requests nothing.
#[must_use]
pub fn read(file: &Path) -> Option<LevelFilter> {
    parse_level(std::fs::read_to_string(file).ok()?.trim())
}

/// Makes a request. A reader sees either the old level or the new one.
pub fn write(file: &Path, level: LevelFilter) -> Result<(), FileError> {
    if let Some(directory) = file.parent() {
        let created = DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(directory);
        created.map_err(FileError::at("create", directory))?;
    }
    files::replace_volatile(file, format!("{level}\n").as_bytes(), 0o644)
}

/// Withdraws the request, if there is one.
pub fn remove(file: &Path) -> Result<(), FileError> {
    ignore_missing(std::fs::remove_file(file)).map_err(FileError::at("delete", file))
}

fn runtime_directory() -> PathBuf {
    if !rustix::process::geteuid().is_root() {
        return user_places::runtime_directory();
    }

    // A rootless engine and its children are root in a user namespace, and must find the file
    // that their user has written outside it.
    let uid_map = std::fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    let Some(uid) = rootless_owner(&uid_map) else { return "/run".into() };
    let usual = PathBuf::from(format!("/run/user/{uid}"));
    if std::env::var_os("XDG_RUNTIME_DIR").is_none() && usual.is_dir() {
        return usual;
    }
    user_places::runtime_directory()
}

/// Returns the ordinary user to whom a namespace maps root. A system container is none of these:
/// it maps root as the start of a whole range.
fn rootless_owner(uid_map: &str) -> Option<&str> {
    uid_map.lines().find_map(|line| match Vec::from_iter(line.split_whitespace())[..] {
        ["0", outside, "1"] if outside != "0" => Some(outside),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_rootless_namespace_has_an_owner() {
        for (uid_map, expected) in [
            ("         0          0 4294967295\n", None),
            ("0 100000 65536\n", None),
            ("0 0 1\n", None),
            ("0 1000 1\n1 100000 65536\n", Some("1000")),
        ] {
            assert_eq!(rootless_owner(uid_map), expected, "{uid_map}");
        }
    }
}
