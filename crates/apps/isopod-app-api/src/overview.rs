//! The details of one application, which cost more than its health.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::timeline::FailedRequests;

/// An application's data, and its last failed requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppOverview {
    /// The places where it keeps data.
    pub volumes: Vec<VolumeSummary>,
    /// The last ten kinds of the past day, the newest first.
    pub failed_requests: Vec<FailedRequests>,
    /// A sentence for each thing that the answer lacks.
    pub gaps: Vec<String>,
}

/// A place where an application keeps data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct VolumeSummary {
    /// Its name, or its path.
    pub name: String,
    /// Its kind.
    pub kind: VolumeKind,
    /// Its size at the last measurement of the past day.
    pub size_bytes: Option<u64>,
}

/// The kind of a [`VolumeSummary`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum VolumeKind {
    /// A volume of the engine, or a claim on the cluster.
    Volume,
    /// A claim that has a copy on a second node.
    Replicated,
    /// A path of the host that a service writes to.
    Path,
}

/// A problem that `isopod explain` finds in a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Finding {
    /// The object that has it, such as `container/shop-web-1`.
    pub object: String,
    /// The fault.
    pub problem: String,
    /// The next step.
    pub advice: String,
    /// The last lines of the log, where they may show the cause.
    pub log: Vec<String>,
}

/// The container or pod of a stream.
#[derive(Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct InstanceQuery {
    /// The service. Its first instance that runs is chosen.
    pub service: Option<String>,
    /// In place of `service`: the name of an instance.
    pub instance: Option<String>,
}
