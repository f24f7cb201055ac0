//! Moves the data that a restore replaces to the trash, with the record that belonged to it.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_client::api::apps::{self, DIRECTORY, RECORD_FILE};
use isopod_trash::{OpenEntry, Origin, Trash};

use super::transfer::{Replaced, Staged, Transfer};
use super::{Outline, Session};
use crate::engine::{Engine, PROJECT_LABEL};
use crate::manifest::{Data, Owner};
use crate::output::{say, warn};
use crate::service::{Progress, ReplacedTree};

/// The entries of one restore, by application.
#[derive(Default)]
pub(super) struct Grace {
    entries: BTreeMap<String, OpenEntry>,
}

impl Grace {
    /// Begins an entry for each application that loses data. Call it while they still have their records.
    pub(super) fn begin(
        session: &Session<'_>,
        staged: &Staged<'_>,
        outline: &Outline,
    ) -> Result<Self> {
        let records = session.engine_root.join(DIRECTORY);
        let transfers = staged.transfers();
        let losing = transfers.iter().filter(|it| outline.occupied.contains(&it.target));
        let losing = Vec::from_iter(losing);
        let owners = BTreeSet::from_iter(losing.iter().map(|it| owner_of(session, it.data)));
        let mut names = BTreeSet::from_iter(owners.iter().copied().flatten());
        names.extend(outline.losing_variables.iter().map(String::as_str));
        names.retain(|name| records.join(name).join(RECORD_FILE).exists());

        let grace = Self::open(session, &names)?;
        let first = grace.entries.first_key_value();
        let has_all =
            owners.iter().all(|owner| first.is_some_and(|(name, _)| *owner == Some(name)));
        let replaced = Vec::from_iter(losing.iter().filter_map(|Transfer { data, target }| {
            let origin = origin_of(session, data, target);
            Some(ReplacedTree { origin, target: target.clone(), inode: inode_of(target)? })
        }));
        session.settings.record(|progress| {
            progress.replaced = replaced;
            progress.trash_entry =
                first.map(|(_, it)| it.id.clone()).or(progress.trash_entry.take());
            progress.is_irreversible |= !has_all || !staged.is_exchange_whole();
        })?;
        Ok(grace)
    }

    fn open(session: &Session<'_>, names: &BTreeSet<&str>) -> Result<Self> {
        let trash = Trash::of(&session.engine_root);
        let mut grace = Self::default();
        if session.options.erases_now || names.is_empty() {
            return Ok(grace);
        }
        if trash.is_disk_short() {
            warn("the disk is short of space, so nothing goes to the trash");
            return Ok(grace);
        }

        let command = if session.options.is_rollback { "rollback --data" } else { "restore" };
        for name in names {
            // The entry of an interrupted attempt has the earlier record, and the first of the data.
            let entry = match session.settings.progress().trash_entry {
                Some(id) => trash.open(name, &id),
                None => trash.create(name, &apps::author(command)),
            };
            let entry = entry.context("cannot use the trash; --now does without it")?;
            grace.entries.insert((*name).to_owned(), entry);
        }
        Ok(grace)
    }

    /// Moves a previous tree into its application's entry.
    pub(super) fn keep(&mut self, session: &Session<'_>, replaced: Replaced<'_>) -> Result<()> {
        let Replaced { data, target, previous } = replaced;
        let Some(entry) = owner_of(session, data).and_then(|it| self.entries.get_mut(it)) else {
            return Ok(());
        };
        let previous = previous.context("it is a mount point");
        let kept = previous.and_then(|it| Ok(entry.add(origin_of(session, data, target), it)?));
        if kept.is_err() {
            session.settings.record(|progress| progress.is_irreversible = true)?;
        }
        kept
    }

    /// Names the entries.
    pub(super) fn announce(self, session: &Session<'_>) {
        for entry in self.entries.values() {
            say(format!("For a week, `isopod trash restore {}` undoes this", entry.id));
        }
        if !self.entries.is_empty() {
            start_site_server(session.engine);
        }
    }
}

