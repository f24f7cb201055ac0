//! Reads the state of a project from the engine.

use std::collections::{BTreeMap, BTreeSet};

use isopod_client::Client;
use isopod_client::api::optional;
use isopod_compose::jobs::SCHEDULE_LABEL;
use isopod_compose::{Node, Observed, ObservedContainer, Project, Service, labels, parse_yaml};
use isopod_docker_types::{ContainerSummary, Filters, NetworkInspect, Volume};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::error::Result;
use crate::jobs;

/// Compose's labels on a container.
pub trait Labeled {
    /// Returns a label's value, or an empty string.
    fn label(&self, name: &str) -> &str;

    /// Returns the container's name without its slash.
    fn name(&self) -> &str;

    /// Returns the name of its service.
    fn service(&self) -> &str {
        self.label(labels::SERVICE)
    }

    /// Returns its replica number, from 1.
    fn number(&self) -> u32 {
        self.label(labels::NUMBER).parse().unwrap_or(1)
    }

    /// Reports whether it is no replica of its service: `run` or a hook created it.
    fn is_one_off(&self) -> bool {
        self.label(labels::ONE_OFF).eq_ignore_ascii_case("true") || self.is_hook()
    }

    /// Reports whether Compose has created it. One that is run by hand from a project's image inherits
    /// the labels of the project and the service, and no others.
    fn is_managed(&self) -> bool {
        [labels::CONFIG_HASH, labels::ONE_OFF, labels::HOOK]
            .iter()
            .any(|it| !self.label(it).is_empty())
    }

    /// Reports whether it belongs to a `pre_start` hook.
    fn is_hook(&self) -> bool {
        !self.label(labels::HOOK).is_empty()
    }
}

impl Labeled for ContainerSummary {
    fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    fn name(&self) -> &str {
        // A linked container is also listed as `/other/alias`.
        let mut names = self.names.iter().map(|name| name.trim_start_matches('/'));
        names.find(|name| !name.contains('/')).unwrap_or(&self.id)
    }
}

/// The state of a project on a cluster, which the cluster's part of the program reports as JSON.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ClusterListing {
    /// Whether the project has services in the namespace.
    pub has_services: bool,
    /// Whether it has volumes there.
    pub has_volumes: bool,
    /// Its pods there, each described as a container.
    pub containers: Vec<ContainerSummary>,
    /// The other namespaces in which it has pods.
    pub other_namespaces: Vec<String>,
}

/// Returns the filter for the objects of a project.
#[must_use]
pub fn label_filter(project: &str) -> Filters {
    let mut filters = Filters::default();
    filters.add("label", format!("{}={project}", labels::PROJECT));
    filters
}

/// Returns all containers of a project, one-off ones included, sorted by service and number.
pub async fn all_containers(client: &Client, project: &str) -> Result<Vec<ContainerSummary>> {
    let mut found = client.containers().list(true, &label_filter(project)).await?;
    found.retain(Labeled::is_managed);
    found.sort_by(|a, b| {
        (a.service(), a.is_one_off(), a.number()).cmp(&(b.service(), b.is_one_off(), b.number()))
    });
    Ok(found)
}

/// Returns the containers of a project's services in any state, without one-off ones.
pub async fn containers(client: &Client, project: &str) -> Result<Vec<ContainerSummary>> {
    let mut found = all_containers(client, project).await?;
    found.retain(|container| !container.is_one_off());
    Ok(found)
}

/// Returns the containers, networks and volumes of a project, for planning.
pub async fn observe(client: &Client, project: &Project) -> Result<Observed> {
    Ok(Snapshot::take(client, project).await?.observed())
}

/// The engine's objects that concern a project.
pub(crate) struct Snapshot {
    pub(crate) containers: Vec<ContainerSummary>,
    pub(crate) one_offs: Vec<ContainerSummary>,
    /// Existing networks and volumes, by their key in the project.
    pub(crate) networks: BTreeMap<String, NetworkInspect>,
    pub(crate) volumes: BTreeMap<String, Volume>,
    /// The services whose schedules are active.
    scheduled: BTreeSet<String>,
}

