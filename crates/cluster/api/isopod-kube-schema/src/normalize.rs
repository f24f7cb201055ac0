//! Gives a JSON object the form that it has after a round trip through Kubernetes' Go types.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};

use crate::table::json_schema;
use crate::timestamp::{ZERO_SECONDS, format_micro_time, format_time, parse_time};
use crate::{DEPTH_MAX, DecodeError, Field, Message, Quantity, Shape, Type};

/// Standard base64. Like Go, it accepts stray bits in the last character.
pub(crate) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::RequireCanonical),
);

type Result<T> = std::result::Result<T, DecodeError>;

/// Checks the types of `object`'s fields and rewrites it in place: unknown and empty fields are
/// removed, fields that Go always writes are added, and quantities, times and base64 become
/// canonical. No defaults are applied. Returns the paths of the unknown fields.
pub fn normalize(message: &'static Message, object: &mut Value) -> Result<Vec<String>> {
    let mut walk = Walk { path: Vec::new(), owner: message.name, unknown: Vec::new() };
    walk.message(message, object)?;
    Ok(walk.unknown)
}

enum Step {
    Field(&'static str),
    Index(usize),
    Key(String),
}

struct Walk {
    path: Vec<Step>,
    /// The message whose field is being read, for errors.
    owner: &'static str,
    unknown: Vec<String>,
}

impl Walk {
    fn message(&mut self, message: &'static Message, value: &mut Value) -> Result<()> {
        if self.path.len() > DEPTH_MAX {
            return Err(DecodeError::TooDeep);
        }
        if value.is_null() {
            *value = Value::Object(Map::new());
        }
        let Value::Object(object) = value else {
            return Err(self.mismatch(value, &format!("v1.{}", message.name)));
        };
        let mut known = 0;
        let mut unvisited = object.len();
        for field in &message.fields {
            // Most fields are absent, and nothing is to be added for them.
            let member = if unvisited == 0 { None } else { object.get_mut(field.name) };
            if member.is_none() && field.omit_empty && !matches!(field.shape, Shape::Plain) {
                continue;
            }

            self.owner = message.name;
            self.path.push(Step::Field(field.name));
            if let Some(value) = member {
                unvisited -= 1;
                if self.field(field, value)? {
                    known += 1;
                } else {
                    object.remove(field.name);
                }
            } else {
                let mut value = Value::Null;
                if self.field(field, &mut value)? {
                    object.insert(field.name.to_owned(), value);
                    known += 1;
                }
            }
            self.path.pop();
        }
        if object.len() > known {
            self.remove_unknown(message, object);
        }
        // The one nested kind that Kubernetes names, whether or not the client did.
        if matches!(self.path[..], [.., Step::Field("volumeClaimTemplates"), Step::Index(_)]) {
            object.insert("apiVersion".into(), message.api_version.into());
            object.insert("kind".into(), message.name.into());
        }
        Ok(())
    }

    fn remove_unknown(&mut self, message: &Message, object: &mut Map<String, Value>) {
        // Protobuf has no place for the kind of a nested object, so it is not stored.
        let keeps_kind = self.path.is_empty();
        object.retain(|name, _| {
            if message.is_kind && (name == "kind" || name == "apiVersion") {
                return keeps_kind;
            }
            let is_known = message.field(name).is_some();
            if !is_known {
                self.unknown.push(self.describe(name));
            }
            is_known
        });
    }

    /// Normalizes a field's value, which is null if absent. Returns whether JSON has the field.
    fn field(&mut self, field: &Field, value: &mut Value) -> Result<bool> {
        match (field.shape, &mut *value) {
            (Shape::Plain, Value::Null) if field.omit_empty && is_omittable(field.element) => {}
            (Shape::Plain, _) => self.element(field.element, value)?,
            (_, Value::Null) => {}
            (Shape::Pointer, _) => {
                self.element(field.element, value)?;
                return Ok(!value.is_null() || !field.omit_empty);
            }
            (Shape::List, Value::Array(items)) => self.list(field.element, items)?,
            (Shape::Map, Value::Object(entries)) => {
                for (key, entry) in entries {
                    self.path.push(Step::Key(key.clone()));
                    self.element(field.element, entry)?;
                    self.path.pop();
                }
            }
            (Shape::List, _) => {
                return Err(self.mismatch(value, &format!("[]{}", go_name(field.element))));
            }
            (Shape::Map, _) => {
                return Err(self.mismatch(value, &format!("map[string]{}", go_name(field.element))));
            }
        }
        let is_empty = match (field.shape, &*value) {
            (Shape::Plain, _) if !is_omittable(field.element) => {
                return Ok(!(field.omit_zero && value.is_null()));
            }
            (_, Value::Null | Value::Bool(false)) => true,
            (_, Value::Bool(true)) => false,
            (_, Value::Number(number)) => number.as_f64() == Some(0.0),
            (_, Value::String(text)) => text.is_empty(),
            (_, Value::Array(items)) => items.is_empty(),
            (_, Value::Object(entries)) => entries.is_empty(),
        };
        // Stored objects do not tell an empty list from none, but a list kind always has `items`.
        if is_empty && matches!(field.shape, Shape::List | Shape::Map) {
            let is_items = field.name == "items" && self.path.len() == 1;
            *value = if is_items { Value::Array(Vec::new()) } else { Value::Null };
        }
        Ok(!(is_empty && field.omit_empty))
    }

