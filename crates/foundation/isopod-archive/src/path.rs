//! Lexical handling of the paths in archives.

/// Returns `path` without leading and trailing slashes, `.`, `..` and empty components, or `None`
/// if it climbs above the root. The root itself is the empty path.
#[must_use]
pub fn normalize(path: &[u8]) -> Option<Vec<u8>> {
    let mut normal = Vec::with_capacity(path.len());
    for component in path.split(|&byte| byte == b'/') {
        match component {
            b"" | b"." => {}
            b".." if normal.is_empty() => return None,
            b".." => normal.truncate(memchr::memrchr(b'/', &normal).unwrap_or(0)),
            _ => {
                if !normal.is_empty() {
                    normal.push(b'/');
                }
                normal.extend_from_slice(component);
            }
        }
    }
    Some(normal)
}

/// Like [`normalize`], but refuses every `..`, as GNU tar does.
#[must_use]
pub fn clean(path: &[u8]) -> Option<Vec<u8>> {
    if has_dot_dot(path) { None } else { normalize(path) }
}

/// Splits a path into its parent directory and its name.
#[must_use]
pub fn split(path: &[u8]) -> (&[u8], &[u8]) {
    match memchr::memrchr(b'/', path) {
        Some(0) => (b"/", &path[1..]),
        Some(slash) => (&path[..slash], &path[slash + 1..]),
        None => (b"", path),
    }
}

/// Joins two paths, either of which may be empty.
#[must_use]
pub fn join(directory: &[u8], name: &[u8]) -> Vec<u8> {
    let slash = !directory.is_empty() && !name.is_empty() && !directory.ends_with(b"/");
    [directory, if slash { b"/" } else { b"" }, name].concat()
}

pub(crate) fn has_dot_dot(path: &[u8]) -> bool {
    path.split(|&byte| byte == b'/').any(|component| component == b"..")
}
