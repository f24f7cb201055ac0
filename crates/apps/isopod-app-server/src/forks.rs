//! The server's rules for forks: the terms of a new one, the changes that one takes, and their end.

use std::sync::Arc;

use anyhow::Result;
use isopod_app::{REHEARSAL_LABEL, fork_name, is_fork};
use isopod_app_api::{Change, Code, CreateFork, Down, Problem, Request};
use isopod_release::forks::{self, ForkRequest, Start};

use crate::changes::check_name;
use crate::checkpoints::{directories, parse_time, submit};
use crate::operations::queue::Queue;

/// The refusal for an application on a cluster.
pub(crate) const NONE_ON_CLUSTER: &str = "an application on a cluster has no checkpoints, so it \
    cannot be forked: `isopod restore --as` copies one from a backup";

const DAY_S: u64 = 24 * 3600;
/// A fork holds data that production may have deleted, and no checkpoint keeps that longer.
const LIFETIME_MAX_S: u64 = 7 * DAY_S;

/// Reads the terms of `fork`.
pub(crate) fn parse(application: &str, terms: &CreateFork) -> Result<ForkRequest, Problem> {
    let invalid = |message: &str| Problem::new(Code::Invalid, message);
    let CreateFork { label, at, checkpoint, lifetime_s, into } = terms.clone();

    if let Some(target) = &into {
        check_name(target)?;
        if target == application || is_fork(target) {
            return Err(invalid("--into takes another application or a preview, and no fork"));
        }
        if label.is_some() || lifetime_s.is_some() {
            return Err(invalid(
                "--into leaves no fork, so it takes neither --label nor --lifetime",
            ));
        }
    }
    if let Some(label) = &label {
        check_name(&fork_name(application, label))?;
        if label.is_empty() || label == REHEARSAL_LABEL {
            return Err(invalid("--label cannot be empty, or `rehearsal`"));
        }
        // The volume `b_c` of the fork `a` would be the volume `c` of the fork `a_b`.
        if label.contains('_') {
            return Err(invalid("--label cannot have an underscore: use a hyphen"));
        }
    }
    let lifetime_s = lifetime_s.unwrap_or(DAY_S);
    if !(1..=LIFETIME_MAX_S).contains(&lifetime_s) {
        return Err(invalid("--lifetime must be between 1s and 168h"));
    }

    let start = match (at, checkpoint) {
        (None, None) => Start::Now,
        (None, Some(id)) => Start::Checkpoint(id),
        (Some(text), None) => Start::Before(parse_time(&text)?),
        (Some(_), Some(_)) => return Err(invalid("--at and --checkpoint are incompatible")),
    };
    Ok(ForkRequest { label, start, lifetime_s, into })
}

/// Fails for a change that could connect a fork to production again. Any new definition would name
/// production's paths and ports, and the fork's images are production's.
pub(crate) fn check_change(Request { application, change, .. }: &Request) -> Result<(), Problem> {
    let is_harmless = matches!(
        change,
        Change::Start(_)
            | Change::Stop(_)
            | Change::Restart(_)
            | Change::Down(Down { images: None, .. })
            | Change::Cancel
    );
    if is_harmless || !is_fork(application) {
        return Ok(());
    }
    let message = format!(
        "{application} is a fork, which can only be stopped, started and removed, without its images"
    );
    Err(Problem::new(Code::Invalid, message))
}

/// Deletes the forks whose time has come.
pub(crate) async fn expire(queue: &Arc<Queue>) -> Result<()> {
    let data_root = queue.machine.data_root.clone();
    let expired = tokio::task::spawn_blocking(move || forks::expired(directories(&data_root)));

    for name in expired.await?? {
        tracing::info!(fork = name, "deleting a fork, for its age or for the disk");
        let down = Down {
            volumes: true,
            remove_orphans: true,
            stop_timeout_s: Some(0),
            ..Down::default()
        };
        submit(queue, &name, Change::Down(down)).await?;
    }
    Ok(())
}