    fn list(&mut self, element: Type, items: &mut [Value]) -> Result<()> {
        let owner = self.owner;
        for (index, item) in items.iter_mut().enumerate() {
            self.owner = owner;
            self.path.push(Step::Index(index));
            self.element(element, item)?;
            self.path.pop();
        }
        Ok(())
    }

    fn element(&mut self, element: Type, value: &mut Value) -> Result<()> {
        let is_int32 = value.as_i64().is_some_and(|number| i32::try_from(number).is_ok());
        match (element, &mut *value) {
            (Type::Message(id), _) => self.message(id.get(), value)?,
            (_, Value::Null) => *value = zero(element),
            (Type::String | Type::IntOrString, Value::String(_))
            | (Type::Bool | Type::SchemaOrBool, Value::Bool(_))
            | (Type::Float64, Value::Number(_))
            | (Type::Raw | Type::Fields | Type::Json, _) => {}
            (Type::Int32 | Type::IntOrString, _) if is_int32 => {}
            (Type::Int64, Value::Number(number)) if number.is_i64() => {}
            (Type::Bytes, Value::String(text)) => {
                text.retain(|c| c != '\n' && c != '\r');
                *text = BASE64.encode(BASE64.decode(&text).map_err(base64_error)?);
            }
            (Type::Quantity, Value::String(text)) => *text = Quantity::normalize(text.trim())?,
            (Type::Quantity, _) => *value = Quantity::normalize(&value.to_string())?.into(),
            (Type::Time | Type::MicroTime, Value::String(text)) => *value = time(element, text)?,
            (Type::Strings | Type::SchemaOrStrings, Value::Array(items)) => {
                self.list(Type::String, items)?;
            }
            (Type::SchemaOrArray, Value::Array(items)) => self.list(json_schema(), items)?,
            (Type::SchemaOrArray | Type::SchemaOrBool | Type::SchemaOrStrings, _) => {
                self.element(json_schema(), value)?;
            }
            _ => return Err(self.mismatch(value, &go_name(element))),
        }
        Ok(())
    }

    /// Returns the path of the member `name`, as in `spec.containers[0].name`.
    fn describe(&self, name: &str) -> String {
        let steps = self.path.iter().map(|step| match step {
            Step::Field(name) => format!(".{name}"),
            Step::Key(key) => format!(".{key}"),
            Step::Index(index) => format!("[{index}]"),
        });
        (steps.collect::<String>() + "." + name).split_off(1)
    }

    fn mismatch(&self, value: &Value, expected: &str) -> DecodeError {
        let found = match value {
            Value::Number(number) if expected.starts_with("int") => format!("number {number}"),
            Value::Number(_) => "number".to_owned(),
            Value::String(_) => "string".to_owned(),
            Value::Array(_) => "array".to_owned(),
            Value::Object(_) => "object".to_owned(),
            Value::Bool(_) | Value::Null => "bool".to_owned(),
        };
        let fields = self.path.iter().filter_map(|step| match step {
            Step::Field(name) => Some(*name),
            _ => None,
        });
        let place = match fields.collect::<Vec<_>>().join(".").as_str() {
            "" => "value".to_owned(),
            path => format!("struct field {}.{path}", self.owner),
        };
        DecodeError::Type { found, place, expected: expected.to_owned() }
    }
}

/// Whether Go's `omitempty` applies to the type. It does not apply to structs.
fn is_omittable(element: Type) -> bool {
    use Type::{Bool, Bytes, Float64, Int32, Int64, String, Strings};
    matches!(element, String | Bool | Int32 | Int64 | Float64 | Bytes | Strings)
}

fn zero(element: Type) -> Value {
    match element {
        Type::String => "".into(),
        Type::Bool => false.into(),
        Type::Int32 | Type::Int64 | Type::Float64 | Type::IntOrString => 0.into(),
        Type::Quantity => "0".into(),
        _ => Value::Null,
    }
}

fn go_name(element: Type) -> String {
    match element {
        Type::Message(id) => format!("v1.{}", id.get().name),
        Type::Int32 | Type::IntOrString => "int32".into(),
        Type::Int64 => "int64".into(),
        Type::Float64 => "float64".into(),
        Type::Bool => "bool".into(),
        Type::Bytes => "[]uint8".into(),
        Type::Quantity => "resource.Quantity".into(),
        Type::Strings => "[]string".into(),
        _ => "string".into(),
    }
}

fn time(element: Type, text: &str) -> Result<Value> {
    let formatted = match parse_time(text) {
        Some((ZERO_SECONDS, 0)) => return Ok(Value::Null),
        Some((seconds, nanos)) if element == Type::MicroTime => format_micro_time(seconds, nanos),
        Some((seconds, _)) => format_time(seconds),
        None => None,
    };
    formatted.map(Value::String).ok_or_else(|| DecodeError::Time(text.to_owned()))
}

fn base64_error(error: base64::DecodeError) -> DecodeError {
    use base64::DecodeError::{InvalidByte, InvalidLastSymbol, InvalidLength, InvalidPadding};
    DecodeError::Base64(match error {
        InvalidByte(at, _) | InvalidLastSymbol(at, _) => at,
        InvalidLength(length) => length - length % 4,
        InvalidPadding => 0,
    })
}
