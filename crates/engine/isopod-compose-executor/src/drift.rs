//! Detects networks, volumes and containers that no longer match their definitions.

use std::collections::BTreeMap;
use std::path::Path;

use isopod_client::api::optional;
use isopod_compose::{Drift, Node, Project, Service, labels};
use isopod_docker_types::{
    ContainerSummary, NetworkCreateRequest, NetworkInspect, Plugin, Volume, VolumeCreateRequest,
};

use crate::error::{Error, Result};
use crate::execute::Executor;
use crate::network::{network_request, volume_request};
use crate::observe::{Labeled, Snapshot, label_filter, text};

const PLUGIN_ID_DIGITS: usize = 64;

/// Compares what the selected services use with its definition.
pub(crate) async fn detect(
    executor: &Executor<'_>,
    snapshot: &Snapshot,
    selected: &[&Service],
) -> Result<Drift> {
    let project = executor.project;
    let is_managed = |section: &str,
                      key: &str,
                      node: &Node,
                      name: &str,
                      labels: &BTreeMap<String, String>| {
        if node.get("external").is_some()
            || !selected.iter().any(|service| service.uses(section, key))
        {
            return false;
        }
        let owned = labels.get(labels::PROJECT) == Some(&project.name);
        if !owned {
            executor.warn(format!("{section}.{key}: {name} exists but was not created for this project: set external: true to use it"));
        }
        owned
    };
    let mut drift = Drift::default();
    for (key, network) in &snapshot.networks {
        if is_managed("networks", key, &project.networks[key], &network.name, &network.labels)
            && network_differs(network, &network_request(project, key))
        {
            check_unshared(executor, snapshot, "network", key, &network.name).await?;
            drift.networks.insert(key.clone());
        }
    }
    for (key, volume) in &snapshot.volumes {
        if !is_managed("volumes", key, &project.volumes[key], &volume.name, &volume.labels)
            || !volume_differs(volume, &resolved_volume(executor, key).await?)
        {
            continue;
        }
        let holders = inactive_users(project, &snapshot.containers, key);
        if !holders.is_empty() {
            executor.warn(format!(
                "volume {} differs from its definition and is kept, because inactive services use it ({}): enable their profiles, or remove their containers",
                volume.name,
                holders.join(", ")
            ));
        } else if executor.reporter.confirm_volume_recreation(&volume.name) {
            check_unshared(executor, snapshot, "volume", key, &volume.name).await?;
            drift.volumes.insert(key.clone());
        } else {
            executor.warn(format!("volume {} differs from its definition and is kept: `up --yes` recreates it, and its data is lost", volume.name));
        }
    }
    for container in &snapshot.containers {
        let Some(service) = selected.iter().find(|service| service.name == container.service())
        else {
            continue;
        };
        if let Some(reason) = stale_reason(executor, snapshot, service, container).await? {
            drift.containers.insert(container.id.clone(), reason);
        }
    }
    Ok(drift)
}

/// Returns the services outside the active profiles that use a volume and have containers. A plan
/// could remove those but not create them again, so the volume stays, as in Docker Compose.
fn inactive_users<'a>(
    project: &'a Project,
    containers: &[ContainerSummary],
    key: &str,
) -> Vec<&'a str> {
    let users = project.disabled.values().filter(|service| service.uses("volumes", key));
    let names = users.map(|service| service.name.as_str());
    names.filter(|name| containers.iter().any(|container| container.service() == *name)).collect()
}

/// Returns the volumes of the selected services that differ from their definitions. `up` recreates
/// one only if its [`Reporter`](crate::Reporter) agrees.
pub async fn changed_volumes(
    executor: &Executor<'_>,
    selected: &[&Service],
) -> Result<Vec<String>> {
    let project = executor.project;
    let existing = executor.client.volumes().list(&label_filter(&project.name)).await?;

    let mut changed = Vec::new();
    for (key, node) in project.volumes.iter().filter(|(_, node)| node.get("external").is_none()) {
        let volume = existing.iter().find(|volume| volume.name == text(node, "name"));
        if let Some(volume) = volume
            && selected.iter().any(|service| service.uses("volumes", key))
            && volume_differs(volume, &resolved_volume(executor, key).await?)
        {
            changed.push(text(node, "name"));
        }
    }
    Ok(changed)
}

