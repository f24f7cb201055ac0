//! `apk` in the toolbox, so that `isopod/base` holds the C library and TLS once.
//!
//! It is in no list of applets and `--install` does not link it, because scripts recognise a
//! distribution by its package manager.

use std::ffi::OsString;
use std::path::Path;

/// Runs `apk` and exits, if the program was called as `apk` or as `isobox apk`.
pub(crate) fn run_if_called(apk: fn(Vec<OsString>) -> i32) {
    let mut words = std::env::args_os();
    let called = words.next().unwrap_or_default();
    let skipped = match Path::new(&called).file_name().and_then(|name| name.to_str()) {
        Some("apk") => 0,
        Some("isobox" | "isobox-minimal") if words.next().is_some_and(|word| word == "apk") => 1,
        _ => return,
    };
    isobox_applet::identity::drop_privileges();
    std::process::exit(apk(std::env::args_os().skip(skipped).collect()));
}
