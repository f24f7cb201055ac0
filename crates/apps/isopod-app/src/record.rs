//! The record that a server keeps of each application. It holds no variable and no secret.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::fork::Fork;
use crate::journal::Transaction;
use crate::policy::Policy;
use crate::source::DataPaths;

/// The version of the record's format.
pub const VERSION: u32 = 1;
/// The directory of the applications, in an engine's data root.
pub const DIRECTORY: &str = "apps";
/// The directory of deleted and replaced data, in an engine's data root.
pub const TRASH_DIRECTORY: &str = "trash";
/// The record's file, in an application's directory.
pub const RECORD_FILE: &str = "record.json";
/// The file of a move to another machine. While it exists, the engine keeps a worker running.
pub const MOVE_FILE: &str = "move.json";
/// The label of a container whose routes lead to another machine's proxy, with its IP address.
pub const FORWARD_LABEL: &str = "isopod.proxy.forward_to";

/// A compose project that a server owns. The record stays while the project is down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Application {
    /// See [`VERSION`].
    pub version: u32,
    /// The project's name.
    pub name: String,
    /// A random ID, by which backups tell apart applications of the same name. It is empty in an
    /// older record, until the next release.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// The place where it runs.
    pub place: Place,
    /// Everything that it uses.
    pub inventory: Inventory,
    /// Its releases on the engine, the oldest first.
    pub releases: Vec<Release>,
    /// The number of the release that its containers have. `None` while it is down.
    pub current: Option<u64>,
    /// The release that is under way.
    pub transaction: Option<Transaction>,
    /// The container runs that the last verification saw working after several restarts, as when a
    /// program exits until its database is up. These runs do not count as restart loops.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub recovered_runs: BTreeSet<String>,
    /// The changes of variables that the last rollback holds back until the next deployment.
    #[serde(skip_serializing_if = "Reverted::is_empty")]
    pub reverted: Reverted,
    /// Whether it was ever deployed from another machine or by a push. See [`Self::is_guarded`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_sent: bool,
    /// Its origin and its expiry, if it is a fork.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fork: Option<Fork>,
}

/// Changes of variables that were stored before a rollback. A variable's random revision stands
/// for it, so the record has neither its name nor its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Reverted {
    /// The revisions of the values that were set.
    pub values: BTreeSet<String>,
    /// The revisions of the values that were removed.
    pub removals: BTreeSet<String>,
}

impl Reverted {
    fn is_empty(&self) -> bool {
        self.values.is_empty() && self.removals.is_empty()
    }
}

/// The place where an application runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// The engine that keeps the record.
    #[default]
    Engine,
    /// The cluster of which the engine's machine is a node.
    Cluster {
        /// The namespace.
        namespace: String,
    },
    /// Another machine.
    Elsewhere {
        /// Its `ssh://` URL.
        host: String,
    },
}

/// The files, data and domains of an application, with those of inactive profiles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// The project's directory on the client's machine.
    pub directory: PathBuf,
    /// Whether that is another machine than the server, which then lacks [`Self::files`].
    pub is_remote: bool,
    /// The files that were read: compose, included and environment files, secrets and configs.
    pub files: BTreeSet<PathBuf>,
    /// The named volumes.
    pub volumes: BTreeSet<Volume>,
    /// The bind mounts, as paths on the server.
    pub binds: BTreeSet<Bind>,
    /// The domains.
    pub domains: BTreeSet<String>,
    /// The location on the server of each relative writable path. See [`Self::data_paths`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub data: DataPaths,
    /// The files that flags have named, which a deployment without those flags uses again.
    #[serde(skip_serializing_if = "NamedFiles::is_empty")]
    pub named_files: NamedFiles,
}

/// The values of `-f` and `--env-file`, relative to the project's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct NamedFiles {
    /// `-f`
    #[schema(value_type = Vec<String>)]
    pub compose_files: Vec<PathBuf>,
    /// `--env-file`
    #[schema(value_type = Vec<String>)]
    pub env_files: Vec<PathBuf>,
}

impl NamedFiles {
    fn is_empty(&self) -> bool {
        self.compose_files.is_empty() && self.env_files.is_empty()
    }
}

/// A named volume.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Volume {
    /// Its name on the engine.
    pub name: String,
    /// Whether somebody else creates and deletes it.
    pub is_external: bool,
}

/// A bind mount.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Bind {
    /// The path as it was given, with its symbolic links.
    pub source: PathBuf,
    /// The service that mounts it.
    pub service: String,
    /// Whether the service may write to it.
    pub is_writable: bool,
}

/// One entry of an application's history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Release {
    /// Its number, from 1.
    pub number: u64,
    /// The ID that the client gave its request.
    pub request_id: String,
    /// Its author and time.
    pub author: Author,
    /// The command that made it.
    pub origin: Origin,
    /// Its result.
    pub outcome: Outcome,
    /// The cause of a failure, in one line.
    pub cause: String,
    /// Its services, by name.
    pub services: BTreeMap<String, ServiceSummary>,
    /// The volumes that hold its copies of the project's files.
    pub copies: BTreeSet<String>,
    /// Whether the server still has its model, images and files, which a rollback needs.
    pub is_kept: bool,
    /// The backup that was taken before it began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<ReleaseBackup>,
    /// The ID of the checkpoint that was taken before it changed anything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<String>,
    /// The ID of the checkpoint or backup to which it has returned the data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_from: Option<String>,
    /// The commit of its code, if that came from Git.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<Commit>,
    /// The ID of the earlier request whose code it reuses, as after `env set`. Empty if its own
    /// request brought the code.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub deployment_id: String,
    /// Whether it has failed and was left running. Earlier releases may then not fit the data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_stayed: bool,
    /// The fault that it has shown soon after it was found good, in one line.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub late_failure: String,
    /// The request that made it, once a later one has changed nothing. `request_id` and `commit` are
    /// then the later one's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first: Option<FirstRequest>,
}

