//! Warnings for the parts of a CustomResourceDefinition that are not enforced.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{LIST_TYPE, formats, items, members, text};

/// Returns a warning for each part of a definition that is stored but has no effect.
pub fn definition_warnings(definition: &Value) -> Vec<String> {
    let name = text(&definition["metadata"]["name"]);
    let nodes = schema_nodes(definition);

    let mut unknown = BTreeSet::new();
    for node in &nodes {
        let format = text(&node["format"]);
        if !formats::is_recognized(text(&node["type"]), format) {
            unknown.insert(format);
        }
    }
    let mut warnings =
        Vec::from_iter(unknown.iter().map(|format| format!("unrecognized format {format:?}")));

    for element in ["array", "object"] {
        if nodes.iter().any(|node| node[LIST_TYPE] == "set" && node["items"]["type"] == element) {
            warnings.push(format!(
                "{LIST_TYPE}: set for items of type {element:?} is not supported by server-side \
                 apply or CEL validation rules"
            ));
        }
    }

    for format in formats::UNCHECKED.iter() {
        if nodes.iter().any(|node| node["format"] == *format) {
            warnings.push(format!(
                "isopod does not check the string format {format:?}, which {name} uses"
            ));
        }
    }
    warnings
}

/// Returns every node of the schemas of all versions.
fn schema_nodes(definition: &Value) -> Vec<&Value> {
    let versions = items(&definition["spec"]["versions"]).iter();
    let mut pending = Vec::from_iter(versions.map(|version| &version["schema"]["openAPIV3Schema"]));

    let mut nodes = Vec::new();
    while let Some(node) = pending.pop() {
        if node.is_object() {
            pending.extend(children(node));
            nodes.push(node);
        }
    }
    nodes
}

/// Returns the schemas of a node's members and items. One that is absent is null.
fn children(schema: &Value) -> impl Iterator<Item = &Value> {
    let properties = members(&schema["properties"]).map(|(_, property)| property);
    properties.chain([&schema["items"], &schema["additionalProperties"]])
}
