//! The plan of a restore, and the order in which it is carried out.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;

use super::cluster::ClusterPlan;
use super::engine::EnginePlan;
use super::grace::Grace;
use super::hold::Hold;
use super::selection::Selection;
use super::space::Needs;
use super::transfer::Staged;
use super::{Session, files, kept, keys, links};
use crate::deploy_keys::DeployKey;
use crate::engine::resolved;
use crate::links::Link;
use crate::manifest::LastCopy;
use crate::output::{confirm, say, warn};
use crate::service::NeedsConsent;
use crate::state::data_root;

pub(super) struct Plan<'a> {
    pub(super) outline: Outline,
    engine: EnginePlan<'a>,
    cluster: ClusterPlan<'a>,
    links: Vec<&'a Link>,
    keys: BTreeSet<&'a DeployKey>,
    /// When the comparison of the data with the backup began.
    pub(super) compared_at: Timestamp,
}

/// The plan, in words.
#[derive(Default)]
pub(super) struct Outline {
    pub(super) steps: Vec<String>,
    /// Whether a step loses something that exists now.
    pub(super) is_destructive: bool,
    /// The reasons for which the plan cannot be carried out.
    pub(super) obstacles: Vec<String>,
    /// The targets that hold other files than the backup's.
    pub(super) occupied: BTreeSet<PathBuf>,
    /// The targets that equal the backup, by the names of their data.
    pub(super) kept: BTreeMap<String, PathBuf>,
    /// The applications whose stored variables are replaced.
    pub(super) losing_variables: BTreeSet<String>,
    pub(super) needs: Needs,
}

/// Asks the user to agree to the plan that was printed.
pub(super) fn ask_for_consent() -> Result<()> {
    ensure!(std::io::stdin().is_terminal(), NeedsConsent);
    let question = "The current state of what is marked REPLACE or REMOVE will be lost. Go on?";
    confirm(question, &NeedsConsent.to_string())
}

impl Outline {
    /// Prints the steps. Fails for an obstacle, or unless the user agrees to what will be lost.
    pub(super) fn agree(&self, is_confirmed: bool) -> Result<()> {
        self.steps.iter().for_each(say);
        self.refuse_obstacles()?;
        if is_confirmed || !self.is_destructive {
            return Ok(());
        }
        ask_for_consent()
    }

    pub(super) fn refuse_obstacles(&self) -> Result<()> {
        ensure!(
            self.obstacles.is_empty(),
            "nothing was changed:\n  {}",
            self.obstacles.join("\n  ")
        );
        Ok(())
    }

    pub(super) fn step(&mut self, verb: &str, what: impl AsRef<str>) {
        self.steps.push(format!("{verb:<8} {}", what.as_ref()));
    }

    pub(super) fn replace(&mut self, what: impl AsRef<str>) {
        self.is_destructive = true;
        self.step("REPLACE", what);
    }

