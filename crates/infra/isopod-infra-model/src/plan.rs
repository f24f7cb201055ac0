//! A plan: plain data that can be shown, saved and applied.

use std::collections::BTreeMap;

use isopod_infra_values::{Name, Path, Value};
use serde::{Deserialize, Serialize};

use crate::{Address, ImportKey, Mode, ObjectId, ProviderAddress, State, Target};

/// The goal of a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlanMode {
    /// Make the objects match the configuration.
    #[default]
    Normal,
    /// Destroy all objects.
    Destroy,
    /// Make the state match the objects.
    RefreshOnly,
}

/// The choices of the command line.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PlanOptions {
    /// The goal.
    pub mode: PlanMode,
    /// Trust the state instead of reading each object.
    pub skip_refresh: bool,
    /// Plan only these and their dependencies.
    pub targets: Vec<Target>,
    /// Plan all but these and their dependents.
    pub excludes: Vec<Target>,
    /// Replace these instances even if nothing changed.
    pub replace: Vec<Address>,
    /// The values of the root module's variables.
    pub variables: BTreeMap<Name, Value>,
    /// The time of planning, in RFC 3339.
    pub timestamp: String,
}

/// The changes that bring the objects in line with a configuration.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    /// The choices that it was made with.
    pub options: PlanOptions,
    /// The state after moves, imports and refresh, to which the changes apply.
    pub prior_state: State,
    /// A change, possibly without effect, for each object, sorted by address.
    pub changes: Vec<Change>,
    /// The changes that were made outside this program.
    pub drift: Vec<Change>,
    /// The changes to the root module's outputs.
    pub outputs: BTreeMap<Name, OutputChange>,
    /// The resources and modules that can be planned only after this plan is applied.
    pub deferred: Vec<Target>,
    /// The results of conditions and checks.
    pub checks: Vec<CheckResult>,
    /// The attributes that changing resources and outputs refer to; drift in others is not shown.
    pub relevant: Vec<(Address, Path)>,
    /// Planning failed, so the plan is incomplete.
    pub errored: bool,
}

/// The operation on an object or output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the variants are the actions of OpenTofu's plan format")]
pub enum Action {
    NoOp,
    Create,
    Read,
    Update,
    DeleteThenCreate,
    CreateThenDelete,
    Delete,
    Forget,
    ForgetThenCreate,
}

/// The cause of an action that the difference alone does not explain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(
    missing_docs,
    reason = "the variants are the `action_reason` values of OpenTofu's plan format"
)]
pub enum Reason {
    ReplaceBecauseTainted,
    ReplaceByRequest,
    ReplaceByTriggers,
    ReplaceBecauseCannotUpdate,
    DeleteBecauseNoResourceConfig,
    DeleteBecauseWrongRepetition,
    DeleteBecauseCountIndex,
    DeleteBecauseEachKey,
    DeleteBecauseEnabledFalse,
    DeleteBecauseNoModule,
    DeleteBecauseNoMoveTarget,
    ReadBecauseConfigUnknown,
    ReadBecauseDependencyPending,
    ReadBecauseCheckNested,
    ForgotBecauseLifecycleDestroyInConfig,
    ForgotBecauseLifecycleDestroyInState,
}

/// The change to one object.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Change {
    /// The object.
    pub id: ObjectId,
    /// Its address before a move.
    pub previous_address: Option<Address>,
    /// The provider configuration that makes the change.
    pub provider: ProviderAddress,
    /// The operation.
    pub action: Action,
    /// Its cause.
    pub reason: Option<Reason>,
    /// The attributes before.
    pub before: Value,
    /// The attributes after.
    pub after: Value,
    /// The attributes that force a replacement.
    pub replace_paths: Vec<Path>,
    /// The name by which the object is imported.
    #[serde(rename = "import_id")]
    pub import: Option<ImportKey>,
    /// The provider's private data for a deletion.
    pub private: Vec<u8>,
}

/// The change to one output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OutputChange {
    /// The operation.
    pub action: Action,
    /// The value before, marked if it is sensitive.
    pub before: Value,
    /// The value after, marked if it is sensitive.
    pub after: Value,
}

/// The outcome of a condition. A later variant outweighs an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "the variants are the statuses of the state file")]
pub enum CheckStatus {
    Pass,
    Unknown,
    Fail,
    Error,
}

/// The outcome of all conditions of one block, in the form of the state file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckResult {
    /// `resource`, `output`, `check` or `var`.
    pub object_kind: String,
    /// The address of the block.
    pub config_addr: String,
    /// The worst status of its instances.
    pub status: CheckStatus,
    /// The instances.
    pub objects: Option<Vec<CheckedObject>>,
}

/// The outcome of the conditions of one instance.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckedObject {
    /// The address of the instance.
    pub object_addr: String,
    /// The worst status of its conditions.
    pub status: CheckStatus,
    /// The messages of the conditions that failed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failure_messages: Vec<String>,
}

impl Action {
    /// Tells whether the object is destroyed and another created.
    pub fn is_replace(self) -> bool {
        matches!(self, Self::DeleteThenCreate | Self::CreateThenDelete)
    }

    /// Tells whether a new object is created, whatever becomes of an old one.
    pub fn creates(self) -> bool {
        self.is_replace() || matches!(self, Self::Create | Self::ForgetThenCreate)
    }

    /// Tells whether an object leaves the state without being destroyed.
    pub fn forgets(self) -> bool {
        matches!(self, Self::Forget | Self::ForgetThenCreate)
    }
}

impl Change {
    /// Returns a change without cause, move or import.
    pub fn new(
        id: ObjectId,
        provider: ProviderAddress,
        action: Action,
        before: Value,
        after: Value,
    ) -> Self {
        Self {
            id,
            previous_address: None,
            provider,
            action,
            reason: None,
            before,
            after,
            replace_paths: Vec::new(),
            import: None,
            private: Vec::new(),
        }
    }

    /// Tells whether applying the change does anything that a user should know of.
    pub fn is_visible(&self) -> bool {
        let dropped_data =
            self.id.address.resource.mode == Mode::Data && self.action == Action::Delete;
        !dropped_data
            && (self.action != Action::NoOp
                || self.previous_address.is_some()
                || self.import.is_some())
    }
}

impl Plan {
    /// Tells whether applying the plan would change anything.
    pub fn has_changes(&self) -> bool {
        self.changes.iter().any(Change::is_visible)
            || self.outputs.values().any(|output| output.action != Action::NoOp)
            || (self.options.mode == PlanMode::RefreshOnly && !self.drift.is_empty())
    }
}
