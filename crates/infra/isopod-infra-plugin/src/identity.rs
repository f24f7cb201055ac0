//! Checks the `identity` of an `import` block against the provider's identity schema.

use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_values::{Name, Type, Value, convert, msgpack};

use crate::messages as wire;

/// Returns an identity of the resource type `kind`, with null for its optional attributes.
pub(crate) fn encode(
    schemas: &wire::IdentitySchemas,
    kind: &str,
    identity: &Value,
) -> Result<wire::Identity> {
    let invalid = |why: String| {
        Diagnostic::error("Invalid import identity argument", format!("For {kind}, {why}."))
    };
    let schema = schemas.schemas.get(kind);
    let schema = schema.ok_or_else(|| invalid("the provider has no identity: use id".into()))?;

    // An attribute that is dropped, such as a misspelt region, could select another object.
    let mut given = identity.attributes().cloned().unwrap_or_default();
    let mut types = Vec::new();
    let mut values = Vec::new();
    for wire::IdentityAttribute { name, ty, required_for_import } in &schema.attributes {
        let ty = serde_json::from_slice(ty).ok().and_then(|json| Type::from_json(&json));
        let ty = ty.ok_or_else(|| invalid(format!("the provider gives {name} an invalid type")))?;

        let value = given.remove(name.as_str()).unwrap_or(Value::NULL);
        if value.is_null() && *required_for_import {
            return Err(invalid(format!("the identity needs the attribute {name}")));
        }
        let value =
            convert(&value, &ty).map_err(|why| invalid(format!("{name} is unsuitable: {why}")))?;
        types.push((Name::from(name.as_str()), ty));
        values.push((name.as_str(), value));
    }
    if let Some(name) = given.keys().next() {
        return Err(invalid(format!("the identity has no attribute {name}")));
    }

    let msgpack = msgpack::encode(&Value::object(values), &Type::object(types));
    Ok(wire::Identity { data: Some(wire::Dynamic { msgpack, json: Vec::new() }) })
}
