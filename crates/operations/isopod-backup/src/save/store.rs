//! Writes an inventory to the repository. What cannot be read becomes a gap, and the rest goes on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_restic::{Content, Error, Part, Repository, Snapshot, Writer};

use super::instant::{Attempt, UnitJob};
use super::inventory::{Inventory, matches};
use super::locks::Locks;
use super::losses::{self, Previous};
use super::releases::Releases;
use super::remotes::Joint;
use super::units::{Scope, Unit};
use super::writers::Survey;
use super::{pushed, units};
use crate::catalog::{Backup, Machine, PINNED_TAG};
use crate::engine::Engine;
use crate::manifest::{Dump, LastCopy, MANIFEST, Manifest, Outcome};
use crate::output::{note, warn};
use crate::settings::Settings;
use crate::state::State;

/// The types of file systems that hold nothing to save: tmpfs, proc, sysfs, devpts and cgroup2.
const VOLATILE_FILE_SYSTEMS: [i128; 5] = [0x0102_1994, 0x9fa0, 0x6265_6572, 0x1cd1, 0x6367_7270];
/// The directory of a backup with the cluster's objects.
const CLUSTER_DIRECTORY: &str = "/cluster";

pub(super) struct Job<'a> {
    pub(super) settings: &'a Settings,
    pub(super) engine: &'a Engine,
    pub(super) repository: &'a Repository,
    pub(super) state: &'a State,
    pub(super) previous: Option<&'a Previous>,
    pub(super) backups: &'a [Backup],
    pub(super) joint: Option<Joint<'a>>,
}

/// A unit that is in the snapshot.
struct SavedUnit {
    paths: BTreeSet<PathBuf>,
    releases: Releases,
    gaps: Vec<String>,
}

/// The attempts that were abandoned, by the scopes of their unit. Each unit has its own allowance,
/// so that the releases of others on a busy site do not use it up.
#[derive(Default)]
struct Restarts(BTreeMap<BTreeSet<Scope>, u32>);

impl Restarts {
    /// A bound for all units together, since new applications could keep coming.
    const TOTAL_MAX: u32 = 1000;

    fn count(&mut self, unit: &Unit) {
        *self.0.entry(unit.scopes.clone()).or_default() += 1;
    }

    fn next_attempt(&self, unit: &Unit) -> u32 {
        let total: u32 = self.0.values().sum();
        let own = self.0.get(&unit.scopes).copied().unwrap_or(0);
        if total < Self::TOTAL_MAX { own + 1 } else { total }
    }
}

