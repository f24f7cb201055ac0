//! Settings of Docker containers that a pod's spec has no field for, and carries in annotations.
//!
//! `isopod_kube_workload::extension` describes them.

use std::path::{Path, PathBuf};

use isopod_base::signals;
use isopod_cri::v1;
use isopod_kube_pods::{ContainerSpec, Pod};
use isopod_kube_types::Meta;

use super::Error;

const USER: &str = "isopod.io/user";
pub(super) const STOP_SIGNAL: &str = "isopod.io/stop-signal";
const FILE_OWNERS: &str = "isopod.io/file-owners";
const HOST_GATEWAY: &str = "isopod.io/host-gateway";
/// The agent only copies this annotation to the container, where the engine reads it.
const POPULATE: &str = "isopod.io/populate";

/// Adds the user's name, the stop signal and the mounts to populate.
pub(super) fn apply(
    pod: &Pod,
    spec: &ContainerSpec,
    config: &mut v1::ContainerConfig,
) -> Result<(), Error> {
    let context = spec.security_context.as_deref();
    let shared = pod.security_context();
    let user_id = context.and_then(|it| it.run_as_user).or(shared.and_then(|it| it.run_as_user));
    let non_root =
        context.and_then(|it| it.run_as_non_root).or(shared.and_then(|it| it.run_as_non_root));
    // A name cannot be checked against `runAsNonRoot`.
    let accepts_name = user_id.is_none() && non_root != Some(true);

    let own = pod.annotation(&format!("{USER}.{}", spec.name));
    if accepts_name
        && let Some(user) = own.or(pod.annotation(USER)).filter(|user| !user.is_empty())
        && let Some(security) = config.linux.as_mut().and_then(|it| it.security_context.as_mut())
    {
        security.run_as_user = None;
        security.run_as_username = user.to_owned();
    }

    if let Some(name) = pod.annotation(STOP_SIGNAL) {
        let signal = signal(name).ok_or_else(|| Error::UnknownSignal(name.to_owned()))?;
        config.set_stop_signal(signal);
    }
    if let Some(paths) = pod.annotation(POPULATE) {
        config.annotations.insert(POPULATE.to_owned(), paths.to_owned());
    }
    Ok(())
}

/// Returns the lines of `/etc/hosts` for the names by which a pod wants to reach its node.
pub(super) fn gateway_hosts(pod: &Pod, node_ips: &[String]) -> String {
    let names = pod.annotation(HOST_GATEWAY).unwrap_or_default().split_whitespace();
    names.flat_map(|name| node_ips.iter().map(move |ip| format!("{ip}\t{name}\n"))).collect()
}

/// Parses a signal as Docker does: by number, or by name in any case, with or without `SIG`.
fn signal(name: &str) -> Option<v1::Signal> {
    let number = name.parse::<i32>().ok().or_else(|| signals::number(name))?;

    // CRI has numbers of its own, from 1, and spells `SIGRTMIN+1` as `SIGRTMINPLUS1`.
    let mut known = (1..i32::MAX).map_while(|value| v1::Signal::try_from(value).ok());
    known.find(|signal| {
        let name = signal.as_str_name().replace("PLUS", "+").replace("MINUS", "-");
        signals::number(&name) == Some(number)
    })
}

/// Returns the owner and group of a projected volume's files, if the pod names them.
fn file_owner(pod: &Pod, volume: &Path) -> Option<(u32, u32)> {
    let name = volume.file_name()?.to_str()?;
    let mut entries = pod.annotation(FILE_OWNERS)?.split_whitespace();
    let owner = entries.find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))?;

    let ids = parse_owner(owner);
    if ids.is_none() {
        tracing::warn!(volume = name, owner, "ignoring an owner in {FILE_OWNERS}: not UID:GID");
    }
    ids
}

fn parse_owner(owner: &str) -> Option<(u32, u32)> {
    let (uid, gid) = owner.split_once(':')?;
    Some((uid.parse().ok()?, gid.parse().ok()?))
}

/// Gives the files of a projected volume to their owner. Only the agent can write there.
pub(crate) fn change_owner(pod: &Pod, volume: &Path, files: &[PathBuf]) -> std::io::Result<()> {
    let Some((uid, gid)) = file_owner(pod, volume) else { return Ok(()) };
    let own = |file| std::os::unix::fs::chown(volume.join(file), Some(uid), Some(gid));
    files.iter().try_for_each(own)
}

#[cfg(test)]
mod tests {
    use super::signal;

    #[test]
    fn a_stop_signal_is_parsed_as_docker_does() {
        for (text, expected) in [
            ("6", Some("SIGABRT")),
            ("TERM", Some("SIGTERM")),
            ("sigint", Some("SIGINT")),
            ("37", Some("SIGRTMINPLUS3")),
            ("SIGRTMAX-1", Some("SIGRTMAXMINUS1")),
            ("64", Some("SIGRTMAX")),
            ("0", None),
            ("65", None),
            ("FOO", None),
        ] {
            assert_eq!(signal(text).map(|it| it.as_str_name()), expected, "{text}");
        }
    }
}
