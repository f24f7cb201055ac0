//! The settings of a machine that protect its applications, and that a move leaves behind.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

/// The settings of a machine's backups, whether a person or the site has written them.
const BACKUP_SETTINGS: &str = "/etc/isopod/backup.yaml";
const SITE_RECORD: &str = "/etc/isopod/site.json";

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Safeguard {
    Backups,
    Alerts,
}

/// A part of the site's record.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SiteRecord {
    channels: BTreeMap<String, IgnoredAny>,
}

impl Safeguard {
    pub(super) fn of_this_machine() -> Result<BTreeSet<Self>> {
        let context = || format!("cannot read {SITE_RECORD}");
        let site: SiteRecord = match std::fs::read(SITE_RECORD) {
            Err(error) if error.kind() == ErrorKind::NotFound => SiteRecord::default(),
            bytes => serde_json::from_slice(&bytes.with_context(context)?).with_context(context)?,
        };

        let backups = Path::new(BACKUP_SETTINGS).try_exists()?.then_some(Self::Backups);
        let alerts = (!site.channels.is_empty()).then_some(Self::Alerts);
        Ok(backups.into_iter().chain(alerts).collect())
    }

    /// Returns its name, and the command that sets it up.
    pub(super) fn describe(&self) -> (&'static str, &'static str) {
        match self {
            Self::Backups => ("backups", "isopod site backups set"),
            Self::Alerts => ("alerts", "isopod site alerts add"),
        }
    }
}
