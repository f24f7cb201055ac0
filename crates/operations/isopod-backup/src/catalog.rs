//! isopod's backups among a repository's snapshots: their tags, and their retention.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use anyhow::{Result, bail};
use isopod_restic::{Repository, Retention, Snapshot};

use crate::manifest::Manifest;
use crate::output::warn;

const TAG: &str = "isopod";
pub(crate) const INCOMPLETE_TAG: &str = "isopod-incomplete";
const RELAYED_TAG: &str = "isopod-relayed";
/// Marks a backup that retention neither counts nor deletes.
pub(crate) const PINNED_TAG: &str = "isopod-pinned";
const ENGINE_TAG: &str = "isopod-engine=";
const CLUSTER_TAG: &str = "isopod-cluster=";
/// Precedes `NAME:ID`. There is a tag for each application that can be restored from the backup.
const APPLICATION_TAG: &str = "isopod-application=";
/// Names an earlier backup that holds the last copy of something.
const KEEPS_TAG: &str = "isopod-keeps=";
/// Replaces [`TAG`] in a backup of one project, so that an earlier isopod does not mistake such a
/// backup for the newest of the whole machine.
const PROJECT_TAG: &str = "isopod-project=";
/// The engine keeps five releases, so retention keeps at least five backups of each project.
const MIN_PROJECT_BACKUPS: Option<NonZeroU16> = NonZeroU16::new(5);

/// The origin of a series of backups. A reinstalled host starts a new series, so that backups of
/// its empty disk never push out those that it is about to be restored from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Machine {
    pub(crate) host: String,
    pub(crate) engine_id: String,
}

/// A group of backups to which retention is applied: those that a machine has made of itself, or
/// those that another machine has started on it with `--remote`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin<'a> {
    pub(crate) machine: &'a Machine,
    pub(crate) is_relayed: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Backup<S = Snapshot> {
    pub(crate) id: String,
    pub(crate) machine: Machine,
    pub(crate) is_complete: bool,
    /// Whether another machine has started it, and so applies its own retention.
    pub(crate) is_relayed: bool,
    /// The only project that it holds, if `up --backup` has made it.
    pub(crate) project: Option<String>,
    /// The cluster that its machine was a server of.
    pub(crate) cluster_id: Option<String>,
    /// See [`Manifest::applications`]. It is empty in backups of an earlier isopod.
    pub(crate) applications: BTreeMap<String, String>,
    pub(crate) snapshot: S,
}

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

impl Machine {
    /// Returns the start of the engine's ID, by which the user names the series.
    pub(crate) fn series(&self) -> &str {
        self.engine_id.get(..8).unwrap_or(&self.engine_id)
    }

    /// Returns whether the value of `--from-host` is its host name or its series.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        [&self.host, self.series(), &self.engine_id].contains(&name)
    }

    pub(crate) fn tags(&self, manifest: &Manifest, is_relayed: bool) -> Vec<String> {
        let scope = manifest.scope.as_ref().map(|it| format!("{PROJECT_TAG}{}", it.project));
        let mut tags = vec![
            scope.unwrap_or_else(|| TAG.to_owned()),
            format!("{ENGINE_TAG}{}", self.engine_id),
        ];
        if !manifest.gaps.is_empty() {
            tags.push(INCOMPLETE_TAG.to_owned());
        }
        tags.extend(manifest.last_copies.iter().map(|copy| format!("{KEEPS_TAG}{}", copy.backup)));
        tags.extend(manifest.cluster_id.iter().map(|id| format!("{CLUSTER_TAG}{id}")));

        // Commas separate tags, so a name with a comma is left out. Compose allows no such name, but
        // any container can carry the project label with any value.
        let applications =
            manifest.applications.iter().map(|(name, id)| format!("{APPLICATION_TAG}{name}:{id}"));
        tags.extend(applications.filter(|tag| !tag.contains(',')));
        if is_relayed {
            tags.push(RELAYED_TAG.to_owned());
        }
        tags
    }
}

impl<S> Backup<S> {
    pub(crate) fn short_id(&self) -> &str {
        &self.id[..8]
    }

    /// Returns the ID of its site: that of the cluster, or that of a single server's engine.
    pub(crate) fn site_id(&self) -> &str {
        self.cluster_id.as_ref().unwrap_or(&self.machine.engine_id)
    }

    pub(crate) fn origin(&self) -> Origin<'_> {
        Origin { machine: &self.machine, is_relayed: self.is_relayed }
    }

    /// Returns whether it is a backup of all of this machine.
    pub(crate) fn is_of(&self, machine: &Machine) -> bool {
        self.machine == *machine && self.project.is_none()
    }
}

