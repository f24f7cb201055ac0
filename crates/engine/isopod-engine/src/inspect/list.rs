//! Lists of containers.

use super::InspectService;
use crate::app_defaults::PROJECT_LABEL;
use crate::container_store::{Container, split_link};
use crate::error::{Error, Result};
use crate::filters::{check_filters, has_label};
use crate::images::find_image;
use crate::{
    ContainerDetails, ContainerNetworks, Filters, HealthStatus, HostConfig, ListChanges,
    ListContainers, MountKind, MountPoint, Status,
};
use regex_lite::Regex;
use std::cmp::Reverse;
use std::collections::HashMap;

const FILTERS: [&str; 15] = [
    "ancestor",
    "before",
    "exited",
    "expose",
    "health",
    "id",
    "is-task",
    "label",
    "mount-type",
    "name",
    "network",
    "publish",
    "since",
    "status",
    "volume",
];

/// The filters that need only a container's record. They come first, since a container's details cost
/// far more, and a list of one application's containers must not pay for those of all.
struct Preselection<'a> {
    labels: &'a [String],
    ids: &'a [String],
    names: Vec<Regex>,
    networks: &'a [String],
    volumes: &'a [String],
    mount_types: &'a [String],
}

impl<'a> Preselection<'a> {
    fn new(filters: &'a Filters) -> Result<Self> {
        let values = |key: &str| filters.get(key).map_or(&[][..], Vec::as_slice);
        let names = values("name").iter().map(|value| crate::pattern::read("name", value));
        Ok(Self {
            labels: values("label"),
            ids: values("id"),
            names: names.collect::<Result<_>>()?,
            networks: values("network"),
            volumes: values("volume"),
            mount_types: values("mount-type"),
        })
    }

    /// Returns a compose project that the labels demand.
    fn project(&self) -> Option<&'a str> {
        self.labels.iter().find_map(|label| label.strip_prefix(PROJECT_LABEL)?.strip_prefix('='))
    }

    fn admits(&self, container: &Container) -> bool {
        container.look(|record| {
            let name = &record.name;
            let is_named = |it: &Regex| it.is_match(name) || it.is_match(&format!("/{name}"));
            let is_on = |network: &String| is_on(&record.host, &record.networks, network);
            // Only the details show the networks of a swarm's task, and the overlay networks.
            let may_be_on = record.pod.is_some() || !record.overlay.networks.is_empty();
            let mounts = |volume: &String| has_volume(&record.mounts, volume);
            let has_type = |kind: &String| has_mount_type(&record.mounts, kind);

            // Labels must all be there; of the others any one will do.
            self.labels.iter().all(|value| has_label(&record.config.labels, value))
                && (self.ids.is_empty() || self.ids.iter().any(|it| record.id.starts_with(it)))
                && (self.names.is_empty() || self.names.iter().any(is_named))
                && (self.networks.is_empty() || may_be_on || self.networks.iter().any(is_on))
                && (self.volumes.is_empty() || self.volumes.iter().any(mounts))
                && (self.mount_types.is_empty() || self.mount_types.iter().any(has_type))
        })
    }
}

impl InspectService {
    /// Lists containers, the newest first.
    pub async fn containers(&self, options: ListContainers) -> Result<Vec<ContainerDetails>> {
        check_filters(&options.filters, &FILTERS)?;
        check_values(&options.filters)?;

        // As in Docker, a limit or a filter by state implies `all`.
        let by_state = ["status", "exited"].iter().any(|key| options.filters.contains_key(*key));
        let all = options.all || options.limit.is_some() || by_state;
        let preselection = Preselection::new(&options.filters)?;
        let mut list: Vec<_> = self
            .containers
            .listed_in(preselection.project())
            .iter()
            .filter(|container| preselection.admits(container))
            .map(|container| self.details(container))
            .filter(|details| {
                all || matches!(
                    details.state.status,
                    Status::Running | Status::Paused | Status::Restarting
                )
            })
            .collect();
        self.name_linked(&mut list);
        list.sort_by_key(|details| Reverse(details.created));

        let mut selected = Vec::new();
        for details in list {
            if self.matches(&details, &options.filters)? {
                selected.push(details);
            }
            if options.limit.is_some_and(|limit| selected.len() >= limit) {
                break;
            }
        }

        self.name_images(&mut selected);
        if options.size {
            for details in &mut selected {
                // A container that has been removed meanwhile is listed without a size.
                details.size = self.images.container_size(&details.id).await.ok();
            }
        }
        Ok(selected)
    }

    /// Returns the changes of the list of all containers after a revision. Revision 0 gets each one.
    #[must_use]
    pub fn list_changes(&self, since: u64) -> ListChanges {
        let (mut listed, delta) = self.containers.changes_since(since);
        let mut changed = Vec::from_iter(delta.changed.iter().map(|&it| self.details(&listed[it])));
        self.name_images(&mut changed);

        let order = delta.has_other_members.then(|| {
            listed.sort_by_cached_key(|it| Reverse(it.look(|record| record.created)));
            listed.iter().map(|container| container.id.clone()).collect()
        });
        ListChanges { revision: delta.revision, changed, order }
    }

    /// Adds what others call containers that they have links to.
    fn name_linked(&self, list: &mut [ContainerDetails]) {
        for parent in self.containers.all() {
            for link in &parent.look(|record| record.host.links.clone()) {
                let (child, alias) = split_link(link);
                let Ok(child) = self.containers.find(child) else { continue };
                if let Some(details) = list.iter_mut().find(|details| details.id == child.id) {
                    details.linked_names.push(format!("{}/{alias}", parent.name()));
                }
            }
        }
    }

