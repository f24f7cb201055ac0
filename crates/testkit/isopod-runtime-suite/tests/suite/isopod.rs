//! isopod's runtime, which has no exceptions.

use std::path::PathBuf;

use isopod_testkit::{TempDir, is_root, skip, temp_dir};

use crate::verdict;

/// The product under the runtime's name. The directory has to live as long as the path is used.
pub(crate) fn runtime() -> (PathBuf, TempDir) {
    let dir = temp_dir("runtime").expect("a directory");
    let link = dir.path().join("isopod-runtime");
    std::os::unix::fs::symlink(isopod_testkit::isopod(), &link).expect("linked");
    (link, dir)
}

#[test]
fn isopod_passes() {
    let name = "suite on isopod";
    if !is_root() {
        return skip(name, "needs root");
    }
    let (path, _dir) = runtime();
    verdict::run(name, &path, None);
}
