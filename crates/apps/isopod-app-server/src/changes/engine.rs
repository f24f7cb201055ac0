//! A change of an application on an engine.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use isopod_app::Options;
use isopod_app_api::{self as api, Caller, Change, Request};
use isopod_app_service::Requester;
use isopod_client::Client;
use isopod_compose::jobs::{Outcome, Run, Trigger};
use isopod_compose_executor::{Reporter, jobs};
use isopod_release::lifecycle::{self, Images, Lifecycle, Verb};
use isopod_release::{Action, Audience, Directories, Rollback};

use super::{NO_BACKUPS, checkout_of, project_of, timeout, variable_update};
use crate::reads::{NO_JOBS, NO_VARIABLES};

const JOB_POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Makes a change on the server's engine.
pub(crate) async fn on_engine(
    directories: Directories<'_>,
    request: &Request,
    caller: &Caller,
    requester: Requester,
    audience: &dyn Audience,
) -> Result<Option<Run>> {
    let name = &request.application;
    let action = match &request.change {
        Change::Up(_) | Change::Fetch(_) => bail!("the files must be loaded and built first"),
        Change::Backup | Change::Restore(_) => bail!(NO_BACKUPS),
        Change::Deploy(terms) if request.is_dry_run => Action::Check(terms.submission.clone()),
        Change::Deploy(terms) => Action::Release(terms.submission.clone()),
        Change::Rollback(terms) => Action::Rollback(rollback(terms, request.is_dry_run)?),
        Change::SetVariables(terms) => Action::ChangeVariables(variable_update(terms, caller)),
        Change::Scale(terms) => Action::Scale(Options {
            services: terms.replicas.keys().cloned().collect(),
            scale: terms.replicas.clone(),
            no_deps: terms.no_deps,
            ..Options::default()
        }),
        Change::Start(_) | Change::Stop(_) | Change::Restart(_) | Change::Down(_) => {
            Action::Lifecycle(lifecycle(request)?)
        }
        Change::RunJob(terms) => {
            return run_job(&Directories::engine(), name, terms).await.map(Some);
        }
        Change::Undelete(terms) => Action::Undelete(terms.id.clone()),
        Change::Erase(terms) => Action::Erase(terms.id.clone()),
        Change::Fork(terms) => Action::Fork(crate::forks::parse(name, terms)?),
        Change::TakeCheckpoint(terms) => crate::checkpoints::parse(terms)?,
        Change::EraseCheckpoint(terms) => Action::EraseCheckpoint(terms.id.clone()),
        Change::ImportCommits(all) => Action::ImportCommits(
            all.iter().map(|it| (it.request_id.clone(), it.commit.clone())).collect(),
        ),
        Change::Cancel => Action::Cancel,
    };
    Box::pin(isopod_release::perform(
        directories,
        name,
        requester,
        action,
        &request.accepted_losses,
        audience,
    ))
    .await?;
    Ok(None)
}

/// Makes a change on an engine that keeps no records. Returns the plan of a dry run.
pub async fn without_record(
    engine: &Client,
    request: &Request,
    reporter: &dyn Reporter,
) -> Result<String> {
    match lifecycle(request)?.run(engine, &request.application, reporter, async |_| Ok(())).await? {
        lifecycle::Outcome::Planned(plan) => Ok(plan),
        lifecycle::Outcome::Executed(_) => Ok(String::new()),
    }
}

fn rollback(terms: &api::Rollback, is_dry_run: bool) -> Result<Rollback> {
    let api::Rollback {
        to,
        base,
        services,
        data,
        checkpoint,
        passwords,
        wait,
        wait_timeout_s,
        stop_timeout_s,
        variables,
    } = terms.clone();
    ensure!(
        !passwords,
        "--passwords is for a cluster: on an engine, --data returns them with the data"
    );

    let wait_timeout_s = timeout(wait_timeout_s).map(|it| it.as_secs());
    let options = Options { services, wait, wait_timeout_s, stop_timeout_s, ..Options::default() };
    Ok(Rollback { to, base, has_data: data, checkpoint, options, variables, is_dry_run })
}

/// Fails for a change that needs a record.
fn lifecycle(request: &Request) -> Result<Lifecycle> {
    let (verb, stop_timeout_s) = match &request.change {
        Change::Start(terms) => {
            (Verb::Start { wait: terms.wait, wait_timeout: timeout(terms.wait_timeout_s) }, None)
        }
        Change::Stop(terms) => (Verb::Stop, terms.stop_timeout_s),
        Change::Restart(terms) => (Verb::Restart { no_deps: terms.no_deps }, terms.stop_timeout_s),
        Change::Down(terms) => {
            let images = match terms.images {
                None => Images::Keep,
                Some(api::Images::Local) => Images::Local,
                Some(api::Images::All) => Images::All,
            };
            let api::Down { volumes, remove_orphans, now, stop_timeout_s, .. } = *terms;
            (Verb::Down { volumes, remove_orphans, images, now }, stop_timeout_s)
        }
        Change::SetVariables(_) => bail!(NO_VARIABLES),
        Change::RunJob(_) => bail!(NO_JOBS),
        Change::Backup | Change::Restore(_) => bail!(NO_BACKUPS),
        Change::Undelete(_) | Change::Erase(_) => bail!("this engine or socket has no trash"),
        Change::Fork(_) | Change::TakeCheckpoint(_) | Change::EraseCheckpoint(_) => {
            bail!("this engine or socket has no checkpoints")
        }
        Change::Up(_)
        | Change::Fetch(_)
        | Change::Deploy(_)
        | Change::Rollback(_)
        | Change::Scale(_)
        | Change::ImportCommits(_)
        | Change::Cancel => {
            bail!("this engine or socket keeps no history: it can only undo the last `up`")
        }
    };
    Ok(Lifecycle {
        verb,
        project: project_of(request)?,
        is_by_name: checkout_of(request).is_none_or(|checkout| checkout.is_by_name),
        services: request.change.services().to_vec(),
        stop_timeout_s,
        is_dry_run: request.is_dry_run,
    })
}

async fn run_job(engine: &Client, name: &str, terms: &api::RunJob) -> Result<Run> {
    let history = jobs::run(engine, name, &terms.service).await?;
    let mut run = history.job.last_run.context("the engine has started no run")?;

    while !terms.detach && run.outcome == Outcome::Running {
        tokio::time::sleep(JOB_POLL_INTERVAL).await;
        let is_same = |other: &Run| {
            other.service == terms.service
                && other.trigger == Trigger::Manual
                && other.started_at == run.started_at
        };
        let mut all = jobs::list(engine, name).await?.into_iter().flatten().flat_map(|it| it.runs);
        run = all.find(is_same).context("the service was removed before the end of the run")?;
    }
    Ok(run)
}
