//! Checks a tree against the schema, and gives it Ignition's spelling of keys.

use isopod_yaml::{Node, Value as Yaml};
use serde_json::{Map, Value};

use crate::report::Report;
use crate::schema::{Field, Type, snake_case};

/// Decodes one document.
pub(crate) struct Decoder<'a> {
    pub(crate) minor: u8,
    pub(crate) is_butane: bool,
    pub(crate) report: &'a mut Report,
}

impl Decoder<'_> {
    /// Returns the value without nulls and unknown keys, or reports that it has the wrong type.
    pub(crate) fn decode(&mut self, node: &Node, kind: Type, path: &str) -> Option<Value> {
        let decoded = match (kind, &node.value) {
            (Type::Object(_), Yaml::Null) if !self.is_butane => {
                self.report.warning(path, "null is ignored: expected an object");
                return None;
            }
            (_, Yaml::Null) => return None,
            (Type::Opaque, _) => node.to_json().ok(),
            (Type::Text, Yaml::String(text)) => Some(text.as_str().into()),
            // go-yaml gives a string field any scalar as it was typed.
            (Type::Text, _) if self.is_butane => node.text().map(|text| text.as_ref().into()),
            (Type::Integer, Yaml::Int(number)) => i64::try_from(*number).ok().map(Value::from),
            (Type::Boolean, Yaml::Bool(truth)) => Some((*truth).into()),
            (Type::Boolean, Yaml::String(word)) if self.is_butane => yaml_1_1_boolean(word),
            (Type::Object(fields), Yaml::Mapping(entries)) => {
                Some(self.object(entries, fields, path))
            }
            (Type::List(item, _), Yaml::Sequence(items)) => Some(self.list(items, *item, path)),
            _ => None,
        };
        if decoded.is_none() {
            let expected = match kind {
                Type::Text => "a string",
                Type::Integer => "an integer",
                Type::Boolean => "true or false",
                Type::List(..) => "a list",
                Type::Object(_) | Type::Opaque => "an object",
            };
            self.report.error(path, format!("expected {expected}"));
        }
        decoded
    }

    fn list(&mut self, items: &[Node], kind: Type, path: &str) -> Value {
        let empty = if matches!(kind, Type::Text) { Value::from("") } else { Map::new().into() };
        let mut decoded = Vec::new();
        for (index, item) in items.iter().enumerate() {
            match self.decode(item, kind, &format!("{path}.{index}")) {
                Some(value) => decoded.push(value),
                // go-yaml drops a null item, and encoding/json makes it a zero value.
                None if self.is_butane => {}
                None => decoded.push(empty.clone()),
            }
        }
        decoded.into()
    }

    fn object(&mut self, entries: &[(Node, Node)], fields: &[Field], path: &str) -> Value {
        let is_butane = self.is_butane;
        let spell = |name: &str| if is_butane { snake_case(name) } else { name.into() };
        let fold = |name: &str| name.replace(['_', '-'], "").to_ascii_lowercase();
        let mut object = Map::new();
        for (key, node) in entries {
            let key = key.text().unwrap_or_default();
            let path = format!("{path}.{key}");
            let mut known = fields.iter().filter(|field| is_butane || !field.butane_only);
            let Some(field) = known.find(|field| fold(field.name) == fold(&key)) else {
                self.report.warning(path, format!("unknown key {key:?} is ignored"));
                continue;
            };
            let name = spell(field.name);
            if field.since > self.minor {
                let message =
                    format!("{key:?} is ignored: it needs specification 3.{}", field.since);
                self.report.warning(path, message);
                continue;
            }
            if name != key {
                self.report.warning(&path, format!("unknown key {key:?}: write {name:?}"));
                // Ignition warns too, but its JSON decoder ignores case and uses the value.
                if is_butane || !name.eq_ignore_ascii_case(&key) {
                    continue;
                }
            }
            if let Some(value) = self.decode(node, field.kind, &path) {
                object.insert(field.name.into(), value);
            }
        }
        object.into()
    }
}

/// go-yaml accepts these words wherever it expects a boolean.
fn yaml_1_1_boolean(word: &str) -> Option<Value> {
    match word {
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => Some(true.into()),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => Some(false.into()),
        _ => None,
    }
}
