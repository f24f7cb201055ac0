//! The actions within each phase of a transfer. It does no IO.
//!
//! The *source* is the node that has the volumes, and the *target* the server that gets them. The
//! target drives. While it is down, every other server stands in for it.
//!
//! The fence is the PersistentVolume. No pod can begin to use a claim whose volume object is
//! missing, and the object that comes back names one node only.

use crate::{Kind, Phase};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeState {
    Ready,
    Down,
    Deleted,
}

/// The object of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binding {
    /// It is from before this transfer.
    Old,
    Absent,
    /// This transfer has created it.
    New,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Target,
}

/// The cluster as a driver has seen it. The volumes must be read before the pods, and the phase must
/// have held throughout.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub(super) kind: Kind,
    pub(super) phase: Phase,
    pub(super) is_target: bool,
    pub(super) target: NodeState,
    pub(super) source: NodeState,
    pub(super) source_is_member: bool,
    pub(super) bindings: Vec<Binding>,
    /// Whether the source has pods that mount the volumes. All pods of a lost source count.
    pub(super) has_pods: bool,
}

/// The next thing that a driver does. A number is the index of a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    Advance,
    Abort(Abort),
    Prepare,
    Copy,
    Finish,
    Discard,
    /// Deletes the object that was observed, and no later one of its name.
    Detach(usize),
    Attach(usize, Side),
    EvictPods,
    RemoveMember,
    DeleteNode,
    /// Deletes the pods without waiting for their node.
    DeletePods,
}

/// A reason to give up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Abort {
    TargetIsDown,
    SourceIsDown,
    SourceIsBack,
}

impl Action {
    /// Reports whether its success ends the phase.
    pub(super) fn completes_phase(self) -> bool {
        matches!(self, Self::Advance | Self::Prepare | Self::Copy | Self::Finish | Self::Discard)
    }
}

/// Returns a driver's next action.
pub(super) fn next(seen: &Observation) -> Action {
    if seen.phase.is_final() || !seen.is_target && seen.target == NodeState::Ready {
        return Action::Wait;
    }
    if let Some(reason) = reason_to_abort(seen) {
        return Action::Abort(reason);
    }

    let first = |binding| seen.bindings.iter().position(|it| *it == binding);
    // An old object is replaced even on the way back, since a slow driver may yet delete it.
    let attach = |side| {
        let detach = first(Binding::Old).map(Action::Detach);
        let attach = first(Binding::Absent).map(|index| Action::Attach(index, side));
        attach.or(detach).unwrap_or(Action::Advance)
    };

    match (seen.phase, seen.kind) {
        (Phase::Preparing, _) => Action::Prepare,
        (Phase::Copying, _) => Action::Copy,
        (Phase::Detaching, _) => first(Binding::Old).map_or(Action::Advance, Action::Detach),
        (Phase::Stopping, Kind::Drain) if seen.has_pods => Action::EvictPods,
        (Phase::Stopping, Kind::Drain) => Action::Advance,
        (Phase::Stopping, Kind::Replace) => fence(seen),
        (Phase::Finishing, _) => Action::Finish,
        (Phase::Attaching, _) => attach(Side::Target),
        (Phase::Returning, _) => attach(Side::Source),
        (Phase::Discarding, _) if seen.is_target => Action::Discard,
        (Phase::Discarding, _) => Action::Advance,
        // The other phases are final, or belong to the move of an application.
        _ => Action::Wait,
    }
}

fn reason_to_abort(seen: &Observation) -> Option<Abort> {
    seen.phase.after_failure(seen.kind)?;
    match (seen.kind, seen.source) {
        _ if !seen.is_target => Some(Abort::TargetIsDown),
        (Kind::Drain, NodeState::Down | NodeState::Deleted) => Some(Abort::SourceIsDown),
        (Kind::Replace, NodeState::Ready) => Some(Abort::SourceIsBack),
        _ => None,
    }
}

/// Takes a lost node out of the cluster, so that it learns its fate if it returns.
fn fence(seen: &Observation) -> Action {
    if seen.source_is_member {
        Action::RemoveMember
    } else if seen.source != NodeState::Deleted {
        Action::DeleteNode
    } else if seen.has_pods {
        Action::DeletePods
    } else {
        Action::Advance
    }
}
