//! CronJobs. A Job's name holds its scheduled time, so that no time runs twice.
//!
//! Of the times that passed while the controller was down, only the latest runs.

use chrono::{DateTime, SecondsFormat};
use chrono_tz::Tz;
use isopod_kube_cron::Timetable;
use isopod_kube_types::batch::{ConcurrencyPolicy, CronJob, Job};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionType, Kind, Meta, Schedule, Time};

use super::beyond_limit;
use super::job::finished_at;
use crate::controller::Controller;
use crate::plan::Plan;
use crate::{SECOND, pods};

pub(crate) const CRON_JOB: Controller<CronJob> = Controller::new("cronjob-controller", reconcile)
    .only(|_, cron| !cron.is_terminating())
    .triggered_by(
        |_, change| {
            if change.is::<Job>() { change.owners::<CronJob>() } else { Vec::new() }
        },
    );

const SCHEDULED_TIME: &str = "batch.kubernetes.io/cronjob-scheduled-timestamp";
/// The label of an object that belongs to a compose project.
const PROJECT_LABEL: &str = "isopod.io/project";

/// A scheduled time that is due.
struct Run {
    time: Time,
    zone: Tz,
    job_name: String,
}

fn reconcile<'a>(plan: &mut Plan<'a>, cron: &'a CronJob) {
    // A Job that is being deleted counts too: its pods may still run, or its time to live may have
    // ended before its success was recorded.
    let mut jobs = plan.cache.controlled::<Job>(cron);
    jobs.sort_by_key(|job| job.created());
    let (finished, mut active): (Vec<&Job>, Vec<&Job>) =
        jobs.iter().partition(|job| finished_at(job).is_some());
    active.retain(|job| is_scheduled(cron, job));
    report_ended_jobs(plan, cron, &jobs, &finished);

    let mut status = cron.status.clone();
    status.active = active.iter().map(|job| job.reference()).collect();
    let last_success = jobs.iter().filter_map(|job| job.status.completion_time).max();
    status.last_successful_time = status.last_successful_time.max(last_success);
    if let Some(run) = due_run(plan, cron)
        && start(plan, cron, &run, &active)
    {
        status.last_schedule_time = Some(run.time);
    }

    // A Job may be pruned only after the status has recorded its time.
    plan.set_status(cron, &status).after_success();
    prune_history(plan, cron, &finished);
}

/// Records an Event for each Job that the status lists as active, but that has finished or is gone.
fn report_ended_jobs(plan: &mut Plan<'_>, cron: &CronJob, jobs: &[&Job], finished: &[&Job]) {
    for job in finished.iter().filter(|job| is_recorded(cron, job)) {
        let is_complete = job.status.conditions.is_true(ConditionType::Complete);
        let outcome = if is_complete { ConditionType::Complete } else { ConditionType::Failed };
        let message = format!("Saw completed job: {}, condition: {outcome}", job.name());
        plan.report("SawCompletedJob", message);
    }
    for gone in cron.status.active.iter().filter(|own| jobs.iter().all(|job| job.uid() != own.uid))
    {
        plan.report("MissingJob", format!("Active job went missing: {}", gone.name));
    }
}

/// Deletes the finished Jobs that exceed the history limits.
fn prune_history(plan: &mut Plan<'_>, cron: &CronJob, finished: &[&Job]) {
    for (outcome, limit) in [
        (ConditionType::Complete, cron.spec.successful_jobs_history_limit),
        (ConditionType::Failed, cron.spec.failed_jobs_history_limit),
    ] {
        let mut history = finished.to_vec();
        history
            .retain(|job| !job.is_terminating() && job.status.conditions.is_true(outcome.clone()));
        for job in beyond_limit(&history, limit) {
            delete(plan, job);
        }
    }
}

/// Returns whether the status lists a Job as active.
fn is_recorded(cron: &CronJob, job: &Job) -> bool {
    cron.status.active.iter().any(|own| own.uid == job.uid())
}

/// Returns whether this controller started a Job. One from `kubectl create job --from` has the same
/// owner, but the concurrency policy neither stops it nor waits for it.
fn is_scheduled(cron: &CronJob, job: &Job) -> bool {
    // The annotation covers a Job whose creation the status has not yet recorded.
    is_recorded(cron, job) || job.annotation(SCHEDULED_TIME).is_some()
}

fn delete(plan: &mut Plan<'_>, job: &Job) {
    if job.is_terminating() {
        return;
    }
    plan.delete(job)
        .report("SuccessfulDelete", format!("Deleted job {}", job.name()))
        .or_warn("FailedDelete", "Deleted job: {}");
}

