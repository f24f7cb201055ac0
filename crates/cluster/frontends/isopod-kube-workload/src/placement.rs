//! Constraints and preferences as node affinity and topology spread.

use serde_json::{Value, json};

use crate::{Field, Omission, Placement, Workload, label_value, node_label, selector};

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

impl Constraint {
    /// Parses Docker's `ATTRIBUTE==VALUE` or `ATTRIBUTE!=VALUE`.
    ///
    /// # Errors
    /// A clause that says what is wrong with the expression.
    pub fn parse(expression: &str) -> Result<Self, String> {
        let (attribute, value, negated) = [("==", false), ("!=", true)]
            .into_iter()
            .find_map(|(operator, negated)| {
                let (attribute, value) = expression.split_once(operator)?;
                Some((attribute.trim(), value.trim(), negated))
            })
            .ok_or("constraint expected one operator from ==, !=")?;
        if value.is_empty() {
            return Err(format!("the constraint {expression:?} has no value"));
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
            ("node.role", _) => return Err(format!("the role {value:?} is not manager or worker")),
            (other, _) => match other.strip_prefix("node.labels.").filter(|key| !key.is_empty()) {
                Some(key) => on(&node_label(&attribute[other.len() - key.len()..]), value),
                None => return Err(format!("nodes have no attribute {attribute:?}")),
            },
        })
    }

    /// Returns the constraint for one node, by its name.
    #[must_use]
    pub fn on_node(name: &str) -> Self {
        Self { label: HOSTNAME_LABEL.to_owned(), values: vec![name.to_owned()], negated: false }
    }

    fn expression(&self) -> Value {
        let operator = match (self.values.is_empty(), self.negated) {
            (false, false) => "In",
            (false, true) => "NotIn",
            (true, false) => "Exists",
            (true, true) => "DoesNotExist",
        };
        json!({"key": self.label, "operator": operator, "values": self.values})
    }
}

impl Placement {
    /// Returns whether a Node object meets the constraints.
    #[must_use]
    pub fn admits(&self, node: &Value) -> bool {
        self.constraints.iter().all(|Constraint { label, values, negated }| {
            let value = node["metadata"]["labels"][label].as_str();
            let is_listed = |value: &str| values.is_empty() || values.iter().any(|it| it == value);
            value.is_some_and(is_listed) != *negated
        })
    }
}

/// Sets the affinity and the topology spread of a pod's spec.
pub(crate) fn apply(workload: &Workload, spec: &mut Value, omissions: &mut Vec<Omission>) {
    let Placement { constraints, spread, max_per_node } = &workload.placement;
    let own_pods = json!({"matchLabels": selector(workload)});
    if !constraints.is_empty() {
        let expressions: Vec<_> = constraints.iter().map(Constraint::expression).collect();
        spec["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!({"nodeSelectorTerms": [{"matchExpressions": expressions}]});
    }
    match max_per_node {
        0 => {}
        1 => {
            spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!([{"labelSelector": own_pods, "topologyKey": HOSTNAME_LABEL}]);
        }
        _ => omissions.push(Omission::new(Field::MaxPerNode, "the only possible limit is 1")),
    }
    let mut keys: Vec<&str> = Vec::new();
    let has_replicas = matches!(workload.mode, crate::Mode::Replicated(_));
    for key in spread.iter().map(String::as_str).chain(has_replicas.then_some(HOSTNAME_LABEL)) {
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    let over = |key| {
        json!({"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": own_pods})
    };
    spec["topologySpreadConstraints"] = keys.into_iter().map(over).collect();
}
