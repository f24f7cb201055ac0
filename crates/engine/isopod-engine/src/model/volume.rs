//! Volumes.

use isopod_base::times::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A request to create a volume.
#[derive(Clone, Debug, Default)]
pub struct CreateVolume {
    /// Name; empty lets the engine choose.
    pub name: String,
    /// Driver; empty means `local`, others are plugins.
    pub driver: String,
    /// Options: `type`, `device`, `o` as for mount(8).
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
}

/// A volume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Volume {
    /// Name.
    pub name: String,
    /// Driver: `local`, or the name of a plugin.
    pub driver: String,
    /// Its directory on the host; empty for a plugin's that is not mounted.
    pub mountpoint: PathBuf,
    /// The creation time.
    #[serde(with = "super::container::nanos")]
    pub created: Option<Timestamp>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Options.
    pub options: BTreeMap<String, String>,
    /// Whether the engine chose the name.
    pub anonymous: bool,
    /// `local`, or `global` for those that are the same on other machines.
    #[serde(default = "local")]
    pub scope: String,
    /// Further status from the plugin.
    #[serde(skip)]
    pub status: BTreeMap<String, serde_json::Value>,
}

fn local() -> String {
    "local".to_owned()
}

/// A volume with its use.
#[derive(Clone, Debug, PartialEq)]
pub struct VolumeUsage {
    /// The volume.
    pub volume: Volume,
    /// Bytes.
    pub size_bytes: u64,
    /// The number of containers that reference it.
    pub references: usize,
}
