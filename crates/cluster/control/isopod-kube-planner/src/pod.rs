//! The planner's record of one pod.

use std::cmp::Reverse;
use std::rc::Rc;

use isopod_kube_types::{ClaimUse, Key, Meta, Time, lean};

use crate::cluster::{ClassId, NodeId};
use crate::obstacle::Obstacle;

/// The label that names a `PodGroup` of the coscheduling plugin.
pub const POD_GROUP_LABEL: &str = "scheduling.x-k8s.io/pod-group";
/// The labels that define a gang without any other object.
const GANG_NAME: &str = "pod-group.scheduling.sigs.k8s.io/name";
pub(crate) const GANG_MINIMUM: &str = "pod-group.scheduling.sigs.k8s.io/min-available";

/// The order of the queue: by priority, then by arrival.
pub(crate) type Rank = (Reverse<i64>, u64, Rc<Key>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// It has no node and is not ours to place: it is gated, deleted or another scheduler's.
    Ignored,
    Queued,
    /// It goes back to the queue at this time.
    BackingOff(i64),
    /// It goes back to the queue when the cluster changes.
    Parked,
    /// It holds room on a node while its claims are being bound, until this time.
    AwaitingVolumes(NodeId, i64),
    /// Its binding is under way.
    Assumed(NodeId),
    Bound(NodeId),
}

#[derive(Debug)]
pub(crate) struct Pod {
    pub(crate) key: Rc<Key>,
    pub(crate) uid: Box<str>,
    pub(crate) class: ClassId,
    pub(crate) state: State,
    pub(crate) arrival: u64,
    pub(crate) started_s: i64,
    pub(crate) attempts: u32,
    /// The earliest time of the next attempt.
    pub(crate) retry_at: i64,
    pub(crate) has_device_claims: bool,
    pub(crate) claims: Box<[ClaimUse]>,
    pub(crate) gang: Option<Box<Gang>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Gang {
    pub(crate) key: Key,
    /// The size from the pod's label. Without one, a `PodGroup` gives it.
    pub(crate) minimum: Option<Result<usize, Obstacle>>,
}

impl Pod {
    pub(crate) fn new(object: &lean::Pod, class: ClassId, arrival: u64) -> Self {
        let gang = object.label(POD_GROUP_LABEL).or(object.label(GANG_NAME)).map(|name| {
            let parse = |text: &str| text.parse().map_err(|_| Obstacle::GangSize(text.to_owned()));
            let minimum = object.label(GANG_MINIMUM).map(parse);
            Box::new(Gang { key: Key::new(object.namespace(), name), minimum })
        });

        Self {
            key: Rc::new(object.key()),
            uid: object.uid().into(),
            class,
            state: State::Ignored,
            arrival,
            started_s: object.status.start_time.map_or(i64::MAX, Time::seconds),
            attempts: 0,
            retry_at: 0,
            has_device_claims: !object.spec.resource_claims.is_empty(),
            claims: object.claims().collect(),
            gang,
        }
    }

    pub(crate) fn node(&self) -> Option<NodeId> {
        match self.state {
            State::AwaitingVolumes(node, _) | State::Assumed(node) | State::Bound(node) => {
                Some(node)
            }
            _ => None,
        }
    }

    pub(crate) fn is_pending(&self) -> bool {
        matches!(self.state, State::Queued | State::BackingOff(_) | State::Parked)
    }
}
