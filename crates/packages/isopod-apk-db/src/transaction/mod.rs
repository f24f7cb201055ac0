//! Transactions. All packages are verified and unpacked into a staging directory, the plan is
//! written to a journal, and only then is the root changed, by steps that can be repeated. See
//! `crates/packages/DESIGN.md` for the order of writes.

mod apply;
mod areas;
mod files;
mod namespace;
mod ownership;
mod plan;
mod scripts;
mod stage;
mod uvol;

use std::io;

use isopod_apk_format::installed::{self, Installed};
use isopod_apk_format::{Dependency, Hasher, PackageInfo, version};
use isopod_apk_solver::Change;

pub(crate) use files::Tree;
pub use ownership::{may_replace, record_of};
pub use scripts::{CHROOT_ARGUMENT, run_in_chroot};
pub use stage::Chunks;

use crate::database::UVOL_DATABASE;
use crate::{Database, Directory, Error, Level};
use plan::{Action, Plan, Step};

/// The plan of the transaction in progress, in the database's directory.
pub(crate) const JOURNAL: &str = "transaction";
/// The unpacked packages, the marks of completed steps, and the new database files.
const STAGING: &str = "staging";
/// The mark that the new database files are complete.
const WRITTEN: &str = "written";
const DATABASE_FILES: [&str; 4] = ["triggers", "scripts.tar", "scripts.tar.gz", "installed"];

/// The kind of a change, for display.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are apk's verbs")]
pub enum Verb {
    Installing,
    Purging,
    Upgrading,
    Downgrading,
    Replacing,
    Reinstalling,
    /// A package should be installed again but cannot be fetched.
    Skipping,
    /// Only the tag changes.
    Repinning,
}

/// The state of a root after a transaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The number of installed packages.
    pub packages: usize,
    /// Their size in bytes.
    pub bytes: u64,
    /// The number of packages that are broken or could not be handled.
    pub errors: usize,
}

