//! The protobuf form of a v2 document, which is the only form that client-go reads.
//!
//! The field numbers are those of the `openapi.v2` package of gnostic. Numeric bounds and length
//! limits are left out; the JSON form has them.

use isopod_kube_schema::protobuf::{put_bytes, put_varint_field};
use serde_json::Value;

/// The media type of the result of [`encode_v2`].
pub const PROTOBUF_MEDIA_TYPE: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";

/// The encoding of a JSON value. A list repeats the field.
#[derive(Clone, Copy)]
enum Form {
    /// A string or a boolean.
    Scalar,
    /// An `Any`, which holds YAML text.
    Any,
    /// A message, by the function that encodes its fields.
    Message(fn(&Value) -> Vec<u8>),
}

use Form::{Any, Message, Scalar};

/// Encodes a document of [`crate::Dialect::V2`].
pub fn encode_v2(document: &Value) -> Vec<u8> {
    let info = Message(|info| fields(info, &[("title", 1, Scalar), ("version", 2, Scalar)], None));
    let paths = Message(|paths| named(paths, 2, Message(path_item)));
    let table = [
        ("swagger", 1, Scalar),
        ("info", 2, info),
        ("paths", 8, paths),
        ("definitions", 9, Message(schemas)),
    ];
    fields(document, &table, None)
}

fn path_item(item: &Value) -> Vec<u8> {
    let operation = Message(operation);
    let table = [
        ("get", 2, operation),
        ("put", 3, operation),
        ("post", 4, operation),
        ("delete", 5, operation),
        ("patch", 8, operation),
        ("parameters", 9, Message(parameter)),
    ];
    fields(item, &table, None)
}

fn operation(operation: &Value) -> Vec<u8> {
    let responses = Message(|responses| named(responses, 1, Message(response)));
    let table = [
        ("produces", 6, Scalar),
        ("consumes", 7, Scalar),
        ("parameters", 8, Message(parameter)),
        ("responses", 9, responses),
    ];
    fields(operation, &table, Some(13))
}

fn response(response: &Value) -> Vec<u8> {
    let table = [("description", 1, Scalar), ("schema", 2, Message(wrapped_schema))];
    wrap(1, &fields(response, &table, None))
}

fn parameter(parameter: &Value) -> Vec<u8> {
    let plain = |type_number| {
        let table = [
            ("required", 1, Scalar),
            ("in", 2, Scalar),
            ("name", 4, Scalar),
            ("type", type_number, Scalar),
        ];
        fields(parameter, &table, None)
    };
    let body = [
        ("name", 2, Scalar),
        ("in", 3, Scalar),
        ("required", 4, Scalar),
        ("schema", 5, Message(schema)),
    ];
    let variant = match parameter["in"].as_str() {
        Some("body") => wrap(1, &fields(parameter, &body, None)),
        Some("path") => wrap(2, &wrap(4, &plain(5))),
        _ => wrap(2, &wrap(3, &plain(6))),
    };
    wrap(1, &variant)
}

fn schemas(schemas: &Value) -> Vec<u8> {
    named(schemas, 1, Message(schema))
}

fn schema(schema: &Value) -> Vec<u8> {
    let additional = |value: &Value| match value {
        Value::Bool(allowed) => {
            let mut out = Vec::new();
            put_varint_field(&mut out, 2, i64::from(*allowed));
            out
        }
        _ => wrapped_schema(value),
    };
    let table = [
        ("$ref", 1, Scalar),
        ("format", 2, Scalar),
        ("title", 3, Scalar),
        ("description", 4, Scalar),
        ("pattern", 13, Scalar),
        ("required", 19, Scalar),
        ("enum", 20, Any),
        ("additionalProperties", 21, Message(additional)),
        ("type", 22, Message(|name| wrap(1, name.as_str().unwrap_or_default().as_bytes()))),
        ("items", 23, Message(wrapped_schema)),
        ("properties", 25, Message(schemas)),
    ];
    fields(schema, &table, Some(31))
}

fn wrapped_schema(value: &Value) -> Vec<u8> {
    wrap(1, &schema(value))
}

/// Encodes the members that the table names, and the `x-` members under the number `extensions`.
fn fields(object: &Value, table: &[(&str, u32, Form)], extensions: Option<u32>) -> Vec<u8> {
    let mut out = Vec::new();
    for &(name, number, form) in table {
        match object.get(name) {
            Some(Value::Array(items)) => {
                items.iter().for_each(|item| put(&mut out, number, form, item))
            }
            Some(value) => put(&mut out, number, form, value),
            None => {}
        }
    }
    for (name, value) in object.as_object().into_iter().flatten() {
        if let Some(number) = extensions.filter(|_| name.starts_with("x-")) {
            put_named(&mut out, number, name, Any, value);
        }
    }
    out
}

/// Encodes an object as repeated pairs of a name and a value.
fn named(object: &Value, number: u32, form: Form) -> Vec<u8> {
    let mut out = Vec::new();
    for (name, value) in object.as_object().into_iter().flatten() {
        put_named(&mut out, number, name, form, value);
    }
    out
}

fn put_named(out: &mut Vec<u8>, number: u32, name: &str, form: Form, value: &Value) {
    let mut pair = wrap(1, name.as_bytes());
    put(&mut pair, 2, form, value);
    put_bytes(out, number, &pair);
}

fn put(out: &mut Vec<u8>, number: u32, form: Form, value: &Value) {
    match (form, value) {
        (Scalar, Value::Bool(flag)) => put_varint_field(out, number, i64::from(*flag)),
        (Scalar, text) => put_bytes(out, number, text.as_str().unwrap_or_default().as_bytes()),
        (Any, _) => put_bytes(out, number, &wrap(2, value.to_string().as_bytes())),
        (Message(encode), _) => put_bytes(out, number, &encode(value)),
    }
}

fn wrap(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, number, bytes);
    out
}
