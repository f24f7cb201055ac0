//! The answers of the routes that change nothing. They are the same for the engine and the cluster.

use std::collections::BTreeSet;

use isopod_app::{
    Application, Author, Commit, Fork, NamedFiles, Outcome, Place, Release, parent_of,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Role;

/// The server, as it is for the caller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Info {
    /// The version of isopod.
    pub version: String,
    /// The kinds of change that it makes.
    pub changes: Vec<String>,
    /// The caller's rights.
    pub role: Role,
    /// The name under which the caller's changes are recorded, unless it is on the engine's socket.
    #[serde(default)]
    pub name: Option<String>,
    /// The person who calls.
    #[serde(default)]
    pub person: Option<String>,
    /// Its limits.
    pub limits: Limits,
}

/// The limits past which a server refuses a request, or cuts what it keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Limits {
    /// The size of a request.
    pub request_bytes: usize,
    /// The unfinished operations of one application.
    pub queued_per_application: usize,
    /// The unfinished operations of all applications.
    pub queued: usize,
    /// The size of one operation's events.
    pub event_bytes: usize,
    /// The finished operations that are kept.
    pub finished: usize,
}

/// The applications of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppList {
    /// They are sorted by name, each followed by its previews.
    pub applications: Vec<AppSummary>,
    /// The reason for each record that cannot be read. Unless this is empty, the list is incomplete.
    pub problems: Vec<String>,
}

/// An application in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppSummary {
    /// Its name.
    pub name: String,
    /// The application of which it is a preview or a fork.
    pub preview_of: Option<String>,
    /// The instant of its data and its expiry, if it is a fork.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork: Option<Fork>,
    /// The place where it runs.
    pub place: Place,
    /// The release that runs. The other fields describe it.
    pub release: Option<u64>,
    /// Its result.
    pub outcome: Option<Outcome>,
    /// The fault that it has shown soon after it was found good.
    pub late_failure: Option<String>,
    /// Its time, in RFC 3339.
    pub created: Option<String>,
    /// The commit of its code.
    pub commit: Option<Commit>,
}

/// An application with its history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct App {
    /// Its name.
    pub name: String,
    /// The place where it runs.
    pub place: Place,
    /// The number of the release that runs. It is `null` while the application is down.
    pub current: Option<u64>,
    /// Its releases, the oldest first.
    pub releases: Vec<Release>,
    /// The numbers of those to which a rollback can return.
    #[serde(default)]
    pub kept: BTreeSet<u64>,
    /// The files that the last deployment has named. The next one names them again.
    #[serde(default)]
    pub named_files: NamedFiles,
    /// Its domains.
    #[serde(default)]
    pub domains: BTreeSet<String>,
    /// Whether the server has no backups, or only old ones.
    #[serde(default)]
    pub lacks_backups: bool,
}

/// A stored variable, without its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VariableSummary {
    /// Its name.
    pub name: String,
    /// The time of its last change, in RFC 3339.
    pub changed: String,
    /// Whether it belongs to the data, so that only a rollback of the data takes it back.
    pub is_password: bool,
}

/// The end of what a release has printed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Output {
    /// The text.
    pub text: String,
}

/// The project of an application's present release, or while it is down that of its last one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppSource {
    /// Its directory, as its sender knows it. It is `null` if the server lacks the files.
    pub checkout: Option<String>,
    /// Its compose files, in the order of their merging.
    pub files: Vec<ComposeFile>,
}

/// A compose file, before interpolation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ComposeFile {
    /// Its path, from the project's directory.
    pub path: String,
    /// Its text.
    pub text: String,
}

/// The trash of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrashList {
    /// The entries, the oldest first.
    pub entries: Vec<TrashEntry>,
    /// The reason for each entry that cannot be read.
    pub problems: Vec<String>,
}

/// The data and the record that one command has deleted or replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TrashEntry {
    /// Its ID.
    pub id: String,
    /// The application's name.
    pub application: String,
    /// The namespace that holds it, on a cluster. Any user of that namespace can write an entry.
    pub namespace: Option<String>,
    /// The command.
    pub author: Author,
    /// The time at which it is erased, unless the disk needs the space earlier, in RFC 3339.
    pub expires: String,
    /// The volumes and paths that it holds.
    pub data: Vec<String>,
}

impl App {
    /// Returns the number of the last release that has ended, or 0.
    #[must_use]
    pub fn base(&self) -> u64 {
        let ended = self.releases.iter().rfind(|release| release.outcome != Outcome::Pending);
        ended.map_or(0, |release| release.number)
    }
}

/// The history alone, for the functions that reason about one.
impl From<App> for Application {
    fn from(App { name, place, current, releases, .. }: App) -> Self {
        Self { place, current, releases, ..Self::new(&name) }
    }
}

impl From<&Application> for AppSummary {
    fn from(application: &Application) -> Self {
        let has_left = matches!(application.place, Place::Elsewhere { .. });
        let current = if has_left { None } else { application.current_release() };
        Self {
            name: application.name.clone(),
            preview_of: parent_of(&application.name).map(str::to_owned),
            fork: application.fork.clone(),
            place: application.place.clone(),
            release: current.map(|release| release.number),
            outcome: current.map(|release| release.outcome),
            late_failure: current.map(|it| it.late_failure.clone()).filter(|it| !it.is_empty()),
            created: current.map(|release| release.author.time.clone()),
            commit: current.and_then(|release| release.commit.clone()),
        }
    }
}
