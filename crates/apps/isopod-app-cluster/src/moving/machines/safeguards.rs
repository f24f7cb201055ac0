//! The backups and alerts of a machine, which follow its application to a machine without any.
//!
//! The site's crate lies above this one, so the program supplies the way to its record.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use anyhow::{Result, anyhow, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A site's settings, each in the form of its record. They hold secrets.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Safeguards {
    /// The repository, schedule and retention of its backups.
    pub backups: Option<Value>,
    /// The receivers of its alerts, by name.
    pub alerts: BTreeMap<String, Value>,
    /// The receivers of its pings, by name. One machine's pings would hide the silence of another,
    /// so these pass over only once the move stands.
    pub heartbeats: BTreeMap<String, Value>,
}

/// The way to this machine's site. Each function blocks, and can be repeated.
pub struct SiteAccess {
    /// Returns its settings.
    pub read: fn() -> Result<Safeguards>,
    /// Tests and adds settings. Returns the cause for each that it could not add.
    pub add: fn(Safeguards) -> Vec<String>,
    /// Removes a receiver, if that exists.
    pub remove: fn(&str) -> Result<()>,
}

static SITE: OnceLock<SiteAccess> = OnceLock::new();

/// Lets the moves of this process reach the site. A program without that part has no settings.
pub fn set_site_access(access: SiteAccess) {
    SITE.get_or_init(|| access);
}

impl Safeguards {
    pub(super) fn of_this_machine() -> Result<Self> {
        SITE.get().map_or(Ok(Self::default()), |site| outside_runtime(site.read))
    }

    /// Drops each kind of setting of which the target has its own.
    pub(super) fn keep_missing(&mut self, target: &Self) {
        self.backups.take_if(|_| target.backups.is_some());
        self.alerts.retain(|_, _| target.alerts.is_empty());
        self.heartbeats.retain(|_, _| target.heartbeats.is_empty());
    }

    /// Returns the rows of the plan.
    pub(super) fn rows(&self) -> impl Iterator<Item = String> {
        let backups = self.backups.iter().map(|_| "copy\tbackups\tto the same repository".into());
        let alerts = self.alerts.keys().map(|name| format!("copy\talerts\tto {name}"));
        let pings = self.heartbeats.keys().map(|name| format!("move\theartbeat\tto {name}"));
        backups.chain(alerts).chain(pings)
    }

    /// Gives them to this machine. Returns the cause for each that it could not add.
    pub(super) fn add_here(self) -> Result<Vec<String>> {
        let Some(site) = SITE.get() else {
            ensure!(self.rows().next().is_none(), "this isopod has no backups and alerts");
            return Ok(Vec::new());
        };
        outside_runtime(|| Ok((site.add)(self)))
    }
}

/// Ends this machine's pings to a receiver.
pub(super) fn remove_heartbeat(name: &str) -> Result<()> {
    SITE.get().map_or(Ok(()), |site| outside_runtime(|| (site.remove)(name)))
}

/// Runs work that starts a runtime of its own.
fn outside_runtime<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let outcome = std::thread::scope(|scope| scope.spawn(work).join());
    outcome.map_err(|_| anyhow!("the access to the site's settings has crashed"))?
}
