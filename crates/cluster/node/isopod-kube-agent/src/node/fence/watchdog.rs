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
/// The pause after the singletons have been stopped, since the file then stays overdue.
const RECHECK_PAUSE: Duration = Duration::from_secs(10);
/// The age of the last renewal at which the watchdog acts. A working agent has begun to stop the
/// singletons by then. After the poll and the grace period, 5 s of the controllers' 45 s are left.
const STOP_AFTER_S: u64 = PATIENCE.as_secs() + 3;

/// The file's content.
#[derive(Serialize, Deserialize)]
struct Record {
    version: u32,
    runtime_endpoint: PathBuf,
    /// The machine's uptime at the last renewal. It is `None` on a cluster's only node, whose pods
    /// cannot start elsewhere.
    renewed_s: Option<u64>,
}

/// The state of the node that the agent notes in the file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    /// The cluster has no other node.
    Alone,
    /// The time of the Lease's last renewal.
    Renewed(Instant),
}

/// The agent's side of the file.
pub(super) struct Handover<'a> {
    options: &'a Options,
    published: Option<Standing>,
}

/// Stops the node's singletons whenever the file shows that its Lease is long overdue.
pub async fn watch_singletons(file: PathBuf) -> Infallible {
    // The file may be stale, as after a downgrade. The agent that starts beside this process gets
    // time to replace it.
    sleep(PATIENCE_AT_START).await;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(record) = Record::read(&file).filter(Record::is_overdue) else { continue };

        let runtime = Runtime::connect(&record.runtime_endpoint).await;
        // The runtime may take long to answer, so the file is read again for each sandbox.
        let is_overdue = |_: &str| Record::read(&file).is_some_and(|it| it.is_overdue());
        match stop_sandboxes(&runtime, is_overdue).await {
            Ok(()) => sleep(RECHECK_PAUSE).await,
            Err(error) => tracing::warn!("cannot stop the pods that must not run twice: {error}"),
        }
    }
}

impl Record {
    /// Returns `None` until an agent of this release has renewed its Lease.
    ///
    /// An unreadable file gives `None` too: it is no evidence of an overdue Lease, and the agent
    /// replaces it at each renewal. The file is polled each second, so that is logged at `debug`.
    fn read(file: &Path) -> Option<Self> {
        match Self::try_read(file) {
            Ok(record) => (record.version == VERSION).then_some(record),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                tracing::debug!(file = %file.display(), %error, "cannot read the last renewal");
                None
            }
        }
    }

    fn try_read(file: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&std::fs::read(file)?)?)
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
        Self { options, published: None }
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

    /// Writes the file if the standing has changed. After a failure, the next change tries again.
    pub(super) fn publish(&mut self, standing: Standing) {
        let Some(file) = &self.options.renewal_file else { return };
        if self.published == Some(standing) {
            return;
        }

        let renewed_s = match standing {
            Standing::Alone => None,
            Standing::Renewed(time) => Some(uptime_s().saturating_sub(time.elapsed().as_secs())),
        };
        let record = Record {
            version: VERSION,
            runtime_endpoint: self.options.runtime_endpoint.clone(),
            renewed_s,
        };
        self.published = Some(standing);
        if let Err(error) = record.write(file) {
            tracing::warn!("singletons would outlive this agent: {}", crate::describe(&error));
            // The old record would have them killed on a healthy node.
            crate::log_leftover(file, std::fs::remove_file(file));
        }
    }
}

/// Returns the machine's uptime, which unlike an [`Instant`] can be passed to another process.
fn uptime_s() -> u64 {
    clock_gettime(ClockId::Boottime).tv_sec.unsigned_abs()
}
