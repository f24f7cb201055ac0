//! `rollback`.

use std::collections::BTreeMap;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use isopod_app_cluster::{Rollback, Selection};
use isopod_app_service::kept_equivalent;
use isopod_client::api::apps::{Application, Operation};
use isopod_compose::{Project, UpOptions};
use isopod_compose_executor::{Model, find_rollback, plan_up, read_recorded};
use isopod_docker_cli::args::{Flag, Parsed, boolean};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::session::Session;

use super::cluster::{self, CLUSTER_WITH_SHORT_FORMS, ClusterProject, Location};
use super::console::{Console, warn};
use super::git::Checkout;
use super::lifecycle::{TIMEOUT, WAITING};
use super::project::{DRY_RUN, Existing, PROJECT_WITH_SHORT_FORMS};
use super::{application, data, ps, release};

static FLAGS: &[Flag] = &[
    boolean("cancel", ' ', "Make the release that is under way fail, which undoes it"),
    boolean("passwords", ' ', "On a cluster, after a restore of volumes: return the passwords too"),
];

pub(super) static ROLLBACK: Command = Command {
    names: &["compose rollback", "rollback"],
    usage: "[OPTIONS] [DIR|GIT-URL] [RELEASE] [SERVICE...]",
    summary: "Return services to an earlier release",
    details: "Goes to the last good release before the present one, or to RELEASE, a number from \
              `releases`. After a failed `up` it goes to the last good one. No job runs, and \
              volumes keep their present data. A second rollback undoes the first. With --data, it \
              goes to the backup of the last `up --backup`, or to the last one taken while RELEASE \
              ran: it prints its plan, and asks.",
    examples: &[
        ("rollback", "Undo the last release of the project in the current directory"),
        ("rollback 7", "Return to release 7"),
        ("rollback -p shop web", "Return one service, without the compose file"),
        ("rollback --data", "Undo the last `up --backup`, with all changes to the data since"),
        ("rollback --cancel", "End a release that does not finish"),
    ],
    flags: &[
        FLAGS,
        data::ROLLBACK_FLAGS,
        WAITING,
        TIMEOUT,
        PROJECT_WITH_SHORT_FORMS,
        DRY_RUN,
        CLUSTER_WITH_SHORT_FORMS,
    ],
    operands: Operands::AtLeast(0),
    run: |session, flags| Box::pin(run(session, flags)),
    ..Command::DEFAULT
};

async fn run(session: Rc<Session>, flags: Parsed) -> Result<i32> {
    let flags = match Checkout::of(&session, &flags)? {
        Some(checkout) => checkout.last_deployed(ROLLBACK.flags, &flags)?,
        None => flags,
    };
    let (to, operands) = take_release(&flags);
    let location = cluster::locate(&session, &flags, &operands).await?;
    check_flags(&flags, to, &location)?;

    match location {
        Location::Engine(project, named) => on_engine(&session, &flags, &project, &named, to).await,
        Location::Cluster(found) => on_cluster(&flags, &found, to).await,
    }
}

/// Fails if the flags contradict the operands or the project's place.
fn check_flags(flags: &Parsed, to: Option<u64>, location: &Location) -> Result<()> {
    let (Location::Engine(_, named) | Location::Cluster(ClusterProject { services: named, .. })) =
        location;
    let is_alone = to.is_none() && named.is_empty() && !flags.on("dry-run");
    ensure!(
        is_alone || !flags.on("cancel"),
        "--cancel takes no release, no service and no --dry-run"
    );

    data::check_rollback(flags, named)?;
    if flags.on("passwords") {
        ensure!(
            to.is_some() && named.is_empty(),
            "--passwords needs a RELEASE, and takes no service"
        );
        ensure!(
            matches!(location, Location::Cluster(_)),
            "--passwords is for a cluster: on an engine, --data returns them with the data"
        );
    }
    Ok(())
}

async fn on_cluster(flags: &Parsed, found: &ClusterProject, to: Option<u64>) -> Result<i32> {
    cluster::refuse(flags, &["timeout"])?;
    if flags.on("data") {
        return cluster::run(data::roll_back_on_cluster(found, flags, to)).await;
    }
    if flags.on("cancel") {
        return cluster::run(found.deployed.cancel()).await;
    }

    let Selection { services, is_dry_run, timeout } = found.selection(flags);
    let has_restored_data = flags.on("passwords");
    let rollback = Rollback { number: to, services, is_dry_run, has_restored_data };
    cluster::run(found.deployed.roll_back(rollback, timeout)).await
}

async fn on_engine(
    session: &Session,
    flags: &Parsed,
    present: &Project,
    named: &[String],
    to: Option<u64>,
) -> Result<i32> {
    let console = Console::new(flags);
    let name = &present.name;
    let before = read_record(session, name).await.and_then(|record| record.current);
    if application::place(session, name).await?.is_none() {
        let lacks = "this engine or socket keeps no history";
        let is_plain = to.is_none() && !flags.on("cancel") && !flags.on("data");
        ensure!(is_plain, "{lacks}: it can only undo the last `up`");
        undo_last_up(session, flags, present, named).await?;
    } else if flags.on("cancel") {
        application::operate(session, &console, name, "rollback", Operation::Cancel).await?;
    } else {
        let mut options = release::waiting_options(flags);
        options.services = named.to_vec();
        // As for `up`, a rollback on a server is checked unless the user says otherwise.
        options.wait |= flags.given("host") && !flags.given("wait");
        let variables = secret_variables(session, present).await?;
        if flags.on("data") {
            data::roll_back(session, flags, name, to, options, variables).await?;
        } else {
            let is_dry_run = flags.on("dry-run");
            let operation = Operation::Rollback { to, options, variables, is_dry_run };
            application::operate(session, &console, name, "rollback", operation).await?;
        }
    }

    if !flags.on("dry-run") && !console.quiet {
        let table = ps::table(session, name, named).await?;
        stdout().write_all(table.as_bytes()).context("write to standard output")?;
        if !flags.on("data") && !still_runs(session, name, before).await {
            warn(
                "data is not rolled back: volumes and databases are as the later release left them",
            );
        }
    }
    Ok(0)
}

/// Returns the record if it can be read. It only decides about a warning.
async fn read_record(session: &Session, name: &str) -> Option<Application> {
    application::current_record(session, name).await.ok().flatten()
}

/// Reports whether the services are still those of release `before`, as after a failed `up`.
async fn still_runs(session: &Session, name: &str, before: Option<u64>) -> bool {
    let Some(before) = before else { return false };
    let Some(record) = read_record(session, name).await else { return false };
    kept_equivalent(&record, before).is_some_and(|number| record.current == Some(number))
}

/// Separates the number of a release from the other operands. A service of that name wins.
fn take_release(flags: &Parsed) -> (Option<u64>, Vec<String>) {
    let mut operands = flags.operands.clone();
    let is_number = |word: &String| word.bytes().all(|byte| byte.is_ascii_digit());
    let Some(index) = operands.iter().position(is_number) else { return (None, operands) };

    let word = operands.remove(index);
    let project = Existing::find(flags, &operands).map(|existing| existing.project);
    match word.parse() {
        Ok(number) if !project.is_ok_and(|it| it.service(&word).is_some()) => {
            (Some(number), operands)
        }
        _ => (None, flags.operands.clone()),
    }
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
    Ok(executor.execute(&plan).await?)
}
