//! Lists the writable mounts that run and those of a goal, for the guard against empty data.

use std::path::{Path, PathBuf};

use isopod_app_service::{Mount, check_mounts};
use isopod_client::api::optional;
use isopod_compose::{Node, Project, Service};
use isopod_compose_executor::Labeled;
use isopod_compose_executor::data::has_data;

use super::Engine;
use super::survey::is_writable_data;
use crate::error::Result;

impl Engine<'_> {
    /// Fails if one of the services would find an empty directory where it has data now.
    pub(super) async fn check_data(&self, project: &Project, services: &[&Service]) -> Result<()> {
        let mut running = Vec::new();
        for container in self.members().await? {
            for mount in container.mounts.iter().filter(|mount| is_writable_data(mount)) {
                let source = match mount.kind.as_str() {
                    "volume" => format!("the volume {}", mount.name),
                    _ => mount.source.clone(),
                };
                running.push(Mount {
                    service: container.service().to_owned(),
                    target: PathBuf::from(&mount.destination),
                    source,
                    has_data: has_data(Path::new(&mount.source)),
                });
            }
        }
        if running.is_empty() {
            return Ok(());
        }

        let mut planned = Vec::new();
        for service in services {
            for node in service.items("volumes") {
                planned.extend(self.planned_mount(project, service, node).await?);
            }
        }
        Ok(check_mounts(self.name, &running, &planned)?)
    }

    /// Describes a mount of the compose file. Returns `None` if it is unknown whether that is empty.
    async fn planned_mount(
        &self,
        project: &Project,
        service: &Service,
        node: &Node,
    ) -> Result<Option<Mount>> {
        let text = |node: &Node, field: &str| node.get(field)?.as_str().map(str::to_owned);
        // A copy holds the files that the client has sent, and no data.
        if node.get("x-isopod-copy").is_some() {
            return Ok(None);
        }
        // An anonymous volume passes from a container to its successor.
        let Some(source) = text(node, "source") else { return Ok(None) };

        let (source, has_data) = match (text(node, "type").as_deref(), project.volumes.get(&source))
        {
            (Some("bind"), _) => {
                let has_data = has_data(Path::new(&source));
                (source, has_data)
            }
            (Some("volume"), Some(volume)) => {
                let name = text(volume, "name").unwrap_or_default();
                let existing = optional(self.client.volumes().inspect(&name).await)?;
                // The files of a plugin's volume or a network share appear only once it is mounted.
                let is_elsewhere = match &existing {
                    Some(known) => known.driver != "local" || !known.options.is_empty(),
                    None => {
                        volume.get("driver_opts").is_some()
                            || text(volume, "driver").is_some_and(|driver| driver != "local")
                    }
                };
                if is_elsewhere {
                    return Ok(None);
                }
                let has_data = existing.is_some_and(|it| has_data(Path::new(&it.mountpoint)));
                (format!("the volume {name}"), has_data)
            }
            _ => return Ok(None),
        };

        let target = text(node, "target").unwrap_or_default().into();
        Ok(Some(Mount { service: service.name.clone(), target, source, has_data }))
    }
}
