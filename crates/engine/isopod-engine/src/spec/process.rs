//! The process of a container, and those of exec sessions.

use super::{Security, SpecService, apparmor, passwd};
use crate::container_store::Record;
use crate::error::{Error, Result};
use crate::{CreateExec, Ulimit};
use isopod_oci::runtime::{ConsoleSize, LinuxCapabilities, Process, Rlimit, User};
use std::os::fd::BorrowedFd;

const PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub(crate) fn build(
    specs: &SpecService,
    record: &Record,
    root: BorrowedFd<'_>,
    security: &Security,
    capabilities: &[String],
) -> Result<Process> {
    let user = user_of(record, root, &record.config.user)?;
    Ok(Process {
        terminal: record.config.tty,
        console_size: console_size(record.host.console_size),
        capabilities: Some(sets(record, capabilities)),
        user,
        args: record.command_line(),
        env: environment(specs, record, record.config.tty),
        cwd: directory(&record.config.working_dir),
        rlimits: rlimits(&specs.config.ulimits, &record.host.resources.ulimits)?,
        no_new_privileges: security.no_new_privileges,
        apparmor_profile: apparmor::prepare(security, record.host.privileged)?,
        selinux_label: security.process_label.clone(),
        oom_score_adj: Some(oom_score_adj(record.host.oom_score_adj)),
        ..Process::default()
    })
}

/// Only the host's root may lower the score, and a user's systemd starts all it runs at 100 or
/// more. In a user namespace the engine's own score is therefore the floor.
fn oom_score_adj(requested: i32) -> i32 {
    if !isopod_cgroups::in_user_namespace() {
        return requested;
    }
    let own = std::fs::read_to_string("/proc/self/oom_score_adj").unwrap_or_default();
    own.trim().parse().map_or(requested, |own: i32| own.max(requested))
}

/// Checks what needs no root file system.
pub(crate) fn check(record: &Record) -> Result<()> {
    if !(-1000..=1000).contains(&record.host.oom_score_adj) {
        return Err(Error::invalid(format_args!(
            "Invalid value {}, range for oom score adj is [-1000, 1000].",
            record.host.oom_score_adj
        )));
    }
    rlimits(&[], &record.host.resources.ulimits).map(|_| ())
}

/// Resolves the user of an exec session's process.
pub(crate) fn exec_user(
    record: &Record,
    root: BorrowedFd<'_>,
    request: &CreateExec,
) -> Result<User> {
    let user = if request.user.is_empty() { &record.config.user } else { &request.user };
    user_of(record, root, user)
}

/// Resolves `user[:group]`. In a pod, the supplemental groups policy decides whether the image's
/// `/etc/group` counts; for Docker, it counts unless a group is named.
fn user_of(record: &Record, root: BorrowedFd<'_>, user: &str) -> Result<User> {
    let extra = &record.host.group_add;
    let resolved = passwd::resolve(root, user, extra)?;
    let Some(member) = &record.pod else { return Ok(resolved) };
    let name = user.split(':').next().unwrap_or_default();
    let mut strict = passwd::resolve(root, &format!("{name}:{}", resolved.gid), extra)?;
    if !member.strict_groups {
        // The first is the primary group of the passwd entry.
        for gid in passwd::resolve(root, name, &[])?.additional_gids.into_iter().skip(1) {
            if !strict.additional_gids.contains(&gid) {
                strict.additional_gids.push(gid);
            }
        }
    }
    Ok(strict)
}

impl SpecService {
    /// The process of an exec session.
    pub(crate) fn exec_process(
        &self,
        record: &Record,
        root: BorrowedFd<'_>,
        request: &CreateExec,
        console: Option<[u32; 2]>,
    ) -> Result<Process> {
        let mut user = exec_user(record, root, request)?;
        let security = Security::of(&self.config, &record.host)?;
        let mut host = record.host.clone();
        host.privileged |= request.privileged;
        let capabilities = self.capabilities_of(record, host)?;

        // Whether there is a terminal is the session's matter.
        let mut env = environment(self, record, request.tty);
        // As in containerd, a pod's probes and sessions get the variables and groups of its CDI devices.
        let has_cdi_devices =
            record.host.resources.devices.iter().any(|device| device.cdi_name().is_some());
        if record.pod.is_some() && has_cdi_devices {
            let first = first_process(self, record)?;
            first.env.iter().for_each(|entry| set(&mut env, entry));
            if request.user.is_empty() {
                user.additional_gids = first.user.additional_gids;
            }
        }
        for entry in &request.env {
            set(&mut env, entry);
        }

        let cwd = if request.working_dir.is_empty() {
            &record.config.working_dir
        } else {
            &request.working_dir
        };
        Ok(Process {
            terminal: request.tty,
            console_size: console_size(console.unwrap_or(request.console_size)),
            capabilities: Some(sets(record, &capabilities)),
            user,
            args: request.cmd.clone(),
            env,
            cwd: directory(cwd),
            rlimits: rlimits(&self.config.ulimits, &record.host.resources.ulimits)?,
            no_new_privileges: security.no_new_privileges,
            // The runtime gives it the profile that the container was started with.
            apparmor_profile: None,
            selinux_label: security.process_label,
            oom_score_adj: Some(oom_score_adj(record.host.oom_score_adj)),
            ..Process::default()
        })
    }
}

