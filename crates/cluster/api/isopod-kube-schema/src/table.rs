//! The table of built-in types, read once from `types.txt`.
//!
//! A `package` line gives a short name, an `apiVersion` and an OpenAPI prefix. A `message` line
//! starts a type. Each indented line is a field: JSON name, protobuf number, type and options.
//! A type may begin with `*` (pointer), `[]` (list) or `{}` (map with string keys).

use std::collections::HashMap;
use std::sync::LazyLock;

use serde_json::Value;

/// The type of a field's value, or of its elements.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Type {
    /// A string.
    String,
    /// A boolean.
    Bool,
    /// A 32-bit integer.
    Int32,
    /// A 64-bit integer.
    Int64,
    /// A floating-point number.
    Float64,
    /// Bytes, which are base64 in JSON.
    Bytes,
    /// A [`crate::Quantity`].
    Quantity,
    /// A 32-bit integer or a string.
    IntOrString,
    /// An RFC 3339 time in whole seconds.
    Time,
    /// An RFC 3339 time in microseconds.
    MicroTime,
    /// `RawExtension`: an embedded object.
    Raw,
    /// `FieldsV1`: the field set of a `managedFields` entry.
    Fields,
    /// Any JSON value.
    Json,
    /// A list of strings that protobuf wraps in a message.
    Strings,
    /// A JSON schema, or a list of them.
    SchemaOrArray,
    /// A JSON schema, or a boolean.
    SchemaOrBool,
    /// A JSON schema, or a list of strings.
    SchemaOrStrings,
    /// Another message.
    Message(MessageId),
}

/// A reference to a message of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct MessageId(usize);

impl MessageId {
    /// Returns the message.
    pub fn get(self) -> &'static Message {
        &TABLE.messages[self.0]
    }
}

/// How many values a field holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// One value, whose absence means Go's zero value.
    Plain,
    /// One value or none.
    Pointer,
    /// A list.
    List,
    /// A map with string keys.
    Map,
}

/// How server-side apply merges a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListType {
    /// The list is replaced as a whole.
    Atomic,
    /// The elements are distinct scalars.
    Set,
    /// The elements are objects, identified by [`Field::list_keys`].
    Map,
}

/// A field of a message.
#[derive(Debug, Clone)]
pub struct Field {
    /// The JSON name.
    pub name: &'static str,
    /// The number of values.
    pub shape: Shape,
    /// The type of each value.
    pub element: Type,
    /// Whether JSON omits the field when it is empty.
    pub omit_empty: bool,
    /// Whether OpenAPI lists the field as required.
    pub required: bool,
    /// `x-kubernetes-patch-strategy`: any of `merge`, `retainKeys` and `replace`.
    pub patch_strategies: Vec<&'static str>,
    /// `x-kubernetes-patch-merge-key`.
    pub merge_key: Option<&'static str>,
    /// `x-kubernetes-list-type`.
    pub list_type: Option<ListType>,
    /// `x-kubernetes-list-map-keys`.
    pub list_keys: Vec<&'static str>,
    /// Whether the field says `x-kubernetes-map-type: atomic`. See also [`Message::atomic`].
    pub atomic: bool,
    /// The default that OpenAPI declares. Most defaults are not declared.
    pub default: Option<Value>,
    /// The values of an enum, sorted.
    pub values: Vec<&'static str>,
    pub(crate) number: u32,
    pub(crate) omit_zero: bool,
}

impl Field {
    /// Whether JSON puts the fields of this field's message into the parent object.
    pub(crate) fn is_inline(&self) -> bool {
        self.name == "(inline)"
    }
}

/// A struct of the API.
#[derive(Debug)]
pub struct Message {
    /// The Go name: `PodSpec`.
    pub name: &'static str,
    /// The short name of its package: `core.v1`.
    pub package: &'static str,
    /// The `apiVersion` of its package: `v1`, `apps/v1`.
    pub api_version: &'static str,
    /// Whether it has `apiVersion` and `kind`, which are not among [`Self::fields`].
    pub is_kind: bool,
    /// Whether server-side apply replaces it as a whole.
    pub atomic: bool,
    /// Its JSON fields, in Go's order, with those of inlined structs.
    pub fields: Vec<Field>,
    /// Its protobuf fields, where an inlined struct is one field.
    pub(crate) wire_fields: Vec<Field>,
    openapi_prefix: &'static str,
}

impl Message {
    /// Returns every message.
    pub fn all() -> &'static [Message] {
        &TABLE.messages
    }

    /// Returns a message by package and name: `core.v1.PodSpec`, `meta.v1.ObjectMeta`.
    pub fn named(name: &str) -> Option<&'static Message> {
        TABLE.ids.get(&name.rsplit_once('.')?).map(|id| id.get())
    }

    /// Returns the message of a built-in kind. `Status`, `DeleteOptions` and the other kinds of
    /// `meta.k8s.io` are found under every `apiVersion`, as clients send them.
    pub fn of_kind(api_version: &str, kind: &str) -> Option<&'static Message> {
        let id = TABLE.kinds.get(&(api_version, kind));
        id.or_else(|| TABLE.kinds.get(&("meta.k8s.io/v1", kind))).map(|id| id.get())
    }

    /// Returns a JSON field by name.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }

    /// Returns its name in OpenAPI documents: `io.k8s.api.core.v1.PodSpec`.
    pub fn openapi_name(&self) -> String {
        format!("{}.{}", self.openapi_prefix, self.name)
    }
}

