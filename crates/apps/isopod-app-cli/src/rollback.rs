//! `rollback` in the full program, which also serves an engine that keeps no history.

use std::collections::BTreeMap;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use isopod_app_commands::rollback::{self, Target};
use isopod_client::api::apps::Place;
use isopod_compose::{Project, UpOptions};
use isopod_compose_executor::{Model, find_rollback, plan_up, read_recorded};
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::commands::Command;
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::session::Session;

use super::console::{Console, warn};
use super::git::Checkout;
use super::project::Existing;
use super::{cluster, ps, site};

pub(super) static ROLLBACK: Command =
    rollback::ROLLBACK.with_action(|session, flags| Box::pin(run(session, flags)));

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let flags = match Checkout::of(&session, &flags)? {
        Some(checkout) => checkout.last_deployed(ROLLBACK.flags, &flags)?,
        None => flags,
    };
    let (to, operands) = rollback::take_release(&flags, |word, others| {
        Existing::find(&flags, others).is_ok_and(|it| it.project.service(word).is_some())
    });
    let existing = cluster::read_project(&session, &flags, &operands).await?;
    let Existing { project, services, .. } = &existing;
    let is_remote = flags.given("host");
    let mut target =
        Target { release: to, services: services.clone(), is_remote, ..Target::default() };
    rollback::check_flags(&flags, &target)?;

    let site = site::open(&session, &flags, &project.name)?;
    let app = site.app().await?;
    let is_on_engine = !app.as_ref().is_some_and(|app| matches!(app.place, Place::Cluster { .. }));
    if app.is_none() {
        cluster::mention_servers(&session, project).await;
    }

    if app.is_none() && !site::has_records(&session).await? {
        let is_plain =
            to.is_none() && !["cancel", "data", "passwords"].iter().any(|it| flags.on(it));
        ensure!(is_plain, "this engine or socket keeps no history: it can only undo the last `up`");
        undo_last_up(&session, &flags, &existing.adopt(&session).await?.0, services).await?;
    } else {
        if is_on_engine && !flags.on("cancel") {
            target.variables = secret_variables(&session, project).await?;
        }
        rollback::run(&site, app.as_ref(), target).await?;
    }

    if is_on_engine && !flags.on("dry-run") && !Console::new(&flags).quiet {
        let table = ps::table(&session, &project.name, services).await?;
        stdout().write_all(table.as_bytes()).context("write to standard output")?;
    }
    Ok(0)
}

/// Returns the variables of the project's files and of this process. Without a compose file, only
/// the process has those that secrets are taken from.
fn environment(project: &Project) -> BTreeMap<String, String> {
    let inherited = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    inherited.chain(project.environment.clone()).collect()
}

/// Returns the values of the secrets that the server may lack: it has only their names from the
/// containers of an earlier isopod.
async fn secret_variables(
    session: &Session,
    project: &Project,
) -> Result<BTreeMap<String, String>> {
    let recorded = read_recorded(&session.client, &project.name).await?;
    let models = [recorded.current].into_iter().chain(recorded.previous);
    let names = Vec::from_iter(models.flat_map(|model| Model::needed_variables(&model)));

    let mut variables = environment(project);
    variables.retain(|name, _| names.contains(name));
    Ok(variables)
}

/// Rolls back from here, by the containers' annotations.
async fn undo_last_up(
    session: &Session,
    flags: &Parsed,
    present: &Project,
    named: &[String],
) -> Result<()> {
    let mut environment = environment(present);
    // A service that has no record is none of this command's business.
    environment.insert("COMPOSE_IGNORE_ORPHANS".to_owned(), "true".to_owned());
    let mut rollback = find_rollback(&session.client, &present.name, named, environment).await?;

    // An old migration may refuse the database that a newer one has left.
    rollback.services.retain(|service| !rollback.project.is_job(service));
    ensure!(!rollback.services.is_empty(), "only jobs have changed, and those are not rolled back");

    let options = UpOptions {
        services: rollback.services,
        scale: rollback.scale,
        no_deps: true,
        wait: flags.on("wait"),
        ..UpOptions::default()
    };
    let console = Console::new(flags);
    let executor = console.executor(session, &rollback.project, flags)?;
    let plan = plan_up(&executor, &options, false).await?;

    if flags.on("dry-run") {
        return write!(stdout(), "{plan}").context("write to standard output");
    }
    executor.execute(&plan).await?;
    warn(isopod_app_service::DATA_STAYS);
    Ok(())
}
