//! Lists of containers.

use super::InspectService;
use crate::container_store::split_link;
use crate::error::{Error, Result};
use crate::filters::{check_filters, has_label};
use crate::images::find_image;
use crate::{ContainerDetails, Filters, HealthStatus, ListContainers, Status};
use std::collections::HashMap;

const FILTERS: [&str; 14] = [
    "ancestor", "before", "exited", "expose", "health", "id", "is-task", "label", "name",
    "network", "publish", "since", "status", "volume",
];

impl InspectService {
    /// Lists containers, the newest first.
    pub(crate) async fn containers(
        &self,
        options: ListContainers,
    ) -> Result<Vec<ContainerDetails>> {
        check_filters(&options.filters, &FILTERS)?;
        check_values(&options.filters)?;

        // As in Docker, a limit or a filter by state implies `all`.
        let by_state = ["status", "exited"].iter().any(|key| options.filters.contains_key(*key));
        let all = options.all || options.limit.is_some() || by_state;
        let mut list: Vec<_> = self
            .containers
            .listed()
            .iter()
            .map(|container| self.details(container))
            .filter(|details| {
                all || matches!(
                    details.state.status,
                    Status::Running | Status::Paused | Status::Restarting
                )
            })
            .collect();
        self.name_linked(&mut list);
        list.sort_by_key(|details| std::cmp::Reverse(details.created));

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

    /// Adds what others call containers that they have links to.
    fn name_linked(&self, list: &mut [ContainerDetails]) {
        for parent in self.containers.all() {
            let (name, links) =
                parent.look(|record| (record.name.clone(), record.host.links.clone()));
            for link in &links {
                let (child, alias) = split_link(link);
                let Ok(child) = self.containers.find(child) else { continue };
                if let Some(details) = list.iter_mut().find(|details| details.id == child.id) {
                    details.linked_names.push(format!("{name}/{alias}"));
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
            // Labels must all be there; of the others any one will do.
            let matches = if key == "label" {
                values.iter().all(|value| has_label(&details.config.labels, value))
            } else {
                let mut any = values.is_empty();
                for value in values {
                    any |= self.matches_one(details, key, value)?;
                }
                any
            };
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
            "id" => details.id.starts_with(value),
            "name" => {
                let pattern = crate::pattern::read("name", value)?;
                pattern.is_match(&details.name) || pattern.is_match(&format!("/{}", details.name))
            }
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
            "network" => {
                details.host.network_mode.to_string() == value
                    || details.networks.endpoints.iter().any(|(name, endpoint)| {
                        name == value || endpoint.network_id.starts_with(value)
                    })
            }
            "publish" => details.networks.published.iter().any(|one| {
                value == one.host_port.to_string()
                    || value == one.container_port.to_string()
                    || value == format!("{}/{}", one.host_port, one.protocol)
                    || value == format!("{}/{}", one.container_port, one.protocol)
            }),
            "volume" => details.mounts.iter().any(|mount| {
                mount.name == value || mount.destination == value || mount.source == value
            }),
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
    for value in filters.get("health").into_iter().flatten() {
        let known = [HealthStatus::Starting, HealthStatus::Healthy, HealthStatus::Unhealthy];
        if value != "none" && !known.iter().any(|status| status.as_str() == value) {
            return Err(Error::invalid(format_args!("invalid filter 'health={value}'")));
        }
    }
    Ok(())
}
