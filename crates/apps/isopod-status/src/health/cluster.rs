//! The verdict on an application of a cluster, by the rules that judge its releases.

use std::time::Duration;

use anyhow::Result;
use isopod_app_api::{AppHealth, Finding, HealthFault, ServiceHealth, ServiceState};
use isopod_app_cluster::Deployed;
use isopod_compose_executor::Labeled;
use isopod_docker_types::ContainerSummary;

use super::{Facts, UNREADABLE, finding};
use crate::applications;
use crate::cluster_access::{Cluster, in_time};

/// The time for one application, each of whose sites may take 8 s to fail.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Judges an application. One that cannot be examined is unknown.
pub async fn health(deployed: &Deployed) -> AppHealth {
    let name = deployed.name().to_owned();
    let blank = AppHealth { name, place: deployed.place(), ..AppHealth::default() };
    let judged = in_time(TIMEOUT, judge(deployed, blank.clone())).await;
    judged.unwrap_or_else(|error| AppHealth { gaps: vec![error.to_string()], ..blank })
}

/// Explains the problems of an application's workloads. Stored variables are concealed.
pub async fn findings(deployed: &Deployed) -> Result<Vec<Finding>> {
    let cluster = Cluster::of(deployed.client().clone(), deployed.namespace());
    let report = cluster.diagnose_objects(&deployed.workloads().await?).await?;
    Ok(report.problems.into_iter().map(finding).collect())
}

async fn judge(deployed: &Deployed, mut health: AppHealth) -> Result<AppHealth> {
    let record = deployed.record.as_ref().ok();
    let containers = present(deployed.containers().await?);
    let jobs = Vec::from_iter(deployed.jobs().await?.into_iter().map(|history| history.job));
    let facts = Facts { record, containers: &containers, jobs: &jobs };

    match record.filter(|record| record.current.is_some()) {
        Some(record) => {
            let problems = deployed.faults().await?.into_iter();
            health.faults.extend(problems.filter_map(|(service, problem)| {
                Some(HealthFault::new(Some(&service), format!("{service} {}", problem?)))
            }));
            let flaw = applications::failed_release(record).or(applications::error_rise(record));
            health.faults.extend(flaw.map(|flaw| HealthFault::new(None, flaw.cause.problem)));
        }
        None => {
            let crashing = containers.iter().filter(|pod| pod.state == "restarting");
            health.faults.extend(crashing.map(|pod| {
                HealthFault::new(Some(pod.service()), format!("{} keeps restarting", pod.name()))
            }));
        }
    }
    if let Err(reason) = &deployed.record {
        health.faults.push(HealthFault::new(None, UNREADABLE));
        health.gaps.push(reason.clone());
    }
    health.faults.extend(facts.job_faults());
    health.services = facts.services(&health.faults);

    // The domains of an application that was stopped on purpose are not meant to answer.
    let is_active = is_active(&health.services);
    let (domains, faults, gaps) = deployed.domains().await?;
    if is_active || !health.faults.is_empty() {
        health.faults.extend(faults);
        health.gaps.extend(gaps);
    }
    let is_down = domains.iter().flat_map(|it| &it.traffic).any(|traffic| traffic.is_down);
    health.domains = domains;

    add_replica_groups(deployed, &mut health).await?;
    Ok(facts.conclude(health, is_active && !is_down))
}

async fn add_replica_groups(deployed: &Deployed, health: &mut AppHealth) -> Result<()> {
    let names = deployed.replica_group_names().await?;
    if names.is_empty() {
        return Ok(());
    }

    let groups = deployed.replica_groups(&names).await.unwrap_or_else(|error| {
        health.gaps.push(format!("the copies of its volumes cannot be examined: {error:#}"));
        Vec::new()
    });
    let problems = groups.iter().flat_map(|group| &group.problems);
    health.faults.extend(problems.map(|problem| HealthFault::new(None, problem)));
    health.replica_groups = Some(groups);
    Ok(())
}

/// Leaves out the pods that are being deleted, and those that have ended and been replaced.
fn present(mut pods: Vec<ContainerSummary>) -> Vec<ContainerSummary> {
    pods.retain(|pod| pod.state != "removing");
    let living = pods.iter().filter(|pod| pod.state != "exited");
    let living = Vec::from_iter(living.map(|pod| pod.service().to_owned()));
    pods.retain(|pod| pod.state != "exited" || !living.iter().any(|it| it == pod.service()));
    pods
}

/// Reports whether a service works, or the application has only schedules and one is in force.
fn is_active(services: &[ServiceHealth]) -> bool {
    let has_only_jobs = services.iter().all(|service| service.replicas.is_none());
    services.iter().any(|ServiceHealth { state, instances, .. }| match state {
        ServiceState::Running | ServiceState::Starting => true,
        // Its other replicas stand in for one that fails.
        ServiceState::Failing => {
            instances.iter().any(|it| it.is_ready) && instances.iter().any(|it| !it.is_ready)
        }
        ServiceState::Scheduled => has_only_jobs,
        ServiceState::Stopped | ServiceState::Completed => false,
    })
}
