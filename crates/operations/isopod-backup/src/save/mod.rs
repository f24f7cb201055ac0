//! `isopod backup create`: takes the inventory, stores it, and records the outcome.

pub(crate) mod before_release;
mod cluster;
mod configuration;
mod engine;
mod estimate;
mod image_archive;
mod images;
mod instant;
pub(crate) mod inventory;
mod layers;
mod locks;
mod losses;
mod nodes;
mod pod_binds;
mod projects;
mod pushed;
mod releases;
mod remotes;
mod store;
mod units;
mod writers;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::units::human_size;
use isopod_command::Parsed;
use isopod_restic::{Access, Error, Reader, Repository, Retention, Snapshot};

pub(crate) use self::cluster::command_container;
use self::inventory::Inventory;
use self::losses::Previous;
pub(crate) use self::losses::is_same_service;
pub(crate) use self::pod_binds::DeclaredBind;
pub(crate) use self::remotes::JointBackup;
use self::remotes::{Join, Joint};
use crate::catalog::{self, Backup, Machine};
use crate::engine::Engine;
use crate::manifest::Manifest;
use crate::output::{note, say, warn};
use crate::remote::Starter;
use crate::restore::{trials, verify};
use crate::settings::{RETENTION_FLAGS, Settings};
use crate::state::State;
use crate::{maintain, pause, rootless};

pub(crate) fn command(flags: &Parsed, starter: Option<Starter>) -> Result<()> {
    check_pin(flags)?;
    ensure!(
        !(flags.on("verify-own") && flags.given("verify")),
        "pass either --verify or --verify-own"
    );
    let settings = || anyhow::Ok(Settings::load(flags)?.with_starter(starter.clone()));
    // Invalid settings are reported below, when they are loaded again.
    if let Ok(settings) = settings() {
        rootless::enter_for_engine(&settings);
    }
    if flags.on("dry-run") {
        return dry_run(&settings()?);
    }
    if !flags.given("every") {
        return run_and_record(settings);
    }

    let interval = Duration::from_nanos(flags.duration_ns("every").try_into().unwrap_or(0));
    ensure!(interval >= Duration::from_secs(1), "--every must be at least 1s");
    Settings::load(flags)?.location()?;
    loop {
        let began = Instant::now();
        if let Err(error) = run_and_record(settings) {
            crate::report(&error, 1);
        }
        std::thread::sleep(interval.saturating_sub(began.elapsed()));
    }
}

fn check_pin(flags: &Parsed) -> Result<()> {
    if !flags.on("pin") {
        return Ok(());
    }
    ensure!(!flags.given("every"), "--pin is for one backup; leave out --every");
    match RETENTION_FLAGS.iter().find(|flag| flags.given(flag.long)) {
        Some(flag) => bail!("--pin deletes no backup; leave out --{}", flag.long),
        None => Ok(()),
    }
}

fn dry_run(settings: &Settings) -> Result<()> {
    let engine = Engine::connect(settings)?;
    let mut gaps = Vec::new();
    let mut previous = None;
    match settings.open() {
        Ok(repository) => {
            gaps = remotes::one_by_one(settings, &engine, &repository, &["--dry-run"])?.gaps;
            let machine = Machine { host: catalog::host_name(), engine_id: engine.info()?.id };
            let backups = catalog::list(&repository)?;
            if let Some(newest) = backups.iter().rfind(|backup| backup.is_of(&machine)) {
                let mut reader = repository.reader(&newest.snapshot)?;
                previous = previous_backup(&mut reader, &backups, &machine)?;
            }
        }
        Err(error) if settings.remotes.is_empty() => warn(format!("{error:#}")),
        Err(error) => return Err(error),
    }

    let inventory = Inventory::take(settings, &engine, previous.as_ref().map(|it| &it.manifest))?;
    inventory.names().iter().for_each(|name| say(format!("Would save {name}")));
    for item in &inventory.elsewhere {
        say(format!("Would need another node's backup of {}", item.name));
    }
    estimate::print(settings, &engine, &inventory)?;
    layers::report(settings, &engine);
    gaps.extend(inventory.manifest.gaps);
    fail_on_gaps("the backup would be", &gaps)
}

/// Loads the settings only now, so that a mistake in them is recorded as a failure too.
fn run_and_record(settings: impl Fn() -> Result<Settings>) -> Result<()> {
    let state = State::lock()?;
    state.record_start();
    let saved = settings().and_then(|settings| Ok((run(&settings, &state)?, settings)));
    let (id, settings) = saved.inspect_err(|error| state.record_failure(error))?;
    if settings.verify.is_empty() && !settings.verifies_own {
        return Ok(());
    }

    // With `--verify-own`, this machine's share of the site's projects replaces the list.
    let projects = if settings.verifies_own { &[][..] } else { &settings.verify };
    let request = verify::Request { backup: Some(&id), from_host: None, projects };
    verify::run(&settings, &state, &request)
}

