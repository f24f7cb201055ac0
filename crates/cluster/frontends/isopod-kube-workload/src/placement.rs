//! Constraints and preferences as node affinity and topology spread.

use std::str::FromStr;

use isopod_kube_types::Map;
use isopod_kube_types::core::{
    Affinity, NodeAffinity, NodeSelector, NodeSelectorOperator, NodeSelectorRequirement,
    NodeSelectorTerm, PodAffinityTerm, PodAntiAffinity, TopologySpreadConstraint,
    UnsatisfiableAction,
};

use crate::{Field, Mode, Omission, Placement, Workload, label_value, node_label, stated};

/// The Node label that `node.role==manager` asks for, with any value.
pub const MANAGER_LABEL: &str = "node-role.kubernetes.io/control-plane";
/// The Node label that `node.id` is compared with.
pub const NODE_ID_LABEL: &str = "isopod.io/node-id";
const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";

/// A condition on a label of a Node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Constraint {
    /// The label's key.
    pub label: String,
    /// The values that match. With none, any value does.
    pub values: Vec<String>,
    /// Whether the node must not match.
    pub negated: bool,
}

/// An expression that is no constraint.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConstraintError {
    /// It has neither `==` nor `!=`.
    #[error("constraint expected one operator from ==, !=")]
    NoOperator,
    /// This expression ends with its operator.
    #[error("the constraint {0:?} has no value")]
    NoValue(String),
    /// `node.role` is compared with this word.
    #[error("the role {0:?} is not manager or worker")]
    UnknownRole(String),
    /// This attribute does not exist.
    #[error("nodes have no attribute {0:?}")]
    UnknownAttribute(String),
}

/// Parses Docker's `ATTRIBUTE==VALUE` or `ATTRIBUTE!=VALUE`.
impl FromStr for Constraint {
    type Err = ConstraintError;

    fn from_str(expression: &str) -> Result<Self, ConstraintError> {
        let (attribute, value, negated) = [("==", false), ("!=", true)]
            .into_iter()
            .find_map(|(operator, negated)| {
                let (attribute, value) = expression.split_once(operator)?;
                Some((attribute.trim(), value.trim(), negated))
            })
            .ok_or(ConstraintError::NoOperator)?;
        if value.is_empty() {
            return Err(ConstraintError::NoValue(expression.to_owned()));
        }

        let on = |label: &str, value: &str| Self {
            label: label.to_owned(),
            values: vec![label_value(value)],
            negated,
        };
        let lower = value.to_ascii_lowercase();
        Ok(match (attribute.to_ascii_lowercase().as_str(), lower.as_str()) {
            ("node.id", _) => on(NODE_ID_LABEL, &lower),
            ("node.hostname", _) => on(HOSTNAME_LABEL, &lower),
            ("node.platform.os", _) => on("kubernetes.io/os", &lower),
            ("node.platform.arch", "x86_64") => on("kubernetes.io/arch", "amd64"),
            ("node.platform.arch", "aarch64") => on("kubernetes.io/arch", "arm64"),
            ("node.platform.arch", _) => on("kubernetes.io/arch", &lower),
            ("node.role", "manager" | "worker") => Self {
                label: MANAGER_LABEL.to_owned(),
                values: Vec::new(),
                negated: negated != (lower == "worker"),
            },
            ("node.role", _) => return Err(ConstraintError::UnknownRole(value.to_owned())),
            // The key of a label keeps its case.
            (other, _) => match other.strip_prefix("node.labels.").filter(|key| !key.is_empty()) {
                Some(key) => on(&node_label(&attribute[other.len() - key.len()..]), value),
                None => return Err(ConstraintError::UnknownAttribute(attribute.to_owned())),
            },
        })
    }
}

impl Constraint {
    /// Returns the constraint for one node, by its name.
    #[must_use]
    pub fn on_node(name: &str) -> Self {
        Self { label: HOSTNAME_LABEL.to_owned(), values: vec![name.to_owned()], negated: false }
    }

    fn requirement(&self) -> NodeSelectorRequirement {
        let Self { label, values, negated } = self;
        let operator = match (values.is_empty(), negated) {
            (false, false) => NodeSelectorOperator::In,
            (false, true) => NodeSelectorOperator::NotIn,
            (true, false) => NodeSelectorOperator::Exists,
            (true, true) => NodeSelectorOperator::DoesNotExist,
        };
        NodeSelectorRequirement {
            key: label.clone(),
            operator: Some(operator),
            values: values.clone(),
            ..Default::default()
        }
    }
}

impl Placement {
    /// Returns whether the labels of a Node meet the constraints.
    #[must_use]
    pub fn admits_labels(&self, labels: &Map) -> bool {
        self.constraints.iter().all(|Constraint { label, values, negated }| {
            let is_listed = |value| values.is_empty() || values.contains(value);
            labels.get(label).is_some_and(is_listed) != *negated
        })
    }
}

/// Returns the affinity and the topology spread of a workload's pods.
pub(crate) fn rules(
    workload: &Workload,
    omissions: &mut Vec<Omission>,
) -> (Option<Box<Affinity>>, Vec<TopologySpreadConstraint>) {
    let Placement { constraints, spread, max_per_node } = &workload.placement;
    if *max_per_node > 1 {
        omissions.push(Omission::new(Field::MaxPerNode, "the only possible limit is 1"));
    }

    let affinity = Affinity {
        node_affinity: (!constraints.is_empty()).then(|| node_affinity(constraints).into()),
        pod_anti_affinity: (*max_per_node == 1).then(|| one_per_node(workload).into()),
        ..Default::default()
    };
    (stated(affinity), topology_spread(workload, spread))
}

fn node_affinity(constraints: &[Constraint]) -> NodeAffinity {
    let match_expressions = constraints.iter().map(Constraint::requirement).collect();
    let term = NodeSelectorTerm { match_expressions, ..Default::default() };
    let required = NodeSelector { node_selector_terms: vec![term], ..Default::default() };
    NodeAffinity { required: Some(required.into()), ..Default::default() }
}

fn one_per_node(workload: &Workload) -> PodAntiAffinity {
    let term = PodAffinityTerm {
        label_selector: Some(workload.selector().into()),
        topology_key: HOSTNAME_LABEL.to_owned(),
        ..Default::default()
    };
    PodAntiAffinity { required: vec![term], ..Default::default() }
}

/// Like swarm's scheduler, it spreads replicas over the nodes after all stated preferences.
fn topology_spread(workload: &Workload, labels: &[String]) -> Vec<TopologySpreadConstraint> {
    let has_replicas = matches!(workload.mode, Mode::Replicated(_));
    let mut keys = Vec::new();
    for key in labels.iter().map(String::as_str).chain(has_replicas.then_some(HOSTNAME_LABEL)) {
        if !keys.contains(&key) {
            keys.push(key);
        }
    }

    let over = |key: &str| TopologySpreadConstraint {
        max_skew: 1,
        topology_key: key.to_owned(),
        when_unsatisfiable: Some(UnsatisfiableAction::ScheduleAnyway),
        label_selector: Some(workload.selector().into()),
        ..Default::default()
    };
    keys.into_iter().map(over).collect()
}
