//! The server's work for checkpoints: it takes the hourly ones, thins all, and frees a short disk.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use isopod_app::CheckpointReason;
use isopod_app_api::{Caller, Change, Code, Problem, Request, Scope, TakeCheckpoint};
use isopod_base::times::Timestamp;
use isopod_base::units::parse_duration;
use isopod_checkpoint::Checkpoints;
use isopod_release::{Action, Directories, checkpoints, wal};

use crate::operations::Stored;
use crate::operations::queue::Queue;

/// The refusal for an application on a cluster.
pub const NONE_ON_CLUSTER: &str = "an application on a cluster has no checkpoints: `up --backup` saves its data for `rollback --data`";

const INTERVAL: Duration = Duration::from_secs(60);
/// A fork must give way before it fills the disk.
const FORK_INTERVAL: Duration = Duration::from_secs(10);
/// A killed worker's successor ends its pause at once. This is for one that has no successor.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// PostgreSQL overwrites a record only after a whole checkpoint of its own, which mostly takes minutes.
const WAL_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the terms of `take_checkpoint`.
pub(crate) fn parse(TakeCheckpoint { hourly, at }: &TakeCheckpoint) -> Result<Action, Problem> {
    match (hourly, at) {
        (false, None) => Ok(Action::TakeCheckpoint(CheckpointReason::Manual)),
        (true, None) => Ok(Action::TakeCheckpoint(CheckpointReason::Hourly)),
        (false, Some(text)) => parse_time(text).map(Action::ReplayTo),
        (true, Some(_)) => Err(Problem::new(Code::Invalid, "`hourly` and `at` are incompatible")),
    }
}

/// Reads the value of `--at`.
pub(crate) fn parse_time(text: &str) -> Result<Timestamp, Problem> {
    if let Ok(age) = parse_duration(text) {
        let age_ns = i128::try_from(age.as_nanos()).unwrap_or(i128::MAX);
        return Ok(Timestamp::from_nanos(Timestamp::now().nanos().saturating_sub(age_ns).max(0)));
    }
    let advice = "--at takes a time such as 2027-01-05T03:00:00Z, or an age such as 3h";
    Timestamp::parse(text).map_err(|_| Problem::new(Code::Invalid, advice))
}

/// Does the work in time, for as long as the server runs.
pub(crate) async fn attend(queue: Arc<Queue>) -> Infallible {
    let data_root = &queue.machine.data_root;
    let mut attempts = BTreeMap::new();
    tokio::select! {
        never = repeat(INTERVAL, "take the hourly checkpoints", async || take_due(&queue, &mut attempts).await) => never,
        never = repeat(INTERVAL, "thin the checkpoints", async || thin(data_root).await) => never,
        never = repeat(WAL_INTERVAL, "copy the write-ahead logs", async || Ok(wal::collect(directories(data_root)).await?)) => never,
        never = repeat(crate::git::POLL_INTERVAL, "look at the Git hosts", async || crate::git::poll(&queue).await) => never,
        never = repeat(FORK_INTERVAL, "delete a fork", async || crate::forks::expire(&queue).await) => never,
        never = repeat(PAUSE_CHECK_INTERVAL, "end a pause", async || Ok(checkpoints::end_abandoned_pauses(directories(data_root)).await?)) => never,
    }
}

/// Erases checkpoints while the disk is short. Call it before the trash gives way, which has the only
/// copy of its data.
pub(crate) fn give_way(data_root: &Path) -> Result<()> {
    Ok(Checkpoints::of(data_root).give_way()?)
}

/// A lasting failure is logged once.
pub(crate) async fn repeat(
    interval: Duration,
    action: &str,
    mut work: impl AsyncFnMut() -> Result<()>,
) -> Infallible {
    let mut has_failed = false;
    loop {
        let result = work().await;
        if let Err(error) = &result
            && !has_failed
        {
            tracing::warn!("cannot {action}: {error:#}");
        }
        has_failed = result.is_err();
        tokio::time::sleep(interval).await;
    }
}

async fn thin(data_root: &Path) -> Result<()> {
    let checkpoints = Checkpoints::of(data_root);
    Ok(tokio::task::spawn_blocking(move || checkpoints.tidy()).await??)
}

/// Takes them one after another, so that they do not compete for the disk.
async fn take_due(queue: &Arc<Queue>, attempts: &mut BTreeMap<String, Timestamp>) -> Result<()> {
    let (data_root, known) = (queue.machine.data_root.clone(), attempts.clone());
    let due =
        tokio::task::spawn_blocking(move || checkpoints::due(directories(&data_root), &known));

    for name in due.await?? {
        attempts.insert(name.clone(), Timestamp::now());
        submit(queue, &name, Change::TakeCheckpoint(TakeCheckpoint { hourly: true, at: None }))
            .await?;
    }
    Ok(())
}

/// Makes a change in the server's own name, and waits for its end.
pub(crate) async fn submit(queue: &Arc<Queue>, name: &str, change: Change) -> Result<()> {
    // Only a deployment follows its application onto the cluster.
    let is_fetch = matches!(change, Change::Fetch(_));
    let request = Request {
        scope: Scope { cluster: (!is_fetch).then_some(false), ..Scope::default() },
        author: "the server".to_owned(),
        ..Request::new(name, change)
    };

    let stored = Stored::at(&queue.root, &isopod_base::id::full())?;
    let body = serde_json::to_vec(&request)?;
    if let Some(header) = queue.accept(&stored, &request, &body, Caller::default())? {
        Arc::clone(queue).attend(stored, header).await;
    }
    Ok(())
}

pub(crate) fn directories(data_root: &Path) -> Directories<'_> {
    Directories { data_root, run_directory: ".".as_ref() }
}