/// Returns the process with which a running container was started.
fn first_process(specs: &SpecService, record: &Record) -> Result<Process> {
    let path = specs.config.exec_dir(&record.id).join(isopod_supervisor::file::SPEC);
    let read = || -> std::io::Result<isopod_oci::runtime::Spec> {
        Ok(serde_json::from_slice(&std::fs::read(&path)?)?)
    };
    let spec = read().map_err(Error::io(format_args!("read {}", path.display())))?;
    spec.process.ok_or_else(|| Error::internal(format_args!("{} has no process", path.display())))
}

/// The environment of a container's processes.
pub(crate) fn environment(specs: &SpecService, record: &Record, tty: bool) -> Vec<String> {
    let mut env =
        vec![PATH.to_owned(), format!("HOSTNAME={}", specs.containers.hostname_of(record))];
    if tty {
        env.push("TERM=xterm".into());
    }
    env.extend(specs.networks.link_variables(record));
    for entry in &record.config.env {
        set(&mut env, entry);
    }
    env
}

/// Sets `KEY=value`; a bare `KEY` removes it.
fn set(env: &mut Vec<String>, entry: &str) {
    let key = entry.split('=').next().unwrap_or_default();
    let place = env.iter().position(|present| present.split('=').next() == Some(key));
    match (entry.contains('='), place) {
        (true, Some(place)) => entry.clone_into(&mut env[place]),
        (true, None) => env.push(entry.to_owned()),
        (false, Some(place)) => _ = env.remove(place),
        (false, None) => {}
    }
}

fn directory(path: &str) -> String {
    if path.is_empty() { "/".into() } else { path.to_owned() }
}

/// Returns the capability sets. As in Docker, they are effective for any user until the exec, which
/// drops them for all but root. Images rely on that for a program that only its owner may execute,
/// and for file capabilities under `no-new-privileges`.
fn sets(record: &Record, capabilities: &[String]) -> LinuxCapabilities {
    let ambient =
        record.pod.as_ref().map(|pod| pod.ambient_capabilities.clone()).unwrap_or_default();
    let mut held = capabilities.to_vec();
    held.extend(ambient.iter().filter(|name| !capabilities.contains(name)).cloned());

    LinuxCapabilities {
        bounding: capabilities.to_vec(),
        effective: held.clone(),
        permitted: held,
        inheritable: ambient.clone(),
        ambient,
    }
}

fn console_size(size: [u32; 2]) -> Option<ConsoleSize> {
    let [height, width] = size.map(|number| u16::try_from(number).unwrap_or(u16::MAX));
    (height != 0 && width != 0).then_some(ConsoleSize { height, width })
}

fn rlimits(defaults: &[Ulimit], own: &[Ulimit]) -> Result<Vec<Rlimit>> {
    let inherited =
        defaults.iter().filter(|default| !own.iter().any(|ulimit| ulimit.name == default.name));
    let limit = |value: i64| u64::try_from(value).unwrap_or(u64::MAX);
    inherited
        .chain(own)
        .map(|ulimit| {
            if !isopod_base::ulimit::NAMES.contains(&ulimit.name.as_str()) {
                return Err(Error::invalid(format_args!("invalid ulimit type: {}", ulimit.name)));
            }
            let soft = limit(ulimit.soft);
            let hard = limit(ulimit.hard);
            if soft > hard {
                return Err(Error::invalid(format_args!(
                    "ulimit soft limit must be less than or equal to hard limit: {} > {}",
                    ulimit.soft, ulimit.hard
                )));
            }
            Ok(Rlimit { kind: format!("RLIMIT_{}", ulimit.name.to_ascii_uppercase()), soft, hard })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_set_replaced_and_removed() {
        let mut env = vec!["A=1".to_owned(), "B=2".to_owned()];
        for entry in ["A=3", "B", "C=x=y", "D"] {
            set(&mut env, entry);
        }
        assert_eq!(env, ["A=3", "C=x=y"]);
    }

    #[test]
    fn ulimits_are_checked() {
        let ulimit = |name: &str, soft, hard| Ulimit { name: name.into(), soft, hard };
        let limits =
            rlimits(&[ulimit("nofile", 1, 2), ulimit("core", 0, 0)], &[ulimit("nofile", 5, -1)])
                .expect("valid");
        assert_eq!(limits.len(), 2);
        assert_eq!((limits[1].soft, limits[1].hard), (5, u64::MAX));
        assert!(rlimits(&[], &[ulimit("nofile", 3, 2)]).is_err());
        assert!(rlimits(&[], &[ulimit("flights", 1, 2)]).is_err());
    }
}
