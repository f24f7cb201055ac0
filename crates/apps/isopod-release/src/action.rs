//! The changes that the site's server hands to an engine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_app::{
    CheckpointReason, Commit, DIRECTORY, Options, Source, Submission, VariableUpdate,
};
use isopod_app_service::Requester;
use isopod_base::files;
use isopod_base::times::Timestamp;
use isopod_client::{Client, Endpoint};

use crate::client::{Audience, Peer};
use crate::error::{Error, Result};
use crate::forks::ForkRequest;
use crate::lifecycle::Lifecycle;
use crate::operations::Worker;
use crate::store::Store;

/// An engine's directories.
#[derive(Clone, Copy)]
pub struct Directories<'a> {
    /// Its data root.
    pub data_root: &'a Path,
    /// The applications' run-time directory, which must be this process's working directory.
    pub run_directory: &'a Path,
}

/// A change of an application.
pub enum Action {
    /// Looks for everything on the server that would make a release fail, and changes nothing.
    Check(Submission),
    /// Makes a release.
    Release(Submission),
    /// Returns to an earlier release.
    Rollback(Rollback),
    /// Changes stored variables, and releases the running services with them.
    ChangeVariables(VariableUpdate),
    /// Changes the numbers of replicas of the release that runs.
    Scale(Options),
    /// Starts, stops, restarts or removes containers.
    Lifecycle(Lifecycle),
    /// Brings back the entry of the trash with this ID.
    Undelete(String),
    /// Deletes that entry for good.
    Erase(String),
    /// Takes a checkpoint.
    TakeCheckpoint(CheckpointReason),
    /// Makes a checkpoint of a past time, from PostgreSQL's write-ahead log.
    ReplayTo(Timestamp),
    /// Deletes the checkpoint with this ID for good.
    EraseCheckpoint(String),
    /// Gives releases that have no commit theirs, by the ID of their request.
    ImportCommits(BTreeMap<String, Commit>),
    /// Starts a copy from a checkpoint.
    Fork(ForkRequest),
    /// Makes the release that is under way fail.
    Cancel,
}

/// The request of `rollback`.
#[derive(Default)]
pub struct Rollback {
    /// The release to return to. The default is the last good one.
    pub to: Option<u64>,
    /// See [`isopod_app_service::check_base`].
    pub base: Option<u64>,
    /// Whether the data returns too.
    pub has_data: bool,
    /// The checkpoint to which it returns, in place of the one that `to` leads to.
    pub checkpoint: Option<String>,
    /// The flags. `services` names the services to roll back, or is empty for all.
    pub options: Options,
    /// The values of secrets, for a release that was adopted without them.
    pub variables: BTreeMap<String, String>,
    /// Whether the plan is only reported.
    pub is_dry_run: bool,
}

impl Directories<'_> {
    /// Returns a client of the engine. A socket's path is limited to 107 bytes, so it is relative.
    #[must_use]
    pub fn engine() -> Client {
        Client::new(Endpoint::Unix(PathBuf::from("engine.sock")), false, None)
    }

    /// Returns the names of the applications that have files.
    pub(crate) fn applications(self) -> Result<Vec<String>> {
        Ok(files::names(&self.data_root.join(DIRECTORY))?)
    }

    /// Lets an application start again after a failed upgrade or return: a backup has replaced its data.
    pub fn mark_complete(self, name: &str) -> Result<()> {
        self.store(name)?.mark_complete()
    }

    pub(crate) fn store(self, name: &str) -> Result<Store> {
        check_name(name).map_err(Error::Failed)?;
        Ok(Store::new(self.data_root, self.run_directory, name))
    }
}

/// Makes a change, unless it has a loss that is not `accepted`. If the record has a release of this requester's ID, that one's result is returned
/// and nothing begins again.
pub async fn perform(
    directories: Directories<'_>,
    name: &str,
    requester: Requester,
    action: Action,
    accepted: &BTreeSet<String>,
    audience: &dyn Audience,
) -> Result<()> {
    let client = Directories::engine();
    let peer = Peer::new(audience);
    Worker::new(&client, directories, name, &peer)?.perform(requester, action, accepted).await
}

/// Returns what a release has printed.
pub fn read_output(directories: Directories<'_>, name: &str, number: u64) -> Result<String> {
    let store = directories.store(name)?;
    let outputs = store.outputs()?;
    let text = store.load()?.release(number).and_then(|release| outputs.of(release));
    Ok(text.ok_or(isopod_app_service::Error::NoOutput(number))?.to_owned())
}

/// Returns the source of the release that runs, or else of the last one, unless its services have none
/// or different ones.
pub fn read_source(directories: Directories<'_>, name: &str) -> Result<Option<Source>> {
    let store = directories.store(name)?;
    let application = store.load()?;
    let release = application.current_release().or(application.releases.last());
    let services = release.into_iter().flat_map(|it| it.services.values());
    let ids = Vec::from_iter(BTreeSet::from_iter(services.map(|service| &service.source_id)));
    match ids[..] {
        [id] if !id.is_empty() => store.source(id),
        _ => Ok(None),
    }
}

/// Returns the stored variables with which the kept releases were made.
pub fn read_released_variables(
    directories: Directories<'_>,
    name: &str,
) -> Result<Vec<isopod_app::StoredVariables>> {
    let store = directories.store(name)?;
    let application = store.load()?;
    let kept = application.releases.iter().filter(|release| release.is_kept);
    let services = kept.flat_map(|release| release.services.values());
    let ids = BTreeSet::from_iter(services.map(|service| &service.source_id));

    let mut variables = Vec::new();
    for id in ids.into_iter().filter(|id| !id.is_empty()) {
        variables.extend(store.source(id)?.map(|source| source.stored));
    }
    Ok(variables)
}

/// Sets the `late_failure` of a release, if that still runs and no other has begun.
///
/// It takes no turn among the operations. One that saves an older copy of the record drops the mark, and
/// the next judgement sets it again.
pub fn mark_release(
    directories: Directories<'_>,
    name: &str,
    number: u64,
    fault: String,
) -> Result<()> {
    directories.store(name)?.mark(number, fault)
}

/// Fails unless a text can be an application's name.
pub fn check_name(name: &str) -> std::result::Result<(), String> {
    /// With an extension, a name must fit the 255 bytes of a file name.
    const NAME_MAX: usize = 240;

    if name.is_empty() || name.len() > NAME_MAX || isopod_compose::normalize_name(name) != name {
        return Err(format!(
            "invalid application name {name:?}: expected at most {NAME_MAX} lower-case letters, \
             digits, hyphens and underscores"
        ));
    }
    Ok(())
}
