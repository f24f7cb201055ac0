//! Decides whether a process in a container could reach the host, or another application's data.
//!
//! It judges the container as it runs, whoever has deployed it. A mount of an unknown kind is refused.

use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_app_service::is_data_path;
use isopod_client::Client;
use isopod_client::api::apps::Lookup;
use isopod_compose::labels;
use isopod_docker_types::{HostConfig, MountPoint, Volume};

/// The names of the engine's own runtime.
const RUNTIMES: [&str; 4] = ["", "isopod", "runc", "io.containerd.runc.v2"];
const PRIVATE_IPC_MODES: [&str; 4] = ["", "none", "private", "shareable"];
const TIME_ZONE_FILES: [&str; 2] = ["/etc/localtime", "/etc/timezone"];
/// The label of a volume that holds a copy of a project's files. Its value is the project.
const COPY_LABEL: &str = "io.isopod.compose.files";
const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";

/// Returns the reason why a container of an application is not confined, if there is one.
pub(super) async fn host_access(
    engine: &Client,
    application: &str,
    id: &str,
) -> Result<Option<&'static str>> {
    let container = engine.containers().inspect(id).await?;
    if let Some(reason) = privilege(&container.host_config) {
        return Ok(Some(reason));
    }

    let data = match engine.apps().find(application).await? {
        Lookup::Known(record) => record.inventory.data_paths(),
        Lookup::Unknown | Lookup::Unsupported => Default::default(),
    };
    for MountPoint { kind, name, source, rw, .. } in &container.mounts {
        let is_own = match kind.as_str() {
            "tmpfs" | "image" => true,
            "volume" => is_own_volume(&engine.volumes().inspect(name).await?, application),
            "bind" if TIME_ZONE_FILES.contains(&source.as_str()) => !rw,
            "bind" => data.iter().any(|(relative, path)| is_data(source.as_ref(), relative, path)),
            _ => false,
        };
        if !is_own {
            return Ok(Some("it mounts more than the application's data"));
        }
    }
    Ok(None)
}

fn privilege(host: &HostConfig) -> Option<&'static str> {
    let resources = &host.resources;
    let is_unmasked = |paths: &Option<Vec<String>>| paths.as_ref().is_some_and(Vec::is_empty);
    // Another container's namespace may be the host's. That of control groups is the default with
    // cgroup v1, and only shows their names.
    let shares_namespace = host.network_mode == "host"
        || host.network_mode.starts_with("container:")
        || !PRIVATE_IPC_MODES.contains(&host.ipc_mode.as_str())
        || [&host.pid_mode, &host.uts_mode, &host.userns_mode].iter().any(|it| !it.is_empty());

    if host.privileged
        || !host.cap_add.is_empty()
        || !host.capabilities.is_empty()
        || host.security_opt.iter().any(|option| !option.starts_with("no-new-privileges"))
        || is_unmasked(&host.masked_paths)
        || is_unmasked(&host.readonly_paths)
        || !RUNTIMES.contains(&host.runtime.as_str())
    {
        Some("it has more than the usual privileges")
    } else if !resources.devices.is_empty()
        || !resources.device_cgroup_rules.is_empty()
        || !resources.device_requests.is_empty()
    {
        Some("it has a device")
    } else {
        shares_namespace.then_some("it shares a namespace with the host or another container")
    }
}

fn is_own_volume(volume: &Volume, application: &str) -> bool {
    let is_named = |label: &str| volume.labels.get(label).is_some_and(|it| it == application);
    // The local driver's other options can mount any path or device.
    let is_harmless = |option: &String| ["from", "readonly", "size"].contains(&option.as_str());
    let is_plain = volume.driver == "local" && volume.options.keys().all(is_harmless);
    let is_anonymous = volume.labels.contains_key(ANONYMOUS_LABEL);
    is_plain && (is_named(labels::PROJECT) || is_named(COPY_LABEL) || is_anonymous)
}

/// Reports whether a mount's source is `location`, where the project's path `relative` is kept.
fn is_data(source: &Path, relative: &Path, location: &Path) -> bool {
    let resolve = || -> Option<PathBuf> {
        // The directories above the project are the host's own, and may be links. Those below may not.
        let base = location.ancestors().nth(relative.components().count())?;
        base.parent()?;
        let expected = base.canonicalize().ok()?.join(location.strip_prefix(base).ok()?);
        (location.canonicalize().ok()? == expected).then_some(expected)
    };
    // A socket or a device is neither.
    source == location
        && resolve().is_some_and(|it| is_data_path(&it) && (it.is_dir() || it.is_file()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn any_privilege_counts() {
        for (host, is_confined) in [
            (json!({"NetworkMode": "shop_default", "IpcMode": "private", "Runtime": "runc"}), true),
            (json!({"SecurityOpt": ["no-new-privileges:true"], "CapDrop": ["ALL"]}), true),
            (json!({"Privileged": true}), false),
            (json!({"CapAdd": ["SYS_ADMIN"]}), false),
            (json!({"SecurityOpt": ["seccomp=unconfined"]}), false),
            (json!({"MaskedPaths": []}), false),
            (json!({"Runtime": "nvidia"}), false),
            (json!({"Devices": [{"PathOnHost": "/dev/sda"}]}), false),
            (json!({"DeviceCgroupRules": ["b *:* rwm"]}), false),
            (json!({"NetworkMode": "host"}), false),
            (json!({"NetworkMode": "container:vpn"}), false),
            (json!({"PidMode": "host"}), false),
            (json!({"IpcMode": "host"}), false),
            (json!({"UTSMode": "host"}), false),
        ] {
            let reason = privilege(&serde_json::from_value(host.clone()).unwrap());
            assert_eq!(reason.is_none(), is_confined, "{host}: {reason:?}");
        }
    }

    #[test]
    fn a_volume_must_be_a_plain_one_of_the_application() {
        let own = json!({labels::PROJECT: "shop"});
        for (labels, options, expected) in [
            (&own, json!({}), true),
            (&own, json!({"type": "none", "o": "bind", "device": "/"}), false),
            (&json!({labels::PROJECT: "bank"}), json!({}), false),
            (&json!({}), json!({}), false),
        ] {
            let volume = json!({"Driver": "local", "Labels": labels, "Options": options});
            let is_own = is_own_volume(&serde_json::from_value(volume.clone()).unwrap(), "shop");
            assert_eq!(is_own, expected, "{volume}");
        }
    }

    #[test]
    fn a_link_or_a_socket_in_the_project_is_not_its_data() {
        let project = tempfile::tempdir_in("/var/tmp").unwrap();
        let at = |name: &str| project.path().join(name);
        std::fs::create_dir(at("data")).unwrap();
        std::os::unix::fs::symlink("/etc", at("link")).unwrap();
        std::os::unix::net::UnixListener::bind(at("socket")).unwrap();

        for (name, expected) in
            [("data", true), ("link", false), ("link/passwd", false), ("socket", false)]
        {
            assert_eq!(is_data(&at(name), name.as_ref(), &at(name)), expected, "{name}");
        }
        assert!(!is_data(project.path(), "data".as_ref(), &at("data")));
        assert!(!is_data("/etc".as_ref(), "etc".as_ref(), "/etc".as_ref()));
    }
}