/// Returns the latest scheduled time that has not run and may still start.
fn due_run(plan: &mut Plan<'_>, cron: &CronJob) -> Option<Run> {
    let spec = &cron.spec;
    if spec.suspend == Some(true) {
        return None;
    }
    let zone_name = spec.time_zone.as_deref().unwrap_or("UTC");
    let Ok(zone) = zone_name.parse::<Tz>() else {
        plan.warn("UnknownTimeZone", format!("invalid timeZone: {zone_name:?}: unknown time zone"));
        return None;
    };
    let schedule = match spec.schedule.parse() {
        Ok(schedule) => schedule,
        Err(error) => {
            let message = format!("unparseable schedule: {:?} : {error}", spec.schedule.0);
            plan.warn("UnparseableSchedule", message);
            return None;
        }
    };

    let now_s = plan.time().seconds();
    let since = cron.status.last_schedule_time.unwrap_or(cron.created());
    let (last_s, next_s) = timetable(cron, schedule, zone).around(since.seconds(), now_s);
    if let Some(next_s) = next_s {
        plan.wake_on(next_s.saturating_mul(SECOND));
    }
    let last_s = last_s?;
    let time = Time::from_seconds(last_s);
    if spec.starting_deadline_seconds.is_some_and(|deadline| now_s - last_s > deadline) {
        plan.warn("MissSchedule", format!("Missed scheduled time to start a job: {time}"));
        return None;
    }

    // Only `@every` can name two times in one minute.
    let is_sub_minute = matches!(schedule, Schedule::Every(_)) && last_s % 60 != 0;
    let job_name = format!("{}-{}", cron.name(), if is_sub_minute { last_s } else { last_s / 60 });
    Some(Run { time, zone, job_name })
}

/// Returns a CronJob's times. When the clocks change, Kubernetes skips or repeats a daily run. A
/// compose project's job runs once, as on an engine.
fn timetable(cron: &CronJob, schedule: Schedule, zone: Tz) -> Timetable {
    let is_of_project = cron.label(PROJECT_LABEL).is_some();
    // The caller has parsed `schedule` from the same text, so it is a valid fallback.
    match Timetable::parse_crontab(&cron.spec.schedule.0, zone.name()) {
        Ok(crontab) if is_of_project => crontab,
        _ => Timetable::new(schedule, zone),
    }
}

/// Returns whether the Job for this time exists once the plan has run.
fn start(plan: &mut Plan<'_>, cron: &CronJob, run: &Run, active: &[&Job]) -> bool {
    if plan.cache.has::<Job>(cron.namespace(), &run.job_name) {
        return true;
    }
    match cron.spec.concurrency_policy {
        Some(ConcurrencyPolicy::Replace) => active.iter().for_each(|job| delete(plan, job)),
        // An unknown policy may forbid overlap too.
        Some(ConcurrencyPolicy::Forbid | ConcurrencyPolicy::Other(_)) if !active.is_empty() => {
            let message = "Not starting job because prior execution is running and concurrency \
                policy is Forbid";
            plan.report("JobAlreadyActive", message);
            return false;
        }
        _ => {}
    }

    let template = &cron.spec.job_template;
    let mut metadata = ObjectMeta {
        owner_references: vec![cron.as_controller()],
        ..pods::inherited(&template.metadata, cron.namespace(), &run.job_name)
    };
    let local = DateTime::from_timestamp(run.time.seconds(), 0).unwrap_or_default();
    let local = local.with_timezone(&run.zone).to_rfc3339_opts(SecondsFormat::Secs, true);
    metadata.annotations.insert(SCHEDULED_TIME, local);

    plan.create(&Job { metadata, spec: template.spec.clone(), ..Job::default() })
        .report("SuccessfulCreate", "Created job {}")
        .or_warn("FailedCreate", "Error creating job: {}");
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_projects_job_runs_on_the_day_that_skips_its_time() {
        let midnight_s =
            DateTime::parse_from_rfc3339("2026-03-29T00:00:00+01:00").unwrap().timestamp();
        for (label, runs) in [("app", false), (PROJECT_LABEL, true)] {
            let mut cron = CronJob::default();
            cron.metadata.labels.insert(label, "shop");
            cron.spec.schedule.0 = "30 2 * * *".into();

            let times = timetable(&cron, cron.spec.schedule.parse().unwrap(), Tz::Europe__Berlin);
            assert_eq!(times.around(midnight_s, midnight_s + 6 * 3600).0.is_some(), runs);
        }
    }
}
