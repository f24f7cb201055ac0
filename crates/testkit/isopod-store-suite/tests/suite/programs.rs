//! The servers and command lines that are tested.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use isopod_testkit::{TempDir, temp_dir};

/// A folder in which isopod has the names of etcd's command lines.
pub(crate) fn own_etcdctl(program: &Path) -> TempDir {
    let folder = temp_dir("store-suite").expect("a folder");
    for name in ["etcdctl", "etcdutl"] {
        symlink(program, folder.path().join(name)).expect("a link");
    }
    folder
}

/// etcd 3.5 as Debian 13 has it, unpacked beside this program without installing it.
pub(crate) fn newer_etcd() -> Option<PathBuf> {
    static FOUND: OnceLock<Option<PathBuf>> = OnceLock::new();
    FOUND.get_or_init(unpack_newer_etcd).clone()
}

fn unpack_newer_etcd() -> Option<PathBuf> {
    let folder = std::env::current_exe().ok()?.parent()?.join("store-suite-etcd");
    let etcd = folder.join("usr/bin/etcd");
    if !etcd.is_file() {
        // apt with lists and packages of its own: what is installed here stays as it is.
        let mut shell = Command::new("sh");
        shell.args(["-euc", include_str!("newer-etcd.sh"), "sh"]).arg(&folder);
        shell.stdout(Stdio::null()).status().ok()?;
    }
    etcd.is_file().then_some(etcd)
}