impl Job<'_> {
    /// Adds the images and the manifest. Returns the snapshot, and why it is incomplete.
    pub(super) fn commit(
        &self,
        mut writer: Writer<'_>,
        inventory: Inventory,
        machine: &Machine,
    ) -> Result<(Snapshot, Vec<String>)> {
        let Inventory { mut manifest, commands, .. } = inventory;
        for command in commands {
            // A command that has failed has no report, and is a gap already.
            if let Some(report) = writer.report(&command.dump.saved_path()) {
                manifest.dumps.push(Dump { size_bytes: Some(report.size_bytes), ..command.dump });
            }
        }
        self.record_outcomes(&writer, &mut manifest);
        record_nested_sizes(&mut manifest, self.previous);
        self.store_images(&mut writer, &mut manifest)?;
        self.record_losses(&mut manifest);

        let json = serde_json::to_vec_pretty(&manifest)?;
        writer.add(vec![Part::new(MANIFEST, Content::Bytes(json))])?;
        writer.warnings().for_each(warn);
        let mut tags = machine.tags(&manifest, self.settings.is_relayed());
        if self.settings.pins {
            tags.push(PINNED_TAG.to_owned());
        }
        let snapshot = writer.commit(&machine.host, &tags)?;
        Ok((snapshot, manifest.gaps))
    }

    /// Stores the objects, dumps and data, and returns the inventory that describes them.
    pub(super) fn store_inventory(
        &self,
        writer: &mut Writer<'_>,
        take: impl Fn() -> Result<Inventory>,
    ) -> Result<Inventory> {
        let mut saved = Vec::new();
        let mut locks = Locks::default();
        let mut restarts = Restarts::default();
        loop {
            let (mut inventory, releases) = Releases::around(self.engine, &take)?;
            self.store_objects(writer, &mut inventory)?;

            if self.store_units(
                writer,
                &inventory,
                &releases,
                &mut saved,
                &mut locks,
                &mut restarts,
            )? {
                inventory.manifest.gaps.extend(saved.into_iter().flat_map(|unit| unit.gaps));
                return Ok(inventory);
            }
            note("An application has changed meanwhile; taking the inventory again");
        }
    }

    /// Adds the units that `saved` lacks. Returns `false` as soon as a release outdates one.
    fn store_units(
        &self,
        writer: &mut Writer<'_>,
        inventory: &Inventory,
        releases: &Releases,
        saved: &mut Vec<SavedUnit>,
        locks: &mut Locks,
        restarts: &mut Restarts,
    ) -> Result<bool> {
        let manifest = &inventory.manifest;
        let survey = Survey::new(self.engine, inventory);
        let writers = survey.writers(&manifest.data, &units::wanted(manifest))?;
        let mut units = units::divide(manifest, &inventory.commands, writers);
        let joint_units = self.take_joint_units(&mut units);

        // A unit that was saved for an earlier inventory stays, if its paths and releases are unchanged.
        // Joint units are not in `units`, and so are always saved again: the machines meet for each
        // of them, and must all go through the same list.
        for earlier in std::mem::take(saved) {
            let position = units.iter().position(|unit| {
                unit.saved_paths(inventory) == earlier.paths
                    && releases.of(&unit.scopes) == earlier.releases
            });
            match position {
                Some(position) => {
                    units.remove(position);
                    saved.push(earlier);
                }
                None => earlier.paths.iter().for_each(|path| writer.remove(path)),
            }
        }

        // Releases wait for the unit that is still locked, so it goes first.
        units.sort_by_key(|unit| !locks.has_any_of(unit));
        let party = self.joint.map(|joint| joint.party);
        let alone = units.iter().map(|unit| (unit, None));
        for (unit, party) in alone.chain(joint_units.iter().map(|unit| (unit, party))) {
            let paths = unit.saved_paths(inventory);
            let releases = releases.of(&unit.scopes);
            let attempt = restarts.next_attempt(unit);
            let job = UnitJob { job: self, inventory, unit, releases: &releases, attempt, party };

            let Attempt::Saved(gaps) = job.run(writer, locks)? else {
                paths.iter().for_each(|path| writer.remove(path));
                restarts.count(unit);
                return Ok(false);
            };
            saved.push(SavedUnit { paths, releases, gaps });
        }
        Ok(true)
    }

    /// Returns one unit for each namespace of a joint backup, even if this machine has nothing of it.
    fn take_joint_units(&self, units: &mut Vec<Unit>) -> Vec<Unit> {
        let mut joint_units: Vec<Unit> = Vec::new();
        for namespace in self.joint.iter().flat_map(|joint| &joint.backup.namespaces) {
            let scope = Scope::Namespace(namespace.clone());
            if joint_units.iter().any(|unit| unit.scopes.contains(&scope)) {
                warn(format!(
                    "namespace {namespace} shares a saved directory with another, so this machine \
                     saves it at the other namespace's instant; give each its own --path"
                ));
            }
            joint_units.push(match units.iter().position(|unit| unit.scopes.contains(&scope)) {
                Some(position) => units.remove(position),
                None => Unit { scopes: [scope].into(), ..Unit::default() },
            });
        }
        joint_units
    }

    /// Adds the cluster's objects: all of them with the snapshot in a server's backup, or those of
    /// one namespace before a release.
    fn store_objects(&self, writer: &mut Writer<'_>, inventory: &mut Inventory) -> Result<()> {
        writer.remove(Path::new(CLUSTER_DIRECTORY));
        let Inventory { manifest, cluster: Some(cluster), .. } = inventory else { return Ok(()) };

        // Before a release, the server that has started the backup saves the objects. The machines
        // that it relays to save only their data.
        let namespace = if self.settings.is_relayed() {
            None
        } else {
            manifest.only_namespace().map(str::to_owned)
        };
        let Some(saved) = &mut manifest.cluster else { return Ok(()) };
        if namespace.is_some() {
            note("Saving the project's objects");
        } else if saved.has_snapshot {
            note("Saving the cluster's objects and keys");
        } else {
            return Ok(());
        }

        let parts = super::cluster::export(
            cluster,
            namespace.as_deref(),
            &self.settings.exclude,
            saved,
            &mut manifest.gaps,
        );
        Ok(writer.add(parts)?)
    }

    /// Records each data's size. An unreadable file or a file system inside it is a gap.
    fn record_outcomes(&self, writer: &Writer<'_>, manifest: &mut Manifest) {
        for data in manifest.data.iter_mut().filter(|data| data.outcome == Outcome::Saved) {
            let name = data.name();
            let report = writer.report(&data.saved_path()).cloned().unwrap_or_default();
            let mut gaps = report.unreadable;
            let more = report.unreadable_count.saturating_sub(gaps.len() as u64);
            if more > 0 {
                gaps.push(format!("cannot read {more} more files"));
            }

            for point in report.mount_points.iter().filter(|point| !is_volatile(point)) {
                let point = point.display().to_string();
                if !self.settings.exclude.iter().any(|pattern| matches(pattern, &point)) {
                    gaps.push(format!(
                        "{point} is another file system; leave it out with --exclude-files"
                    ));
                }
            }

            data.size_bytes = Some(report.size_bytes);
            data.has_excluded_files = report.has_excluded_files;
            // A file that fits a pattern may appear only after this backup.
            data.exclude_files.clone_from(&self.settings.exclude_files);
            data.is_partial = report.is_stored && !gaps.is_empty();
            if !report.is_stored {
                data.outcome = Outcome::Failed;
            }
            manifest.gaps.extend(gaps.iter().map(|gap| format!("{name}: {gap}")));
        }
    }

    fn record_losses(&self, manifest: &mut Manifest) {
        let Some(previous) = self.previous else { return };
        let is_given_up = |copy: &LastCopy| {
            self.settings.exclude.iter().any(|pattern| matches(pattern, &copy.name))
                || self.backups.iter().all(|backup| backup.snapshot.original_id() != copy.backup)
        };
        manifest.last_copies = losses::last_copies(previous, manifest, is_given_up);
        manifest.last_copies.iter().for_each(|copy| warn(copy.advice()));
    }
}

