//! The client's side of an application that the engine owns: its submission, lock and record.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, Result, bail};
use isopod_base::times::Timestamp;
use isopod_client::api::apps::{
    self, Application, Author, Commit, Inventory, Lock, Lookup, Message, Operation, Options, Place,
    Submission,
};
use isopod_client::{ClientError, Endpoint};
use isopod_command::output::sanitize;
use isopod_compose::Node;
use isopod_compose_executor::{Model, containers, data, routes};
use isopod_docker_cli::output::{ago, stderr, stdout};
use isopod_docker_cli::session::Session;

use super::console::{Console, warn};
use super::project::Loaded;

/// The attempts to reach the server again after it has begun a release, a second apart.
const RECONNECTIONS: u32 = 10;

/// Describes a project for the engine. An earlier isopod does not get the fields that it would refuse.
pub(super) async fn submission(
    session: &Session,
    loaded: &Loaded,
    model: &Model,
    commit: Option<&Commit>,
    options: Options,
) -> Result<Submission> {
    let inventory = inventory(session, loaded)?;
    let sources = inventory.binds.iter().map(|bind| bind.source.clone());
    let is_current = session.client.apps().is_current().await?;
    Ok(Submission {
        model: serde_json::to_value(model).context("encode the project")?,
        bound_files: sources.filter(|source| source.is_file()).collect(),
        inventory,
        options,
        source: is_current.then(|| loaded.source.clone()),
        commit: commit.filter(|_| is_current).cloned(),
    })
}

fn inventory(
    session: &Session,
    Loaded { project, files, source, .. }: &Loaded,
) -> Result<Inventory> {
    let file = |node: &Node| Some(project.directory.join(node.get("file")?.as_str()?));
    let grants = project.secrets.values().chain(project.configs.values());
    // The path of a copy is relative.
    let granted = grants.filter_map(|node| std::path::absolute(file(node)?).ok());
    let files = files.iter().cloned().chain(granted.filter(|path| path.is_file() || path.is_dir()));

    Ok(Inventory {
        directory: project.directory.clone(),
        is_remote: !matches!(session.client.endpoint, Endpoint::Unix(_)),
        files: files.collect(),
        volumes: data::volumes(project),
        binds: data::binds(project),
        domains: routes::domains(project)?,
        data: source.data.clone(),
    })
}

/// Returns the record of an application whose engine understands all operations.
pub(super) async fn current_record(session: &Session, name: &str) -> Result<Option<Application>> {
    let apps = session.client.apps();
    Ok(match apps.find(name).await? {
        Lookup::Known(record) if apps.is_current().await? => Some(*record),
        Lookup::Known(_) | Lookup::Unknown | Lookup::Unsupported => None,
    })
}

/// Returns the place of an application, or `None` if the engine keeps no records.
pub(super) async fn place(session: &Session, name: &str) -> Result<Option<Place>> {
    Ok(match session.client.apps().find(name).await? {
        Lookup::Unsupported => None,
        Lookup::Unknown => Some(Place::Engine),
        Lookup::Known(application) => Some(application.place),
    })
}

/// Fails if `move` has taken an application away since its place was read, as it may during a
/// build. Its data on this engine is then out of date.
pub(super) async fn check_not_moved(
    session: &Session,
    name: &str,
    was: &Option<Place>,
) -> Result<()> {
    if *was == Some(Place::Engine) && place(session, name).await? != *was {
        bail!("{name} has just been moved: run the command again");
    }
    Ok(())
}

/// Fails unless the engine has a container of the application, for `--existing`.
pub(super) async fn check_deployed(session: &Session, name: &str) -> Result<()> {
    if containers(&session.client, name).await?.is_empty() {
        bail!(isopod_app_service::Error::NotDeployed(name.to_owned()));
    }
    Ok(())
}

/// Returns whether a failure or a rollback has left another release running than the last `up`'s.
pub(super) fn has_returned(application: &apps::Application) -> bool {
    let Some(current) = application.current_release() else { return false };
    let is_last = application.releases.last().is_some_and(|last| last.number == current.number);
    // `env set` keeps the code of the release before it, which may be a rollback's.
    let is_later_code = |it: &&apps::Release| it.deployment_id.is_empty();
    let last_code = application.releases.iter().rfind(is_later_code);
    let has_earlier_code = last_code.is_some_and(|it| !has_same_images(it, current));
    !is_last || has_earlier_code || matches!(current.origin, apps::Origin::Rollback(_))
}

