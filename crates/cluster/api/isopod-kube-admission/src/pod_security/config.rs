//! The plugin's configuration: the levels of namespaces without labels, and exemptions.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{LATEST, Level, Standard, parse_level, parse_version};

/// A `PodSecurityConfiguration`. The default enforces nothing and exempts nobody.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "Document")]
pub struct PodSecurityConfig {
    pub(super) enforce: Standard,
    pub(super) audit: Standard,
    pub(super) warn: Standard,
    pub(super) exemptions: Exemptions,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Exemptions {
    pub(super) usernames: Vec<String>,
    pub(super) namespaces: Vec<String>,
    pub(super) runtime_classes: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Document {
    #[serde(rename = "apiVersion")]
    _api_version: IgnoredAny,
    kind: String,
    defaults: Defaults,
    exemptions: Exemptions,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
struct Defaults {
    enforce: String,
    enforce_version: String,
    audit: String,
    audit_version: String,
    warn: String,
    warn_version: String,
}

impl PodSecurityConfig {
    pub(crate) const PERMISSIVE: Self = {
        let privileged = Standard { level: Level::Privileged, minor: LATEST };
        let exemptions = Exemptions {
            usernames: Vec::new(),
            namespaces: Vec::new(),
            runtime_classes: Vec::new(),
        };
        Self { enforce: privileged, audit: privileged, warn: privileged, exemptions }
    };
}

impl Default for PodSecurityConfig {
    fn default() -> Self {
        Self::PERMISSIVE
    }
}

#[derive(Debug, thiserror::Error)]
enum InvalidConfig {
    #[error("kind is {0:?}; expected PodSecurityConfiguration")]
    Kind(String),
    #[error("defaults.{0} must be privileged, baseline or restricted")]
    Level(&'static str),
    #[error("defaults.{0}-version must be latest or v1.x")]
    Version(&'static str),
}

impl TryFrom<Document> for PodSecurityConfig {
    type Error = InvalidConfig;

    fn try_from(document: Document) -> Result<Self, InvalidConfig> {
        let Document { kind, defaults, exemptions, .. } = document;
        if kind != "PodSecurityConfiguration" {
            return Err(InvalidConfig::Kind(kind));
        }
        Ok(Self {
            enforce: standard("enforce", &defaults.enforce, &defaults.enforce_version)?,
            audit: standard("audit", &defaults.audit, &defaults.audit_version)?,
            warn: standard("warn", &defaults.warn, &defaults.warn_version)?,
            exemptions,
        })
    }
}

fn standard(mode: &'static str, level: &str, version: &str) -> Result<Standard, InvalidConfig> {
    let level = if level.is_empty() { Some(Level::Privileged) } else { parse_level(level) };
    let minor = if version.is_empty() { Some(LATEST) } else { parse_version(version) };
    Ok(Standard {
        level: level.ok_or(InvalidConfig::Level(mode))?,
        minor: minor.ok_or(InvalidConfig::Version(mode))?,
    })
}
