//! The sender of a request, and its rights.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The header in which a relay states a [`Caller`], as JSON.
///
/// Whoever reaches the engine's socket has root's rights, and is an admin. A relay that acts for
/// somebody else, as a limited key's forced command does, narrows those. The header can grant nothing.
pub const CALLER_HEADER: &str = "isopod-caller";

/// The sender of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Caller {
    /// Its rights.
    pub role: Role,
    /// Whether the relay has checked the project in the request against a deployer's limits.
    #[serde(default)]
    pub is_confined: bool,
    /// The name that the relay knows it by, which the history shows before the one that it claims.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The rights of a caller. An application's name covers its previews.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Role {
    /// Reads these applications, but nothing that may hold a secret.
    Viewer(Vec<String>),
    /// Also releases them, but cannot remove them or touch their data.
    Deployer(Vec<String>),
    /// Does everything.
    #[default]
    Admin,
}