type Index = HashMap<(&'static str, &'static str), MessageId>;

struct Table {
    messages: Vec<Message>,
    /// By package and name.
    ids: Index,
    /// By `apiVersion` and kind.
    kinds: Index,
}

static TABLE: LazyLock<Table> =
    LazyLock::new(|| parse(include_str!("types.txt")).expect("the generated table is well-formed"));

fn parse(text: &'static str) -> Option<Table> {
    let mut table = Table { messages: Vec::new(), ids: Index::new(), kinds: Index::new() };
    let mut package = "";
    let mut api_version = "";
    let mut openapi_prefix = "";
    let mut field_lines = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let id = MessageId(table.messages.len());
        match words[..] {
            _ if line.starts_with(' ') => field_lines.push((id.0.checked_sub(1)?, words)),
            ["package", name, version, prefix] => {
                (package, api_version, openapi_prefix) = (name, version, prefix);
            }
            ["message", name, ref options @ ..] => {
                let is_kind = options.contains(&"kind");
                let atomic = options.contains(&"atomic");
                table.ids.insert((package, name), id);
                table.kinds.extend(is_kind.then_some(((api_version, name), id)));
                table.messages.push(Message {
                    name,
                    package,
                    api_version,
                    is_kind,
                    atomic,
                    fields: Vec::new(),
                    wire_fields: Vec::new(),
                    openapi_prefix,
                });
            }
            _ => return None,
        }
    }
    for (index, words) in field_lines {
        table.messages[index].wire_fields.push(parse_field(&words, &table.ids)?);
    }
    for index in 0..table.messages.len() {
        table.messages[index].fields = flatten(&table.messages, index);
    }
    Some(table)
}

fn flatten(messages: &[Message], index: usize) -> Vec<Field> {
    let expand = |field: &Field| match field.element {
        Type::Message(inner) if field.is_inline() => flatten(messages, inner.0),
        _ => vec![field.clone()],
    };
    messages[index].wire_fields.iter().flat_map(expand).collect()
}

fn parse_field(words: &[&'static str], ids: &Index) -> Option<Field> {
    let [name, number, spelling, options @ ..] = words else { return None };
    let values = |key: &'static str| {
        options.iter().filter_map(move |option| option.strip_prefix(key)?.strip_prefix('='))
    };
    let shapes =
        [("*", Shape::Pointer), ("[]", Shape::List), ("{}", Shape::Map), ("", Shape::Plain)];
    let (shape, element) =
        shapes.into_iter().find_map(|(mark, shape)| Some((shape, spelling.strip_prefix(mark)?)))?;
    Some(Field {
        name,
        shape,
        element: parse_type(element, ids)?,
        omit_empty: options.contains(&"omitempty"),
        required: options.contains(&"required"),
        patch_strategies: values("patch").collect(),
        merge_key: values("merge-key").next(),
        list_type: values("list").next().map(|list| match list {
            "map" => ListType::Map,
            "set" => ListType::Set,
            _ => ListType::Atomic,
        }),
        list_keys: values("list-key").collect(),
        atomic: options.contains(&"atomic"),
        default: values("default").next().and_then(|text| serde_json::from_str(text).ok()),
        values: values("enum").flat_map(|values| values.split('|')).collect(),
        number: number.parse().ok()?,
        omit_zero: options.contains(&"omitzero"),
    })
}

fn parse_type(word: &'static str, ids: &Index) -> Option<Type> {
    Some(match word {
        "string" => Type::String,
        "bool" => Type::Bool,
        "int32" => Type::Int32,
        "int64" => Type::Int64,
        "float64" => Type::Float64,
        "bytes" => Type::Bytes,
        "quantity" => Type::Quantity,
        "int-or-string" => Type::IntOrString,
        "time" => Type::Time,
        "micro-time" => Type::MicroTime,
        "raw" => Type::Raw,
        "fields" => Type::Fields,
        "json" => Type::Json,
        "strings" => Type::Strings,
        "schema-or-array" => Type::SchemaOrArray,
        "schema-or-bool" => Type::SchemaOrBool,
        "schema-or-strings" => Type::SchemaOrStrings,
        name => Type::Message(*ids.get(&name.rsplit_once('.')?)?),
    })
}

/// Returns the message that the `SchemaOr…` types hold.
pub(crate) fn json_schema() -> Type {
    Type::Message(TABLE.ids[&("apiextensions.v1", "JSONSchemaProps")])
}
