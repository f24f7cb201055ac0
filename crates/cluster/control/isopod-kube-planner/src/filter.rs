//! Whether a pod fits a node, and why not.

use std::rc::Rc;

use crate::class::Class;
use crate::cluster::{Cluster, FitTable, NodeId};
use crate::obstacle::VolumeConflict;
use crate::resources::{PODS, STANDARD};
use crate::topology::{Affinity, Skew};
use crate::volumes::Needs;

/// The first filter that a node fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejection {
    Cordoned,
    Tainted,
    NodeAffinity,
    Ports,
    Resources,
    MissingDriver,
    Volumes(VolumeConflict),
    SpreadLabel,
    Spread,
    PodAffinity,
    AntiAffinity,
    ExistingAntiAffinity,
    Features,
}

impl Rejection {
    /// Whether removing pods from the node can lift it.
    pub(crate) fn is_due_to_pods(self) -> bool {
        matches!(
            self,
            Self::Ports
                | Self::Resources
                | Self::Spread
                | Self::AntiAffinity
                | Self::ExistingAntiAffinity
        )
    }
}

/// One pod's view of the cluster. It is computed once, so that checking a node is cheap.
pub(crate) struct Cycle<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) class: &'a Class,
    pub(crate) fits: Rc<FitTable>,
    pub(crate) affinity: Affinity,
    pub(crate) skews: Vec<Skew<'a>>,
    pub(crate) volumes: &'a Needs,
}

impl<'a> Cycle<'a> {
    pub(crate) fn new(cluster: &'a Cluster, class: &'a Class, volumes: &'a Needs) -> Self {
        let fits = cluster.fit_table(class);
        let affinity = Affinity::new(cluster, class);
        let skews = Skew::all(cluster, class, &fits);
        Self { cluster, class, fits, affinity, skews, volumes }
    }

    /// Runs the filters in kube-scheduler's order, since a node counts under its first rejection.
    pub(crate) fn check(&self, id: NodeId) -> Result<(), Rejection> {
        let require = |holds: bool, rejection| if holds { Ok(()) } else { Err(rejection) };
        let node = &self.cluster.nodes[id];
        let class = self.class;

        let fit = self.fits.get(self.cluster, id);
        require(!fit.is_cordoned, Rejection::Cordoned)?;
        require(!fit.is_tainted, Rejection::Tainted)?;
        require(fit.matches_affinity, Rejection::NodeAffinity)?;

        let is_taken = |port| node.ports.iter().any(|own| own.conflicts_with(port));
        require(!class.ports.iter().any(is_taken), Rejection::Ports)?;
        require(!(0..STANDARD.len()).any(|index| self.lacks(id, index)), Rejection::Resources)?;
        require(
            class.requests.extended.is_empty() || self.lacking_extended(id).next().is_none(),
            Rejection::Resources,
        )?;
        if !self.volumes.is_empty() {
            require(!self.volumes.missing_drivers.contains_key(&id), Rejection::MissingDriver)?;
            let is_full = self.volumes.full_nodes.contains(&id);
            require(!is_full, Rejection::Volumes(VolumeConflict::AttachLimit))?;
            self.volumes.assign(&node.traits.metadata).map_err(Rejection::Volumes)?;
        }

        for skew in self.skews.iter().filter(|skew| skew.spread.is_required) {
            require(
                skew.tally.at(id).ok_or(Rejection::SpreadLabel)? <= skew.limit,
                Rejection::Spread,
            )?;
        }

        let affinity = &self.affinity;
        let is_near = |count: i32| count > 0 || affinity.is_first;
        require(
            affinity.required.iter().all(|tally| tally.at(id).is_some_and(is_near)),
            Rejection::PodAffinity,
        )?;
        require(affinity.avoided.sum(id) == 0, Rejection::AntiAffinity)?;
        require(affinity.objecting.sum(id) == 0, Rejection::ExistingAntiAffinity)?;
        require(!class.restarts_all || node.traits.can_restart_all, Rejection::Features)
    }

