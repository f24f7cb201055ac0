//! Keeps a task off the nodes that lack one of its volume plugins, as swarmkit's `PluginFilter` does.
//!
//! This is decided when a pod's gate opens, and is not part of its template. So a plugin that comes
//! or goes restarts no task.

use std::collections::BTreeSet;

use isopod_kube_schema::Object as _;
use isopod_kube_types::Meta as _;
use isopod_kube_types::core::{Affinity, NodeSelectorOperator, NodeSelectorRequirement};

use crate::pod::TaskPod;
use crate::spec::{MountType, TaskSpec};
use crate::{Node, Observed, labels};

/// Annotation that a member gives its own Node: its engine's volume drivers, separated by commas.
pub const VOLUME_DRIVERS: &str = "swarm.isopod.io/volume-drivers";
const BUILT_IN: &str = "local";

/// The nodes that lack a plugin which a pod needs.
#[derive(Default)]
pub(crate) struct Shortage<'a> {
    lacking: Vec<&'a str>,
    /// The number of nodes that would otherwise suit the pod, if all of them lack a plugin.
    pub(crate) blocked_nodes: Option<usize>,
}

/// Returns a node's volume drivers.
pub(crate) fn volume_drivers(node: &Node) -> impl Iterator<Item = &str> {
    node.object.annotation(VOLUME_DRIVERS).unwrap_or(BUILT_IN).split(',')
}

/// Returns the volume plugins that a pod's mounts name.
fn needed_by(pod: &TaskPod) -> BTreeSet<String> {
    let text = pod.annotation(labels::TASK_SPEC).unwrap_or_default();
    let spec: TaskSpec = crate::json::view(&serde_json::from_str(text).unwrap_or_default());

    let mounts = spec.container_spec.into_iter().flat_map(|container| container.mounts);
    mounts
        .filter(|mount| mount.r#type == MountType::Volume)
        .map(|mount| mount.volume_options.driver_config.name)
        .filter(|name| !name.is_empty() && name != BUILT_IN)
        .collect()
}

impl<'a> Shortage<'a> {
    pub(crate) fn of(pod: &TaskPod, observed: &Observed<'a>) -> Self {
        let needed = needed_by(pod);
        if needed.is_empty() {
            return Self::default();
        }

        // A member of an earlier release reports no drivers, and may have them all.
        let lacks = |node: &Node| {
            node.object.annotation(VOLUME_DRIVERS).is_some()
                && needed.iter().any(|name| volume_drivers(node).all(|driver| driver != name))
        };
        let mut candidates = observed.eligible_nodes();
        candidates.retain(|node| pod.target_node().is_none_or(|name| name == node.name()));
        let is_blocked = !candidates.is_empty() && candidates.iter().all(|node| lacks(node));

        Self {
            lacking: observed.nodes.iter().filter(|node| lacks(node)).map(Node::name).collect(),
            blocked_nodes: is_blocked.then_some(candidates.len()),
        }
    }

    /// Returns Docker's explanation for a task that no node can run.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let count = self.blocked_nodes?;
        let plural = if count == 1 { "" } else { "s" };
        Some(format!("no suitable node (missing plugin on {count} node{plural})"))
    }

    /// Returns the pod's affinity without the nodes that lack a plugin, if there are any.
    pub(crate) fn narrow(&self, pod: &TaskPod) -> Option<Box<Affinity>> {
        if self.lacking.is_empty() || pod.target_node().is_some() {
            return None;
        }

        // A field's requirement takes only one value.
        let exclude = |name: &&str| NodeSelectorRequirement {
            key: "metadata.name".to_owned(),
            operator: Some(NodeSelectorOperator::NotIn),
            values: vec![(*name).to_owned()],
            ..Default::default()
        };
        let mut affinity = pod.spec.affinity.clone().unwrap_or_default();
        let required =
            affinity.node_affinity.get_or_insert_default().required.get_or_insert_default();
        if required.node_selector_terms.is_empty() {
            required.node_selector_terms.push(Default::default());
        }
        for term in &mut required.node_selector_terms {
            term.match_fields.extend(self.lacking.iter().map(exclude));
        }
        Some(affinity)
    }
}