impl Snapshot {
    pub(crate) async fn take(client: &Client, project: &Project) -> Result<Self> {
        let all = all_containers(client, &project.name).await?;
        let scheduled = jobs::active_services(client, &project.name, &all).await?;
        let (one_offs, containers) = all.into_iter().partition(Labeled::is_one_off);

        // The filter also passes longer names. Without a name, it would pass every network.
        let mut filters = Filters::default();
        project.networks.values().for_each(|node| filters.add("name", text(node, "name")));
        let existing = if project.networks.is_empty() {
            Vec::new()
        } else {
            client.networks().list(&filters).await?
        };
        let networks = project.networks.iter().filter_map(|(key, node)| {
            let network = existing.iter().find(|network| network.name == text(node, "name"))?;
            Some((key.clone(), network.clone()))
        });
        let mut volumes = BTreeMap::new();
        for (key, node) in &project.volumes {
            let volume = optional(client.volumes().inspect(&text(node, "name")).await)?;
            volumes.extend(volume.map(|volume| (key.clone(), volume)));
        }
        Ok(Self { containers, one_offs, networks: networks.collect(), volumes, scheduled })
    }

    pub(crate) fn observed(&self) -> Observed {
        let containers = self.containers.iter().map(observed_container).map(|mut container| {
            container.running |= self.scheduled.contains(&container.service);
            container
        });
        Observed {
            containers: containers.collect(),
            networks: self.networks.values().map(|network| network.name.clone()).collect(),
            volumes: self.volumes.values().map(|volume| volume.name.clone()).collect(),
            images: BTreeMap::new(),
        }
    }
}

/// Converts a container. One of `run` gets no service, which makes it an orphan.
pub(crate) fn observed_container(container: &ContainerSummary) -> ObservedContainer {
    let is_orphan = container.is_one_off() && !container.is_hook();
    ObservedContainer {
        id: container.id.clone(),
        name: container.name().to_owned(),
        service: if is_orphan { "" } else { container.service() }.to_owned(),
        number: container.number(),
        config_hash: container.label(labels::CONFIG_HASH).to_owned(),
        image: container.image_id.clone(),
        completed: container.status.starts_with("Exited (0)"),
        running: matches!(container.state.as_str(), "running" | "paused" | "restarting"),
    }
}

/// Returns the string at a path, or an empty one.
pub(crate) fn text(node: &Node, path: &str) -> String {
    node.at(path).and_then(Node::as_str).unwrap_or_default().to_owned()
}

/// Adds the services, networks and volumes that carry the project's label but are not in it.
///
/// This lets `-p NAME` stop, list and remove a project without its files.
pub async fn adopt(client: &Client, project: &mut Project) -> Result<()> {
    let node = |value: serde_json::Value| -> Result<Node> {
        Ok(parse_yaml(&value.to_string(), "labels")?.remove(0))
    };
    for container in all_containers(client, &project.name).await? {
        let name = container.service().to_owned();
        if let Some(service) = project.disabled.remove(&name) {
            project.services.insert(name, service);
        } else if !project.services.contains_key(&name) {
            let dependencies = container.label(labels::DEPENDS_ON).split(',').filter_map(|entry| {
                let [service, condition, restart] = entry.split(':').collect::<Vec<_>>()[..] else {
                    return None;
                };
                Some((service, json!({"condition": condition, "restart": restart == "true"})))
            });
            let mut fields = json!({"depends_on": serde_json::Value::from_iter(dependencies)});
            if container.image != format!("{}-{name}", project.name) {
                fields["image"] = container.image.as_str().into();
            }
            if let Some(schedule) = container.labels.get(SCHEDULE_LABEL)
                && !container.is_one_off()
            {
                fields["x-isopod"] = json!({"schedule": schedule});
                fields["container_name"] = container.name().into();
            }
            project.services.insert(name.clone(), Service { name, node: node(fields)? });
        }
    }
    let filter = label_filter(&project.name);
    let networks: Vec<String> =
        client.networks().list(&filter).await?.into_iter().map(|network| network.name).collect();
    let volumes: Vec<String> =
        client.volumes().list(&filter).await?.into_iter().map(|volume| volume.name).collect();
    for (declared, names) in [(&mut project.networks, networks), (&mut project.volumes, volumes)] {
        for name in names {
            if !declared.values().any(|known| text(known, "name") == name) {
                declared.insert(name.clone(), node(json!({"name": name}))?);
            }
        }
    }
    Ok(())
}
