//! The AppArmor profile of a container.

use std::sync::Mutex;

use isopod_base::lock;
use isopod_runtime::host::apparmor::{self, DEFAULT_PROFILE, Support};

use super::Security;
use crate::HostConfig;
use crate::error::{Error, Result};

const UNCONFINED: &str = "unconfined";

/// The name by which compose files and scripts ask for the default profile.
const DOCKER_DEFAULT: &str = "docker-default";

/// Whether this process has loaded the default profile. Like the profile it is one for all
/// engines of a process; the first load replaces the profile of an older release.
static LOADED: Mutex<bool> = Mutex::new(false);

/// Returns the profile that `inspect` reports for a container; empty without AppArmor.
#[must_use]
pub fn apparmor_profile(host: &HostConfig) -> String {
    let requested = Security::default().parse(host).ok().and_then(|own| own.apparmor_profile);
    match requested {
        _ if !is_available() => String::new(),
        Some(name) => name,
        None if host.privileged => UNCONFINED.to_owned(),
        None => DEFAULT_PROFILE.to_owned(),
    }
}

/// Returns whether containers get the default profile on this host.
pub(crate) fn is_available() -> bool {
    matches!(apparmor::support(), Support::Available(_))
}

/// Returns the profile that a starting container enters, and loads it if it is the default one.
pub(super) fn prepare(security: &Security, privileged: bool) -> Result<Option<String>> {
    match security.apparmor_profile.as_deref() {
        Some(UNCONFINED) => Ok(None),
        None if privileged => Ok(None),
        Some(DOCKER_DEFAULT) if !apparmor::is_loaded(DOCKER_DEFAULT) => default_profile(),
        None | Some(DEFAULT_PROFILE) => default_profile(),
        Some(name) if is_available() && !apparmor::is_loaded(name) => {
            Err(Error::invalid(format_args!(
                "AppArmor profile {name:?} is not loaded: load it with 'apparmor_parser --replace FILE'"
            )))
        }
        Some(name) => Ok(Some(name.to_owned())),
    }
}

fn default_profile() -> Result<Option<String>> {
    let Support::Available(parser) = apparmor::support() else { return Ok(None) };
    let mut loaded = lock(&LOADED);
    // `aa-remove-unknown` and `aa-teardown` unload it behind the engine's back.
    if !*loaded || !apparmor::is_loaded(DEFAULT_PROFILE) {
        apparmor::load_default(&parser).map_err(Error::io(format_args!(
            "load the AppArmor profile {DEFAULT_PROFILE} (--security-opt apparmor=unconfined runs without it)"
        )))?;
        *loaded = true;
    }
    Ok(Some(DEFAULT_PROFILE.to_owned()))
}
