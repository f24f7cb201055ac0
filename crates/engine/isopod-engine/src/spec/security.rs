//! The security options of a container.

use crate::error::{Error, Result};
use crate::{Config, HostConfig};

/// The parsed `--security-opt` values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Security {
    pub(crate) no_new_privileges: bool,
    pub(crate) seccomp: Seccomp,
    /// The profile that was asked for, which may be `unconfined`.
    pub(crate) apparmor_profile: Option<String>,
    pub(crate) process_label: Option<String>,
    pub(crate) mount_label: Option<String>,
    pub(crate) system_paths_unconfined: bool,
    pub(crate) writable_cgroups: Option<bool>,
}

/// The choice of seccomp filter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Seccomp {
    /// Docker's profile.
    #[default]
    Default,
    /// None.
    Unconfined,
    /// This one, in Docker's or in the runtime specification's form.
    Profile(String),
}

impl Security {
    /// The engine's defaults, and what the container says.
    pub(crate) fn of(config: &Config, host: &HostConfig) -> Result<Self> {
        let seccomp = match config.seccomp_profile.as_deref() {
            None => Seccomp::Default,
            Some("unconfined") => Seccomp::Unconfined,
            Some(profile) => Seccomp::Profile(profile.to_owned()),
        };
        let no_new_privileges = config.no_new_privileges;
        Self { no_new_privileges, seccomp, ..Self::default() }.parse(host)
    }

    pub(super) fn parse(self, host: &HostConfig) -> Result<Self> {
        let mut security = self;
        if host.privileged {
            security.seccomp = Seccomp::Unconfined;
        }
        for option in &host.security_opt {
            security.apply(option)?;
        }
        Ok(security)
    }

    fn apply(&mut self, option: &str) -> Result<()> {
        // Docker's numbers: 1 for an option without a value, and 2 for a wrong name or value.
        let invalid = |number: u8| {
            Error::invalid(format_args!("invalid --security-opt {number}: {option:?}"))
        };
        let (key, value) = match option {
            "no-new-privileges" => {
                self.no_new_privileges = true;
                return Ok(());
            }
            "writable-cgroups" => {
                self.writable_cgroups = Some(true);
                return Ok(());
            }
            "disable" => return Ok(()),
            // `key=value`, and the older `key:value`.
            option => option
                .split_once('=')
                .or_else(|| option.split_once(':'))
                .ok_or_else(|| invalid(1))?,
        };
        match (key, value) {
            ("no-new-privileges", "true" | "1") => self.no_new_privileges = true,
            ("no-new-privileges", "false" | "0") => self.no_new_privileges = false,
            ("writable-cgroups", "true" | "1") => self.writable_cgroups = Some(true),
            ("writable-cgroups", "false" | "0") => self.writable_cgroups = Some(false),
            ("seccomp", "unconfined") => self.seccomp = Seccomp::Unconfined,
            ("seccomp", "builtin") => self.seccomp = Seccomp::Default,
            ("seccomp", profile) => self.seccomp = Seccomp::Profile(profile.to_owned()),
            ("apparmor", "") => self.apparmor_profile = None,
            ("apparmor", profile) => self.apparmor_profile = Some(profile.to_owned()),
            ("systempaths", "unconfined") => self.system_paths_unconfined = true,
            ("label", "disable") => {
                self.process_label = None;
                self.mount_label = None;
            }
            // Labels only mean something where SELinux is on, which needs a policy to be asked.
            ("label", _) if !std::path::Path::new("/sys/fs/selinux/enforce").exists() => {}
            ("label", _) => {
                return Err(Error::invalid(format_args!(
                    "SELinux labels are not supported: {option}"
                )));
            }
            _ => return Err(invalid(2)),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &[&str]) -> Result<Security> {
        Security::default().parse(&HostConfig {
            security_opt: options.iter().map(|&option| option.into()).collect(),
            ..HostConfig::default()
        })
    }

    #[test]
    fn options_are_read_in_both_forms() {
        let security = parse(&["no-new-privileges:true", "seccomp=unconfined", "apparmor:web"])
            .expect("valid");
        assert!(security.no_new_privileges);
        assert_eq!(security.seccomp, Seccomp::Unconfined);
        assert_eq!(security.apparmor_profile.as_deref(), Some("web"));
        assert_eq!(parse(&["writable-cgroups"]).expect("valid").writable_cgroups, Some(true));
        assert!(parse(&["bogus"]).is_err());
        assert!(parse(&["no-new-privileges=maybe"]).is_err());
    }
}
