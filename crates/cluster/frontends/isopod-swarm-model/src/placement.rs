//! Constraints and preferences, on the labels that the reconciler gives each Node.

use isopod_kube_schema::Object as _;
use isopod_kube_workload::{Constraint, Placement, label_value};

use crate::document::Home;
use crate::labels::{ATTRIBUTE_PREFIX, ENGINE_PREFIX};
use crate::spec::{self, Platform, Preference, Spread, TaskSpec};
use crate::{Error, Node, Result};

/// The attribute of the nodes that encrypt their traffic.
pub(crate) const WIREGUARD_ATTRIBUTE: &str = "node.wireguard";

/// Returns the key of the Node label for an attribute such as `node.id` or `node.labels.zone`.
pub(crate) fn attribute_label(attribute: &str) -> String {
    match attribute.strip_prefix("engine.labels.") {
        Some(key) => format!("{ENGINE_PREFIX}{}", label_value(key)),
        None => format!("{ATTRIBUTE_PREFIX}{}", label_value(attribute)),
    }
}

/// Returns the label value for an attribute's value. Docker compares them in any case.
pub(crate) fn attribute_value(value: &str) -> String {
    label_value(&value.to_lowercase())
}

/// Returns the constraint that admits only the nodes that may use an encrypted network.
pub(crate) fn at_home(home: &Home) -> Constraint {
    let (attribute, value) = match home {
        Home::WireGuard => (WIREGUARD_ATTRIBUTE, "true"),
        Home::Node(id) => ("node.id", id.as_str()),
    };
    Constraint {
        label: attribute_label(attribute),
        values: vec![attribute_value(value)],
        negated: false,
    }
}

/// Returns the placement of a `TaskTemplate`.
pub(crate) fn of(task: &TaskSpec) -> Result<Placement> {
    let spec::Placement { constraints: expressions, preferences, max_replicas, platforms } =
        &task.placement;
    let exists = |attribute| Constraint {
        label: attribute_label(attribute),
        values: Vec::new(),
        negated: false,
    };

    // Only members of the swarm have this label.
    let mut constraints = vec![exists("node.id")];
    for expression in expressions {
        constraints.push(constraint(expression)?);
    }
    constraints.extend(architectures(platforms));
    if !task.resources.reservations.generic_resources.is_empty() {
        // No node offers any, so the task stays pending, as it would in Docker.
        constraints.push(exists("generic-resources"));
    }

    Ok(Placement {
        constraints,
        spread: preferences.iter().filter_map(spread_label).collect(),
        max_per_node: i32::try_from(*max_replicas).map_or(0, i32::unsigned_abs),
    })
}

/// Returns whether an update of a node has made it break one of a task's constraints.
pub(crate) fn is_violated(task: &TaskSpec, node: &Node) -> bool {
    let is_broken = |constraint: Constraint| {
        let value = node.object.label(&constraint.label);
        let matches = value.is_some_and(|value| constraint.values.iter().any(|it| it == value));
        constraint.label.starts_with(ATTRIBUTE_PREFIX) && matches == constraint.negated
    };
    let mut constraints = task.placement.constraints.iter().flat_map(|text| constraint(text));

    // A Node that has registered again lacks its labels for a moment.
    constraints.any(is_broken) && node.record.version() > 1 && node.patch().is_none()
}

/// Returns the label that a preference spreads over. Like Docker, it knows only labels.
pub(crate) fn spread_label(preference: &Preference) -> Option<String> {
    let Preference { spread: Spread { spread_descriptor } } = preference;
    spread_descriptor.contains(".labels.").then(|| attribute_label(spread_descriptor))
}

fn constraint(expression: &str) -> Result<Constraint> {
    let operator = if expression.contains("==") { "==" } else { "!=" };
    let (attribute, value) = expression.split_once(operator).unwrap_or_default();
    let attribute = match attribute.trim() {
        labels if labels.contains(".labels.") => labels.to_owned(),
        other => other.to_ascii_lowercase(),
    };

    // The cluster's parser checks the syntax. Unlike Docker, it knows no engine labels, and refuses
    // a role that no node can have.
    let checked = match attribute.as_str() {
        "node.role" => format!("node.hostname{operator}{value}"),
        _ => expression.replacen("engine.labels.", "node.labels.", 1),
    };
    let parsed =
        checked.parse::<Constraint>().map_err(|reason| Error::rpc(400, "Unknown", reason))?;
    if attribute.starts_with("node.platform.") {
        return Ok(parsed);
    }

    Ok(Constraint {
        label: attribute_label(&attribute),
        values: vec![attribute_value(value.trim())],
        negated: operator == "!=",
    })
}

fn architectures(platforms: &[Platform]) -> Option<Constraint> {
    let mut values = Vec::new();
    for Platform { architecture, os } in platforms {
        if !["", "linux"].contains(&os.as_str()) {
            continue;
        }
        values.push(match architecture.as_str() {
            "" => return None,
            "x86_64" => "amd64".to_owned(),
            "aarch64" => "arm64".to_owned(),
            other => label_value(other),
        });
    }
    if values.is_empty() {
        values.push("none".to_owned());
    }
    let label = "kubernetes.io/arch".to_owned();
    (!platforms.is_empty()).then_some(Constraint { label, values, negated: false })
}
