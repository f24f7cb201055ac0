//! The controller's decisions. None of them lets a copy write, so no data is lost if the
//! controller is wrong about a node.

use std::time::Duration;

use crate::{Handover, Member, Roles, State};

/// The time for which a standby may stay away or unfit. A reboot should not cost a full copy.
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
    /// Whether the primary reports that its copy cannot serve, as on a disk that hangs.
    pub is_primary_failing: bool,
    /// The standby's node.
    pub standby: Health,
    /// Whether the standby reports the same, or has lately lost its role for that.
    pub is_standby_failing: bool,
    /// A third node that could hold a copy.
    pub spare: Option<&'a str>,
    /// Whether that node could run the pods too.
    pub is_spare_fit: bool,
    /// Whether the volumes have pods, and all of them run undisturbed on the primary.
    pub are_pods_settled: bool,
    /// The time for which this standby has been out of touch, or if it is current, unfit for the pods.
    pub degraded_for: Duration,
}

/// Returns the roles as they should be.
pub fn supervise(roles: &Roles, survey: &Survey<'_>) -> Roles {
    // A higher epoch could hide from an absent member that the record is older than its copy.
    if !roles.unconfirmed.is_empty() {
        return roles.clone();
    }

    let mut next = roles.in_next_epoch();
    let spare = survey.spare.map(|node| Member { node: node.to_owned(), seat: next.epoch });
    let has_primary =
        survey.is_primary_sound && matches!(survey.primary, Health::Open | Health::Cordoned);
    let is_overdue = survey.standby == Health::Removed || survey.degraded_for >= REPLACE_AFTER;

    match (roles.state, spare) {
        (State::Current, spare) => {
            // The change leaves one copy for a while, so it must end with a standby that is fit.
            let is_unfit = survey.standby == Health::Cordoned && is_overdue;
            let successor = spare.filter(|_| has_primary && is_unfit && survey.is_spare_fit);
            let successor = successor.map(|member| member.node);
            Roles { handover: handover(roles, survey), successor, ..roles.clone() }
        }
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
    // The standby has the same blocks, so a damaged file system would go back and forth.
    let needs_rescue = survey.is_primary_failing && !survey.is_standby_failing;
    match (survey.primary, survey.standby) {
        (Health::Down | Health::Removed, Health::Open) => Some(Handover::Forced),
        // A planned handover would wait for an unmount that never ends. After a drain the standby is
        // cordoned, and that must not keep the application down.
        (_, Health::Open | Health::Cordoned) if needs_rescue => Some(Handover::Forced),
        (Health::Cordoned, Health::Open) if is_draining => Some(Handover::Planned),
        _ => None,
    }
}
