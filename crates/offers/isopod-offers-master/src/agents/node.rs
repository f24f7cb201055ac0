//! The parts of a Node that matter to the master, and the patch by which it publishes its own.

use isopod_kube_planner::RESERVED_ANNOTATION;
use isopod_kube_types::core::{Node, NodeAddressType, NodeSpec, Taint, TaintEffect};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionType, Map, Meta, merge_patch};
use isopod_offers_allocator::Quantities;
use serde_json::Value;

use crate::resources::{capacity, listed_amount};
use crate::{MASTER_ANNOTATION, NodeFeatures, RUNTIME_ANNOTATION, Runtime};

/// The effects of the taints that keep a pod off a node.
pub(crate) const HARD_EFFECTS: [TaintEffect; 2] = [TaintEffect::NoSchedule, TaintEffect::NoExecute];
/// Marks a node that the master has cordoned, so that it never uncordons another.
const CORDONED_ANNOTATION: &str = "offers.isopod.io/cordoned";

/// A Node without the fields that change with every heartbeat. The default stands for no node.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct NodeSummary {
    /// The name, the UID, the labels and the annotations.
    metadata: ObjectMeta,
    pub(crate) taints: Vec<Taint>,
    pub(crate) is_cordoned: bool,
    pub(crate) is_ready: bool,
    /// Whether isopod's own agent runs it.
    pub(super) is_isopod: bool,
    /// Its internal IP address.
    pub(crate) address: Option<String>,
    pub(crate) capacity: Quantities,
    /// The most pods that it runs.
    pub(crate) slots: usize,
    pub(crate) runtime: Option<Runtime>,
    pub(crate) features: NodeFeatures,
}

/// The settings that the master keeps on a Node.
pub(super) struct Publication<'a> {
    pub(super) relay_url: &'a str,
    /// The value of [`RESERVED_ANNOTATION`].
    pub(super) reserved: Option<String>,
    pub(super) must_cordon: bool,
}

impl Meta for NodeSummary {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl NodeSummary {
    pub(super) fn new(name: &str, node: Node) -> Self {
        let published = node.annotation(RUNTIME_ANNOTATION).unwrap_or_default();
        let runtime = serde_json::from_str(published).ok();
        let features = serde_json::from_str(published).unwrap_or_default();

        let Node { metadata, spec, status, .. } = node;
        let ObjectMeta { uid, labels, annotations, .. } = metadata;
        let mut addresses = status.addresses.into_iter();
        let address = addresses.find(|own| own.r#type == Some(NodeAddressType::InternalIp));
        Self {
            metadata: ObjectMeta { uid, labels, annotations, ..ObjectMeta::named("", name) },
            taints: spec.taints,
            is_cordoned: spec.unschedulable,
            is_ready: status.conditions.is_true(ConditionType::Ready),
            is_isopod: status.node_info.kubelet_version.contains("isopod"),
            address: address.map(|own| own.address),
            capacity: capacity(&status.allocatable),
            slots: listed_amount(&status.allocatable, "pods") as usize,
            runtime,
            features,
        }
    }

    /// Returns whether a taint keeps tasks away. Their pods tolerate none.
    pub(super) fn is_tainted(&self) -> bool {
        let mut effects = self.taints.iter().filter_map(|taint| taint.effect.as_ref());
        effects.any(|effect| HARD_EFFECTS.contains(effect))
    }

    /// Returns the merge patch that gives the Node these settings, unless it has them.
    pub(super) fn patch(&self, wanted: &Publication<'_>) -> Option<Value> {
        // A cordon that somebody else has set is neither marked nor lifted. The mark and the cordon
        // are always written together, since this version of the node may be out of date.
        let (was_cordoned, is_cordoned) = match wanted.must_cordon {
            true if !self.is_cordoned => (false, true),
            false if self.annotation(CORDONED_ANNOTATION).is_some() => (true, false),
            _ => (false, false),
        };
        let old = (
            self.annotation(MASTER_ANNOTATION),
            self.annotation(RESERVED_ANNOTATION),
            was_cordoned,
        );
        let new = (Some(wanted.relay_url), wanted.reserved.as_deref(), is_cordoned);
        if old == new {
            return None;
        }

        // The new node has at least one annotation, so the patch never removes the whole map.
        let node = |(master, reserved, unschedulable): (Option<&str>, Option<&str>, bool)| {
            let entries = [
                (MASTER_ANNOTATION, master),
                (RESERVED_ANNOTATION, reserved),
                (CORDONED_ANNOTATION, unschedulable.then_some("true")),
            ];
            let annotations: Map =
                entries.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
            Node {
                metadata: ObjectMeta { annotations, ..ObjectMeta::default() },
                spec: NodeSpec { unschedulable, ..NodeSpec::default() },
                ..Node::default()
            }
        };
        merge_patch(&node(old), &node(new))
    }
}
