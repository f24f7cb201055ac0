//! isobox-minimal: the shell, the core applets and apk, for `isopod package base --minimal`.
//!
//! The linker leaves out every applet that the table does not name.

mod front;
mod groups;
mod packages;

use std::process::ExitCode;

use isobox_applet::usage::Packed;
use isobox_applet::{Applet, Registry, select, without_usage};

/// The applets that entry points and packages' scripts use most, in the order of their bytes.
#[rustfmt::skip]
const NAMES: &[&str] = &[
    "[", "[[", "add-shell", "addgroup", "adduser", "ash", "basename", "busybox", "cat", "chgrp",
    "chmod", "chown", "cp", "cut", "date", "dirname", "echo", "egrep", "env", "expr", "false", "fgrep",
    "find", "grep", "head", "id", "install", "isobox", "kill", "ln", "ls", "mkdir", "mktemp", "mv",
    "printf", "pwd", "readlink", "realpath", "remove-shell", "rm", "rmdir", "sed", "sh", "sleep",
    "sort", "stat", "tail", "tee", "test", "touch", "tr", "true", "uname", "uniq", "wc", "which",
    "xargs",
];

const CORE: [Applet; NAMES.len()] = select(groups::GROUPS, NAMES);
#[allow(long_running_const_eval, reason = "packing takes the compiler a second")]
const PACKED: Packed = Packed::new(&CORE);

static USAGE: [u8; PACKED.length] = PACKED.bytes();
static APPLETS: [Applet; CORE.len()] = without_usage(CORE);

fn main() -> ExitCode {
    packages::run_if_called(isopod_apk_cli::minimal_main);
    ExitCode::from(front::main(Registry::new(&APPLETS, &USAGE), std::env::args_os()))
}
