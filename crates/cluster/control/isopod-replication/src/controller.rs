//! The controller's decisions. None of them lets a copy write, so no data is lost if the
//! controller is wrong about a node.

use std::time::Duration;

use crate::{Handover, Member, Roles, State};

/// The time for which a standby may stay away. A reboot should not cost a full copy.
pub const REPLACE_AFTER: Duration = Duration::from_secs(600);
/// The same for a member of a blank resource, whose replacement costs nothing.
const REPLACE_BLANK_AFTER: Duration = Duration::from_secs(90);

/// A node as the cluster sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// It takes pods.
    Open,
    /// It runs, but takes no new pods.
    Cordoned,
    /// It does not answer.
    Down,
    /// Its Node was deleted.
    Removed,
}

/// The controller's knowledge of a resource's surroundings.
#[derive(Clone, Copy, Debug)]
pub struct Survey<'a> {
    /// The primary's node.
    pub primary: Health,
    /// Whether the primary reports a complete copy, and no problem.
    pub is_primary_sound: bool,
    /// The standby's node.
    pub standby: Health,
    /// A third node that could hold a copy.
    pub spare: Option<&'a str>,
    /// Whether the volumes have pods, and all of them run undisturbed on the primary.
    pub are_pods_settled: bool,
    /// The time for which this standby has been neither current nor catching up.
    pub degraded_for: Duration,
}

/// Returns the roles as they should be.
pub fn supervise(roles: &Roles, survey: &Survey<'_>) -> Roles {
    let mut next = roles.in_next_epoch();
    let spare = survey.spare.map(|node| Member { node: node.to_owned(), seat: next.epoch });
    let has_primary =
        survey.is_primary_sound && matches!(survey.primary, Health::Open | Health::Cordoned);
    let is_overdue = survey.standby == Health::Removed || survey.degraded_for >= REPLACE_AFTER;

    match (roles.state, spare) {
        (State::Current, _) => Roles { handover: handover(roles, survey), ..roles.clone() },
        // Without its primary, the stale copy is the one that a person could still promote.
        (State::Stale, Some(standby)) if has_primary && is_overdue => Roles { standby, ..next },
        // Either member may be at fault, so they take turns to leave.
        (State::Blank, Some(spare)) if survey.degraded_for >= REPLACE_BLANK_AFTER => {
            next.primary = std::mem::replace(&mut next.standby, spare);
            next
        }
        _ => roles.clone(),
    }
}

/// Returns the reason why a current standby should take over, if there is one.
fn handover(roles: &Roles, survey: &Survey<'_>) -> Option<Handover> {
    // A cordon alone restarts nothing, as in Kubernetes. The first eviction moves all pods.
    let is_draining = !survey.are_pods_settled || roles.handover == Some(Handover::Planned);
    match (survey.primary, survey.standby) {
        (Health::Down | Health::Removed, Health::Open) => Some(Handover::Forced),
        (Health::Cordoned, Health::Open) if is_draining => Some(Handover::Planned),
        _ => None,
    }
}
