//! The commands that look after a repository: `check`, `prune` and `repair`.

use std::collections::BTreeSet;

use anyhow::{Result, anyhow, bail, ensure};
use isopod_command::Parsed;
use isopod_command::output::local_time;
use isopod_restic::{Access, Error, Lock, Repository, Retention, Snapshot};

use crate::catalog::{self, Backup, Machine, Origin};
use crate::engine::Engine;
use crate::output::{confirm, note, say};
use crate::settings::{RETENTION_FLAGS, Settings};

pub(crate) fn check(flags: &Parsed) -> Result<()> {
    let settings = Settings::load(flags)?;
    let repository = settings.open()?;
    let _lock = settings.lock_to_read(&repository)?;
    let backups = catalog::list(&repository)?;

    note("Checking the repository");
    let damage = repository.check(flags.on("read-data"))?;
    damage.iter().for_each(note);
    ensure!(damage.is_empty(), "the repository is damaged; run `isopod backup repair`");

    let depth = if flags.on("read-data") { "all data" } else { "the structure" };
    say(format!("No damage in {depth} of {} backups", backups.len()));
    Ok(())
}

pub(crate) fn prune(flags: &Parsed) -> Result<()> {
    let settings = Settings::load(flags)?;
    let repository = settings.open()?;
    let is_dry_run = flags.on("dry-run");
    let lock = (!is_dry_run).then(|| settings.lock(&repository, Access::Exclusive)).transpose()?;
    let backups = catalog::list(&repository)?;

    let doomed: Vec<Snapshot> = if let Some(host) = flags.get("from-host") {
        ensure!(flags.operands.is_empty(), "name backups or pass --from-host, but not both");
        expired_of_host(&backups, host, &settings.retention)?
    } else if flags.operands.is_empty() {
        let engine_id = Engine::connect(&settings)?.info()?.id;
        let machine = Machine { host: catalog::host_name(), engine_id };
        let own = Origin { machine: &machine, is_relayed: false };
        catalog::expired(&backups, &[own].into(), &settings.retention)?
    } else if RETENTION_FLAGS.iter().any(|flag| flags.given(flag.long)) {
        bail!("name backups or pass --keep-*, but not both");
    } else {
        let named =
            flags.operands.iter().map(|id| Ok(catalog::find(&backups, id)?.snapshot.clone()));
        named.collect::<Result<_>>()?
    };

    match &lock {
        Some(lock) if doomed.is_empty() => delete_unused(&repository, lock, flags)?,
        Some(lock) => delete(&repository, lock, &doomed)?,
        None => print_deleted(&doomed, "Would delete"),
    }
    if doomed.is_empty() {
        say(if is_dry_run { "Would delete only unused data" } else { "Deleted only unused data" });
    }
    Ok(())
}

/// Returns the backups of a host that retention does not keep. Each installation of the host is
/// counted separately, and so are the backups that `--remote` has made.
fn expired_of_host(backups: &[Backup], host: &str, retention: &Retention) -> Result<Vec<Snapshot>> {
    let own = backups.iter().filter(|backup| backup.machine.is_called(host));
    let origins = BTreeSet::from_iter(own.map(|backup| backup.origin()));
    ensure!(!origins.is_empty(), "there is no backup of {host}; see `isopod backup list`");
    catalog::expired(backups, &origins, retention)
}

/// Deletes unused data. If that is all of it, the user must confirm that there are no backups.
fn delete_unused(repository: &Repository, lock: &Lock, flags: &Parsed) -> Result<()> {
    let Err(error) = delete(repository, lock, &[]) else { return Ok(()) };
    let Some(Error::NoSnapshots(name)) = error.downcast_ref() else { return Err(error) };

    if !flags.on("no-backups") {
        confirm(
            &format!(
                "{name} lists data but no backups, as a failing storage can. Delete ALL data?"
            ),
            &format!("{error}; check its storage, or pass --no-backups if it really has none"),
        )?;
    }
    Ok(repository.prune_leftovers(lock)?)
}

/// Deletes backups and unused data, and says which.
pub(crate) fn delete(repository: &Repository, lock: &Lock, doomed: &[Snapshot]) -> Result<()> {
    repository.prune(lock, doomed).map_err(|error| match error {
        Error::Unsound(_) => anyhow!("{error}; run `isopod backup repair`"),
        other => other.into(),
    })?;
    print_deleted(doomed, "Deleted");
    Ok(())
}

fn print_deleted(snapshots: &[Snapshot], verb: &str) {
    for snapshot in snapshots {
        let time = local_time(snapshot.time().seconds());
        say(format!("{verb} backup {} of {time}", snapshot.short_id()));
    }
}

pub(crate) fn repair(flags: &Parsed) -> Result<()> {
    let settings = Settings::load(flags)?;
    let repository = settings.open()?;
    let lock = settings.lock(&repository, Access::Exclusive)?;

    note("Reading all data");
    for finding in repository.repair_packs(&lock)? {
        say(format!("Repaired the index: {finding}"));
    }

    let damage = repository.find_damage(false)?;
    let messages = damage.messages();
    if messages.is_empty() {
        say("Every backup is whole");
        return Ok(());
    }
    messages.iter().for_each(note);

    let (own, foreign): (Vec<_>, Vec<_>) =
        damage.snapshots.iter().map(|it| &it.snapshot).partition(|it| catalog::is_backup(it));
    let gives_up = !own.is_empty() || !damage.unreadable_snapshots.is_empty();
    if gives_up && !flags.on("yes") {
        note("A new backup brings back the files that this machine still has, for older ones too.");
        confirm(
            "Give up what is named above, and mark those backups incomplete?",
            "the backups are unchanged; back up again, or pass --yes to give up what is named above",
        )?;
    }

    repository.remove_unreadable_snapshots(&lock, &damage.unreadable_snapshots)?;
    damage.unreadable_snapshots.iter().for_each(|id| say(format!("Deleted snapshots/{id}")));
    for old in own {
        let new = repository.repair_snapshot(&lock, old, catalog::INCOMPLETE_TAG)?;
        say(format!("Backup {} is now {}, and incomplete", old.short_id(), new.short_id()));
    }

    let foreign = Vec::from_iter(foreign.iter().map(|snapshot| snapshot.short_id())).join(" ");
    ensure!(
        foreign.is_empty(),
        "snapshots of another program are damaged; run `restic repair snapshots --forget {foreign}`"
    );
    Ok(())
}