    /// Puts an image's id where its name means another image by now.
    fn name_images(&self, list: &mut [ContainerDetails]) {
        let mut known = HashMap::new();
        for details in list {
            let name = &details.config.image;
            let id = known.entry(name.clone()).or_insert_with(|| {
                find_image(self.images.store(), name, None).ok().map(|image| image.id.to_string())
            });
            if id.as_ref() != Some(&details.image_id) {
                details.config.image.clone_from(&details.image_id);
            }
        }
    }

    fn matches(&self, details: &ContainerDetails, filters: &Filters) -> Result<bool> {
        for (key, values) in filters {
            let mut matches = values.is_empty();
            for value in values {
                matches |= self.matches_one(details, key, value)?;
            }
            if !matches {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn matches_one(&self, details: &ContainerDetails, key: &str, value: &str) -> Result<bool> {
        let other = || {
            self.containers
                .find(value)
                .map(|container| container.record().created.unwrap_or_default())
        };
        Ok(match key {
            // The preselection has decided these.
            "id" | "label" | "name" => true,
            "mount-type" => has_mount_type(&details.mounts, value),
            "status" => details.state.status.as_str() == value,
            "exited" => {
                let code: i32 = value
                    .parse()
                    .map_err(|_| Error::invalid(format_args!("invalid filter 'exited={value}'")))?;
                matches!(details.state.status, Status::Exited | Status::Dead)
                    && details.state.exit_code == code
            }
            "health" => match (&details.state.health, value) {
                (None, value) => value == "none",
                (Some(health), value) => health.status.as_str() == value,
            },
            "network" => is_on(&details.host, &details.networks, value),
            "publish" => details.networks.published.iter().any(|one| {
                value == one.host_port.to_string()
                    || value == one.container_port.to_string()
                    || value == format!("{}/{}", one.host_port, one.protocol)
                    || value == format!("{}/{}", one.container_port, one.protocol)
            }),
            "volume" => has_volume(&details.mounts, value),
            "ancestor" => self.descends_from(details, value),
            "before" => details.created < other()?,
            "since" => details.created > other()?,
            "expose" => {
                let selected = ports(value).ok_or_else(|| {
                    Error::invalid(format_args!("invalid filter '{key}={value}'"))
                })?;
                details.config.exposed_ports.iter().filter_map(|port| ports(port)).any(
                    |(first, _, kind)| {
                        kind == selected.2 && (selected.0..=selected.1).contains(&first)
                    },
                )
            }
            _ => details.config.labels.contains_key("com.docker.swarm.task") == (value == "true"),
        })
    }

    /// Whether a container's image is that one, or was made of it.
    fn descends_from(&self, details: &ContainerDetails, ancestor: &str) -> bool {
        let find = |name| find_image(self.images.store(), name, None);
        let Ok(ancestor) = find(ancestor) else { return false };

        ancestor.id.to_string() == details.image_id
            || find(&details.image_id).is_ok_and(|image| {
                image.diff_ids.starts_with(&ancestor.diff_ids)
                    && image.config.history.starts_with(&ancestor.config.history)
                    && !ancestor.config.history.is_empty()
            })
    }
}

/// Returns whether a container is on the network with a name, or with an ID that starts so.
fn is_on(host: &HostConfig, networks: &ContainerNetworks, network: &str) -> bool {
    let mut endpoints = networks.endpoints.iter();
    endpoints.any(|(name, endpoint)| name == network || endpoint.network_id.starts_with(network))
        || host.network_mode.to_string() == network
}

/// Returns whether a mount has a name, a destination or a source.
fn has_volume(mounts: &[MountPoint], volume: &str) -> bool {
    mounts.iter().any(|it| it.name == volume || it.destination == volume || it.source == volume)
}

fn has_mount_type(mounts: &[MountPoint], kind: &str) -> bool {
    mounts.iter().any(|it| it.kind.as_str() == kind)
}

/// `80`, `80/udp`, `80-90/tcp`: first and last port, and the protocol.
fn ports(text: &str) -> Option<(u16, u16, &str)> {
    let (numbers, kind) = text.split_once('/').unwrap_or((text, "tcp"));
    let (first, last) = numbers.split_once('-').unwrap_or((numbers, numbers));
    Some((first.parse().ok()?, last.parse().ok()?, kind))
}

fn check_values(filters: &Filters) -> Result<()> {
    for value in filters.get("status").into_iter().flatten() {
        let known = ["created", "running", "paused", "restarting", "removing", "exited", "dead"];
        if !known.contains(&value.as_str()) {
            return Err(Error::invalid(format_args!("invalid filter 'status={value}'")));
        }
    }
    for value in filters.get("mount-type").into_iter().flatten() {
        let known = [MountKind::Bind, MountKind::Volume, MountKind::Tmpfs, MountKind::Image];
        if !known.iter().any(|kind| kind.as_str() == value) {
            return Err(Error::invalid(format_args!("invalid filter 'mount-type={value}'")));
        }
    }
    for value in filters.get("health").into_iter().flatten() {
        let known = [HealthStatus::Starting, HealthStatus::Healthy, HealthStatus::Unhealthy];
        if value != "none" && !known.iter().any(|status| status.as_str() == value) {
            return Err(Error::invalid(format_args!("invalid filter 'health={value}'")));
        }
    }
    Ok(())
}
