//! The parts of the verdict on an application that the engine and the cluster share. No IO.

pub(crate) mod cluster;

use std::collections::BTreeSet;

use isopod_app_api::{
    AppHealth, CurrentRelease, Finding, HealthFault, HealthState, InstanceHealth, ServiceHealth,
    ServiceState,
};
use isopod_client::api::apps::{Application, Release, ServiceKind};
use isopod_compose::jobs::Job;
use isopod_compose_executor::Labeled;
use isopod_diagnosis::Problem;
use isopod_docker_types::ContainerSummary;

/// The ends of the status of an instance that runs, and is not ready.
const NOT_READY: [&str; 3] = ["(health: starting)", "(unhealthy)", "(node unreachable)"];
pub(crate) const UNREADABLE: &str = "its record cannot be read, so no release can begin";

/// The facts about one application. Pods have the form of containers.
pub(crate) struct Facts<'a> {
    pub(crate) record: Option<&'a Application>,
    pub(crate) containers: &'a [ContainerSummary],
    pub(crate) jobs: &'a [Job],
}

impl Facts<'_> {
    /// Describes the services that the release has, and those that have a container or a schedule.
    pub(crate) fn services(&self, faults: &[HealthFault]) -> Vec<ServiceHealth> {
        let released = self.release().into_iter().flat_map(|release| release.services.keys());
        let mut names = BTreeSet::from_iter(released.map(String::as_str));
        names.extend(self.containers.iter().map(Labeled::service));
        names.extend(self.jobs.iter().map(|job| job.service.as_str()));

        let has_fault = |name: &str| faults.iter().any(|it| it.service.as_deref() == Some(name));
        names.into_iter().map(|name| self.service(name, has_fault(name))).collect()
    }

    /// Adds the verdict and the release. `is_serving` says that a service works, and no domain is down.
    pub(crate) fn conclude(&self, health: AppHealth, is_serving: bool) -> AppHealth {
        let is_starting = health.services.iter().any(|it| it.state == ServiceState::Starting);
        let state = match health.faults.is_empty() {
            _ if self.record.is_some_and(|it| it.transaction.is_some()) => HealthState::Releasing,
            true if !health.gaps.is_empty() => HealthState::Unknown,
            true if is_starting => HealthState::Starting,
            true if is_serving => HealthState::Healthy,
            true if health.services.is_empty() => HealthState::Down,
            true => HealthState::Stopped,
            false if is_serving => HealthState::Degraded,
            false => HealthState::Failing,
        };
        let release = self.release().map(|release| CurrentRelease {
            number: release.number,
            time: release.author.time.clone(),
            commit: release.commit.clone(),
        });
        AppHealth { state, release, ..health }
    }

    /// Returns the failed and the missed runs of the schedules.
    pub(crate) fn job_faults(&self) -> impl Iterator<Item = HealthFault> {
        let fault = |job: &Job| Some(HealthFault::new(Some(&job.service), job.problem.as_ref()?));
        self.jobs.iter().filter_map(fault)
    }

    fn release(&self) -> Option<&Release> {
        self.record?.current_release()
    }

    fn service(&self, name: &str, has_fault: bool) -> ServiceHealth {
        let released = self.release().and_then(|release| release.services.get(name));
        let own = Vec::from_iter(self.containers.iter().filter(|it| it.service() == name));
        let instances = Vec::from_iter(own.iter().copied().map(instance));
        let schedule = self.jobs.iter().find(|job| job.service == name);
        let is_job = released.is_some_and(|it| it.is_job || it.policy.kind == ServiceKind::Job);

        let has_state = |state: &str| own.iter().any(|it| it.state == state);
        let is_running = has_state("running") || has_state("restarting");
        let is_unready = instances.iter().any(|it| it.is_running && !it.is_ready);
        let state = match schedule {
            _ if has_fault => ServiceState::Failing,
            Some(job) if job.is_suspended => ServiceState::Stopped,
            Some(_) => ServiceState::Scheduled,
            None if is_job && !has_state("running") => ServiceState::Completed,
            None if has_state("pending") || is_unready && !is_job => ServiceState::Starting,
            None if is_running => ServiceState::Running,
            None => ServiceState::Stopped,
        };

        // A failed release keeps the container of a new service, for its log.
        let is_left_over = self.release().is_some() && released.is_none() && !is_running;
        let count = u32::try_from(own.len()).unwrap_or(u32::MAX);
        let replicas = (!is_job && schedule.is_none() && !is_left_over)
            .then(|| count.max(released.map_or(0, |it| it.replicas)));

        let image = released.map(|it| &it.image).or(own.first().map(|it| &it.image));
        let image = image.cloned().unwrap_or_default();
        ServiceHealth { name: name.to_owned(), image, state, replicas, instances }
    }
}

fn instance(container: &ContainerSummary) -> InstanceHealth {
    let is_running = container.state == "running";
    InstanceHealth {
        name: container.name().to_owned(),
        status: container.status.clone(),
        is_running,
        is_ready: is_running && !NOT_READY.iter().any(|end| container.status.ends_with(end)),
    }
}

pub(crate) fn finding(Problem { object, problem, advice, log, .. }: Problem) -> Finding {
    Finding { object, problem, advice, log }
}

#[cfg(test)]
mod tests {
    use isopod_compose::labels;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_service_has_the_state_of_its_instances() {
        use ServiceState::{Completed, Running, Starting, Stopped};
        let services = json!({"web": {"replicas": 2}, "migrate": {"replicas": 1, "is_job": true}});
        let record = json!({"current": 1, "releases": [{"number": 1, "services": services}]});
        let record: Application = serde_json::from_value(record).unwrap();

        for (service, state, status, expected) in [
            ("web", "running", "Up 1 hour (healthy)", (Running, Some(2), true)),
            ("web", "running", "Up 1 second (health: starting)", (Starting, Some(2), false)),
            ("web", "pending", "ContainerCreating", (Starting, Some(2), false)),
            ("web", "exited", "Exited (137) now", (Stopped, Some(2), false)),
            ("migrate", "exited", "Exited (0) now", (Completed, None, false)),
            ("withdrawn", "exited", "Exited (1) now", (Stopped, None, false)),
        ] {
            let containers = [ContainerSummary {
                labels: [(labels::SERVICE.to_owned(), service.to_owned())].into(),
                state: state.into(),
                status: status.into(),
                ..ContainerSummary::default()
            }];
            let facts = Facts { record: Some(&record), containers: &containers, jobs: &[] };

            let all = facts.services(&[]);
            let own = all.iter().find(|it| it.name == service).unwrap();
            assert_eq!((own.state, own.replicas, own.instances[0].is_ready), expected, "{status}");
        }
    }
}