/// Measures the bind mounts inside pushed trees, whose loss the size of the whole tree would hide.
/// Also measures nested data that has a last copy, to notice when it is back.
fn record_nested_sizes(manifest: &mut Manifest, previous: Option<&Previous>) {
    let mut nested = std::mem::take(&mut manifest.nested);
    for data in &mut nested {
        let mut last_copies = previous.iter().flat_map(|it| &it.manifest.last_copies);
        let is_watched =
            manifest.is_in_pushed_tree(data) || last_copies.any(|copy| copy.name == data.name());
        // A path that cannot be examined gets no size. Saving its tree has reported it as a gap.
        if is_watched && data.path.is_dir() {
            data.size_bytes = Some(pushed::size_bytes(&data.path));
        }
    }
    manifest.nested = nested;
}

/// Takes the result of adding parts, and returns the reason if their source could not be read. A
/// failure of the repository stays an error.
pub(super) fn why_unreadable(result: Result<(), Error>) -> Result<Option<String>> {
    match result {
        Ok(()) => Ok(None),
        Err(error @ Error::File { .. }) => Ok(Some(isopod_base::chain(&error).to_string())),
        Err(error) => Err(error.into()),
    }
}

/// Returns whether a file system holds nothing to save. If `statfs` fails, it may hold data.
fn is_volatile(mount_point: &Path) -> bool {
    rustix::fs::statfs(mount_point)
        .is_ok_and(|it| VOLATILE_FILE_SYSTEMS.contains(&it.f_type.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_of_other_applications_use_up_no_attempts() {
        let unit = |number: u32| Unit {
            scopes: [Scope::Project(number.to_string())].into(),
            ..Unit::default()
        };
        let mut restarts = Restarts::default();
        (0..12).chain([0]).for_each(|number| restarts.count(&unit(number)));
        assert_eq!([0, 11, 12].map(|number| restarts.next_attempt(&unit(number))), [3, 2, 1]);

        (100..1100).for_each(|number| restarts.count(&unit(number)));
        assert!(restarts.next_attempt(&unit(12)) > 1000);
    }
}
