//! The faults of scheduled services: a run that has failed or was missed.

use anyhow::Result;
use isopod_client::Client;
use isopod_compose::jobs::{Job, JobHistory, Outcome, SCHEDULE_LABEL};
use isopod_compose_executor::jobs;
use serde_json::Value;

use crate::status::Fault;

/// Returns whether a listed container is a scheduled service's. Its runs count, and not its state.
pub(crate) fn is_scheduled(container: &Value) -> bool {
    container["Labels"][SCHEDULE_LABEL].is_string()
}

/// Returns the jobs of one project, or of all. `all` lists at least their containers.
pub(crate) async fn on_engine(
    client: &Client,
    project: Option<&str>,
    all: &[Value],
) -> Result<Vec<Job>> {
    if !all.iter().any(is_scheduled) {
        return Ok(Vec::new());
    }
    Ok(jobs::list(client, project.unwrap_or_default())
        .await?
        .into_iter()
        .flatten()
        .map(|history| history.job)
        .collect())
}

/// Returns the faults of one project's jobs.
pub(crate) fn faults(jobs: &[Job], project: &str, program: &str) -> Vec<Fault> {
    jobs.iter().filter(|job| job.project == project).filter_map(|job| fault(job, program)).collect()
}

/// Returns the missed runs on a cluster. The survey of its workloads has the failed ones.
pub(crate) fn missed_on_cluster(histories: &[JobHistory]) -> Vec<Fault> {
    let is_missed = |history: &&JobHistory| {
        let last = history.runs.iter().find(|run| run.outcome != Outcome::Running);
        last.is_some_and(|run| run.outcome == Outcome::Missed)
    };
    histories.iter().filter(is_missed).filter_map(|it| fault(&it.job, "isopod")).collect()
}

fn fault(job: &Job, program: &str) -> Option<Fault> {
    let Job { project, service, problem, .. } = job;
    let key = format!("{project}: job {service}");
    let line = format!("{key}: {}: {program} jobs runs -p {project} {service}", problem.as_ref()?);
    Some(Fault::new(key, line))
}
