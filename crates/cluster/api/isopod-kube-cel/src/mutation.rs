//! The `Object{}` and `JSONPatch{}` literals of a MutatingAdmissionPolicy, and their JSON.
//!
//! A literal evaluates to a map of its fields, which holds the name of its type under [`TYPE_KEY`].

use std::collections::BTreeMap;
use std::rc::Rc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use cel::common::ast::{EntryExpr, StructExpr};
use serde_json::Value as Json;

use crate::library::strings::show;
use crate::value::Key;
use crate::{Error, Evaluator, Value};

/// The function that exists only in mutations.
pub(crate) const ESCAPE_KEY: &str = "jsonpatch.escapeKey";
const OBJECT: &str = "Object";
const OPERATION: &str = "JSONPatch";
/// The key of a literal's type name. It is beyond the range of CEL's integers, so no field has it.
const TYPE_KEY: Key = Key::Integer(i128::MIN + 1);
/// The cost of one member of an object, as for a map literal.
const MEMBER_COST: usize = 10;
const DEPTH_MAX: usize = 100;

/// The form of a mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PatchType {
    /// An object that is merged.
    ApplyConfiguration,
    /// A list of operations.
    JsonPatch,
}

impl PatchType {
    /// Returns the CEL type that the expression must have.
    pub fn result_type(self) -> &'static str {
        match self {
            Self::ApplyConfiguration => OBJECT,
            Self::JsonPatch => "list(JSONPatch)",
        }
    }
}

/// A value that is not a patch.
#[derive(Debug, thiserror::Error)]
pub enum PatchValueError {
    /// An ApplyConfiguration of this type.
    #[error("unsupported return type from ApplyConfiguration expression: {0}")]
    NotObject(String),
    /// A JSON patch that is not a list of operations.
    #[error("type mismatch: JSONPatchType.expression should evaluate to array of JSONPatch")]
    NotOperations,
    /// A literal whose type does not fit its field: the type found, then the type expected.
    #[error(
        "type mismatch: unexpected type name {0:?}, expected {1:?}, which matches field name path from root Object type"
    )]
    TypeName(String, String),
    /// A map with a key of this type.
    #[error("map key is of type {0}, not string")]
    Key(&'static str),
    /// A value of this type, which JSON lacks.
    #[error("a value of type {0} cannot be converted to JSON")]
    NotJson(&'static str),
    /// The value is too large.
    #[error(transparent)]
    Evaluation(#[from] Error),
}

pub(crate) fn is_type(name: &str) -> bool {
    name == OPERATION || name.split('.').next() == Some(OBJECT)
}

/// The fields of an `Object` depend on the request's kind, so they are checked when it is merged.
pub(crate) fn has_field(type_name: &str, field: &str) -> bool {
    type_name != OPERATION || matches!(field, "op" | "path" | "from" | "value")
}

impl<'a> Evaluator<'a> {
    /// Converts a mutation's result to JSON, within the budget of its expression.
    pub fn patch(&mut self, value: &Value<'a>, form: PatchType) -> Result<Json, PatchValueError> {
        let is_operation = |item: &Value<'_>| literal_type(item) == Some(OPERATION);
        match (form, value) {
            (PatchType::JsonPatch, Value::List(items, _)) if items.iter().all(is_operation) => {}
            (PatchType::JsonPatch, _) => return Err(PatchValueError::NotOperations),
            (PatchType::ApplyConfiguration, _) => {
                let found = literal_type(value).unwrap_or(value.type_name());
                if found != OBJECT {
                    return Err(PatchValueError::NotObject(found.into()));
                }
            }
        }
        self.encode(value, None, DEPTH_MAX)
    }

    pub(crate) fn construct(&mut self, literal: &'a StructExpr) -> crate::Result<Value<'a>> {
        let mut fields = BTreeMap::from([(TYPE_KEY, Value::text(literal.type_name.as_str()))]);
        self.charge(MEMBER_COST)?;

        for entry in &literal.entries {
            let EntryExpr::StructField(entry) = &entry.expr else { return Err(Error::Overload) };
            let name = Value::text(entry.field.as_str());
            self.charge(MEMBER_COST + name.weight())?;
            if let Some(value) = self.element(&entry.value, entry.optional)? {
                fields.insert(name.key()?, value);
            }
        }
        Ok(Value::Map(Rc::new(fields)))
    }

    /// Returns a value as JSON. `expected` is the type that a literal must have at this place.
    fn encode(
        &mut self,
        value: &Value<'a>,
        expected: Option<&str>,
        depth_max: usize,
    ) -> Result<Json, PatchValueError> {
        self.charge(1 + value.weight())?;
        let depth_max = depth_max.checked_sub(1).ok_or(Error::Cost)?;

        Ok(match value {
            Value::Null => Json::Null,
            Value::Bool(value) => (*value).into(),
            Value::Int(number) => (*number).into(),
            Value::Uint(number) => (*number).into(),
            // Go writes 2.0 as 2, which an integer field accepts.
            Value::Double(number) if is_integer(*number) => (*number as i64).into(),
            Value::Double(number) if number.is_finite() => (*number).into(),
            Value::String(text) => text.to_string().into(),
            Value::Bytes(bytes) => BASE64_STANDARD.encode(&bytes[..]).into(),
            Value::Duration(_) | Value::Timestamp(_) => show(value).into(),
            Value::Optional(Some(inner)) => self.encode(inner, expected, depth_max)?,
            Value::List(items, _) => {
                let items = items.iter().map(|item| self.encode(item, expected, depth_max));
                Json::Array(items.collect::<Result<_, _>>()?)
            }
            Value::Map(_) | Value::Object(..) => self.encode_members(value, expected, depth_max)?,
            other => return Err(PatchValueError::NotJson(other.type_name())),
        })
    }

    fn encode_members(
        &mut self,
        value: &Value<'a>,
        expected: Option<&str>,
        depth_max: usize,
    ) -> Result<Json, PatchValueError> {
        let own_type = literal_type(value);
        if let (Some(found), Some(expected)) = (own_type, expected)
            && found != expected
        {
            return Err(PatchValueError::TypeName(found.into(), expected.into()));
        }

        let mut members = serde_json::Map::new();
        for (key, member) in value.entries()? {
            let name = match key.as_str() {
                Some(name) => name,
                // The only key of a literal that is not a string is `TYPE_KEY`.
                None if own_type.is_some() => continue,
                None => return Err(PatchValueError::Key(key.type_name())),
            };
            // A literal's type must be the path of its field, such as `Object.spec`. The keys of
            // plain maps add nothing to that path, and an operation's value may have any type.
            let member_type = match own_type {
                Some(OPERATION) => None,
                Some(parent) => Some(format!("{parent}.{name}")),
                None => expected.map(String::from),
            };

            let type_cost = member_type.as_ref().map_or(0, |name| name.len() / 10);
            self.charge(MEMBER_COST + key.weight() + type_cost)?;
            members.insert(name.into(), self.encode(&member, member_type.as_deref(), depth_max)?);
        }
        Ok(Json::Object(members))
    }
}

/// Returns whether a number survives conversion to `i64` and back.
fn is_integer(number: f64) -> bool {
    (number as i64) as f64 == number
}

/// Returns the type name of a value that an `Object{}` or `JSONPatch{}` literal built.
fn literal_type<'v>(value: &'v Value<'_>) -> Option<&'v str> {
    let Value::Map(fields) = value else { return None };
    fields.get(&TYPE_KEY)?.as_str()
}