/// Returns the ID of the new backup.
fn run(settings: &Settings, state: &State) -> Result<String> {
    let engine = Engine::connect(settings)?;
    pause::resume(&state.pause_journal())?;
    if let Err(error) = trials::remove_abandoned(&engine, state) {
        warn(format!("{error:#}"));
    }

    let mut repository = settings.open()?;
    repository.use_cache(&state.cache_directory());
    let Saved { snapshot, gaps, relayed } =
        remotes::back_up(settings, &engine, &repository, |joint, join| {
            save_machine(settings, state, &engine, &repository, joint, join)
        })?;

    let id = snapshot.short_id();
    say(format!("Saved backup {id}, which added {}", human_size(snapshot.added_bytes())));
    if settings.pins {
        say(format!("It is pinned until `isopod backup prune {id}` deletes it."));
    }
    if gaps.is_empty() {
        state.record_success(
            settings.repository_name()?,
            snapshot.time(),
            id.clone(),
            settings.max_age,
        );
    }
    if let Some(unsaved) = layers::report(settings, &engine) {
        state.record_unsaved(unsaved);
    }
    let pruned = apply_retention(settings, &repository, &snapshot.id(), &relayed);
    fail_on_gaps(&format!("backup {id} is"), &gaps)?;
    pruned.with_context(|| format!("backup {id} is saved, but older ones cannot be deleted"))?;
    Ok(snapshot.id())
}

/// A new backup of this machine.
struct Saved {
    snapshot: Snapshot,
    gaps: Vec<String>,
    /// The IDs of the backups of `--remote`.
    relayed: Vec<String>,
}

fn save_machine(
    settings: &Settings,
    state: &State,
    engine: &Engine,
    repository: &Repository,
    joint: Option<Joint<'_>>,
    join: Join<'_>,
) -> Result<Saved> {
    let machine = Machine { host: catalog::host_name(), engine_id: engine.info()?.id };
    let lock = settings.lock(repository, Access::Shared)?;
    let backups = catalog::list(repository)?;

    let parent = backups.iter().rfind(|backup| backup.is_of(&machine)).map(|it| &it.snapshot);
    let mut reader = parent.map(|parent| repository.reader(parent)).transpose()?;
    let previous = match &mut reader {
        Some(reader) => previous_backup(reader, &backups, &machine)?,
        None => None,
    };
    let previous = previous.as_ref();
    let take = || {
        let mut inventory = Inventory::take(settings, engine, previous.map(|it| &it.manifest))?;
        inventory.manifest.gaps.extend(state.unfinished_restore());
        inventory.manifest.joint_id = joint.map(|joint| joint.backup.id.clone());
        Ok(inventory)
    };

    let mut writer = match reader {
        Some(reader) => reader.into_writer(&lock, parent)?,
        None => repository.writer(&lock, None)?,
    };
    let job =
        store::Job { settings, engine, repository, state, previous, backups: &backups, joint };
    let mut inventory = job.store_inventory(&mut writer, take)?;

    let remotes = join();
    nodes::account_for(&mut inventory, settings, repository, &remotes, &machine)?;
    let (snapshot, gaps) = job.commit(writer, inventory, &machine)?;
    Ok(Saved { snapshot, gaps, relayed: remotes.saved.into_iter().map(|(_, id)| id).collect() })
}

/// Returns the machine's newest backup whose manifest can be read.
fn previous_backup(
    reader: &mut Reader<'_>,
    backups: &[Backup],
    machine: &Machine,
) -> Result<Option<Previous>> {
    for backup in backups.iter().rev().filter(|backup| backup.is_of(machine)) {
        reader.select(&backup.snapshot);
        match Manifest::read(reader) {
            Ok(mut manifest) => {
                for dump in manifest.dumps.iter_mut().filter(|dump| dump.size_bytes.is_none()) {
                    // Older manifests lack the size. If the dump cannot be looked up either, the
                    // backup has no usable copy of it for retention to keep.
                    dump.size_bytes = reader.entry(&dump.saved_path()).ok().map(|it| it.size_bytes);
                }
                return Ok(Some(Previous { id: backup.snapshot.original_id(), manifest }));
            }
            // Without the comparison, retention might delete a last copy.
            Err(error) if matches!(error.downcast_ref(), Some(Error::Storage { .. })) => {
                return Err(error);
            }
            Err(error) => warn(format!("backup {}: {error:#}", backup.short_id())),
        }
    }
    Ok(None)
}

fn fail_on_gaps(subject: &str, gaps: &[String]) -> Result<()> {
    if gaps.is_empty() {
        return Ok(());
    }
    bail!(
        "{subject} incomplete:\n  {}\nFix that, or leave it out with --exclude.",
        gaps.join("\n  ")
    )
}

/// Applies retention to the series that have just got the backups with these IDs.
fn apply_retention(
    settings: &Settings,
    repository: &Repository,
    own: &str,
    relayed: &[String],
) -> Result<()> {
    // Users pin a backup before a restore. Retention might delete the backup that they will restore.
    if settings.pins || settings.retention == Retention::default() {
        return Ok(());
    }
    let backups = catalog::list(repository)?;
    let new = backups
        .iter()
        .filter(|backup| backup.id == own || (backup.is_relayed && relayed.contains(&backup.id)));
    let origins = BTreeSet::from_iter(new.map(|backup| backup.origin()));
    let mut expired = catalog::expired(&backups, &origins, &settings.retention)?;
    // After the clock was set back, a new backup looks older than the others.
    expired.retain(|snapshot| snapshot.id() != own && !relayed.contains(&snapshot.id()));
    if expired.is_empty() {
        return Ok(());
    }

    note("Deleting old backups");
    let lock = match settings.lock(repository, Access::Exclusive) {
        Err(error @ Error::Locked(_)) => {
            warn(format!("old backups stay until the next run: {error}"));
            return Ok(());
        }
        locked => locked?,
    };
    match maintain::delete(repository, &lock, &expired) {
        Err(error) if matches!(error.downcast_ref(), Some(Error::AppendOnly(_))) => {
            warn(format!("old backups stay: {error}; prune them on the server"));
            Ok(())
        }
        deleted => deleted,
    }
}
