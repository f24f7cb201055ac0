//! Stops the singletons of a node whose agent is stopped or hangs.
//!
//! Pods outlive their agent, and to the cluster such a node looks cut off. So the agent notes each
//! renewal in a file below `/run`, and the process that outlives it watches that file.

use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{PATIENCE, PATIENCE_AT_START, POLL_INTERVAL, stop_sandboxes};
use crate::Options;
use crate::runtime::Runtime;

const VERSION: u32 = 1;
/// An agent that runs has begun by then. With the poll and the grace period, 5 s are spare.
const STOP_AFTER_S: u64 = PATIENCE.as_secs() + 3;

/// The file's content.
#[derive(Serialize, Deserialize)]
struct Record {
    version: u32,
    runtime_endpoint: PathBuf,
    /// The machine's uptime at the last renewal. The only node has none, since no pod can leave it.
    renewed_s: Option<u64>,
}

/// The agent's side of the file.
pub(super) struct Handover<'a> {
    options: &'a Options,
    published: Option<Instant>,
}

/// Stops the node's singletons whenever the file shows that its Lease is long overdue.
pub async fn watch_singletons(file: PathBuf) -> Infallible {
    // The file may be from before a downgrade, and the new agent starts beside this process.
    sleep(PATIENCE_AT_START).await;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(record) = Record::read(&file).filter(Record::is_overdue) else { continue };

        let runtime = Runtime::connect(&record.runtime_endpoint).await;
        // The runtime may have taken long to answer.
        let is_overdue = |_: &str| Record::read(&file).is_some_and(|it| it.is_overdue());
        match stop_sandboxes(&runtime, is_overdue).await {
            Ok(()) => sleep(PATIENCE_AT_START).await,
            Err(error) => tracing::warn!("cannot stop the pods that must not run twice: {error}"),
        }
    }
}

impl Record {
    /// Returns nothing until an agent of this release has renewed its Lease.
    fn read(file: &Path) -> Option<Self> {
        let record: Self = serde_json::from_slice(&std::fs::read(file).ok()?).ok()?;
        (record.version == VERSION).then_some(record)
    }

    fn write(&self, file: &Path) -> io::Result<()> {
        file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        isopod_base::files::replace_volatile(file, &serde_json::to_vec(self)?, 0o600)
            .map_err(io::Error::other)
    }

    fn is_overdue(&self) -> bool {
        self.renewed_s.is_some_and(|renewed_s| uptime_s().saturating_sub(renewed_s) > STOP_AFTER_S)
    }
}

impl<'a> Handover<'a> {
    pub(super) fn new(options: &'a Options) -> Self {
        // No renewal has this time, so the first state is published whatever it is.
        Self { options, published: Some(Instant::now()) }
    }

    /// Reports whether the agent before this one was on the cluster's only node.
    pub(super) fn was_alone(&self) -> bool {
        let record = self.options.renewal_file.as_deref().and_then(Record::read);
        record.is_some_and(|it| it.renewed_s.is_none())
    }

    /// Returns the patience that the agent before this one has not used up.
    pub(super) fn patience_left(&self) -> Duration {
        let record = self.options.renewal_file.as_deref().and_then(Record::read);
        let Some(renewed_s) = record.and_then(|it| it.renewed_s) else { return Duration::ZERO };
        PATIENCE.saturating_sub(Duration::from_secs(uptime_s().saturating_sub(renewed_s)))
    }

    /// Notes the last renewal, or with `None` that the node is alone.
    pub(super) fn publish(&mut self, renewed: Option<Instant>) {
        let Some(file) = &self.options.renewal_file else { return };
        if self.published == renewed {
            return;
        }

        let record = Record {
            version: VERSION,
            runtime_endpoint: self.options.runtime_endpoint.clone(),
            renewed_s: renewed.map(|time| uptime_s().saturating_sub(time.elapsed().as_secs())),
        };
        self.published = renewed;
        if let Err(error) = record.write(file) {
            tracing::warn!("singletons would outlive this agent: {}", crate::describe(&error));
            // The old record would have them killed on a healthy node.
            std::fs::remove_file(file).ok();
        }
    }
}

/// Unlike an [`Instant`], it means the same to another process.
fn uptime_s() -> u64 {
    clock_gettime(ClockId::Boottime).tv_sec.unsigned_abs()
}