/// See [`crate::service::secure_replaced`].
pub(crate) fn secure(data_root: &Path, application: &str, progress: &Progress) -> Result<bool> {
    let Some(id) = &progress.trash_entry else { return Ok(progress.replaced.is_empty()) };
    let mut entry = Trash::of(data_root).open(application, id)?;

    let mut has_all = true;
    for ReplacedTree { origin, target, inode } in &progress.replaced {
        let stage = isopod_restic::stage_of(target);
        if inode_of(&stage) == Some(*inode) {
            entry.add(origin.clone(), &stage)?;
        }
        let is_kept = entry.items.iter().any(|it| it.origin == *origin && it.is_present());
        has_all &= is_kept || inode_of(target) == Some(*inode);
    }
    Ok(has_all)
}

/// Returns `None` for a path that does not exist, or cannot be examined.
fn inode_of(path: &Path) -> Option<u64> {
    path.symlink_metadata().ok().map(|metadata| metadata.ino())
}

/// Returns the project that data belongs to.
fn owner_of<'a>(session: &Session<'a>, data: &'a Data) -> Option<&'a str> {
    let manifest = session.manifest;
    let project = match &data.owner {
        Owner::Volume { name } => {
            // An anonymous or an external volume has no label, and belongs to its first user.
            let own = manifest.volumes.iter().filter(|it| it.name == *name).map(|it| &it.labels);
            let users = manifest.containers.iter();
            let users = users.filter(|it| it.mounts.iter().any(|mount| mount.name == *name));
            own.chain(users.map(|it| &it.config.labels)).find_map(|it| it.get(PROJECT_LABEL))
        }
        // Of the projects that share a path, the manifest has only the selected ones' containers.
        Owner::Host { projects } => {
            let mut restored = manifest.containers.iter();
            restored
                .find_map(|it| {
                    it.config.labels.get(PROJECT_LABEL).filter(|it| projects.contains(*it))
                })
                .or(projects.first())
        }
        Owner::Claim(_) => None,
    };
    project.map(String::as_str)
}

fn origin_of(session: &Session<'_>, data: &Data, target: &Path) -> Origin {
    let mut volumes = session.manifest.volumes.iter();
    match volumes.find(|it| Some(&*it.name) == data.volume_name() && it.options.is_empty()) {
        Some(volume) => Origin::Volume {
            name: volume.name.clone(),
            labels: volume.labels.clone(),
            anonymous: None,
        },
        None => Origin::Path(target.to_owned()),
    }
}

/// The site's server erases entries in time. Any request starts it, as does the engine's next start.
pub(super) fn start_site_server(engine: &Engine) {
    if let Err(error) = engine.run(engine.site().trash()) {
        warn(format!("the trash is emptied only after the engine's next start: {error}"));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_earlier_tree_is_kept_wherever_an_exchange_was_interrupted() -> Result<()> {
        for (steps, is_whole, kept) in [(0, true, 0), (1, true, 1), (2, false, 0)] {
            let root = tempfile::tempdir()?;
            let target = root.path().join("data");
            let stage = isopod_restic::stage_of(&target);
            fs::write(&target, "earlier")?;
            fs::write(&stage, "restored")?;

            let trash = Trash::of(root.path());
            let id = trash.create("shop", &apps::author("restore"))?.id.clone();
            let inode = inode_of(&target).context("it exists")?;
            let tree = ReplacedTree {
                origin: Origin::Path(target.clone()),
                target: target.clone(),
                inode,
            };
            let progress = Progress {
                trash_entry: Some(id.clone()),
                replaced: vec![tree],
                ..Progress::default()
            };
            if steps >= 1 {
                let here = rustix::fs::CWD;
                rustix::fs::renameat_with(
                    here,
                    &stage,
                    here,
                    &target,
                    rustix::fs::RenameFlags::EXCHANGE,
                )?;
            }
            if steps >= 2 {
                fs::remove_file(&stage)?;
            }

            assert_eq!(secure(root.path(), "shop", &progress)?, is_whole, "{steps}");
            let items = &trash.open("shop", &id)?.items.clone();
            let texts = items.iter().map(|it| fs::read_to_string(&it.location));
            assert_eq!(texts.collect::<Result<Vec<_>, _>>()?, vec!["earlier"; kept]);
        }
        Ok(())
    }
}
