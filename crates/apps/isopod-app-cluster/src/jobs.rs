//! `jobs ls`, `jobs runs` and `jobs run` for a project on a cluster. Each Job of a CronJob is a run.

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_compose::jobs::{JobHistory, Outcome, Run, Schedule, format_time};
use isopod_kube_client::{Client, Key, Patch, Query, Resource};
use isopod_kube_compose::{PROJECT_LABEL, RUN_LABEL, SERVICE_NAME};
use isopod_kube_operations::objects;
use isopod_kube_types::batch::{CronJob, Job};
use isopod_kube_types::core::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Condition, ConditionType, Kind, Meta};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};
use serde_json::json;

use super::Deployed;
use super::compose::{lock, removal, warn};
use super::lifecycle::view;

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The controller's annotation of a Job. It starts no run beside a Job that has it.
const SCHEDULED_TIME: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";
/// kubectl's annotation of a Job that somebody has made from a CronJob.
const INSTANTIATE: &str = "cronjob.kubernetes.io/instantiate";

impl Deployed {
    /// Returns the scheduled services, with their runs.
    pub async fn jobs(&self) -> Result<Vec<JobHistory>> {
        list(&self.connection.client, &self.query, Some(&self.name)).await
    }

    /// Starts a run of a scheduled service, and waits for its end unless it `is_detached`.
    pub async fn run_job(&self, service: &str, is_detached: bool) -> Result<Run> {
        let Self { connection, query, name, .. } = self;
        let client = &connection.client;
        lock::ensure_not_moving(client, name, &query.namespace).await?;

        let all: Vec<CronJob> = objects::list(client, query).await?;
        let cron = all.iter().find(|cron| cron.name() == object_name(service));
        let cron = cron.with_context(|| format!("{name} has no scheduled service {service:?}"))?;
        let mut job = start(client, cron, service).await?;

        while !is_detached && end(&job).is_none() {
            tokio::time::sleep(POLL_INTERVAL).await;
            let found = objects::find(client, &job.key()).await?;
            job = found.context("the run was deleted before its end")?;
        }
        Ok(describe(service, &job, &pods_of(client, cron).await?))
    }
}

pub(super) async fn of_all_projects(client: &Client) -> Result<Vec<JobHistory>> {
    list(client, &Query { labels: PROJECT_LABEL.to_owned(), ..Query::default() }, None).await
}

/// Lists scheduled services. `name` is their project's, which a label may have only in part.
async fn list(client: &Client, query: &Query, name: Option<&str>) -> Result<Vec<JobHistory>> {
    let mut histories = Vec::new();
    for cron in
        removal::list(client, &Resource::CRON_JOBS, query).await?.iter().map(view::<CronJob>)
    {
        let project = name.or(cron.label(PROJECT_LABEL)).unwrap_or_default();
        let jobs = jobs_of(client, &cron.key()).await?;
        let pods = pods_of(client, &cron).await?;
        histories.push(history(project, &cron, &jobs, &pods, Timestamp::now().seconds()));
    }
    Ok(histories)
}

/// Creates the Job of a manual run, unless another run has not ended.
async fn start(client: &Client, cron: &CronJob, service: &str) -> Result<Job> {
    let name = format!("{}-manual-{}", cron.name(), &isopod_base::id::full()[..6]);
    let is_alone = async || -> Result<bool> {
        let all = jobs_of(client, &cron.key()).await?;
        Ok(all.iter().all(|job| job.name() == name || end(job).is_some()))
    };
    ensure!(is_alone().await?, "a run of {service} has not ended");

    let template = &cron.spec.job_template;
    let mut metadata = ObjectMeta {
        labels: template.metadata.labels.clone(),
        owner_references: vec![cron.as_controller()],
        ..ObjectMeta::named(cron.namespace(), &name)
    };
    metadata.annotations.insert(INSTANTIATE, "manual");
    metadata.annotations.insert(SCHEDULED_TIME, format_time(Timestamp::now().seconds()));
    let mut job = Job { metadata, spec: template.spec.clone(), ..Job::default() };

    // It gets no pod until a second look has shown that no other run began meanwhile.
    job.spec.suspend = Some(true);
    let job = objects::create(client, &job).await?;
    let release = async {
        ensure!(is_alone().await?, "a run of {service} has not ended");
        Ok(objects::patch(client, &job, |job| job.spec.suspend = Some(false)).await?)
    };
    if let Err(error) = release.await {
        delete(client, &job).await?;
        return Err(error);
    }
    Ok(job)
}

