//! The use of a pod's volumes.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_kube_client::Key;
use isopod_kube_pods::api_time;
use isopod_kube_volumes::csi::messages::{UNIT_BYTES, UNIT_INODES};
use isopod_kube_volumes::csi::{Record, Rpc};
use isopod_kube_volumes::{Usage, disk_usage, is_mount_point};
use serde::Serialize;
use tokio::time::{Instant, timeout};
use tracing::Instrument;

use crate::agent::Agent;
use crate::node::FileSystem;
use crate::worker::Worker;

/// The wait for one measurement. A slower one goes on, and serves the next request.
const PATIENCE: Duration = Duration::from_secs(5);

/// The Summary API's `FsStats`. An absent number is unknown.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FsStats {
    pub(super) time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) available_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) capacity_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) used_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) inodes_free: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) inodes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) inodes_used: Option<u64>,
}

impl FsStats {
    /// Describes the whole file system at a path.
    pub(super) fn of_file_system(path: &Path) -> Option<Self> {
        let disk = FileSystem::at(path)?;
        Some(Self {
            time: api_time(Timestamp::now()),
            available_bytes: Some(disk.available_bytes),
            capacity_bytes: Some(disk.capacity_bytes),
            used_bytes: Some(disk.used_bytes),
            inodes_free: Some(disk.inodes_free),
            inodes: Some(disk.inodes),
            inodes_used: Some(disk.inodes.saturating_sub(disk.inodes_free)),
        })
    }

    /// Describes a part of this file system.
    pub(super) fn with_usage(&self, usage: Usage) -> Self {
        Self { used_bytes: Some(usage.bytes), inodes_used: Some(usage.inodes), ..self.clone() }
    }
}

/// The way to measure a volume.
pub(crate) enum Gauge {
    /// A directory, whose files are counted unless it is a file system of its own.
    Path(PathBuf),
    /// A CSI volume, which its driver measures.
    Csi(Record),
}

/// One volume of a pod, with its last measurement.
pub(crate) struct Meter {
    /// The claim behind the volume, if it has one.
    pub(super) claim: Option<Key>,
    gauge: Gauge,
    last: Mutex<Option<(Instant, FsStats)>>,
    /// Keeps a server that hangs from taking a thread at each request.
    is_measuring: AtomicBool,
}

/// Adds a volume to its pod's statistics.
pub(crate) fn measure_volume(worker: &Worker, name: &str, claim: Option<Key>, gauge: Gauge) {
    let meter =
        Meter { claim, gauge, last: Mutex::default(), is_measuring: AtomicBool::new(false) };
    lock(&worker.meters).entry(name.to_owned()).or_insert_with(|| Arc::new(meter));
}

/// The use of one volume.
pub(super) struct Reading {
    pub(super) name: String,
    pub(super) claim: Option<Key>,
    pub(super) stats: FsStats,
}

/// Returns the use of the volumes that `select` chooses, measured within `max_age`.
pub(super) async fn read(
    worker: &Worker,
    max_age: Duration,
    select: fn(&Meter) -> bool,
) -> Vec<Reading> {
    let meters = lock(&worker.meters).clone();
    let readings =
        meters.into_iter().filter(|(_, meter)| select(meter)).map(|(name, meter)| async move {
            let stats = meter.read(worker, max_age).await?;
            Some(Reading { name, claim: meter.claim.clone(), stats })
        });
    join_all(readings).await.into_iter().flatten().collect()
}

impl Meter {
    async fn read(self: &Arc<Self>, worker: &Worker, max_age: Duration) -> Option<FsStats> {
        let is_fresh = lock(&self.last).as_ref().is_some_and(|(time, _)| time.elapsed() < max_age);
        if !is_fresh && !self.is_measuring.swap(true, Ordering::AcqRel) {
            let meter = Arc::clone(self);
            let agent = Arc::clone(&worker.agent);
            let measurement = async move {
                let stats = meter.gauge.measure(&agent).await;
                *lock(&meter.last) = stats.map(|stats| (Instant::now(), stats));
                meter.is_measuring.store(false, Ordering::Release);
            };
            // A slow measurement goes on, and serves a later request.
            timeout(PATIENCE, tokio::spawn(measurement.instrument(worker.span.clone()))).await.ok();
        }
        lock(&self.last).as_ref().map(|(_, stats)| stats.clone())
    }
}

impl Gauge {
    async fn measure(&self, agent: &Agent) -> Option<FsStats> {
        match self {
            Self::Path(path) => {
                let path = path.clone();
                tokio::task::spawn_blocking(move || measure_path(&path)).await.ok()?
            }
            Self::Csi(record) => ask_driver(agent, record).await,
        }
    }
}

fn measure_path(path: &Path) -> Option<FsStats> {
    let whole = FsStats::of_file_system(path)?;
    Some(if is_mount_point(path) { whole } else { whole.with_usage(disk_usage(path)) })
}

async fn ask_driver(agent: &Agent, record: &Record) -> Option<FsStats> {
    let plugin = agent.drivers.get(&record.driver_name).ok()?;
    if !plugin.has(Rpc::GetVolumeStats).await.ok()? {
        return None;
    }
    let answer = plugin.volume_stats(&record.volume_handle, &record.target()).await;
    let answer =
        answer.inspect_err(|error| tracing::debug!(%error, "NodeGetVolumeStats failed")).ok()?;

    let bytes = answer.usage.iter().find(|usage| usage.unit == UNIT_BYTES);
    let inodes = answer.usage.iter().find(|usage| usage.unit == UNIT_INODES);
    let count = |number: i64| u64::try_from(number).ok();
    Some(FsStats {
        time: api_time(Timestamp::now()),
        available_bytes: bytes.and_then(|it| count(it.available)),
        capacity_bytes: bytes.and_then(|it| count(it.total)),
        used_bytes: bytes.and_then(|it| count(it.used)),
        inodes_free: inodes.and_then(|it| count(it.available)),
        inodes: inodes.and_then(|it| count(it.total)),
        inodes_used: inodes.and_then(|it| count(it.used)),
    })
}
