//! Moves saved data into place in two steps. All of it is first written beside its targets, while
//! the containers run. Only the exchange of the names needs them stopped.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use isopod_restic::{Error, Stage};

use super::Session;
use super::files::refuse_if_in_use;
use crate::engine::is_mounted;
use crate::excluded::Exclusion;
use crate::manifest::{Data, Owner};
use crate::mounts;
use crate::output::{note, say, warn, with_progress};

/// Saved data, and the place that gets it.
pub(super) struct Transfer<'a> {
    pub(super) data: &'a Data,
    pub(super) target: PathBuf,
}

/// Data that the plan has marked as lost, after the exchange.
pub(super) struct Replaced<'a> {
    pub(super) data: &'a Data,
    pub(super) target: &'a Path,
    /// The previous tree, until [`Staged::remove_previous`]. That of a mount point is gone already.
    pub(super) previous: Option<&'a Path>,
}

#[derive(Default)]
pub(super) struct Staged<'a> {
    stages: Vec<(Transfer<'a>, Stage)>,
    /// The data that comes back with files missing, or not at all.
    pub(super) flawed: Vec<Transfer<'a>>,
    /// The number of files and directories that the repository has lost.
    pub(super) damaged_count: usize,
    /// The targets that have got their first files since the plan.
    filled: BTreeSet<PathBuf>,
}

impl<'a> Staged<'a> {
    pub(super) fn new(session: &Session<'_>, mut transfers: Vec<Transfer<'a>>) -> Result<Self> {
        // Two volumes can bind one directory. A target inside another target goes first, because
        // its stage would move away with the old tree of the outer target.
        transfers.sort_by(|one, other| other.target.cmp(&one.target));
        transfers.dedup_by(|one, other| one.target == other.target);

        let mut staged = Self::default();
        transfers.into_iter().try_for_each(|transfer| staged.add(session, transfer))?;
        Ok(staged)
    }

    pub(super) fn add(&mut self, session: &Session<'_>, transfer: Transfer<'a>) -> Result<()> {
        let Transfer { data, target } = &transfer;
        let name = data.name();
        session.create_parents(target)?;

        let step = format!("Reading {name} from the backup");
        let write = || session.reader.stage(&data.saved_path(), target);
        let stage = match with_progress(session.repository, &step, write) {
            Err(Error::Damaged(_)) => {
                note(format!("damaged: {name}"));
                self.damaged_count += 1;
                self.flawed.push(transfer);
                return Ok(());
            }
            stage => stage?,
        };

        stage.warnings().for_each(|warning| warn(format!("{name}: {warning}")));
        stage.damaged().iter().for_each(|path| note(format!("damaged: {name}/{}", path.display())));
        self.damaged_count += stage.damaged().len();
        if data.is_partial || !stage.damaged().is_empty() {
            self.flawed.push(Transfer { data, target: target.clone() });
        }
        self.stages.push((transfer, stage));
        Ok(())
    }

    pub(super) fn transfers(&self) -> Vec<&Transfer<'a>> {
        self.stages.iter().map(|(transfer, _)| transfer).collect()
    }

    /// Reports whether [`Staged::install`] would hand each replaced tree on, and leave none in its place.
    pub(super) fn is_exchange_whole(&self) -> bool {
        let is_mount_point = |(transfer, _): &(Transfer<'_>, Stage)| is_mounted(&transfer.target);
        self.flawed.is_empty() && self.filled.is_empty() && !self.stages.iter().any(is_mount_point)
    }

    /// Fails if anything still has a target mounted.
    pub(super) fn check_unused(&self) -> Result<()> {
        self.stages.iter().try_for_each(|(it, _)| refuse_if_in_use(it.data, &it.target))
    }

    /// Makes [`Staged::install`] keep the files of each target whose loss the plan did not announce.
    /// The user has not agreed to lose those.
    pub(super) fn spare_new_files(
        &mut self,
        is_planned_loss: impl Fn(&Data, &Path) -> bool,
    ) -> Result<()> {
        for (Transfer { data, target }, stage) in &self.stages {
            if !is_planned_loss(data, target) && stage.would_replace_files()? {
                warn(format!("{} has files that the plan did not find", data.name()));
                self.filled.insert(target.clone());
            }
        }
        Ok(())
    }

    /// Exchanges the trees. `occupied` are the targets that hold something. `keep` gets each such tree
    /// at once, since the next restore deletes whatever an interrupted one has left.
    pub(super) fn install(
        &mut self,
        occupied: &BTreeSet<PathBuf>,
        mut keep: impl FnMut(Replaced<'_>) -> Result<()>,
    ) -> Result<()> {
        for (Transfer { data, target }, stage) in &self.stages {
            let patterns = data.exclude_files.clone();
            if !patterns.is_empty() {
                let trees =
                    stage.path().into_iter().chain([&**target]).map(Path::to_owned).collect();
                let exclusion = Exclusion { patterns, name: data.name(), trees };
                stage.keep_excluded(|relative| exclusion.has(relative))?;
            }
        }

        for (Transfer { data, target }, stage) in &mut self.stages {
            let name = data.name();
            // The files that the backup lacks may exist only in the previous tree.
            let is_flawed = data.is_partial || !stage.damaged().is_empty();
            let keeps_previous =
                (is_flawed && occupied.contains(target)) || self.filled.contains(target);

            // The name of a directory is its path, where a copy must not seem to go.
            let is_elsewhere = matches!(data.owner, Owner::Host { .. }) && *target != data.path;
            let place =
                if is_elsewhere { format!(" to {}", target.display()) } else { String::new() };
            note(format!("Restoring {name}{place}"));
            let previous = stage.install(keeps_previous).with_context(|| name.clone())?;
            if keeps_previous {
                previous.iter().for_each(|path| announce_previous(&name, path));
                continue;
            }
            if let Some(previous) = &previous
                && let Some(user) = mounts::describe_user(previous)
            {
                // An engine that ignores the `Hold` has started a container on the old tree.
                let kept = isopod_restic::keep_previous(previous)?;
                bail!(
                    "{name}: {user} has the previous files mounted, now {}; restart it",
                    kept.display()
                );
            }

            // The application must not stay down for the trash, nor lose what that cannot take.
            let replaced = Replaced { data, target, previous: previous.as_deref() };
            if occupied.contains(target)
                && let Err(error) = keep(replaced)
            {
                warn(format!("the trash cannot keep {name}: {error:#}"));
                if let Some(previous) = previous.filter(|path| path.exists()) {
                    announce_previous(&name, &isopod_restic::keep_previous(&previous)?);
                }
            }
        }
        Ok(())
    }

    /// Deletes the previous trees. That takes time, so the containers start first.
    pub(super) fn remove_previous(&self) -> Result<()> {
        let mut targets = self.stages.iter().map(|(transfer, _)| &transfer.target);
        Ok(targets.try_for_each(|target| isopod_restic::remove_stage(target))?)
    }
}

fn announce_previous(name: &str, place: &Path) {
    say(format!("The previous files of {name} are kept in {}", place.display()));
}
