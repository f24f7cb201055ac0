//! Eviction thresholds, and the choice of the pod to evict.

use std::cmp::Reverse;

use isopod_kube_types::core::{Node, PersistentVolume, TaintEffect};
use isopod_kube_types::{ConditionType, Quantity};

use crate::admission::matches_node;
use crate::pod::Pod;

/// A measure of what the node has left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// `memory.available`.
    Memory,
    /// `nodefs.available`.
    NodeFs,
    /// `nodefs.inodesFree`.
    NodeFsInodes,
    /// `imagefs.available`.
    ImageFs,
    /// `imagefs.inodesFree`.
    ImageFsInodes,
    /// `pid.available`.
    Pids,
}

const SIGNALS: [(&str, Signal); 6] = [
    ("memory.available", Signal::Memory),
    ("nodefs.available", Signal::NodeFs),
    ("nodefs.inodesFree", Signal::NodeFsInodes),
    ("imagefs.available", Signal::ImageFs),
    ("imagefs.inodesFree", Signal::ImageFsInodes),
    ("pid.available", Signal::Pids),
];

impl Signal {
    /// Returns the name that thresholds use, such as `memory.available`.
    pub fn name(self) -> &'static str {
        SIGNALS.iter().find(|(_, signal)| *signal == self).map_or("", |(name, _)| name)
    }

    /// Returns the node condition that the signal raises.
    pub fn condition(self) -> &'static str {
        match self {
            Self::Memory => "MemoryPressure",
            Self::Pids => "PIDPressure",
            _ => "DiskPressure",
        }
    }

    /// Returns the name of the resource that runs short.
    pub fn resource(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Pids => "pids",
            Self::NodeFs | Self::ImageFs => "ephemeral-storage",
            Self::NodeFsInodes | Self::ImageFsInodes => "inodes",
        }
    }
}

/// A hard eviction threshold, such as `memory.available<100Mi` or `nodefs.available<5%`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Threshold {
    /// The signal.
    pub signal: Signal,
    minimum: Minimum,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Minimum {
    Units(u64),
    Percent(f64),
}

/// A text that is no [`Threshold`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid eviction threshold {0:?}: use SIGNAL<QUANTITY or SIGNAL<PERCENT%, with one of {signals}",
    signals = SIGNALS.map(|(name, _)| name).join(", ")
)]
pub struct InvalidThreshold(String);

impl Threshold {
    /// Returns the least that must be available of `capacity`.
    pub fn minimum(&self, capacity: u64) -> u64 {
        match self.minimum {
            Minimum::Units(units) => units,
            // As upstream, 100 % turns the threshold off.
            Minimum::Percent(100.0) => 0,
            Minimum::Percent(percent) => (capacity as f64 * percent / 100.0) as u64,
        }
    }

    /// Parses `SIGNAL<QUANTITY` or `SIGNAL<PERCENT%`.
    pub fn parse(text: &str) -> Result<Self, InvalidThreshold> {
        let invalid = || InvalidThreshold(text.to_owned());
        let (name, amount) = text.trim().split_once('<').ok_or_else(invalid)?;
        let (_, signal) =
            SIGNALS.into_iter().find(|(known, _)| *known == name).ok_or_else(invalid)?;

        let minimum = match amount.strip_suffix('%') {
            Some(percent) => {
                percent.parse().ok().filter(|it| (0.0..=100.0).contains(it)).map(Minimum::Percent)
            }
            None => amount
                .parse::<Quantity>()
                .ok()
                .and_then(|it| it.units().try_into().ok())
                .map(Minimum::Units),
        };
        Ok(Self { signal, minimum: minimum.ok_or_else(invalid)? })
    }
}

/// Chooses among pods and their use of the scarce resource: first those that exceed their
/// request, then by lowest priority, then by largest excess. Critical pods are never chosen.
pub fn eviction_victim(signal: Signal, usage: &[(Pod, u64)]) -> Option<&Pod> {
    let candidates = usage.iter().filter(|(pod, _)| !pod.is_critical());
    let victim = candidates.min_by_key(|(pod, used)| {
        let request = pod.requests().get(signal.resource()).copied().unwrap_or(0);
        let excess = i128::from(*used) - i128::from(request);
        (excess <= 0, pod.priority(), Reverse(excess))
    });
    victim.map(|(pod, _)| pod)
}

/// Returns whether another node could take a pod with these volumes, if it has the room.
pub fn can_run_on(pod: &Pod, volumes: &[PersistentVolume], other: &Node) -> bool {
    let is_schedulable =
        other.status.conditions.is_true(ConditionType::Ready) && !other.spec.unschedulable;
    let is_tolerated = other.spec.taints.iter().all(|taint| {
        taint.effect == Some(TaintEffect::PreferNoSchedule)
            || pod.spec().tolerations.iter().any(|own| own.tolerates(taint))
    });
    let is_reachable = |volume: &PersistentVolume| {
        match volume.spec.node_affinity.as_ref().and_then(|affinity| affinity.required.as_ref()) {
            Some(selector) => selector.matches(&other.metadata),
            // A hostPath volume's data is on this node only.
            None => volume.spec.host_path.is_none(),
        }
    };

    is_schedulable
        && is_tolerated
        && matches_node(pod, &other.metadata)
        && volumes.iter().all(is_reachable)
}
