//! isobox: the everyday commands in one small static binary.
//!
//! The name that it was called by decides, or the first argument. No thread, no async runtime.

mod front;
mod groups;
#[cfg(feature = "packages")]
mod packages;

use std::process::ExitCode;

use isobox_applet::usage::Packed;
use isobox_applet::{Applet, Registry, count, sorted, without_usage};

use groups::GROUPS;

#[expect(clippy::large_const_arrays, reason = "only the compiler uses it")]
const ALL: [Applet; count(GROUPS)] = sorted(GROUPS);
#[allow(long_running_const_eval, reason = "packing takes the compiler a second")]
const PACKED: Packed = Packed::new(&ALL);

static USAGE: [u8; PACKED.length] = PACKED.bytes();
static APPLETS: [Applet; ALL.len()] = without_usage(ALL);

fn main() -> ExitCode {
    #[cfg(feature = "packages")]
    packages::run_if_called(isopod_apk_cli::main);
    ExitCode::from(front::main(Registry::new(&APPLETS, &USAGE), std::env::args_os()))
}
