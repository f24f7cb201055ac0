//! Paths simplified by their text alone, as Go's `path.Clean` does it.
//!
//! Nothing here looks at the disk, so `link/..` becomes `.` wherever the link points. Names in
//! archives, which must not climb at all, are the job of `isopod_archive::path`.

#[cfg(unix)]
use std::ffi::OsString;
#[cfg(unix)]
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// Removes `.`, repeated and final slashes, and each `..` with the name before it.
///
/// A relative path keeps its leading `..`, and an empty result is `.`.
///
/// ```
/// use isopod_base::path::clean;
///
/// assert_eq!(clean("a//b/../c/"), "a/c");
/// assert_eq!(clean("../a/.."), "..");
/// assert_eq!(clean("/../a"), "/a");
/// ```
#[must_use]
pub fn clean(path: &str) -> String {
    String::from_utf8(clean_bytes(path.as_bytes())).expect("only whole names were removed")
}

/// Like [`clean`], for a path that need not be UTF-8.
#[cfg(unix)]
#[must_use]
pub fn clean_path(path: &Path) -> PathBuf {
    OsString::from_vec(clean_bytes(path.as_os_str().as_bytes())).into()
}

/// Like [`clean`], for a path with a drive and either separator.
#[cfg(windows)]
#[must_use]
pub fn clean_path(path: &Path) -> PathBuf {
    use std::path::Component;

    let mut cleaned = PathBuf::new();
    for component in path.components() {
        match (component, cleaned.components().next_back()) {
            (Component::CurDir, _) | (Component::ParentDir, Some(Component::RootDir)) => {}
            (Component::ParentDir, Some(Component::Normal(_))) => _ = cleaned.pop(),
            _ => cleaned.push(component),
        }
    }
    if cleaned.as_os_str().is_empty() { ".".into() } else { cleaned }
}

/// Returns the clean absolute path that `path` names in the working directory `directory`.
///
/// A relative `directory` counts from the root, and no `..` leads above the root.
///
/// ```
/// use isopod_base::path::resolve;
///
/// assert_eq!(resolve("/app", "../../etc"), "/etc");
/// assert_eq!(resolve("/app", "/srv/"), "/srv");
/// ```
#[must_use]
pub fn resolve(directory: &str, path: &str) -> String {
    if path.starts_with('/') { clean(path) } else { clean(&format!("/{directory}/{path}")) }
}

/// Decodes a path of the mount table, where a byte such as a space is an octal escape.
///
/// ```
/// use isopod_base::path::from_mount_table;
///
/// assert_eq!(from_mount_table(br"/a\040b\999\04").to_str(), Some(r"/a b\999\04"));
/// ```
#[cfg(unix)]
#[must_use]
pub fn from_mount_table(mut field: &[u8]) -> PathBuf {
    let mut path = Vec::with_capacity(field.len());
    loop {
        let (byte, rest) = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                ((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'), rest)
            }
            [byte, rest @ ..] => (*byte, rest),
            [] => return OsString::from_vec(path).into(),
        };
        path.push(byte);
        field = rest;
    }
}

/// Like [`clean`], for bytes.
#[must_use]
pub fn clean_bytes(path: &[u8]) -> Vec<u8> {
    let is_absolute = path.starts_with(b"/");

    let mut names: Vec<&[u8]> = Vec::new();
    for name in path.split(|&byte| byte == b'/') {
        match name {
            b"" | b"." => {}
            b".." if names.last().is_some_and(|last| *last != b"..") => {
                names.pop();
            }
            // The root is its own parent.
            b".." if is_absolute => {}
            name => names.push(name),
        }
    }

    let mut cleaned = names.join(&b'/');
    if is_absolute {
        cleaned.insert(0, b'/');
    } else if cleaned.is_empty() {
        cleaned.push(b'.');
    }
    cleaned
}