/// The request that made a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct FirstRequest {
    /// Its ID.
    pub id: String,
    /// Its commit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<Commit>,
}

/// A commit of the project's repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Commit {
    /// Its full ID.
    pub id: String,
    /// The first line of its message.
    pub subject: String,
    /// Its author's name.
    pub author: String,
    /// The ID of the repository's first commit, if that is known.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub root: String,
    /// Whether tracked files of the checkout differed from it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_modified: bool,
}

/// A backup that `up --backup` has taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReleaseBackup {
    /// Its ID in the server's repository.
    pub id: String,
    /// The release that was running, unless the application was down or new.
    pub release: Option<u64>,
}

/// The person who runs a command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Author {
    /// `USER@HOST`, as the client reports it.
    pub name: String,
    /// The command, such as `up`.
    pub command: String,
    /// The time by the server's clock, in RFC 3339.
    pub time: String,
}

/// The way in which a release came about.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// `up`.
    #[default]
    Up,
    /// A rollback to the release with this number.
    Rollback(u64),
    /// The server found the containers: `compose up` or an earlier isopod made them.
    Adopted,
}

/// The result of a release.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It is under way.
    #[default]
    Pending,
    /// Its containers were started, and nobody waited for them.
    Unchecked,
    /// Its services were seen to work.
    Good,
    /// It failed, or was canceled.
    Failed,
}

/// One service of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ServiceSummary {
    /// The image's name.
    pub image: String,
    /// The image's ID.
    pub image_id: String,
    /// The IDs of the images that it mounts, sorted by their names and separated by spaces.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub mounted_image_ids: String,
    /// The hash of the definition, which its containers have as a label.
    pub config_hash: String,
    /// The number of containers.
    pub replicas: u32,
    /// Whether other services wait for it to complete, or it was seen to complete.
    pub is_job: bool,
    /// The terms on which it is judged.
    pub policy: Policy,
    /// The ID of the [`Source`](crate::Source) that defines it, if the server has that.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub source_id: String,
}

impl ServiceSummary {
    /// Reports whether both have the same definition and images.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.config_hash == other.config_hash
            && self.image_id == other.image_id
            && self.mounted_image_ids == other.mounted_image_ids
    }
}

impl Inventory {
    /// Returns the locations of the project's data. For a record that lacks them, those are the
    /// writable bind mounts below the project's directory.
    #[must_use]
    pub fn data_paths(&self) -> DataPaths {
        let mut paths = DataPaths::new();
        for bind in self.binds.iter().filter(|bind| bind.is_writable) {
            // A mount of the whole project is its code, and not its data.
            if let Ok(relative) = bind.source.strip_prefix(&self.directory)
                && relative.is_relative()
                && relative.file_name().is_some()
            {
                paths.insert(relative.to_owned(), bind.source.clone());
            }
        }
        paths.extend(self.data.clone());
        paths
    }
}

impl Application {
    /// Creates the record of an application without releases.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { version: VERSION, name: name.to_owned(), ..Self::default() }
    }

    /// Reports whether it is a server's, so that changes are reviewed. A developer's own project keeps
    /// Compose's behaviour, and a preview is meant to be thrown away.
    #[must_use]
    pub fn is_guarded(&self) -> bool {
        // A record of isopod 0.3 knows only where its last release came from.
        let is_released = self.current_release().is_some_and(|it| it.origin != Origin::Adopted);
        let was_sent = self.was_sent || (self.inventory.is_remote && is_released);
        was_sent && crate::parent_of(&self.name).is_none()
    }

    /// Returns the release with this number.
    #[must_use]
    pub fn release(&self, number: u64) -> Option<&Release> {
        self.releases.iter().find(|release| release.number == number)
    }

    /// Returns the release that the containers have.
    #[must_use]
    pub fn current_release(&self) -> Option<&Release> {
        self.release(self.current?)
    }

    /// Returns the release of a request, if that was found good and nothing has happened since.
    #[must_use]
    pub fn release_to_review(&self, request_id: &str) -> Option<&Release> {
        let last = self.releases.last().filter(|last| self.current == Some(last.number))?;
        let is_good = last.outcome == Outcome::Good && last.late_failure.is_empty();
        (is_good && last.request_id == request_id).then_some(last)
    }
}

impl Release {
    /// Returns the ID of the request that has brought its code.
    #[must_use]
    pub fn deployment(&self) -> &str {
        if self.deployment_id.is_empty() { &self.request_id } else { &self.deployment_id }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pending => "under way",
            Self::Unchecked => "unchecked",
            Self::Good => "good",
            Self::Failed => "failed",
        })
    }
}