impl Backup {
    /// Reads the tags that [`Machine::tags`] has written.
    fn from_snapshot(snapshot: Snapshot) -> Self {
        let has_tag = |wanted: &str| snapshot.tags().any(|tag| tag == wanted);
        let value_of = |prefix: &str| {
            snapshot.tags().find_map(|tag| tag.strip_prefix(prefix)).map(str::to_owned)
        };

        let engine_id = value_of(ENGINE_TAG).unwrap_or_default();
        let applications = snapshot
            .tags()
            .filter_map(|tag| tag.strip_prefix(APPLICATION_TAG)?.rsplit_once(':'))
            .map(|(name, id)| (name.to_owned(), id.to_owned()))
            .collect();
        Self {
            id: snapshot.id(),
            machine: Machine { host: snapshot.host().to_owned(), engine_id },
            is_complete: !has_tag(INCOMPLETE_TAG),
            is_relayed: has_tag(RELAYED_TAG),
            project: value_of(PROJECT_TAG),
            cluster_id: value_of(CLUSTER_TAG),
            applications,
            snapshot,
        }
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.snapshot.tags().any(|tag| tag == PINNED_TAG)
    }
}

/// Returns the backups, the oldest first. Other programs' snapshots are left out.
pub(crate) fn list(repository: &Repository) -> Result<Vec<Backup>> {
    let listing = repository.listing()?;
    for id in &listing.unreadable {
        warn(format!("backup {} is damaged, and left out; see `isopod backup repair`", &id[..8]));
    }

    Ok(listing.snapshots.into_iter().filter(is_backup).map(Backup::from_snapshot).collect())
}

pub(crate) fn is_backup(snapshot: &Snapshot) -> bool {
    snapshot.tags().any(|tag| tag == TAG || tag.starts_with(PROJECT_TAG))
}

/// Returns the original IDs of the backups that hold the last copy of some data, according to the
/// machine's newest backup.
pub(crate) fn last_copies<'a>(backups: &'a [Backup], machine: &Machine) -> BTreeSet<&'a str> {
    let newest = backups.iter().rfind(|backup| backup.is_of(machine));
    let tags = newest.into_iter().flat_map(|backup| backup.snapshot.tags());
    tags.filter_map(|tag| tag.strip_prefix(KEEPS_TAG)).collect()
}

/// Returns the ID that an operand names. restic's `latest` is the same as none.
pub(crate) fn named_id(operand: Option<&str>) -> Option<&str> {
    operand.filter(|id| *id != "latest")
}

/// Returns the backup whose ID starts with `prefix`.
pub(crate) fn find<'a, S>(backups: &'a [Backup<S>], prefix: &str) -> Result<&'a Backup<S>> {
    let mut matches = backups.iter().filter(|backup| backup.id.starts_with(prefix));
    match (matches.next(), matches.next()) {
        (Some(backup), None) if !prefix.is_empty() => Ok(backup),
        (None, _) => bail!("there is no backup {prefix}; see `isopod backup list`"),
        _ => bail!("{prefix:?} is too short to name one backup"),
    }
}

/// Returns the backups of some origins that retention does not keep.
///
/// Incomplete backups are counted separately, so that they never displace complete ones. The backups
/// of each project are counted separately too. Pinned backups are neither counted nor returned.
pub(crate) fn expired(
    backups: &[Backup],
    origins: &BTreeSet<Origin<'_>>,
    retention: &Retention,
) -> Result<Vec<Snapshot>> {
    let mut all_series: BTreeMap<_, Vec<Snapshot>> = BTreeMap::new();
    let counted = backups.iter().filter(|backup| !backup.is_pinned());
    for Backup { machine, is_complete, is_relayed, project, snapshot, .. } in counted {
        // A project's backups belong to both origins of their machine. A node whose server backs it
        // up still saves its projects itself, and the other way round.
        let is_project_of_origin =
            project.is_some() && origins.iter().any(|it| it.machine == machine);
        if is_project_of_origin || origins.contains(&Origin { machine, is_relayed: *is_relayed }) {
            let series = all_series.entry((machine, project, is_relayed, is_complete));
            series.or_default().push(snapshot.clone());
        }
    }

    let mut expired = Vec::new();
    for ((machine, project, ..), series) in all_series {
        let mut retention = *retention;
        // The default policy keeps everything, so a minimum would turn into a limit.
        if project.is_some() && retention != Retention::default() {
            retention.last = retention.last.max(MIN_PROJECT_BACKUPS);
        }
        let kept = last_copies(backups, machine);
        let old = retention.expired(series)?.into_iter();
        expired.extend(old.filter(|snapshot| !kept.contains(snapshot.original_id().as_str())));
    }
    Ok(expired)
}
