//! `jobs ls`, `jobs runs` and `jobs run`: the services that have `x-isopod.schedule`.

use std::cmp::Reverse;

use anyhow::{Context, Result, ensure};
use isopod_app_api::{Change, RunJob};
use isopod_base::times::Timestamp;
use isopod_base::units::human_duration;
use isopod_command::output::{ago, print_json, sanitize, wants_json};
use isopod_command::{Flag, Operands, boolean};
use isopod_compose::jobs::{Job, Outcome, Run};

use crate::console::print_table;
use crate::flags::{CLUSTER_WITH_SHORT_FORMS, OUTPUT, PROJECT_WITH_SHORT_FORMS};
use crate::{Backend, Description, Site};

static RUN_FLAGS: &[Flag] = &[boolean("detach", 'd', "Do not wait for the end of the run")];

/// `jobs ls`
pub const LIST: Description = Description {
    names: &["jobs ls", "jobs list"],
    usage: "[OPTIONS]",
    summary: "List the scheduled services of a project",
    examples: &[("jobs ls -p shop", "Show each schedule with its next and last run")],
    flags: &[OUTPUT, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::None,
    ..Description::DEFAULT
};

/// `jobs runs`
pub const RUNS: Description = Description {
    names: &["jobs runs"],
    usage: "[OPTIONS] [SERVICE]",
    summary: "List the runs of scheduled services, the newest first",
    examples: &[("jobs runs -p shop report", "Show the history of one service")],
    flags: &[OUTPUT, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::AtMost(1),
    ..Description::DEFAULT
};

/// `jobs run`
pub const RUN: Description = Description {
    names: &["jobs run"],
    usage: "[OPTIONS] SERVICE",
    summary: "Run a scheduled service now",
    details: "It waits, and exits with 1 if the run fails. The run goes on if the command is \
              interrupted. It is refused while another run of the service has not ended.",
    examples: &[("jobs run -p shop report", "Try a job without waiting for its time")],
    flags: &[RUN_FLAGS, OUTPUT, PROJECT_WITH_SHORT_FORMS, CLUSTER_WITH_SHORT_FORMS],
    operands: Operands::Exactly(1),
    ..Description::DEFAULT
};

/// Runs `jobs ls`.
pub async fn list(site: &Site<'_, impl Backend>) -> Result<i32> {
    let is_json = wants_json(site.flags)?;
    let histories = site.backend.jobs(&site.name).await?;

    let jobs = Vec::from_iter(histories.into_iter().map(|history| history.job));
    if is_json {
        print_json(&jobs)?;
    } else {
        print_table(
            "SERVICE\tSCHEDULE\tTIME ZONE\tNEXT RUN\tLAST RUN\tPROBLEM",
            jobs.iter().map(job_row),
        )?;
    }
    Ok(0)
}

/// Runs `jobs runs`.
pub async fn runs(site: &Site<'_, impl Backend>) -> Result<i32> {
    let is_json = wants_json(site.flags)?;
    let mut histories = site.backend.jobs(&site.name).await?;
    if let Some(service) = site.flags.operands.first() {
        histories.retain(|history| history.job.service == *service);
        ensure!(!histories.is_empty(), "no scheduled service {service:?}: see `isopod jobs ls`");
    }

    // A service's own order is exact, while times have only seconds.
    let is_mixed = histories.len() > 1;
    let mut runs = Vec::from_iter(histories.into_iter().flat_map(|history| history.runs));
    if is_mixed {
        runs.sort_by_key(|run| Reverse(run.time().to_owned()));
    }

    if is_json {
        print_json(&runs)?;
    } else {
        print_runs(&runs)?;
    }
    Ok(0)
}

/// Runs `jobs run`.
pub async fn run(site: &Site<'_, impl Backend>) -> Result<i32> {
    let is_json = wants_json(site.flags)?;
    let Site { flags, name: project, .. } = site;
    let service = &flags.operands[0];

    let change = Change::RunJob(RunJob { service: service.clone(), detach: flags.on("detach") });
    let run =
        site.change(site.request(change)).await?.run.context("the server has started no run")?;
    if is_json {
        print_json(&run)?;
    } else {
        print_runs(std::slice::from_ref(&run))?;
    }
    ensure!(
        run.outcome != Outcome::Failed,
        "{service} has failed: {}: see `isopod compose -p {project} logs {service}`",
        sanitize(&run.message)
    );
    Ok(0)
}

fn job_row(job: &Job) -> [String; 6] {
    let now = Timestamp::now();
    let next = match time(job.next_run_at.as_deref()) {
        Some(next) => format!("in {}", human_duration(now.elapsed_at(next)).to_lowercase()),
        None => "suspended".to_owned(),
    };
    let last = job.last_run.as_ref().map(|run| {
        let age = time(Some(run.time())).map(ago).unwrap_or_default();
        format!("{}, {}", word(&run.outcome), age.to_lowercase())
    });

    [
        job.service.clone(),
        job.schedule.clone(),
        job.time_zone.clone(),
        next,
        last.unwrap_or_else(|| "none".to_owned()),
        job.problem.clone().unwrap_or_default(),
    ]
}

fn print_runs(runs: &[Run]) -> Result<()> {
    let row = |run: &Run| {
        let span = time(run.started_at.as_deref()).zip(time(run.finished_at.as_deref()));
        let duration = span.map(|(start, end)| format!("{}s", start.elapsed_at(end).as_secs()));
        [
            run.service.clone(),
            run.time().to_owned(),
            word(&run.trigger),
            word(&run.outcome),
            duration.unwrap_or_default(),
            run.message.clone(),
        ]
    };
    print_table("SERVICE\tTIME\tTRIGGER\tOUTCOME\tDURATION\tNOTE", runs.iter().map(row))
}

fn time(text: Option<&str>) -> Option<Timestamp> {
    Timestamp::parse(text?).ok()
}

fn word(variant: &impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}
