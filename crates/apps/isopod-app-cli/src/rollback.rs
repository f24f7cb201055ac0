//! `rollback`.

use std::collections::BTreeMap;
use std::io::Write;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use isopod_app_api::{Change, Rollback};
use isopod_client::api::apps::{Options, Place};
use isopod_compose::{Project, UpOptions};
use isopod_compose_executor::{Model, find_rollback, plan_up, read_recorded};
use isopod_docker_cli::args::{Flag, Parsed, boolean};
use isopod_docker_cli::commands::{Command, Operands};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::session::Session;

use super::cluster::{self, CLUSTER_WITH_SHORT_FORMS};
use super::console::{Console, warn};
use super::git::Checkout;
use super::lifecycle::{TIMEOUT, WAITING};
use super::project::{DRY_RUN, Existing, PROJECT_WITH_SHORT_FORMS};
use super::site::{self, Site};
use super::{data, ps, release, releases};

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
              goes to the checkpoint or backup from before the last `up`, or from the end of \
              RELEASE: it prints the writes that it sets aside, and asks.",
    examples: &[
        ("rollback", "Undo the last release of the project in the current directory"),
        ("rollback 7", "Return to release 7"),
        ("rollback -p shop web", "Return one service, without the compose file"),
        ("rollback --data", "Undo the last `up`, with all changes to the data since"),
        ("rollback --cancel", "End a release that does not finish"),
    ],
    flags: &[
        FLAGS,
        data::ROLLBACK_FLAGS,
        site::ACCEPT,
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
    let existing = cluster::read_project(&session, &flags, &operands).await?;
    let Existing { project, services, .. } = &existing;
    check_flags(&flags, to, services)?;

    let site = Site::new(&session, &flags, &project.name)?;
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
    } else if flags.on("cancel") {
        site.change(site.request(Change::Cancel)).await?;
    } else {
        let mut terms = terms(&flags, to, services);
        // A number names its release, whatever happens meanwhile. The default and a backup do not.
        terms.base = app.as_ref().filter(|_| to.is_none() || terms.data).map(|app| app.base());
        if is_on_engine {
            terms.variables = secret_variables(&session, project).await?;
        }

        if terms.data {
            ensure!(
                app.is_some() || terms.checkpoint.is_some(),
                releases::no_release(&project.name)
            );
            data::roll_back(&site, &flags, terms).await?;
        } else {
            site.change(site.request(Change::Rollback(terms))).await?;
        }
    }

    if is_on_engine && !flags.on("dry-run") && !Console::new(&flags).quiet {
        let table = ps::table(&session, &project.name, services).await?;
        stdout().write_all(table.as_bytes()).context("write to standard output")?;
    }
    Ok(0)
}

/// Fails if the flags contradict the operands.
fn check_flags(flags: &Parsed, to: Option<u64>, named: &[String]) -> Result<()> {
    let is_alone = to.is_none() && named.is_empty() && !flags.on("dry-run");
    ensure!(
        is_alone || !flags.on("cancel"),
        "--cancel takes no release, no service and no --dry-run"
    );
    ensure!(
        !(flags.on("cancel") && flags.on("passwords")),
        "--passwords and --cancel are incompatible"
    );
    data::check_rollback(flags, named)
}

fn terms(flags: &Parsed, to: Option<u64>, services: &[String]) -> Rollback {
    let Options { wait, wait_timeout_s, stop_timeout_s, .. } = release::waiting_options(flags);
    // As for `up`, a rollback on a server is checked unless the user says otherwise.
    let is_on_server = flags.given("host") && !flags.given("wait");
    Rollback {
        to,
        services: services.to_vec(),
        data: flags.on("data"),
        checkpoint: flags.get("checkpoint").map(str::to_owned),
        passwords: flags.on("passwords"),
        wait: wait || is_on_server,
        wait_timeout_s,
        stop_timeout_s,
        ..Rollback::default()
    }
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
    executor.execute(&plan).await?;
    warn(isopod_app_service::DATA_STAYS);
    Ok(())
}
