//! `/etc/isopod/host.yaml`: automatic updates, reboots and health checks.

use std::time::Duration;

use anyhow::{Context, Result};
use isopod_fleet::Window;
use serde::{Deserialize, Deserializer};

pub(crate) const SETTINGS: &str = "/etc/isopod/host.yaml";

#[derive(Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Settings {
    /// The reference that releases are published under. Without one, nothing updates by itself.
    pub(crate) image: Option<String>,
    /// Allows a registry without verified TLS. Signatures are checked all the same.
    pub(crate) insecure_registry: bool,
    #[serde(deserialize_with = "duration")]
    pub(crate) interval: Duration,
    /// False stages updates and leaves the reboot to the operator.
    pub(crate) reboot: bool,
    pub(crate) windows: Vec<Window>,
    pub(crate) fleet_lock: Option<String>,
    pub(crate) group: String,
    /// The time for which a new release must stay healthy.
    #[serde(deserialize_with = "duration")]
    pub(crate) healthy_for: Duration,
    #[serde(deserialize_with = "duration")]
    pub(crate) health_timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            image: None,
            insecure_registry: false,
            interval: Duration::from_secs(3600),
            reboot: true,
            windows: Vec::new(),
            fleet_lock: None,
            group: "default".into(),
            healthy_for: Duration::from_secs(30),
            health_timeout: Duration::from_secs(600),
        }
    }
}

impl Settings {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let settings: Option<Self> = isopod_yaml::from_str(text).context(SETTINGS)?;
        Ok(settings.unwrap_or_default())
    }
}

fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    isopod_base::units::parse_duration(&String::deserialize(deserializer)?)
        .map_err(serde::de::Error::custom)
}
