//! The schemas of custom resources.

use serde_json::{Map, Value, json};

use crate::definitions::Definitions;
use crate::{Dialect, KIND_EXTENSION, Resource, descriptions, group_version_kind};

const PRESERVE: &str = "x-kubernetes-preserve-unknown-fields";

/// Adds the schemas of a custom resource and of its list, and returns references to both.
pub(crate) fn add(
    resource: &Resource<'_>,
    schema: &Value,
    definitions: &mut Definitions,
) -> (Value, Value) {
    let mut schema = schema.clone();
    if definitions.dialect == Dialect::V2 && schema[PRESERVE] == true {
        // With any property, a client that validates by version 2 would refuse all others.
        schema = json!({"type": "object"});
    } else {
        publish(&mut schema, true, definitions);
    }
    let object = add_kind(resource.api_version, resource.kind, schema, definitions);
    let list = json!({"type": "object", "required": ["items"], "properties": {
        "apiVersion": {"type": "string"}, "kind": {"type": "string"},
        "metadata": definitions.meta("ListMeta"), "items": {"type": "array", "items": object}}});
    (object, add_kind(resource.api_version, resource.list_kind, list, definitions))
}

fn add_kind(
    api_version: &str,
    kind: &str,
    mut schema: Value,
    definitions: &mut Definitions,
) -> Value {
    let (group, version) = api_version.split_once('/').unwrap_or_default();
    let name: Vec<_> = group.rsplit('.').chain([version, kind]).collect();
    schema[KIND_EXTENSION] = json!([group_version_kind(api_version, kind)]);
    definitions.insert(&name.join("."), schema)
}

/// Declares the fields that every resource has, and removes what the dialect cannot express.
fn publish(schema: &mut Value, is_root: bool, definitions: &mut Definitions) {
    let is_v2 = definitions.dialect == Dialect::V2;
    let is_resource = is_root || schema["x-kubernetes-embedded-resource"] == true;
    let Some(members) = schema.as_object_mut() else { return };
    if is_v2 && !reduce_to_v2(members) {
        return;
    }
    for (name, member) in members {
        match (name.as_str(), member) {
            ("properties", Value::Object(properties)) => {
                properties.values_mut().for_each(|child| publish(child, false, definitions));
            }
            ("items" | "additionalProperties", child) => publish(child, false, definitions),
            _ => {}
        }
    }
    if is_resource {
        let metadata = definitions.meta("ObjectMeta");
        schema["properties"]["metadata"] =
            if is_v2 { metadata } else { json!({"allOf": [metadata]}) };
        for name in ["apiVersion", "kind"] {
            schema["properties"][name]["type"] = "string".into();
        }
        for name in ["apiVersion", "kind", "metadata"] {
            schema["properties"][name]["description"] = descriptions::of_common_field(name).into();
        }
    }
}

/// Loosens a schema so that a client which validates by version 2 accepts all that the server
/// accepts. Returns whether the schema still describes its children.
fn reduce_to_v2(schema: &mut Map<String, Value>) -> bool {
    let is_set = |name: &str| schema.get(name).is_some_and(|flag| *flag == true);
    let is_nullable = is_set("nullable");
    let is_open = is_set(PRESERVE);
    let mut dropped = vec!["allOf", "anyOf", "oneOf", "not", "nullable", "default"];
    if is_nullable || is_open {
        dropped.extend(["items", "properties", "additionalProperties", "required"]);
        // kubectl refuses an array without `items`, and nulls in an object without properties.
        dropped.push("type");
    }
    schema.retain(|name, _| !dropped.contains(&name.as_str()));
    let properties = schema.get("properties").unwrap_or(&Value::Null);
    let may_be_absent = |name: &Value| {
        let property = &properties[name.as_str().unwrap_or_default()];
        property["nullable"] == true || property.get("default").is_some()
    };
    if let Some(Value::Array(required)) = schema.get("required") {
        let required = required.iter().filter(|name| !may_be_absent(name)).cloned().collect();
        schema.insert("required".to_owned(), required);
    }
    !(is_nullable || is_open)
}
