//! A signed release on a web server, as apt and the install script see it.

use std::path::Path;
use std::process::Command;

use isopod_testkit::skip;

#[test]
fn a_release_installs_unless_it_was_changed() {
    let name = "a_release_installs_unless_it_was_changed";
    if !rustix::process::geteuid().is_root() {
        return skip(name, "namespaces need root");
    }
    if !Path::new("/usr/bin/apt-ftparchive").exists() {
        return skip(name, "apt-utils is not installed");
    }

    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let directory = tempfile::tempdir().expect("temporary directory");
    let output = Command::new("timeout")
        .args(["600", "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "sh"])
        .arg(package.join("tests/e2e/release.sh"))
        .arg(package.join("../.."))
        .current_dir(directory.path())
        .output()
        .expect("sh runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
