//! The course of an update or rollback: its start, its failure action and its completion.

use std::collections::BTreeSet;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_kube_schema::Object;
use serde_json::json;

use crate::service::{duration, roll_back};
use crate::{Observed, Record, Task, labels};

/// The state of a service's update.
#[derive(Debug, Default)]
pub struct Rollout {
    /// The service's new record, if its status or spec must change.
    pub record: Option<Record>,
    /// The number of slots whose new task has failed without stopping the update.
    pub tolerated: usize,
    /// The time after which the monitoring of the last task ends.
    pub wake: Option<Duration>,
}

/// Decides how a service's update goes on.
pub fn advance(observed: &Observed<'_>, now: Timestamp) -> Rollout {
    let (service, revision) = (observed.service, observed.service.revision());
    let has_old_pods = observed
        .pods
        .iter()
        .any(|pod| !observed.is_archived(pod) && pod.label(labels::REVISION) != Some(&revision));
    let mut record = service.0.clone();
    let is_rollback = match service.update_state() {
        "" if has_old_pods && !service.mode().is_job() => {
            record.document["UpdateStatus"] = json!({
                "State": "updating", "StartedAt": now.rfc3339_nanos(), "Message": "update in progress",
            });
            return Rollout { record: Some(record), ..Rollout::default() };
        }
        "updating" => false,
        "rollback_started" => true,
        _ => return Rollout::default(),
    };
    let (prefix, word) = if is_rollback { ("rollback_", "rollback") } else { ("", "update") };
    let policy = service.update_policy();
    let monitor = duration(&policy["Monitor"]);
    let began =
        Timestamp::parse(record.document["UpdateStatus"]["StartedAt"].text()).unwrap_or(now);
    let current = || observed.tasks().filter(|task| task.revision == revision);
    let ended = || current().filter(|task| task.created >= began && task.is_over());
    let is_early = |task: &&Task| {
        task.started.zip(task.ended).is_none_or(|(start, end)| start.elapsed_at(end) <= monitor)
    };
    let failed = BTreeSet::from_iter(ended().filter(is_early).map(|task| &task.slot));
    let allowed =
        policy["MaxFailureRatio"].as_f64().unwrap_or(0.0) * observed.desired_count() as f64;
    let culprit = ended().filter(is_early).max_by_key(|task| task.ended);
    if let Some(task) = culprit.filter(|_| failed.len() as f64 > allowed)
        && policy["FailureAction"] != "continue"
    {
        let cause = format!("due to failure or early termination of task {}", task.id);
        let reason = format!("update rolled back {cause}");
        if !is_rollback
            && policy["FailureAction"] == "rollback"
            && roll_back(&mut record, &reason, now).is_ok()
        {
            record.document.as_object_mut().map(|fields| fields.remove("PreviousSpec"));
        } else {
            record.document["UpdateStatus"]["State"] = format!("{prefix}paused").into();
            record.document["UpdateStatus"]["Message"] = format!("{word} paused {cause}").into();
        }
        return Rollout { record: Some(record), ..Rollout::default() };
    }

    let running =
        || current().filter(|task| task.state() == "running" && task.desired == "running");
    let up = BTreeSet::from_iter(running().map(|task| &task.slot));
    let down =
        BTreeSet::from_iter(ended().map(|task| &task.slot).filter(|slot| !up.contains(slot)));
    let mut rollout = Rollout { tolerated: down.len(), ..Rollout::default() };
    if has_old_pods || up.len() + down.len() < observed.desired_count() && !service.mode().is_job()
    {
        return rollout;
    }
    let youngest =
        running().filter_map(|task| task.started).map(|start| start.elapsed_at(now)).min();
    rollout.wake = youngest.and_then(|age| monitor.checked_sub(age));
    if rollout.wake.is_none() {
        let status = &mut record.document["UpdateStatus"];
        status["State"] = format!("{prefix}completed").into();
        status["Message"] = format!("{word} completed").into();
        status["CompletedAt"] = now.rfc3339_nanos().into();
        rollout.record = Some(record);
    }
    rollout
}
