//! The server's verdict on an application's health, which is that of `isopod status`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The health of one application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AppHealth {
    /// The application's name.
    pub name: String,
    /// The verdict.
    pub state: HealthState,
    /// Everything that needs attention.
    pub faults: Vec<HealthFault>,
}

/// The verdict of an [`AppHealth`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HealthState {
    /// It runs, and has no fault.
    Healthy,
    /// It has a fault, and serves all the same.
    Degraded,
    /// It has a fault, and a domain is down or no service works.
    Failing,
    /// Nothing runs, and nothing has failed.
    Stopped,
    /// A release is under way.
    Releasing,
    /// It cannot be examined.
    #[serde(other)]
    Unknown,
}

/// A fault of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealthFault {
    /// The service, unless it concerns the whole application.
    pub service: Option<String>,
    /// The fault, for people.
    pub text: String,
}