impl Database<'_> {
    /// Returns the kind of a change, or `None` if the package stays as it is.
    #[must_use]
    pub fn verb(&self, change: &Change) -> Option<Verb> {
        let (Some(old), Some(new)) = (change.old, change.new) else {
            return Some(if change.new.is_some() { Verb::Installing } else { Verb::Purging });
        };

        let new_version = &self.universe[new].info.version;
        let old_version = &self.universe[old].info.version;
        Some(match version::compare(new_version, old_version) {
            std::cmp::Ordering::Greater => Verb::Upgrading,
            std::cmp::Ordering::Less => Verb::Downgrading,
            _ if old != new => Verb::Replacing,
            _ if change.reinstall && self.universe.is_obtainable(new) => Verb::Reinstalling,
            _ if change.reinstall => Verb::Skipping,
            _ if self.universe[old].installed.as_ref() != Some(&change.tag) => Verb::Repinning,
            _ => return None,
        })
    }

    /// Applies a solution and makes `world` the root's world.
    ///
    /// An error other than [`Error::Interrupted`] means that nothing was changed.
    pub fn commit(&mut self, world: &[String], changes: &[Change]) -> Result<Outcome, Error> {
        let active: Vec<_> =
            changes.iter().filter_map(|change| Some((change, self.verb(change)?))).collect();
        let lines = active.iter().zip(1..).map(|(&(change, verb), number)| {
            let width = active.len().to_string().len();
            format!("({number:width$}/{}) {}", active.len(), self.describe(change, verb))
        });
        let lines: Vec<_> = lines.collect();

        let sizes = changes
            .iter()
            .filter_map(|change| Some(self.universe[change.new?].info.installed_size));
        let mut outcome = Outcome {
            packages: sizes.clone().count(),
            bytes: sizes.fold(0, u64::saturating_add),
            errors: 0,
        };

        if self.options.simulate {
            lines.iter().for_each(|line| self.reporter.report(Level::Info, line));
            return Ok(outcome);
        }

        // The root does not change before the journal is written, so a failure only needs tidying
        // up. If that fails too, the next `recover` finds what is left.
        let directory = self.directory().map_err(Error::io("Unable to open database"))?;
        let prepared = self.prepare(&directory, world, changes, &active, lines);
        let plan = prepared.inspect_err(|_| {
            drop(directory.remove(JOURNAL).and_then(|()| areas::remove_all(&self.root, &directory)))
        })?;

        // From here on, an interrupted transaction is completed by the next run.
        outcome.errors = self.complete(&directory, &plan)?;
        self.index_installed();
        self.save_loose_packages().map_err(Error::io("cache"))?;
        if !plan.steps.is_empty() {
            outcome.errors += usize::from(!self.run_hooks(&plan.options, "post-commit"));
        }

        outcome.errors += self
            .installed
            .values()
            .filter(|package| package.broken.files || package.broken.scripts)
            .count();
        Ok(outcome)
    }

    /// Completes an interrupted transaction, if there is one.
    pub(crate) fn recover(&mut self) -> Result<(), Error> {
        let directory = self.directory().map_err(Error::io("Unable to open database"))?;
        let Some(bytes) = directory.read(JOURNAL).map_err(Error::io(JOURNAL))? else {
            return areas::remove_all(&self.root, &directory).map_err(Error::io(STAGING));
        };

        let mut plan = Plan::decode(&bytes).map_err(Error::format(
            "lib/apk/db/transaction (remove it to abandon the transaction)",
        ))?;

        // The remaining steps are valid only for the database from which they were planned.
        let is_written = directory.child(STAGING).is_ok_and(|staging| staging.has(WRITTEN));
        if !is_written && (plan.base != installed_checksum(&directory)? || !directory.has(STAGING))
        {
            let text = "Abandoning an interrupted transaction, because another program has changed the database since.";
            self.reporter.report(Level::Warning, text);
            return directory
                .remove(JOURNAL)
                .and_then(|()| areas::remove_all(&self.root, &directory))
                .map_err(Error::io(JOURNAL));
        }

        self.reporter.report(
            Level::Info,
            &format!("Completing the interrupted transaction '{}'", plan.options.command),
        );
        plan.options.no_scripts |= self.options.commit.no_scripts;
        self.load_installed()?;
        self.complete(&directory, &plan)?;
        self.run_hooks(&plan.options, "post-commit");
        Ok(())
    }

    /// Returns the line that announces a change.
    fn describe(&self, change: &Change, verb: Verb) -> String {
        let old = change.old.map(|id| &self.universe[id].info);
        let new = change.new.map(|id| &self.universe[id].info);
        let Some(PackageInfo { name, version, .. }) = new.or(old) else {
            return String::new();
        };
        let name =
            if change.tag.is_empty() { name.to_string() } else { format!("{name}@{}", change.tag) };

        match (verb, old) {
            (Verb::Upgrading | Verb::Downgrading | Verb::Replacing, Some(old)) => {
                format!("{verb:?} {name} ({} -> {version})", old.version)
            }
            (Verb::Repinning, _) => format!("Updating pinning {name} ({version})"),
            (Verb::Skipping, _) => format!("[APK unavailable, skipped] {name} ({version})"),
            _ => format!("{verb:?} {name} ({version})"),
        }
    }

    /// Stages the packages and writes the journal.
    fn prepare(
        &self,
        directory: &Directory,
        world: &[String],
        changes: &[Change],
        active: &[(&Change, Verb)],
        lines: Vec<String>,
    ) -> Result<Plan, Error> {
        let staging = directory.create_child(STAGING, 0o700).map_err(Error::io(STAGING))?;
        let unpacks = |verb| !matches!(verb, Verb::Purging | Verb::Skipping | Verb::Repinning);
        let ids: Vec<_> = active
            .iter()
            .filter(|(_, verb)| unpacks(*verb))
            .filter_map(|(change, _)| change.new)
            .collect();
        let mut manifests = self.stage(&staging, &ids)?.into_iter().enumerate();

        let name = |change: &Change| {
            change
                .new
                .or(change.old)
                .map(|id| self.universe[id].info.name.to_string())
                .unwrap_or_default()
        };
        let steps = active.iter().zip(lines).map(|(&(change, verb), line)| {
            let action = match unpacks(verb).then(|| manifests.next()).flatten() {
                Some((staged, manifest)) => {
                    Action::Install { staged, manifest: Box::new(manifest) }
                }
                None if verb == Verb::Purging => Action::Remove,
                None => Action::Keep,
            };
            Step { name: name(change), tag: change.tag.clone(), line, action }
        });

        let plan = Plan {
            base: installed_checksum(directory)?,
            world: world.to_vec(),
            steps: steps.collect(),
            trigger_order: changes.iter().map(name).collect(),
            history: self.history_entry(world, changes)?,
            options: self.options.commit.clone(),
        };

        if !plan.steps.is_empty() && !self.run_hooks(&plan.options, "pre-commit") {
            return Err(Error::Refused(
                "A pre-commit hook failed; nothing was changed.".to_owned(),
            ));
        }

        // The staged files must be on disk before the journal that refers to them.
        let bytes = plan.encode().map_err(Error::format(JOURNAL))?;
        self.flush(directory)
            .and_then(|()| self.reporter.checkpoint())
            .and_then(|()| directory.replace(JOURNAL, &bytes, self.syncs()))
            .map_err(Error::io(JOURNAL))?;
        Ok(plan)
    }

    /// Carries out what is left of a plan; returns the number of failures that no record shows.
    fn complete(&mut self, directory: &Directory, plan: &Plan) -> Result<usize, Error> {
        let mut run = || {
            let staging = directory.child(STAGING).map_err(Error::io(STAGING))?;
            let mut errors = 0;
            if !staging.has(WRITTEN) {
                errors = self.apply(&staging, plan)?;
                self.write_database(directory, &staging, plan)
                    .map_err(Error::io("Unable to write database"))?;
            }
            self.publish(directory, &staging, plan)
                .map_err(Error::io("Unable to write database"))?;
            Ok(errors)
        };
        run().map_err(|error| Error::Interrupted(Box::new(error)))
    }

    /// Writes the new database into the staging directory, and marks it as complete.
    fn write_database(
        &self,
        directory: &Directory,
        staging: &Directory,
        plan: &Plan,
    ) -> io::Result<()> {
        let compressed = !directory.has("scripts.tar");
        self.write_layer(staging, 0, compressed)?;

        if self.installed.values().any(|package| package.control.info.layer == 1)
            || self.root.child(UVOL_DATABASE).is_ok()
        {
            let volumes = self.root.create_child(UVOL_DATABASE, 0o755)?;
            self.write_layer(&volumes, 1, compressed)?;
            volumes.replace("world", self.world_text(plan, 1).as_bytes(), false)?;
        }
        staging.replace("world", self.world_text(plan, 0).as_bytes(), false)?;

        // The mark must not reach the disk before the files that it vouches for.
        self.flush(directory)?;
        self.reporter.checkpoint()?;
        staging.replace(WRITTEN, b"", self.syncs())
    }

    /// Writes the database files of one layer: 0 is the root's, and 1 holds the packages in
    /// volumes.
    fn write_layer(&self, directory: &Directory, layer: u64, compressed: bool) -> io::Result<()> {
        let packages: Vec<&Installed> =
            self.installed.values().filter(|package| package.control.info.layer == layer).collect();
        let scripts = if compressed { "scripts.tar.gz" } else { "scripts.tar" };
        directory.replace(scripts, &installed::scripts_archive(&packages, compressed)?, false)?;
        directory.replace("triggers", installed::triggers_text(&packages).as_bytes(), false)?;
        directory.replace("installed", &installed::to_bytes(&packages), false)
    }

    /// Returns the `world` file of one layer.
    fn world_text(&self, plan: &Plan, layer: u64) -> String {
        let layer_of = |text| {
            self.installed
                .get(Dependency::parse(text).name)
                .map_or(0, |package| package.control.info.layer)
        };
        plan.world
            .iter()
            .filter(|text| layer_of(text) == layer)
            .map(|text| format!("{text}\n"))
            .collect()
    }

    /// Moves the new database into place and ends the transaction.
    fn publish(
        &mut self,
        directory: &Directory,
        staging: &Directory,
        plan: &Plan,
    ) -> io::Result<()> {
        for name in DATABASE_FILES.into_iter().filter(|name| staging.has(name)) {
            self.reporter.checkpoint()?;
            staging.rename(name, directory, name)?;
        }
        self.reporter.checkpoint()?;

        let world = staging.read_text("world")?;
        self.root.create_child("etc/apk", 0o755)?.replace(
            "world",
            world.as_bytes(),
            self.syncs(),
        )?;
        self.world.clone_from(&plan.world);

        if let Some((number, text)) = &plan.history {
            self.reporter.checkpoint()?;
            crate::history::store(directory, *number, text)?;
        }

        // The journal goes last, once everything that it could repeat is on disk.
        self.flush(directory)?;
        self.reporter.checkpoint()?;
        directory.remove(JOURNAL)?;
        self.reporter.checkpoint()?;
        areas::remove_all(&self.root, directory)
    }

    /// Writes all changes so far to disk, unless syncing is turned off.
    fn flush(&self, directory: &Directory) -> io::Result<()> {
        if self.syncs() {
            // Packages may span several file systems; errors are reported for the database's.
            rustix::fs::sync();
            rustix::fs::syncfs(directory)?;
        }
        Ok(())
    }
}

/// Returns the checksum of the `installed` file, which identifies the database that a plan is for.
fn installed_checksum(directory: &Directory) -> Result<isopod_apk_format::Checksum, Error> {
    let installed = directory.read("installed").map_err(Error::io("Unable to read database"))?;
    Ok(Hasher::of(true, &installed.unwrap_or_default()))
}
