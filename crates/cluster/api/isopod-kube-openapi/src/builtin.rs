//! The schemas of built-in types.

use isopod_kube_schema::{Field, ListType, Message, Shape, Type};
use serde_json::{Map, Value, json};

use crate::definitions::Definitions;
use crate::{Dialect, KIND_EXTENSION, descriptions, group_version_kind};

const MACHINERY: &str = "io.k8s.apimachinery.pkg";
const EXTENSIONS: &str = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1";

pub(crate) fn schema(message: &'static Message, definitions: &mut Definitions) -> Value {
    let mut schema = json!({"type": "object"});
    let mut properties: Map<_, _> = (message.fields.iter())
        .map(|field| (field.name.to_owned(), property(field, definitions)))
        .collect();
    if message.is_kind {
        for name in ["apiVersion", "kind"] {
            properties.insert(name.to_owned(), json!({"type": "string"}));
        }
        let api_version = message.api_version.trim_start_matches("meta.k8s.io/");
        schema[KIND_EXTENSION] = json!([group_version_kind(api_version, message.name)]);
    }
    if let Some(text) = descriptions::of_type(message) {
        schema["description"] = text.into();
    }
    for name in message.fields.iter().map(|field| field.name).chain(["apiVersion", "kind"]) {
        if let Some((property, text)) =
            properties.get_mut(name).zip(descriptions::of_field(message, name))
        {
            property["description"] = text.into();
        }
    }
    if !properties.is_empty() {
        schema["properties"] = properties.into();
    }
    let required: Vec<_> = message.fields.iter().filter(|f| f.required).map(|f| f.name).collect();
    if !required.is_empty() {
        schema["required"] = required.into();
    }
    if message.atomic {
        schema["x-kubernetes-map-type"] = "atomic".into();
    }
    schema
}

fn property(field: &Field, definitions: &mut Definitions) -> Value {
    let is_v3 = definitions.dialect == Dialect::V3;
    let mut element = element(field.element, definitions);
    if !field.values.is_empty() {
        element["enum"] = field.values.clone().into();
    }
    let mut schema = match field.shape {
        Shape::List => json!({"type": "array", "items": element}),
        Shape::Map => json!({"type": "object", "additionalProperties": element}),
        // Version 3 ignores the siblings of a `$ref`.
        _ if is_v3 && element.get("$ref").is_some() => json!({"allOf": [element]}),
        _ => element,
    };
    let list_type = field.list_type.map(|list_type| match list_type {
        ListType::Atomic => "atomic",
        ListType::Set => "set",
        ListType::Map => "map",
    });
    let keys = &field.list_keys;
    let strategies = &field.patch_strategies;
    for (name, value) in [
        ("default", json!(field.default.as_ref().filter(|_| is_v3))),
        ("x-kubernetes-list-type", json!(list_type)),
        ("x-kubernetes-list-map-keys", json!((!keys.is_empty()).then_some(keys))),
        ("x-kubernetes-map-type", json!(field.atomic.then_some("atomic"))),
        ("x-kubernetes-patch-merge-key", json!(field.merge_key)),
        (
            "x-kubernetes-patch-strategy",
            json!((!strategies.is_empty()).then(|| strategies.join(","))),
        ),
    ] {
        if !value.is_null() {
            schema[name] = value;
        }
    }
    schema
}

fn element(element: Type, definitions: &mut Definitions) -> Value {
    // Version 2 has no unions. Its clients accept any scalar for a string.
    let string_or = |other: &str| match definitions.dialect {
        Dialect::V2 => json!({"type": "string"}),
        Dialect::V3 => json!({"oneOf": [{"type": "string"}, {"type": other}]}),
    };
    let time = || json!({"type": "string", "format": "date-time"});
    let (package, name, schema) = match element {
        Type::Message(id) => return definitions.message(id.get()),
        Type::String => return json!({"type": "string"}),
        Type::Bool => return json!({"type": "boolean"}),
        Type::Int32 => return json!({"type": "integer", "format": "int32"}),
        Type::Int64 => return json!({"type": "integer", "format": "int64"}),
        Type::Float64 => return json!({"type": "number", "format": "double"}),
        Type::Bytes => return json!({"type": "string", "format": "byte"}),
        Type::Strings => return json!({"type": "array", "items": {"type": "string"}}),
        Type::Quantity => (MACHINERY, "api.resource.Quantity", string_or("number")),
        Type::IntOrString => {
            let mut schema = string_or("integer");
            schema["format"] = "int-or-string".into();
            (MACHINERY, "util.intstr.IntOrString", schema)
        }
        Type::Time => (MACHINERY, "apis.meta.v1.Time", time()),
        Type::MicroTime => (MACHINERY, "apis.meta.v1.MicroTime", time()),
        Type::Raw => (MACHINERY, "runtime.RawExtension", json!({"type": "object"})),
        Type::Fields => (MACHINERY, "apis.meta.v1.FieldsV1", json!({"type": "object"})),
        Type::Json => (EXTENSIONS, "JSON", json!({})),
        Type::SchemaOrArray => (EXTENSIONS, "JSONSchemaPropsOrArray", json!({})),
        Type::SchemaOrBool => (EXTENSIONS, "JSONSchemaPropsOrBool", json!({})),
        Type::SchemaOrStrings => (EXTENSIONS, "JSONSchemaPropsOrStringArray", json!({})),
    };
    definitions.insert(&format!("{package}.{name}"), schema)
}
