//! `status.conditions`. One type serves all kinds, whose own types differ only in their times.

use serde_json::Value;

use crate::{DecodeError, Json, Time, message, string_enum};

string_enum! {
    /// The subject of a condition.
    pub enum ConditionType {
        AbleToScale = "AbleToScale",
        Approved = "Approved",
        Available = "Available",
        Complete = "Complete",
        ContainersReady = "ContainersReady",
        Denied = "Denied",
        DiskPressure = "DiskPressure",
        DisruptionAllowed = "DisruptionAllowed",
        DisruptionTarget = "DisruptionTarget",
        Established = "Established",
        Failed = "Failed",
        FailureTarget = "FailureTarget",
        FileSystemResizePending = "FileSystemResizePending",
        Initialized = "Initialized",
        MemoryPressure = "MemoryPressure",
        NamespaceContentRemaining = "NamespaceContentRemaining",
        NamespaceDeletionContentFailure = "NamespaceDeletionContentFailure",
        NamespaceDeletionDiscoveryFailure = "NamespaceDeletionDiscoveryFailure",
        NamespaceDeletionGroupVersionParsingFailure = "NamespaceDeletionGroupVersionParsingFailure",
        NamespaceFinalizersRemaining = "NamespaceFinalizersRemaining",
        NetworkUnavailable = "NetworkUnavailable",
        PidPressure = "PIDPressure",
        PodReadyToStartContainers = "PodReadyToStartContainers",
        PodResizeInProgress = "PodResizeInProgress",
        PodResizePending = "PodResizePending",
        PodScheduled = "PodScheduled",
        Progressing = "Progressing",
        Ready = "Ready",
        ReplicaFailure = "ReplicaFailure",
        Resizing = "Resizing",
        ScalingActive = "ScalingActive",
        ScalingLimited = "ScalingLimited",
        SuccessCriteriaMet = "SuccessCriteriaMet",
        Suspended = "Suspended",
    }
}

string_enum! {
    /// Whether a condition holds.
    pub enum ConditionStatus {
        False = "False",
        True = "True",
        Unknown = "Unknown",
    }
}

impl Default for ConditionType {
    fn default() -> Self {
        Self::from("")
    }
}

impl Default for ConditionStatus {
    fn default() -> Self {
        Self::from("")
    }
}

impl From<bool> for ConditionStatus {
    fn from(holds: bool) -> Self {
        if holds { Self::True } else { Self::False }
    }
}

message! {
    /// An entry of `status.conditions`. The server drops the times that a kind does not have.
    pub struct Condition {
        r#type: ConditionType = always("type"),
        status: ConditionStatus = always("status"),
        reason: String = omit_empty("reason"),
        message: String = omit_empty("message"),
        observed_generation: i64 = omit_empty("observedGeneration"),
        last_heartbeat_time: Option<Time> = omit_empty("lastHeartbeatTime"),
        last_probe_time: Option<Time> = omit_empty("lastProbeTime"),
        last_transition_time: Option<Time> = omit_empty("lastTransitionTime"),
        last_update_time: Option<Time> = omit_empty("lastUpdateTime"),
        ..other
    }
}

impl Condition {
    /// Returns a condition without times. `status` may be a `bool`.
    pub fn new(
        r#type: ConditionType,
        status: impl Into<ConditionStatus>,
        reason: &str,
        message: &str,
    ) -> Self {
        Self {
            r#type,
            status: status.into(),
            reason: reason.to_owned(),
            message: message.to_owned(),
            ..Self::default()
        }
    }

    /// Returns whether its status is `True`.
    pub fn is_true(&self) -> bool {
        self.status == ConditionStatus::True
    }
}

/// The conditions of an object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Conditions(pub Vec<Condition>);

impl Conditions {
    /// Returns the condition of a type.
    pub fn get(&self, r#type: ConditionType) -> Option<&Condition> {
        self.0.iter().find(|own| own.r#type == r#type)
    }

    /// Returns whether the condition of a type has the status `True`.
    pub fn is_true(&self, r#type: ConditionType) -> bool {
        self.get(r#type).is_some_and(Condition::is_true)
    }

    /// Adds or replaces a condition. Its transition time becomes `now` only if its status changes.
    pub fn set(&mut self, mut condition: Condition, now: Time) {
        condition.last_transition_time = Some(now);
        let Some(old) = self.0.iter_mut().find(|own| own.r#type == condition.r#type) else {
            return self.0.push(condition);
        };

        if old.status == condition.status {
            condition.last_transition_time = old.last_transition_time;
        }
        condition.other = std::mem::take(&mut old.other);
        *old = condition;
    }

    /// Removes the condition of a type.
    pub fn remove(&mut self, r#type: ConditionType) {
        self.0.retain(|own| own.r#type != r#type);
    }

    /// Returns all conditions.
    pub fn iter(&self) -> std::slice::Iter<'_, Condition> {
        self.0.iter()
    }
}

impl Json for Conditions {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        Vec::from_json(value).map(Self)
    }

    fn to_json(&self) -> Value {
        self.0.to_json()
    }

    fn is_omitted(&self) -> bool {
        self.0.is_empty()
    }
}
