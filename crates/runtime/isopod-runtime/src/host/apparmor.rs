//! The default AppArmor profile, and loading it with the host's `apparmor_parser`.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Name of the default profile.
pub const DEFAULT_PROFILE: &str = "isopod-default";

const PROFILE_TEXT: &str = include_str!("isopod-default");

/// The kernel's list of loaded profiles, one `NAME (MODE)` a line.
const LOADED_PROFILES: &str = "/sys/kernel/security/apparmor/profiles";

/// The host's level of AppArmor support.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Support {
    /// The kernel does not enforce AppArmor.
    Disabled,
    /// The caller is not the host's root, or securityfs is not mounted.
    NoAccess,
    /// `apparmor_parser` is not installed.
    NoParser,
    /// Profiles can be loaded with this parser.
    Available(PathBuf),
}

/// Detects whether the caller can load profiles.
#[must_use]
pub fn support() -> Support {
    if !crate::plan::lsm_is_enabled("apparmor") {
        return Support::Disabled;
    }
    if isopod_cgroups::in_user_namespace() || std::fs::File::open(LOADED_PROFILES).is_err() {
        return Support::NoAccess;
    }

    let parsers = ["/usr/sbin/apparmor_parser", "/sbin/apparmor_parser"].map(PathBuf::from);
    parsers.into_iter().find(|path| path.is_file()).map_or(Support::NoParser, Support::Available)
}

/// Returns whether the kernel has a profile of this name.
#[must_use]
pub fn is_loaded(profile: &str) -> bool {
    let loaded = std::fs::read_to_string(LOADED_PROFILES).unwrap_or_default();
    loaded.lines().any(|line| line.rsplit_once(" (").is_some_and(|(name, _)| name == profile))
}

/// Loads the default profile, replacing an earlier version of it.
pub fn load_default(parser: &Path) -> io::Result<()> {
    // Without a pinned ABI, each release of AppArmor may deny kinds of access that it learns.
    let pinned = Path::new("/etc/apparmor.d/abi/3.0").exists();
    let text = format!("{}{PROFILE_TEXT}", if pinned { "abi <abi/3.0>,\n" } else { "" });

    let mut child = Command::new(parser)
        .args(["--replace", "--skip-cache"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;

    // A write fails only if the parser has exited, and its status and message are reported below.
    let _ = child.stdin.take().expect("piped above").write_all(text.as_bytes());
    let output = child.wait_with_output()?;
    if output.status.success() {
        return Ok(());
    }

    let message = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{}: {}: {}", parser.display(), output.status, message.trim())))
}
