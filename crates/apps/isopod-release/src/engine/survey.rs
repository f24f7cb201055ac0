//! Reads the state of an application's containers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use isopod_app::Release;
use isopod_app_service::is_data_path;
use isopod_base::times::Timestamp;
use isopod_client::api::optional;
use isopod_compose::labels;
use isopod_compose_executor::{Labeled, containers, is_standby, jobs, last_check};
use isopod_docker_types::{ContainerInspect, ContainerSummary, MountPoint};
use isopod_transaction::verdict::{Check, Instance, Observation, State};

use super::Engine;
use crate::error::Result;

/// The exit codes after SIGINT, SIGKILL and SIGTERM, with which `stop` ends a container.
const STOP_CODES: [i64; 3] = [130, 137, 143];

/// The definitions that an application's containers have, by service.
pub(crate) type Survey = BTreeMap<String, Deployed>;

/// A service that has containers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Deployed {
    pub(crate) config_hash: String,
    pub(crate) image_id: String,
    pub(crate) replicas: u32,
}

/// Reports whether a release explains all containers. A job's container says nothing, since no
/// rollback replaces it. Containers that the release does not know are judged by the caller.
pub(crate) fn describes(release: &Release, survey: &Survey) -> bool {
    survey.iter().all(|(name, deployed)| {
        release.services.get(name).is_none_or(|known| {
            known.is_job
                || known.config_hash == deployed.config_hash && known.image_id == deployed.image_id
        })
    })
}

impl Engine<'_> {
    /// Returns the containers of the services, without the successors that have not taken over.
    pub(super) async fn members(&self) -> Result<Vec<ContainerSummary>> {
        let mut all = containers(self.client, self.name).await?;
        all.retain(|container| !is_standby(None, container.name()));
        Ok(all)
    }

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

            let run = format!("{} {}", summary.id, container.state.started_at);
            let state = match jobs::is_scheduled(summary) {
                true if active.contains(summary.service()) => State::Scheduled,
                true => State::Stopped(None),
                false => state(&container, stops.contains(&run)),
            };
            observation.entry(summary.service().to_owned()).or_default().push(Instance {
                name: summary.name().to_owned(),
                id: summary.id.clone(),
                run,
                state,
                check: check(&container),
                restarts: container.restart_count.try_into().unwrap_or(u32::MAX),
                writes_data: container.mounts.iter().any(is_writable_data),
                is_outdated: false,
            });
        }
        Ok(observation)
    }
}

pub(super) fn is_writable_data(mount: &MountPoint) -> bool {
    let is_storage = match mount.kind.as_str() {
        "volume" => true,
        "bind" => is_data_path(Path::new(&mount.source)),
        _ => false,
    };
    mount.rw && is_storage
}

fn state(container: &ContainerInspect, was_stopped: bool) -> State {
    let state = &container.state;
    if state.restarting {
        return State::Restarting(state.exit_code);
    }
    if state.running {
        let age = Timestamp::parse(&state.started_at).map(|time| time.elapsed_at(Timestamp::now()));
        return State::Running(age.unwrap_or(Duration::MAX));
    }
    if state.status == "created" && state.exit_code == 0 {
        return State::Stopped(None);
    }

    // With such a policy, only a stop keeps a container down.
    let policy = container.host_config.restart_policy.name.as_str();
    let is_kept_down = matches!(policy, "always" | "unless-stopped") && state.exit_code == 0;
    let was_signaled = STOP_CODES.contains(&state.exit_code) && !state.oom_killed;
    if was_stopped || is_kept_down || was_signaled {
        State::Stopped(Some(state.exit_code))
    } else {
        State::Exited(state.exit_code)
    }
}

fn check(container: &ContainerInspect) -> Check {
    let state = &container.state;
    match state.health.as_ref().map(|health| health.status.as_str()) {
        Some("healthy") => Check::Passing,
        Some("unhealthy") => Check::Failing(last_check(state)),
        Some("starting") => Check::Starting(last_check(state)),
        _ => Check::Absent,
    }
}
