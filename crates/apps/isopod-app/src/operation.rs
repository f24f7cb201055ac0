//! The inputs of a release, and the engine's protocol for the commands that still change containers
//! themselves: the body of `POST /isopod/apps/NAME`, and the lines of its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::fork::Rehearsal;
use crate::record::{Author, Commit, Inventory, Place};
use crate::source::Source;
use crate::variables::VariableChanges;

/// The header without which the engine takes a [`Request`] for one of isopod 0.3, and refuses it.
pub const PROTOCOL_HEADER: &str = "isopod-protocol";
/// The version of this module's messages.
pub const PROTOCOL: &str = "4";
/// The directory of the site's operations, in the applications' run-time directory.
pub const OPERATIONS_DIRECTORY: &str = "operations";
/// The socket of the site's server, in the same directory.
pub const SITE_SOCKET: &str = "site.sock";
/// Its socket for the requests that the proxy passes on, each of which needs a token.
pub const PUBLIC_SOCKET: &str = "public.sock";
/// The directory of the audit log, in the data root.
pub const AUDIT_DIRECTORY: &str = "access/audit";
/// The file with the applications' repositories on Git hosts, in the data root.
pub const GIT_LINKS_FILE: &str = "access/git.json";
/// The people and their credentials, below the data root.
pub const ACCOUNTS_FILE: &str = "access/accounts.json";
/// The file that names the domain of the site's API, in the proxy's directory of the data root.
pub const SITE_DOMAIN_FILE: &str = "site.json";
/// The service of that domain among the proxy's routes. No project can have its owner's name.
pub const SITE_SERVICE: &str = "@site/api";
/// The directory of the data root with the journals of unfinished restores.
pub const RESTORES_DIRECTORY: &str = "backup/restores";

/// The times after its commit at which a server looks at a good release again.
pub const REVIEW_TIMES: [Duration; 3] =
    [Duration::from_secs(15), Duration::from_secs(60), Duration::from_secs(300)];

/// An operation with its sender.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The sender. The server fills in the time.
    pub author: Author,
    /// The operation.
    pub operation: Operation,
}

/// An operation on an application. Those that change containers or the history wait for its lock.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Operation {
    /// Answers with the sources of the kept releases by ID, as JSON.
    ReadSources,
    /// Checks that a release still works, and records a late failure. Only the server sends this.
    Review {
        /// The ID of the release's request.
        request_id: String,
        /// The time since its commit.
        elapsed: Duration,
    },
    /// Holds the lock for as long as the client keeps the answer open.
    Lock,
    /// Brings the record up to date with containers that the client has changed itself.
    Record(Option<Box<Submission>>),
    /// Records the place. It does not wait for the lock, which its caller may hold.
    SetPlace(Place),
    /// Finishes a release that was interrupted, and then any move to another machine.
    Recover,
}

/// A project as a client has read it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Submission {
    /// The resolved project, as `isopod-compose-executor` writes it. It holds secrets.
    pub model: serde_json::Value,
    /// Everything that it uses.
    pub inventory: Inventory,
    /// The bind mounts' sources that are regular files on the client's machine.
    pub bound_files: BTreeSet<PathBuf>,
    /// The flags of `up`.
    pub options: Options,
    /// The files that it was loaded from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<Source>,
    /// The commit that has those files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<Commit>,
    /// The short IDs of that commit and its recent ancestors. It is empty if they are not known.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<String>,
    /// The sources of writable bind mounts whose files are in the client's commit, and were not sent.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unsent: BTreeSet<PathBuf>,
    /// Whether it comes from another machine, or was pushed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_sent: bool,
}

/// The request of `env set` or `env unset`.
#[derive(Clone, Debug, Default)]
pub struct VariableUpdate {
    /// The changes.
    pub changes: VariableChanges,
    /// `--no-release`
    pub is_deferred: bool,
    /// Whether a limited key asks, which must not gain privileges through a variable.
    pub is_limited: bool,
    /// `--generate`: a value that is stored already stays.
    pub keeps_values: bool,
    /// Whether another value for a stored password is refused.
    pub keeps_passwords: bool,
    /// The project as the client has it, for a release that has no source. The server uses it only
    /// if it gives exactly the services that run.
    pub stand_in: Option<Submission>,
}

impl VariableUpdate {
    /// Reports whether the running services get the changes at once.
    #[must_use]
    pub fn is_released(&self) -> bool {
        !self.is_deferred && !self.changes.is_for_previews
    }
}

/// The flags of `up` and `rollback`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Options {
    /// The selected services, or none for all.
    pub services: Vec<String>,
    /// `--scale`
    pub scale: BTreeMap<String, u32>,
    /// `--force-recreate`
    pub force_recreate: bool,
    /// `--always-recreate-deps`
    pub recreate_dependencies: bool,
    /// `--no-recreate`
    pub no_recreate: bool,
    /// `--no-deps`
    pub no_deps: bool,
    /// `--remove-orphans`
    pub remove_orphans: bool,
    /// `--renew-anon-volumes`
    pub renew_volumes: bool,
    /// The volumes whose data the user has agreed to lose, because their definitions have changed.
    pub recreate_volumes: BTreeSet<String>,
    /// `--wait`
    pub wait: bool,
    /// `--wait-timeout`
    pub wait_timeout_s: Option<u64>,
    /// `--timeout`
    pub stop_timeout_s: Option<i64>,
    /// `up --backup`
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backup: bool,
    /// The wish to run it on a fork first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rehearsal: Option<Rehearsal>,
    /// The ID of the backup to which `rollback --data` returns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<String>,
}

/// One line of the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Message {
    /// Somebody else holds the lock.
    Waiting(Author),
    /// [`Operation::Lock`] has the lock.
    Locked,
    /// Text for standard error, with its line feed.
    Progress(String),
    /// A problem that does not stop the operation.
    Warning(String),
    /// Text for standard output.
    Output(String),
    /// The last line of an operation that has succeeded.
    Done,
    /// The last line of an operation that has failed, with the cause.
    Failed(String),
}