fn network_differs(network: &NetworkInspect, request: &NetworkCreateRequest) -> bool {
    if let Some(hash) = network.labels.get(labels::DEFINITION_HASH) {
        return Some(hash) != request.labels.get(labels::DEFINITION_HASH);
    }
    // Without the hash, a value that the engine chose looks like a declared one. So only the
    // values that are declared now are compared.
    let matches = |declared: &str, actual: &str| declared.is_empty() || declared == actual;
    let mut subnets = request.ipam.iter().flat_map(|ipam| &ipam.config);
    network.driver != request.driver
        || network.internal != request.internal
        || request.enable_ipv6.is_some_and(|enabled| enabled != network.enable_ipv6)
        || user_labels(&network.labels) != user_labels(&request.labels)
        || request.options.iter().any(|(name, value)| network.options.get(name) != Some(value))
        || !subnets.all(|declared| {
            network.ipam.config.iter().any(|actual| {
                matches(&declared.subnet, &actual.subnet)
                    && matches(&declared.gateway, &actual.gateway)
                    && matches(&declared.ip_range, &actual.ip_range)
            })
        })
}

/// Returns the request for a volume, with the name of a plugin that the file gives by its ID. The
/// engine reports only that name.
async fn resolved_volume(executor: &Executor<'_>, key: &str) -> Result<VolumeCreateRequest> {
    let mut request = volume_request(executor.project, key);
    let driver = &request.driver;
    if driver.len() == PLUGIN_ID_DIGITS && driver.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        let answer = executor.client.get::<Plugin>(&format!("/plugins/{driver}/json")).await;
        if let Some(plugin) = optional(answer)? {
            request.driver = plugin.name;
        }
    }
    Ok(request)
}

fn volume_differs(volume: &Volume, request: &VolumeCreateRequest) -> bool {
    (!request.driver.is_empty() && plugin_name(&volume.driver) != plugin_name(&request.driver))
        || volume.options != request.driver_opts
        || user_labels(&volume.labels) != user_labels(&request.labels)
}

/// Returns a driver's name without the default registry and tag. The engine reports a managed
/// plugin's name with its tag, however the file has spelled it.
fn plugin_name(driver: &str) -> &str {
    let name = driver.strip_suffix(":latest").unwrap_or(driver);
    let name = name.strip_prefix("docker.io/").unwrap_or(name);
    name.strip_prefix("library/").unwrap_or(name)
}

fn user_labels(labels: &BTreeMap<String, String>) -> Vec<(&String, &String)> {
    labels
        .iter()
        .filter(|(name, _)| !name.starts_with("com.docker.") && !name.starts_with("io.isopod."))
        .collect()
}

/// Fails before anything is stopped if a container outside the plan would block the replacement.
async fn check_unshared(
    executor: &Executor<'_>,
    snapshot: &Snapshot,
    kind: &str,
    key: &str,
    name: &str,
) -> Result<()> {
    let is_volume = kind == "volume";
    let mut filters = isopod_docker_types::Filters::default();
    filters.add(kind, name);
    let mut users = executor.client.containers().list(is_volume, &filters).await?;
    users.retain(|user| {
        let ours = snapshot.containers.iter().any(|container| container.id == user.id);
        let service = executor.project.service(user.service());
        !(ours && service.is_some_and(|service| service.uses(&format!("{kind}s"), key)))
    });
    let names: Vec<&str> = users.iter().map(Labeled::name).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(Error::Failed(format!(
        "{kind} {name} must be recreated because its definition has changed, but other containers use it: remove {} first",
        names.join(", ")
    )))
}

