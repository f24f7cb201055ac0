//! The ends of backups, from the file in which `isopod backup` records its last runs.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind};
use isopod_base::times::Timestamp;
use isopod_timeline::{Batch, SITE};
use serde::Deserialize;

/// The runs that were noted.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Watch {
    last_success: Option<Run>,
    last_failure: Option<Run>,
}

#[derive(PartialEq, Deserialize)]
struct Run {
    time: Timestamp,
}

impl Watch {
    /// Adds an event for each run that has ended since the last look.
    pub(super) fn look(&mut self, data_root: &Path, batch: &mut Batch) -> Result<()> {
        let path = data_root.join("backup/status.json");
        let present = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            json => json.and_then(|json| Ok(serde_json::from_slice::<Self>(&json)?)),
        };
        let present = present.with_context(|| format!("cannot read {}", path.display()))?;

        // The cause of a failure may name other applications, and viewers read this.
        for (old, new, is_problem, text) in [
            (&self.last_success, &present.last_success, false, "the server was backed up"),
            (&self.last_failure, &present.last_failure, true, "the server's backup failed"),
        ] {
            let Some(run) = new.as_ref().filter(|_| new != old) else { continue };
            let event = TimelineEvent {
                time_s: run.time.seconds(),
                kind: TimelineEventKind::Backup,
                text: text.to_owned(),
                is_problem,
                is_site_wide: true,
                ..TimelineEvent::default()
            };
            batch.push_event(SITE, event);
        }
        *self = present;
        Ok(())
    }
}
