//! The journal of the release that is under way.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The state of the release that is under way, which is the last entry of the history.
///
/// After a failure, the transaction brings back its fallback release. That step is called the return.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The step to do next.
    pub phase: Phase,
    /// The release to return to after a failure.
    pub fallback: Option<u64>,
    /// The number of times that the phase has begun.
    pub attempts: u32,
    /// The services as they were before. A transaction that an earlier isopod has begun lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Baseline>,
    /// The services that the return leaves alone.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub spared: BTreeSet<String>,
    /// The way back to the fallback. A transaction that an earlier isopod has begun lacks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub return_plan: Option<Plan>,
    /// The checkpoint whose data must be restored before the first phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_return: Option<DataReturn>,
}

/// The return of an application's data to a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataReturn {
    /// The checkpoint's ID.
    pub checkpoint: String,
    /// Whether the user has agreed to lose the present data if it cannot be set aside.
    pub may_discard: bool,
    /// Whether the present data may have been replaced in part.
    pub has_begun: bool,
}

/// The services that a runtime brings to a release. It leaves all others as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The services whose instances are removed before any other change.
    pub removed: BTreeSet<String>,
    /// The services that get the release's definitions.
    pub services: BTreeMap<String, ServicePlan>,
}

/// One service of a [`Plan`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePlan {
    /// The change to its instances.
    pub action: Action,
    /// The number of its instances.
    pub replicas: u32,
}

/// The change to a service's instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// They get the definition, and run.
    Run,
    /// They have the definition, and go on running. Only a dependency's change may restart them.
    Keep,
    /// They get the definition, and stay stopped.
    Redefine,
    /// None is touched, and only the record has the definition.
    Record,
}

impl Plan {
    /// Returns the services that have one of these actions, with their numbers of replicas.
    #[must_use]
    pub fn with(&self, actions: &[Action]) -> BTreeMap<String, u32> {
        let chosen = self.services.iter().filter(|(_, it)| actions.contains(&it.action));
        chosen.map(|(name, it)| (name.clone(), it.replicas)).collect()
    }

    /// Returns the number of replicas of each service.
    #[must_use]
    pub fn replicas(&self) -> BTreeMap<String, u32> {
        self.services.iter().map(|(name, it)| (name.clone(), it.replicas)).collect()
    }
}

/// A step of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Runs the jobs, and replaces the containers.
    #[default]
    Apply,
    /// Checks that the services stay up and their domains answer.
    Verify,
    /// Returns to the fallback, and verifies that.
    Revert,
}

/// The state in which a release has found the application, and the terms of its verdict.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Baseline {
    /// The services of the new release.
    pub services: BTreeMap<String, ServiceBaseline>,
    /// `--wait-timeout`
    pub timeout_s: Option<u64>,
}

/// One service at the beginning of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceBaseline {
    /// Its part in the verdict.
    pub scrutiny: Scrutiny,
    /// Whether the release gives it another definition or image, or adds it.
    pub is_changed: bool,
    /// Whether its containers could write to data that outlives them.
    pub writes_data: bool,
    /// Whether its containers had ended by themselves with 0, as those of a job do.
    pub has_completed: bool,
    /// The [run](crate::verdict::Instance::run) of each of its containers, by container ID. A
    /// container with another run was started during the release.
    pub runs: BTreeMap<String, String>,
}

/// The part that a service has in the verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scrutiny {
    /// It must work, or the release returns.
    #[default]
    Required,
    /// It was broken before. It must work, but a return would not repair it.
    Attempted,
    /// It was broken before, and the release is about other services. It only gets a warning.
    Excused,
    /// It does not run, and the release does not start it.
    Ignored,
}
