//! The server's side of the commands that read and change the record.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_status::monitor::Alert;

use crate::calls::Survey;
use crate::channel::Channel;
use crate::cluster::Cluster;
use crate::record::{Backups, Record};
use crate::repository::{self, Need};
use crate::{
    CONFIG_DIRECTORY, ages, backup_files, block_on, engine, host_name, launcher, note, report,
    store,
};

/// The time for another server to start its agent and to test the repository.
const SERVERS_TIMEOUT: Duration = Duration::from_secs(120);

const CONFLICT: &str = "someone else has just changed the backups; try again";

pub(crate) fn survey() -> Result<Survey> {
    let record = read()?;
    let manual_backups = match record.backups {
        Some(_) => None,
        None => backup_files::adopt(Path::new(CONFIG_DIRECTORY))?,
    };
    let remotes = backup_files::remotes(Path::new(CONFIG_DIRECTORY))?;
    let retention = backup_files::retention(Path::new(CONFIG_DIRECTORY))?;
    let manual_ages = backup_files::manual_ages(Path::new(CONFIG_DIRECTORY))?;
    Ok(Survey { record, manual_backups, retention, manual_ages, remotes })
}

/// Reports whether the cluster serves the domains: this is a server, and its engine has no route.
pub(crate) fn uses_ingress() -> Result<bool> {
    if Cluster::of_this_machine()?.is_none() {
        return Ok(false);
    }
    Ok(block_on(engine(true).proxy().status())?.routes.is_empty())
}

/// Tests and stores the settings of backups, unless they have changed since the revision `base`.
/// Returns the failures that came after they were stored.
pub(crate) fn set_backups(base: Option<String>, mut backups: Backups) -> Result<Vec<String>> {
    let Survey { record, manual_backups, manual_ages, .. } = survey()?;
    let rival = crate::agent::rival_note();
    let chosen_before = record.backups.as_ref().map_or(&manual_ages, |it| &it.chosen_ages);
    ages::settle(&mut backups, chosen_before, rival.as_deref())?.into_iter().for_each(note);

    // A repository that was there before must not be replaced by an empty one on the wrong disk.
    let stored_revision = record.backups.as_ref().map(|it| it.revision.clone());
    let earlier = record.backups.or(manual_backups);
    let is_known = earlier.is_some_and(|it| it.access.repository == backups.access.repository);
    note(format!("Testing {} from {}", backups.access.location()?, host_name()));
    repository::test(&backups.access, if is_known { Need::Write } else { Need::Create })?;

    // The journal of a recovery goes first, or the agent would copy its access over the new one. A
    // command that is bound to be refused must leave it.
    ensure!(stored_revision == base, CONFLICT);
    crate::recovery::discard()?;
    let revision = isopod_base::id::full();
    backups.revision.clone_from(&revision);
    change(|record| {
        let current = record.backups.replace(backups).map(|it| it.revision);
        ensure!(current == base, CONFLICT);
        Ok(())
    })?;

    // The settings are stored, so the client must keep their recovery file whatever fails now.
    let failures = launcher::await_agent().and_then(|()| await_servers(&revision));
    if let Some(text) = rival {
        note(text);
    }
    Ok(failures.unwrap_or_else(|error| vec![format!("{error:#}")]))
}

/// Waits for the other servers' tests of a revision, and returns their failures.
fn await_servers(revision: &str) -> Result<Vec<String>> {
    let Some(cluster) = Cluster::of_this_machine()? else { return Ok(Vec::new()) };
    let flags =
        Vec::from_iter(cluster.agents()?.iter().map(|name| format!("--remote root@{name}")));
    if !flags.is_empty() {
        note(format!("Agents are saved only through one server, with: {}", flags.join(" ")));
        note("That lends them the repository's key during each backup.");
    }

    let deadline = Instant::now() + SERVERS_TIMEOUT;
    let mut failures = Vec::new();
    for server in cluster.other_servers()? {
        note(format!("Testing it from {server}"));
        let failure = loop {
            let test = report::read(&cluster, &server)?.and_then(|report| report.repository_test);
            match test.filter(|test| test.revision == revision) {
                Some(test) => break test.failure,
                None if Instant::now() > deadline => break Some(report::SILENT.to_owned()),
                None => std::thread::sleep(Duration::from_millis(500)),
            }
        };
        failures.extend(failure.map(|failure| format!("{server}: {failure}")));
    }
    Ok(failures)
}

pub(crate) fn add_channel(name: String, channel: Channel) -> Result<()> {
    channel.send(&Alert::test(), &host_name()).context("the channel was not added")?;
    change(|record| {
        let is_twin = |other: &Channel| other.url == channel.url && other.kind == channel.kind;
        for (other_name, other) in &record.channels {
            ensure!(*other_name == name || !is_twin(other), "the channel {other_name} is the same");
        }
        record.channels.insert(name, channel);
        Ok(())
    })?;
    launcher::await_agent()
}

pub(crate) fn remove_channel(name: &str) -> Result<()> {
    change(|record| record.channels.remove(name).map(drop).with_context(|| no_channel(name)))
}

pub(crate) fn test_channel(name: &str) -> Result<()> {
    let channel = read()?.channels.remove(name).with_context(|| no_channel(name))?;
    channel.send(&Alert::test(), &host_name())
}

fn no_channel(name: &str) -> String {
    format!("there is no channel {name}; see `isopod site show`")
}

pub(crate) fn read() -> Result<Record> {
    Ok(store::read(Cluster::of_this_machine()?.as_ref())?.content)
}

fn change(edit: impl FnOnce(&mut Record) -> Result<()>) -> Result<()> {
    // The engine creates the directories, and starts the agent.
    block_on(engine(true).version())?;
    store::update(Cluster::of_this_machine()?.as_ref(), edit).map(drop)
}