fn has_same_images(one: &apps::Release, other: &apps::Release) -> bool {
    let mut services = one.services.iter();
    services
        .all(|(name, own)| other.services.get(name).is_none_or(|it| it.image_id == own.image_id))
}

/// Waits for the application's lock, if the engine has one, for a command that changes containers.
pub(super) async fn lock(session: &Session, name: &str, command: &str) -> Result<Option<Lock>> {
    Ok(session.client.apps().lock(name, command, |holder| announce(name, holder)).await?)
}

/// Records what a command has done to the containers. These stay as they are if that fails.
pub(super) async fn record(session: &Session, name: &str, command: &str, operation: Operation) {
    if let Err(error) = session.client.apps().run(name, &apps::request(command, operation)).await {
        warn(format!("the record of {name} is out of date: {}", isopod_base::chain(&error)));
    }
}

/// Records that the user has stopped services, if the engine has a record to keep that in.
pub(super) async fn record_stop(session: &Session, name: &str, services: BTreeSet<String>) {
    match current_record(session, name).await {
        Ok(Some(_)) => record(session, name, "compose stop", Operation::NoteStop(services)).await,
        Ok(None) => {}
        Err(error) => warn(format!("the record of {name} is out of date: {error:#}")),
    }
}

/// Records that `down` has run. Drop the lock first.
pub(super) async fn record_down(session: &Session, name: &str, has_deleted_volumes: bool) {
    record(session, name, "down", Operation::Down { has_deleted_volumes }).await;
}

/// Lets the engine run an operation, and prints its progress.
pub(super) async fn operate(
    session: &Session,
    console: &Console,
    name: &str,
    command: &str,
    operation: Operation,
) -> Result<()> {
    let is_release = matches!(
        operation,
        Operation::Release(_)
            | Operation::Rollback { is_dry_run: false, .. }
            | Operation::ChangeVariables(_)
            | Operation::Scale(_)
    );
    let request = apps::request(command, operation);
    let mut messages = session.client.apps().start(name, &request).await?;

    let loss = loop {
        // A closed standard error must not hide the outcome.
        match messages.next().await {
            Ok(Some(Message::Done)) => return Ok(()),
            Ok(Some(Message::Failed(cause))) => bail!("{cause}"),
            Ok(Some(Message::Waiting(holder))) => announce(name, &holder),
            Ok(Some(Message::Warning(text))) => warn(text),
            Ok(Some(Message::Progress(text))) if !console.quiet => drop(write!(stderr(), "{text}")),
            Ok(Some(Message::Progress(_) | Message::Locked)) => {}
            Ok(Some(Message::Output(text))) => {
                write!(stdout(), "{text}").context("write to standard output")?;
            }
            Ok(None) => break ClientError::Cut,
            Err(error) => break error,
        }
    };
    if !is_release {
        return Err(loss.into());
    }

    warn("the connection was lost: waiting for the server to finish the release");
    find_outcome(session, name, command, &request.id).await
}

/// Reads a release's outcome from the record. Taking the lock waits for the release, and continues
/// it if its worker has died.
async fn find_outcome(
    session: &Session,
    name: &str,
    command: &str,
    request_id: &str,
) -> Result<()> {
    let read = async || {
        let _lock = lock(session, name, command).await?;
        anyhow::Ok(session.client.apps().find(name).await?)
    };
    let mut found = read().await;
    for _ in 0..RECONNECTIONS {
        if found.is_ok() {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        found = read().await;
    }

    let unknown = "the release's outcome is unknown: see `isopod releases`";
    let releases = match found.context(unknown)? {
        Lookup::Known(application) => application.releases,
        Lookup::Unknown | Lookup::Unsupported => Vec::new(),
    };
    isopod_app_service::recorded_result(&releases, request_id).map_err(anyhow::Error::msg)
}

fn announce(name: &str, holder: &Author) {
    let since = Timestamp::parse(&holder.time).map(|time| format!(", who began {}", ago(time)));
    let since = since.unwrap_or_default().to_lowercase();
    let text = format!("{name} is locked by {} ({}){since}", holder.name, holder.command);
    warn(format!("{}: waiting. `isopod rollback --cancel` ends a release.", sanitize(&text)));
}
