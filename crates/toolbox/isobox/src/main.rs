//! isobox: the everyday commands in one small static binary.
//!
//! The name that it was called by decides, or the first argument. No thread, no async runtime.

mod front;
#[cfg(feature = "packages")]
mod packages;

use std::process::ExitCode;

use isobox_applet::usage::Packed;
use isobox_applet::{Applet, Registry, count, sorted, without_usage};

/// The groups that this binary was built with, and its own applets.
const GROUPS: &[&[Applet]] = &[
    front::APPLETS,
    #[cfg(feature = "shell")]
    isobox_shell::APPLETS,
    #[cfg(feature = "text")]
    isobox_text::APPLETS,
    #[cfg(feature = "data")]
    isobox_data::APPLETS,
    #[cfg(feature = "awk")]
    isobox_awk::APPLETS,
    #[cfg(feature = "editors")]
    isobox_editors::APPLETS,
    #[cfg(feature = "files")]
    isobox_files::APPLETS,
    #[cfg(feature = "archives")]
    isobox_archives::APPLETS,
    #[cfg(feature = "system")]
    isobox_system::APPLETS,
    #[cfg(feature = "network")]
    isobox_network::APPLETS,
    #[cfg(feature = "disks")]
    isobox_disks::APPLETS,
    #[cfg(feature = "devices")]
    isobox_devices::APPLETS,
    #[cfg(feature = "accounts")]
    isobox_accounts::APPLETS,
    #[cfg(feature = "services")]
    isobox_services::APPLETS,
];

#[expect(clippy::large_const_arrays, reason = "only the compiler uses it")]
const ALL: [Applet; count(GROUPS)] = sorted(GROUPS);
#[allow(long_running_const_eval, reason = "packing takes the compiler a second")]
const PACKED: Packed = Packed::new(&ALL);

static USAGE: [u8; PACKED.length] = PACKED.bytes();
static APPLETS: [Applet; ALL.len()] = without_usage(ALL);

fn main() -> ExitCode {
    #[cfg(feature = "packages")]
    packages::run_if_called();
    ExitCode::from(front::main(Registry::new(&APPLETS, &USAGE), std::env::args_os()))
}
