//! Reads the state of an application's containers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use isopod_app::Release;
use isopod_app::verdict::{Check, Observation, State};
use isopod_app_service::is_data_path;
use isopod_base::times::Timestamp;
use isopod_client::api::optional;
use isopod_compose::labels;
use isopod_compose_executor::{Labeled, containers, is_standby, jobs, last_check};
use isopod_docker_types::{ContainerSummary, MountPoint};
use isopod_engine_diagnosis::instance_of;

use super::Engine;
use crate::error::Result;

/// The definitions that an application's containers have, by service.
pub(crate) type Survey = BTreeMap<String, Deployed>;

/// A service that has containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deployed {
    pub(crate) config_hash: String,
    pub(crate) image_id: String,
    pub(crate) replicas: u32,
}

/// Reports whether the containers have the definitions and images of a release.
///
/// Jobs are skipped, since no rollback replaces their containers. Services that the release lacks
/// are skipped too, and left to the caller.
pub(crate) fn describes(release: &Release, survey: &Survey) -> bool {
    survey.iter().all(|(name, deployed)| {
        let Some(known) = release.services.get(name) else { return true };
        let is_same =
            known.config_hash == deployed.config_hash && known.image_id == deployed.image_id;
        known.is_job || is_same
    })
}

impl Engine<'_> {
    /// Returns the containers of the services, without the successors that have not taken over.
    pub(super) async fn members(&self) -> Result<Vec<ContainerSummary>> {
        let mut all = containers(self.client, self.name).await?;
        all.retain(|container| !is_standby(None, container.name()));
        Ok(all)
    }

    /// Counts each service's containers. The first container gives the definition and the image.
    pub(crate) async fn survey(&self) -> Result<Survey> {
        let mut survey = Survey::new();
        for container in self.members().await? {
            let deployed = survey.entry(container.service().to_owned()).or_insert(Deployed {
                config_hash: container.label(labels::CONFIG_HASH).to_owned(),
                image_id: container.image_id.clone(),
                replicas: 0,
            });
            deployed.replicas += 1;
        }
        Ok(survey)
    }

    /// Returns the state of each container. `stops` are the runs that a user has stopped.
    pub(crate) async fn observe(&self, stops: &BTreeSet<String>) -> Result<Observation> {
        let all = self.members().await?;
        let active = jobs::active_services(self.client, self.name, &all).await?;

        let mut observation = Observation::new();
        for summary in &all {
            let inspected = optional(self.client.containers().inspect(&summary.id).await)?;
            let Some(container) = inspected else { continue };

            let mut instance = instance_of(&container, stops, Timestamp::now());
            instance.writes_data = container.mounts.iter().any(is_writable_data);
            if let Check::Failing(last) | Check::Starting(last) = &mut instance.check {
                *last = last_check(&container.state);
            }
            if jobs::is_scheduled(summary) {
                let is_active = active.contains(summary.service());
                instance.state = if is_active { State::Scheduled } else { State::Stopped(None) };
            }
            observation.entry(summary.service().to_owned()).or_default().push(instance);
        }
        Ok(observation)
    }
}

/// Reports whether a container can write data to a mount that outlives the container.
pub(super) fn is_writable_data(mount: &MountPoint) -> bool {
    let is_storage = match mount.kind.as_str() {
        "volume" => true,
        "bind" => is_data_path(Path::new(&mount.source)),
        _ => false,
    };
    mount.rw && is_storage
}
