//! The commands that need only the site's API, and the name of a project.

use std::rc::Rc;

use anyhow::{Result, bail, ensure};
use isopod_app_api::Change;
use isopod_app_commands::{apps, checkpoints, fork, jobs, logs, releases, timeline, trash};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::commands::Command;
use isopod_docker_cli::session::Session;

use crate::cluster;
use crate::git::Checkout;
use crate::site::{self, Router, Site};

pub(super) static APPS: Command = apps::APPS.with_action(|session, flags| {
    Box::pin(async move { apps::list(&Router::new(&session, &flags)?, &flags).await })
});

pub(super) static RELEASES: Command =
    releases::RELEASES.with_action(|session, flags| Box::pin(list_releases(session, flags)));

pub(super) static CHECKPOINTS: Command = checkpoints::CHECKPOINTS.with_action(|session, flags| {
    Box::pin(async move { checkpoints::run(&application(&session, &flags).await?).await })
});

pub(super) static FORK: Command = fork::FORK.with_action(|session, flags| {
    Box::pin(async move { fork::run(&named_application(&session, &flags).await?).await })
});

pub(super) static TIMELINE: Command = timeline::TIMELINE.with_action(|session, flags| {
    Box::pin(async move { timeline::run(&named_application(&session, &flags).await?).await })
});

pub(super) static SEARCH_LOGS: Command = logs::SEARCH.with_action(|session, flags| {
    Box::pin(async move { logs::search(&application(&session, &flags).await?).await })
});

pub(super) static TRASH_LIST: Command = trash::LIST.with_action(|session, flags| {
    Box::pin(async move { trash::list(&Router::new(&session, &flags)?, &flags).await })
});

pub(super) static TRASH_RESTORE: Command = trash::RESTORE.with_action(|session, flags| {
    Box::pin(async move {
        trash::change(Router::to_server(&session, &flags)?, &flags, Change::Undelete).await
    })
});

pub(super) static TRASH_ERASE: Command = trash::ERASE.with_action(|session, flags| {
    Box::pin(async move {
        trash::change(Router::to_server(&session, &flags)?, &flags, Change::Erase).await
    })
});

pub(super) static JOBS_LIST: Command = jobs::LIST.with_action(|session, flags| {
    Box::pin(async move { jobs::list(&application(&session, &flags).await?).await })
});

pub(super) static JOBS_RUNS: Command = jobs::RUNS.with_action(|session, flags| {
    Box::pin(async move { jobs::runs(&application(&session, &flags).await?).await })
});

pub(super) static JOBS_RUN: Command = jobs::RUN.with_action(|session, flags| {
    Box::pin(async move { jobs::run(&application(&session, &flags).await?).await })
});

/// Returns the application that the flags or the working directory name.
async fn application<'a>(session: &'a Session, flags: &'a Parsed) -> Result<Site<'a>> {
    site::open(session, flags, &cluster::read_project(session, flags, &[]).await?.project.name)
}

/// The same for a command whose operand may name it.
async fn named_application<'a>(session: &'a Session, flags: &'a Parsed) -> Result<Site<'a>> {
    match fork::named_application(flags)? {
        Some(name) => site::open(session, flags, name),
        None => application(session, flags).await,
    }
}

async fn list_releases(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    if let Some(name) = releases::named_application(&flags) {
        let site = site::open(&session, &flags, name)?;
        let Some(app) = site.app().await? else { bail!(releases::no_release(name)) };
        return releases::list(&site, &app).await;
    }

    let flags = match Checkout::of(&session, &flags)? {
        Some(checkout) => checkout.last_deployed(RELEASES.flags, &flags)?,
        None => flags,
    };
    let existing = cluster::read_project(&session, &flags, &flags.operands).await?;
    ensure!(existing.services.is_empty(), "`releases` lists a whole project, and takes no service");

    let site = site::open(&session, &flags, &existing.project.name)?;
    let Some(app) = site.app().await? else {
        cluster::mention_servers(&session, &existing.project).await;
        ensure!(
            site::has_records(&session).await?,
            "this engine or socket keeps no history; `rollback` undoes its last `up`"
        );
        bail!("{}. Otherwise `up` makes the first", releases::no_release(&site.name));
    };
    releases::list(&site, &app).await
}
