//! The body of `PUT /v1/operations/ID`. It may hold secrets, so nothing here implements `Debug`.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{Commit, Submission};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::upload::Up;
use crate::{CheckpointId, CreateFork, Fetch, Restore, TakeCheckpoint};

/// A change of one application.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Request {
    /// The application's name.
    pub application: String,
    /// The change.
    pub change: Change,
    /// The places where the server looks for the application.
    #[serde(default)]
    pub scope: Scope,
    /// Whether the server only checks the change, and prints its plan.
    #[serde(default)]
    pub is_dry_run: bool,
    /// The IDs of the losses to which the sender consents.
    #[serde(default)]
    pub accepted_losses: BTreeSet<String>,
    /// Whether the change is dropped if its sender stops reading the events while it waits.
    #[serde(default)]
    pub is_attached: bool,
    /// The sender's name in the history, such as `USER@HOST`. It grants nothing.
    #[serde(default)]
    pub author: String,
    /// The project in the sender's checkout, for `start`, `stop`, `restart` and `down`. Without it
    /// they act on everything that has the application's name.
    #[serde(default)]
    pub checkout: Option<Checkout>,
}

/// The places where the server looks for an application. By default it finds the right one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct Scope {
    /// `true` for only the cluster, and `false` for only the engine.
    pub cluster: Option<bool>,
    /// With `cluster`: the namespace, if that is not the application's name.
    pub namespace: Option<String>,
    /// With `cluster`: the path of another kubeconfig on the server.
    pub kubeconfig: Option<String>,
    /// With `cluster`: a context of the kubeconfig.
    pub context: Option<String>,
    /// `true` to fail unless the application is deployed there.
    pub existing: Option<bool>,
}

/// A project as isopod's own client has loaded it.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Checkout {
    /// The resolved project. Its form is internal.
    #[schema(value_type = Object)]
    pub model: serde_json::Value,
    /// Whether everything with the project's label belongs to it too.
    pub is_by_name: bool,
}

/// A kind of change, with its terms.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Deploys files that were uploaded.
    Up(Box<Up>),
    /// Deploys the newest commit of the linked branch or pull request, or removes a closed one's preview.
    Fetch(Fetch),
    /// Makes a release on the engine, of a project that the client has loaded and built.
    Deploy(Box<Deploy>),
    /// Returns to an earlier release.
    Rollback(Rollback),
    /// Changes stored variables, and releases the running services with them.
    SetVariables(Box<SetVariables>),
    /// Changes the numbers of replicas.
    Scale(Scale),
    /// Starts stopped services.
    Start(Start),
    /// Stops services.
    Stop(Stop),
    /// Restarts services.
    Restart(Restart),
    /// Removes services.
    Down(Down),
    /// Saves the application in the server's backup repository.
    Backup,
    /// Returns to a backup, with its data, its release and its variables.
    Restore(Restore),
    /// Runs a scheduled service now.
    RunJob(RunJob),
    /// Brings back an entry of the trash, and starts its release.
    Undelete(TrashId),
    /// Deletes an entry of the trash for good.
    Erase(TrashId),
    /// Starts a copy from a checkpoint, cut off from the outside. Its name is the output.
    Fork(CreateFork),
    /// Takes a checkpoint of the data.
    TakeCheckpoint(TakeCheckpoint),
    /// Deletes a checkpoint for good.
    EraseCheckpoint(CheckpointId),
    /// Gives releases that have no commit theirs.
    ImportCommits(Vec<ReleaseCommit>),
    /// Makes the release that is under way fail, which undoes it.
    Cancel,
}

/// The commit from which a release was made.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReleaseCommit {
    /// The release's `request_id`. Its number may be given again after `down`.
    pub request_id: String,
    /// The commit.
    pub commit: Commit,
}

/// The terms of `deploy`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Deploy {
    /// The project as isopod's own client has loaded and built it. Its form is internal.
    #[schema(value_type = Object)]
    pub submission: Submission,
}

/// The terms of `rollback`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Rollback {
    /// The release to return to. The default is the last good one before the present one.
    pub to: Option<u64>,
    /// The last release that the sender knows to have ended. The change fails after a later one.
    pub base: Option<u64>,
    /// The services that return, or none for all.
    pub services: Vec<String>,
    /// Whether the data returns too, to the checkpoint or backup from before the last `up`, or from
    /// the end of the release `to`.
    pub data: bool,
    /// With `data`, and in place of `to`: the ID of the checkpoint to return to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<String>,
    /// On a cluster, after a restore of volumes: whether the passwords return too.
    pub passwords: bool,
    /// Whether the services are checked. On a cluster they always are.
    pub wait: bool,
    /// The seconds that the services get to become ready.
    pub wait_timeout_s: Option<u64>,
    /// On the engine: the seconds that a container gets to stop.
    pub stop_timeout_s: Option<i64>,
    /// The values of secrets, for a release that the server has adopted without them.
    pub variables: BTreeMap<String, String>,
}

/// The terms of `set_variables`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SetVariables {
    /// The new values. `null` removes a variable.
    pub values: BTreeMap<String, Option<String>>,
    /// The names that get a random password, unless they have a value.
    pub generate: Vec<String>,
    /// Whether the values belong to the data, so that only a rollback of the data takes them back.
    pub password: bool,
    /// Whether the change fails if it gives a stored password another value.
    pub keep_passwords: bool,
    /// Whether they are for the application's previews.
    pub previews: bool,
    /// Whether they are only stored, for the next deployment.
    pub no_release: bool,
    /// The project in the sender's checkout, after the problem `no_source`. Its form is internal.
    #[schema(value_type = Option<Object>)]
    pub stand_in: Option<Submission>,
}