    pub(super) fn remove(&mut self, what: impl AsRef<str>) {
        self.is_destructive = true;
        self.step("REMOVE", what);
    }
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        session: &Session<'a>,
        selection: &Selection,
        kubeconfig: Option<&str>,
    ) -> Result<Self> {
        let manifest = session.manifest;
        let compared_at = Timestamp::now();
        let mut outline = Outline::default();
        let links = links::plan(session, &mut outline);
        let keys = keys::plan(session, &mut outline);
        let engine = EnginePlan::new(session, selection, &mut outline)?;
        let cluster = ClusterPlan::new(session, selection, kubeconfig, &mut outline)?;

        files::check_data_roots(
            manifest,
            &session.engine_root,
            &resolved(data_root()),
            &mut outline,
        );
        manifest.distant.iter().for_each(|distant| outline.step("note", distant.advice()));
        for LastCopy { name, backup, .. } in &manifest.last_copies {
            outline
                .step("note", format!("{name}: backup {backup:.8} has data that this one lacks"));
        }
        if !session.options.ignores_space {
            outline.obstacles.extend(outline.needs.shortages(session.options.is_copy));
        }
        Ok(Self { outline, engine, cluster, links, keys, compared_at })
    }

    pub(super) fn refuse_obstacles(&self) -> Result<()> {
        self.outline.refuse_obstacles()
    }

    /// Carries the plan out, and returns what did not come back. `on_data` is called once the data
    /// is in place, with whether that is all of it.
    pub(super) fn run(
        self,
        session: &Session<'a>,
        on_data: impl FnOnce(bool),
    ) -> Result<Vec<String>> {
        let staged = self.stage(session)?;
        self.install(session, staged, on_data)
    }

    /// Does the first half of [`Plan::run`], which the running containers do not notice.
    pub(super) fn stage(&self, session: &Session<'a>) -> Result<Staged<'a>> {
        let stage = || {
            let mut transfers = self.engine.prepare(session)?;
            transfers.extend(self.cluster.prepare()?);
            Staged::new(session, transfers)
        };
        stage().context("nothing was replaced or stopped; fix this and run it again")
    }

    /// Does the second half of [`Plan::run`]: puts the staged data in place, and starts the containers.
    pub(super) fn install(
        mut self,
        session: &Session<'a>,
        mut staged: Staged<'a>,
        on_data: impl FnOnce(bool),
    ) -> Result<Vec<String>> {
        // The keys go first: once the application's record is in place, a second attempt would take
        // the missing keys for revoked.
        self.keys.iter().copied().for_each(keys::install);
        let mut failures = self.engine.load_images(session);

        // Nothing starts before all data is in place, or it might begin with an empty database.
        self.exchange(session, &mut staged).with_context(|| self.engine.unfinished())?;
        // A rollback restores such data in a second pass.
        if !session.options.is_rollback {
            kept::report_changes(session, &self.outline, self.compared_at);
        }

        // A damaged snapshot of the cluster must not keep the engine's containers down.
        let objects = self.cluster.finish(session, &staged.flawed);
        let has_files =
            objects.is_ok() && (staged.damaged_count == 0 || session.options.accepts_damage);
        failures.extend(objects.unwrap_or_else(|error| vec![format!("{error:#}")]));

        failures.extend(self.engine.create_containers(session));

        // A database that has half of its dump is half restored too.
        let failed_loads = self.engine.load_dumps(session, &staged.flawed);
        on_data(has_files && failed_loads.is_empty());
        failures.extend(failed_loads);

        failures.extend(self.engine.start_containers(session, &staged.flawed));
        if let Err(error) = staged.remove_previous() {
            warn(format!("{error:#}"));
        }

        if let count @ 1.. = staged.damaged_count {
            failures.insert(
                0,
                format!("the repository has lost the files that are named above ({count})"),
            );
        }
        Ok(failures)
    }

    /// Stops the containers that use the data, and exchanges the old trees for the staged ones.
    fn exchange(&mut self, session: &Session<'_>, staged: &mut Staged<'_>) -> Result<()> {
        let hold = Hold::take(&session.engine_root, &staged.transfers())?;
        let mut prepare = || {
            self.engine.stop_users(session, &staged.transfers())?;
            staged.check_unused()?;
            staged.spare_new_files(|data, target| {
                self.outline.occupied.contains(target)
                    || session.manifest.is_application_record(data)
            })?;
            let is_reversible = self.engine.is_reversible();
            session.settings.record(|progress| progress.is_irreversible |= !is_reversible)?;
            Grace::begin(session, staged, &self.outline)
        };
        let mut grace = match prepare() {
            Ok(grace) => grace,
            Err(error) => {
                drop(hold);
                self.engine.resume(session);
                return Err(error);
            }
        };

        staged.install(&self.outline.occupied, |replaced| grace.keep(session, replaced))?;
        grace.announce(session);
        self.links.iter().try_for_each(|link| links::create(session, link))?;
        self.engine.remove_outdated(session)
    }
}
