//! The images of a release, and their way into another application.

use std::collections::BTreeMap;

use isopod_app::Release;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The images that an application runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImageList {
    /// Their release. It is `null` if the application is down or unknown.
    pub release: Option<Release>,
    /// Those that this server has, by service.
    pub images: BTreeMap<String, Image>,
}

/// The image of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Image {
    /// The name by which the service has got it.
    pub name: String,
    /// Its ID.
    pub id: String,
    /// The digests of its layers, the lowest first.
    #[serde(default)]
    pub layers: Vec<String>,
    /// The digest of the service's build arguments and target. A viewer does not get it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<String>,
}

/// The release whose images another application takes. They must be on that one's server.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Promotion {
    /// The application, which the history names.
    pub application: String,
    /// The release's number.
    pub release: u64,
    /// Its images, by service.
    pub images: BTreeMap<String, Image>,
}