/// Ends the run of a CronJob that is under way, by deleting it.
pub(super) async fn stop_runs(client: &Client, cron: &Key) -> Result<()> {
    for job in jobs_of(client, cron).await?.iter().filter(|job| end(job).is_none()) {
        delete(client, job).await?;
    }
    Ok(())
}

/// Makes a schedule count from now. The controller would start a resumed or changed one at once,
/// for a time that passed before it was in force.
pub(super) async fn skip_past_times(client: &Client, cron: &Key) {
    let path = format!("{}/status", Resource::CRON_JOBS.path(cron));
    let patch = json!({"status": {"lastScheduleTime": format_time(Timestamp::now().seconds())}});
    if let Err(error) = client.patch(&path, Patch::Merge, &patch).await {
        warn(format!("{} may run at once, for a time that has passed: {error}", cron.name));
    }
}

async fn delete(client: &Client, job: &Job) -> Result<()> {
    let options = json!({"propagationPolicy": "Background"});
    match client.delete(&Resource::JOBS, &job.key(), &options).await {
        Err(error) if !error.is_not_found() => Err(error.into()),
        _ => Ok(()),
    }
}

async fn jobs_of(client: &Client, cron: &Key) -> Result<Vec<Job>> {
    let labels = format!("{RUN_LABEL}={}", cron.name);
    Ok(objects::list(client, &Query { labels, ..Query::in_namespace(&cron.namespace) }).await?)
}

async fn pods_of(client: &Client, cron: &CronJob) -> Result<Vec<Pod>> {
    let labels = format!("{WORKLOAD_LABEL}={}", cron.name());
    Ok(objects::list(client, &Query { labels, ..Query::in_namespace(cron.namespace()) }).await?)
}

fn history(project: &str, cron: &CronJob, jobs: &[Job], pods: &[Pod], now_s: i64) -> JobHistory {
    let service = cron.annotation(SERVICE_NAME).unwrap_or(cron.name());
    let schedule = Schedule {
        expression: cron.spec.schedule.0.clone(),
        time_zone: cron.spec.time_zone.clone().unwrap_or_else(|| "UTC".to_owned()),
    };
    let since_s = cron.status.last_schedule_time.unwrap_or(cron.created()).seconds();
    let due = schedule.due(since_s, now_s).ok().filter(|_| cron.spec.suspend != Some(true));
    let due = due.unwrap_or_default();

    // Times have whole seconds, so the revision of its last change orders two runs of one.
    let entry =
        |job: &Job| ((job.created().seconds(), job.revision()), describe(service, job, pods));
    let mut runs = Vec::from_iter(jobs.iter().map(entry));
    if let Some(time_s) = due.missed_s {
        let reason = if runs.iter().any(|(_, run)| run.outcome == Outcome::Running) {
            "the run before it had not ended"
        } else {
            "the cluster did not start it in time"
        };
        runs.push(((time_s, 0), Run::missed(service, time_s, reason)));
    }

    runs.sort_by_key(|(order, _)| Reverse(*order));
    let runs = runs.into_iter().map(|(_, run)| run).collect();
    JobHistory::new(project, service, &schedule, due.next_s, runs)
}

fn describe(service: &str, job: &Job, pods: &[Pod]) -> Run {
    let scheduled =
        job.annotation(SCHEDULED_TIME).filter(|_| job.annotation(INSTANTIATE).is_none());
    let scheduled_s = scheduled.and_then(|it| Timestamp::parse(it).ok()).map(Timestamp::seconds);
    let mut run = Run::started(service, scheduled_s, job.created().seconds());
    let Some(end) = end(job) else { return run };

    let finished_s = end.last_transition_time.unwrap_or(job.created()).seconds();
    let own = pods.iter().filter(|pod| pod.controller().is_some_and(|it| it.uid == job.uid()));
    let mut statuses = own.flat_map(|pod| pod.status.container_statuses.first());
    match statuses.find_map(|status| status.state.terminated.as_ref()) {
        _ if end.r#type == ConditionType::Complete => run.exit(finished_s, 0, false),
        Some(exit) if exit.exit_code != 0 => {
            run.exit(finished_s, exit.exit_code, exit.reason == "OOMKilled");
        }
        _ => run.fail(finished_s, format!("its pod is gone or did not start ({})", end.reason)),
    }
    run
}

/// Returns the condition with which a Job has ended.
fn end(job: &Job) -> Option<&Condition> {
    let ends = [ConditionType::Complete, ConditionType::Failed];
    job.status.conditions.iter().find(|it| it.is_true() && ends.contains(&it.r#type))
}