/// Explains why a container is attached to other objects than its service names.
async fn stale_reason(
    executor: &Executor<'_>,
    snapshot: &Snapshot,
    service: &Service,
    container: &ContainerSummary,
) -> Result<Option<&'static str>> {
    if executor.supervision.renews_unstarted && container.state == "created" {
        return Ok(Some("an interrupted release may have left it incomplete"));
    }
    for (key, _) in service.references("volumes") {
        let name = executor.project.volumes.get(key).map(|volume| text(volume, "name"));
        if !container.mounts.iter().any(|mount| Some(&mount.name) == name.as_ref()) {
            return Ok(Some("one of its volumes has another name"));
        }
    }
    for mount in service.items("volumes").iter().filter(|mount| text(mount, "type") == "image") {
        // isopod names such a mount by its image's ID. dockerd does not tell which image it is.
        let target = text(mount, "target");
        let mounted =
            container.mounts.iter().find(|it| Path::new(&it.destination) == Path::new(&target));
        let Some(mounted) = mounted.filter(|it| it.name.starts_with("sha256:")) else { continue };
        let name = text(mount, "source");
        let reference = executor.mounted_reference(service, &name);
        let image = optional(executor.client.images().inspect(reference).await)?;
        if image.is_some_and(|image| image.id != mounted.name) {
            return Ok(Some("an image that it mounts has changed"));
        }
    }
    for network in
        service.references("networks").iter().filter_map(|(key, _)| snapshot.networks.get(*key))
    {
        let endpoint = container.network_settings.networks.get(&network.name);
        if endpoint.is_none_or(|endpoint| {
            !endpoint.network_id.is_empty() && endpoint.network_id != network.id
        }) {
            return Ok(Some("it is not connected to one of its networks"));
        }
    }
    if service.shared_with().is_empty() {
        return Ok(None);
    }
    let host = executor.client.containers().inspect(&container.id).await?.host_config;
    let is_shared = |owner: &str| {
        let mut modes = [&host.network_mode, &host.ipc_mode, &host.pid_mode]
            .into_iter()
            .chain(&host.volumes_from);
        modes.any(|mode| {
            snapshot
                .containers
                .iter()
                .any(|other| other.service() == owner && mode.contains(&other.id))
        })
    };
    Ok((!service.shared_with().into_iter().all(is_shared))
        .then_some("a container whose namespaces or volumes it shared is gone"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ProjectLookup, find_project};

    #[test]
    fn another_spelling_of_a_plugin_does_not_change_its_volume() {
        let volume = Volume { driver: "vieux/sshfs:latest".to_owned(), ..Volume::default() };
        for (driver, expected) in [
            ("vieux/sshfs", false),
            ("docker.io/vieux/sshfs:latest", false),
            ("vieux/sshfs:next", true),
            ("local", true),
        ] {
            let request =
                VolumeCreateRequest { driver: driver.to_owned(), ..VolumeCreateRequest::default() };
            assert_eq!(volume_differs(&volume, &request), expected, "{driver}");
        }
    }

    #[test]
    fn a_container_of_an_inactive_profile_holds_its_volume() {
        let directory = tempfile::tempdir().expect("a directory");
        let compose = "name: shop\nvolumes: {data: {}}\nservices:\n  \
            db: {image: a, volumes: ['data:/data']}\n  \
            backup: {image: a, profiles: [tools], volumes: ['data:/data']}\n  \
            seed: {image: a, profiles: [tools], volumes: ['data:/data']}\n  \
            admin: {image: a, profiles: [tools]}\n";
        std::fs::write(directory.path().join("compose.yaml"), compose).expect("a file");
        let operands = vec![directory.path().display().to_string()];
        let lookup = ProjectLookup { operands, ..ProjectLookup::default() };
        let project = find_project(&lookup).expect("a project").project;

        let containers = ["db", "backup", "admin"].map(|service| {
            let mut container = ContainerSummary::default();
            container.labels.insert(labels::SERVICE.to_owned(), service.to_owned());
            container
        });
        assert_eq!(inactive_users(&project, &containers, "data"), ["backup"]);
    }
}
