//! Compares the mounts of the present containers with a goal's, so that no service loses its data.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use isopod_app_service::check_mounts;
use isopod_client::api::optional;
use isopod_compose::{Node, Project, Service};
use isopod_compose_executor::Labeled;
use isopod_compose_executor::data::has_data;
use isopod_transaction::review::Mount;

use super::survey::is_writable_data;
use super::{Engine, services_to_run};
use crate::error::Result;
use crate::store::Goal;

impl Engine<'_> {
    /// Fails if a goal would give a service an empty directory where it has data now.
    pub(crate) async fn check_data(&self, goal: &Goal) -> Result<()> {
        let running = self.running_mounts().await?;
        if running.is_empty() {
            return Ok(());
        }
        Ok(check_mounts(self.name, &running, &self.planned_mounts(goal, &running).await?)?)
    }

    /// Returns the writable mounts of the present containers.
    pub(crate) async fn running_mounts(&self) -> Result<Vec<Mount>> {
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
        Ok(running)
    }

    /// Returns the mounts that a goal gives its services, as far as their content can be seen.
    pub(crate) async fn planned_mounts(
        &self,
        goal: &Goal,
        running: &[Mount],
    ) -> Result<Vec<Mount>> {
        // A stopped service counts too: its next start would be compared with the new container.
        let project = self.project(goal);
        let idle = goal.idle.keys().filter_map(|name| project.service(name));
        let services = Vec::from_iter(services_to_run(&project, goal).chain(idle));

        let mut planned = Vec::new();
        for service in services {
            for node in service.items("volumes") {
                planned.extend(self.planned_mount(&project, service, node).await?);
            }
            for target in self.anonymous_targets(&project, goal, service).await? {
                planned.extend(anonymous_volume_for_bind(service, &target, running));
            }
        }
        Ok(planned)
    }

    /// Returns the paths at which a service gets an anonymous volume: those that the compose file
    /// asks for, and each `VOLUME` of the image at which it mounts nothing.
    async fn anonymous_targets(
        &self,
        project: &Project,
        goal: &Goal,
        service: &Service,
    ) -> Result<BTreeSet<PathBuf>> {
        let mut targets = self.image_volumes(project, goal, service).await?;
        for entry in service.words("tmpfs") {
            let path = entry.split_once(':').map_or(entry.as_str(), |(path, _options)| path);
            targets.remove(Path::new(path));
        }

        for node in service.items("volumes") {
            let Some(target) = text(node, "target").map(PathBuf::from) else { continue };
            let is_volume = text(node, "type").as_deref() == Some("volume");
            if is_volume && text(node, "source").is_none() {
                targets.insert(target);
            } else {
                targets.remove(&target);
            }
        }
        Ok(targets)
    }

    /// Returns the paths that a service's image declares as volumes, as far as they can be judged.
    async fn image_volumes(
        &self,
        project: &Project,
        goal: &Goal,
        service: &Service,
    ) -> Result<BTreeSet<PathBuf>> {
        // Another container may provide the mounts at those paths.
        if !service.items("volumes_from").is_empty() {
            return Ok(BTreeSet::new());
        }

        let pinned = goal.model.services.get(&service.name).map(|it| it.image_id.clone());
        let reference =
            pinned.filter(|id| !id.is_empty()).unwrap_or_else(|| project.image_of(service));
        // A missing image replaces no container, so no data is at stake.
        let image = optional(self.client.images().inspect(&reference).await)?;
        let config = image.and_then(|image| image.config);
        Ok(config.into_iter().flat_map(|it| it.volumes.into_keys()).map(PathBuf::from).collect())
    }

    /// Describes a mount of the compose file. Returns `None` if the mount needs no check, or if its
    /// content cannot be seen from here.
    async fn planned_mount(
        &self,
        project: &Project,
        service: &Service,
        node: &Node,
    ) -> Result<Option<Mount>> {
        // A copy holds the files that the client has sent, and no data.
        if node.get("x-isopod-copy").is_some() {
            return Ok(None);
        }
        // An anonymous volume passes from a container to its successor.
        let Some(source) = text(node, "source") else { return Ok(None) };

        let mount = |source: String, has_data: bool| Mount {
            service: service.name.clone(),
            target: text(node, "target").unwrap_or_default().into(),
            source,
            has_data,
        };
        match (text(node, "type").as_deref(), project.volumes.get(&source)) {
            (Some("bind"), _) => Ok(Some(mount(source.clone(), has_data(Path::new(&source))))),
            (Some("volume"), Some(volume)) => {
                let name = text(volume, "name").unwrap_or_default();
                let content = self.volume_has_data(&name, volume).await?;
                Ok(content.map(|has_data| mount(format!("the volume {name}"), has_data)))
            }
            _ => Ok(None),
        }
    }

    /// Reports whether a named volume has data. Returns `None` for a plugin's volume, a network
    /// share or an existing volume with a size, whose files appear only once it is mounted.
    async fn volume_has_data(&self, name: &str, definition: &Node) -> Result<Option<bool>> {
        let Some(volume) = optional(self.client.volumes().inspect(name).await)? else {
            let options = definition.get("driver_opts");
            let has_source =
                options.is_some_and(|it| it.get("device").or(it.get("from")).is_some());
            let is_elsewhere =
                has_source || text(definition, "driver").is_some_and(|driver| driver != "local");
            return Ok(if is_elsewhere { None } else { Some(false) });
        };
        if volume.driver != "local" || !volume.options.is_empty() {
            return Ok(None);
        }
        Ok(Some(has_data(Path::new(&volume.mountpoint))))
    }
}

/// Describes an anonymous volume that takes the place of a bind mount, and so inherits no data.
fn anonymous_volume_for_bind(service: &Service, target: &Path, running: &[Mount]) -> Option<Mount> {
    // The source of a volume reads "the volume NAME".
    let mut binds = running.iter().filter(|old| Path::new(&old.source).is_absolute());
    let bind = binds.find(|old| old.service == service.name && old.target == target)?;
    Some(Mount { source: "an anonymous volume".to_owned(), has_data: false, ..bind.clone() })
}

fn text(node: &Node, field: &str) -> Option<String> {
    node.get(field)?.as_str().map(str::to_owned)
}