    /// Whether the node has too little left of the resource `STANDARD[index]`.
    fn lacks(&self, id: NodeId, index: usize) -> bool {
        let node = &self.cluster.nodes[id];
        let amount = self.class.requests.standard[index];

        // The part of a reservation that its pods do not use yet is not free for others.
        let drawn = node.requested.reserved[index] + self.class.requests.reserved[index];
        let withheld = (node.allocatable.reserved[index] - drawn).max(0);
        let free = node.allocatable.standard[index] - node.requested.standard[index];
        amount > 0 && amount > free - withheld
    }

    fn lacking_extended(&self, id: NodeId) -> impl Iterator<Item = &str> {
        let node = &self.cluster.nodes[id];
        let free = |name: &str| node.allocatable.extended(name) - node.requested.extended(name);
        let requests = self.class.requests.extended.iter();
        requests
            .filter(move |(name, amount)| **amount > 0 && **amount > free(name))
            .map(|(name, _)| name.as_str())
    }

    /// Whether the pod is too large for the node even without any other pod.
    pub(crate) fn exceeds(&self, id: NodeId) -> bool {
        let requests = &self.class.requests;
        let allocatable = &self.cluster.nodes[id].allocatable;
        requests.standard.iter().zip(allocatable.standard).any(|(amount, limit)| *amount > limit)
            || requests.extended.iter().any(|(name, amount)| *amount > allocatable.extended(name))
    }

    /// Returns kube-scheduler's words for a rejection.
    pub(crate) fn explain(&self, id: NodeId, rejection: Rejection) -> Vec<String> {
        let text = match rejection {
            Rejection::Resources => {
                let standard = (0..STANDARD.len())
                    .filter(|index| self.lacks(id, *index))
                    .map(|index| STANDARD[index]);
                let word = |name| {
                    if name == STANDARD[PODS] {
                        "Too many pods".into()
                    } else {
                        format!("Insufficient {name}")
                    }
                };
                return standard.chain(self.lacking_extended(id)).map(word).collect();
            }
            Rejection::MissingDriver => {
                let driver = &self.volumes.missing_drivers[&id];
                return vec![format!("{driver} CSI driver is not installed on the node")];
            }
            Rejection::Volumes(conflict) => return vec![conflict.to_string()],
            Rejection::Cordoned => "node(s) were unschedulable",
            Rejection::Tainted => "node(s) had untolerated taint(s)",
            Rejection::Features => "node(s) didn't match Pod's required features",
            Rejection::NodeAffinity => "node(s) didn't match Pod's node affinity/selector",
            Rejection::Ports => "node(s) didn't have free ports for the requested pod ports",
            Rejection::SpreadLabel => {
                "node(s) didn't match pod topology spread constraints (missing required label)"
            }
            Rejection::Spread => "node(s) didn't match pod topology spread constraints",
            Rejection::PodAffinity => "node(s) didn't match pod affinity rules",
            Rejection::AntiAffinity => "node(s) didn't match pod anti-affinity rules",
            Rejection::ExistingAntiAffinity => {
                "node(s) didn't satisfy existing pods anti-affinity rules"
            }
        };
        vec![text.into()]
    }
}

/// Returns `0/3 nodes are available: 1 Insufficient cpu, 2 node(s) were unschedulable.`
pub(crate) fn summarize(nodes: usize, reasons: impl IntoIterator<Item = String>) -> String {
    let mut counts = std::collections::BTreeMap::<String, usize>::new();
    for reason in reasons {
        *counts.entry(reason).or_default() += 1;
    }
    let mut parts: Vec<_> =
        counts.into_iter().map(|(reason, count)| format!("{count} {reason}")).collect();
    parts.sort();
    format!("0/{nodes} nodes are available: {}.", parts.join(", "))
}
