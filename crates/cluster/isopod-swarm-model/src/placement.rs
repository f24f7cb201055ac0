//! Constraints and preferences, on the labels that the reconciler gives each Node.

use isopod_kube_schema::Object;
use isopod_kube_workload::{Constraint, Placement, label_value};
use serde_json::Value;

use crate::labels::{ATTRIBUTE_PREFIX, ENGINE_PREFIX};
use crate::{Error, Result};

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

/// Returns the placement of a `TaskTemplate`.
pub(crate) fn of(template: &Value) -> Result<Placement> {
    let placement = &template["Placement"];
    let exists = |attribute| Constraint {
        label: attribute_label(attribute),
        values: Vec::new(),
        negated: false,
    };
    // Only members of the swarm have this label.
    let mut constraints = vec![exists("node.id")];
    for expression in placement["Constraints"].items() {
        constraints.push(constraint(expression.text())?);
    }
    constraints.extend(platforms(placement["Platforms"].items()));
    if template["Resources"]["Reservations"]["GenericResources"].is_array() {
        // No node offers any, so the task stays pending, as it would in Docker.
        constraints.push(exists("generic-resources"));
    }
    let preferences = placement["Preferences"].items().iter();
    let descriptors = preferences.map(|it| it["Spread"]["SpreadDescriptor"].text());
    Ok(Placement {
        constraints,
        spread: descriptors.filter(|it| it.contains(".labels.")).map(attribute_label).collect(),
        max_per_node: u32::try_from(placement["MaxReplicas"].int()).unwrap_or(0),
    })
}

fn constraint(expression: &str) -> Result<Constraint> {
    let parsed = Constraint::parse(&expression.replacen("engine.labels.", "node.labels.", 1));
    let parsed = parsed.map_err(|reason| Error::rpc(400, "Unknown", reason))?;
    let operator = if expression.contains("==") { "==" } else { "!=" };
    let (attribute, value) = expression.split_once(operator).unwrap_or_default();
    let attribute = match attribute.trim() {
        labels if labels.contains(".labels.") => labels.to_owned(),
        other => other.to_ascii_lowercase(),
    };
    if attribute.starts_with("node.platform.") {
        return Ok(parsed);
    }
    Ok(Constraint {
        label: attribute_label(&attribute),
        values: vec![attribute_value(value.trim())],
        negated: operator == "!=",
    })
}

fn platforms(platforms: &[Value]) -> Option<Constraint> {
    let for_linux = platforms.iter().filter(|it| ["", "linux"].contains(&it["OS"].text()));
    let mut values = Vec::new();
    for platform in for_linux {
        values.push(match platform["Architecture"].text() {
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