/// The terms of `scale`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Scale {
    /// The new numbers, by service.
    pub replicas: BTreeMap<String, u32>,
    /// On the engine: whether stopped dependencies stay stopped.
    pub no_deps: bool,
}

/// The terms of `start`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Start {
    /// The services, or none for all.
    pub services: Vec<String>,
    /// Whether the services are awaited. On a cluster they always are.
    pub wait: bool,
    /// The seconds that the services get to become ready.
    pub wait_timeout_s: Option<u64>,
}

/// The terms of `stop`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Stop {
    /// The services, or none for all.
    pub services: Vec<String>,
    /// On the engine: the seconds that a container gets to stop.
    pub stop_timeout_s: Option<i64>,
}

/// The terms of `restart`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Restart {
    /// The services, or none for all.
    pub services: Vec<String>,
    /// Whether the services that depend on these with `restart: true` are left alone.
    pub no_deps: bool,
    /// On the engine: the seconds that a container gets to stop.
    pub stop_timeout_s: Option<i64>,
}

/// The terms of `down`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Down {
    /// The services, or none for all.
    pub services: Vec<String>,
    /// Whether their volumes are deleted. On a cluster that takes no checkout, and a preview or the
    /// scope `cluster`.
    pub volumes: bool,
    /// Whether the containers of services that the checkout lacks are removed too.
    pub remove_orphans: bool,
    /// On the engine: the images that are removed.
    pub images: Option<Images>,
    /// Whether the data is deleted at once, and does not go to the trash.
    pub now: bool,
    /// On the engine: the seconds that a container gets to stop.
    pub stop_timeout_s: Option<i64>,
}

/// The images that `down` removes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Images {
    /// Those that were built, and have no name of their own.
    Local,
    /// Those of all services.
    All,
}

/// The terms of `run_job`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RunJob {
    /// The scheduled service.
    pub service: String,
    /// Whether the operation ends once the run has started.
    pub detach: bool,
}

/// The terms of `undelete` and `erase`.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TrashId {
    /// The entry's ID.
    pub id: String,
}

impl Request {
    /// Returns a request with the default terms.
    #[must_use]
    pub fn new(application: &str, change: Change) -> Self {
        Self {
            application: application.to_owned(),
            change,
            scope: Scope::default(),
            is_dry_run: false,
            accepted_losses: BTreeSet::new(),
            is_attached: false,
            author: String::new(),
            checkout: None,
        }
    }
}

impl Change {
    /// The names of the kinds.
    pub const KINDS: &[&str] = &[
        "up",
        "fetch",
        "deploy",
        "rollback",
        "set_variables",
        "scale",
        "start",
        "stop",
        "restart",
        "down",
        "backup",
        "restore",
        "run_job",
        "undelete",
        "erase",
        "fork",
        "take_checkpoint",
        "erase_checkpoint",
        "import_commits",
        "cancel",
    ];

    /// Returns the command that makes this change, which the history shows.
    #[must_use]
    pub fn command(&self) -> &'static str {
        match self {
            Self::Up(_) | Self::Deploy(_) => "up",
            Self::Fetch(_) => "site git deploy",
            Self::Rollback(Rollback { data: true, .. }) => "rollback --data",
            Self::Rollback(_) | Self::Cancel => "rollback",
            Self::SetVariables(_) => "env",
            Self::Scale(_) => "compose scale",
            Self::Start(_) => "compose start",
            Self::Stop(_) => "compose stop",
            Self::Restart(_) => "compose restart",
            Self::Down(_) => "down",
            Self::Backup => "backup",
            Self::Restore(_) => "restore",
            Self::RunJob(_) => "jobs run",
            Self::Undelete(_) => "trash restore",
            Self::Erase(_) => "trash erase",
            Self::Fork(_) => "fork",
            Self::TakeCheckpoint(_) | Self::EraseCheckpoint(_) => "checkpoints",
            Self::ImportCommits(_) => "dashboard",
        }
    }

    /// Like [`Self::command`], and a promotion or an approval names its source.
    #[must_use]
    pub fn describe(&self) -> String {
        let promotion = if let Self::Up(terms) = self { terms.promotion.as_ref() } else { None };
        match (promotion, self) {
            (Some(from), _) => format!("promote {} release {}", from.application, from.release),
            (_, Self::Fetch(Fetch { approved: Some(commit), .. })) => {
                format!("{} --approve {commit}", self.command())
            }
            _ => self.command().to_owned(),
        }
    }

    /// Returns the services that it names.
    #[must_use]
    pub fn services(&self) -> &[String] {
        match self {
            Self::Rollback(Rollback { services, .. })
            | Self::Start(Start { services, .. })
            | Self::Stop(Stop { services, .. })
            | Self::Restart(Restart { services, .. })
            | Self::Down(Down { services, .. }) => services,
            Self::Up(_)
            | Self::Fetch(_)
            | Self::Deploy(_)
            | Self::SetVariables(_)
            | Self::Scale(_)
            | Self::Backup
            | Self::Restore(_)
            | Self::RunJob(_)
            | Self::Undelete(_)
            | Self::Erase(_)
            | Self::Fork(_)
            | Self::TakeCheckpoint(_)
            | Self::EraseCheckpoint(_)
            | Self::ImportCommits(_)
            | Self::Cancel => &[],
        }
    }

    /// Reports whether it makes a release. The application's record then has the operation's ID, so
    /// the request can be repeated even after a reboot.
    #[must_use]
    pub fn is_release(&self) -> bool {
        matches!(
            self,
            Self::Up(_)
                | Self::Fetch(_)
                | Self::Deploy(_)
                | Self::Rollback(_)
                | Self::SetVariables(_)
                | Self::Scale(_)
        )
    }
}

/// Reports whether a text can be the name of a stored variable.
#[must_use]
pub fn is_variable_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}
