//! A valid configuration: reading one, and merging two.

use std::collections::{HashMap, HashSet};

use isopod_yaml::Node;
use isopod_yaml::lenient::items;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::butane::{self, LocalFiles};
use crate::decode::Decoder;
use crate::report::Report;
use crate::schema::{CONFIG, Field, Key, LATEST, Type};
use crate::types::Config;
use crate::validate::validate;
use crate::volumes::Volumes;

/// The size of the largest configuration that is read.
pub const MAX_CONFIG_BYTES: usize = 64 << 20;

/// A valid configuration, with the keys of Ignition.
#[derive(Debug, Clone, PartialEq)]
pub struct Document {
    json: Value,
    minor: u8,
}

/// Reads Ignition JSON or Butane YAML. The document is missing if the report has an error.
pub fn parse(text: &[u8], files: &dyn LocalFiles) -> (Option<Document>, Report) {
    let text = match isopod_base::text::decode(text) {
        Ok(text) => text,
        Err(error) => {
            let mut report = Report::default();
            report.error("$", error.to_string());
            return (None, report);
        }
    };
    if is_json(text.as_bytes()) {
        return parse_ignition(text.as_bytes());
    }
    read(text.as_bytes(), |report| butane::translate(&text, files, report))
}

/// Reads Ignition JSON. The document is missing if the report has an error.
pub fn parse_ignition(text: &[u8]) -> (Option<Document>, Report) {
    read(text, |report| decode_json(text, report))
}

/// Tells JSON from Butane, which may be a flow mapping with bare keys.
pub(crate) fn is_json(text: &[u8]) -> bool {
    let inside = text.trim_ascii_start().strip_prefix(b"{").map(<[u8]>::trim_ascii_start);
    inside.is_some_and(|inside| !inside.first().is_some_and(u8::is_ascii_alphabetic))
}

fn read(
    text: &[u8],
    decode: impl FnOnce(&mut Report) -> Option<(Value, u8)>,
) -> (Option<Document>, Report) {
    let mut report = Report::default();
    if text.trim_ascii().is_empty() {
        report.error("$", "the configuration is empty");
    } else if text.len() > MAX_CONFIG_BYTES {
        report.error("$", "the configuration is larger than 64 MiB: refer to large files by URL");
    }
    if report.has_errors() {
        return (None, report);
    }
    let decoded = decode(&mut report).filter(|_| !report.has_errors());
    let document = decoded.map(|(json, minor)| {
        let document = Document { json, minor };
        validate(&document.config(), minor, &mut report);
        report_duplicates(&document.json, CONFIG, "$", &mut report);
        document
    });
    report.locate(text);
    (document.filter(|_| !report.has_errors()), report)
}

fn decode_json(text: &[u8], report: &mut Report) -> Option<(Value, u8)> {
    let json: Value = match serde_json::from_slice(text) {
        Ok(json) => json,
        Err(error) => {
            let message = error.to_string();
            let cause = message.split(" at line ").next().unwrap_or_default();
            report.error("$", format!("invalid JSON: {cause}"));
            report.entries[0].position = Some((error.line(), error.column()));
            return None;
        }
    };
    let version = member(member(&json, "ignition"), "version").as_str();
    let Some(minor) = (0..=LATEST).find(|minor| version == Some(&format!("3.{minor}.0"))) else {
        let problem =
            version.map_or("is missing".into(), |version| format!("{version:?} is not supported"));
        let message = format!("the version {problem}: use one from 3.0.0 to 3.{LATEST}.0");
        report.error("$.ignition.version", message);
        return None;
    };
    let mut decoder = Decoder { minor, is_butane: false, report };
    Some((decoder.decode(&Node::from(&json), Type::Object(CONFIG), "$")?, minor))
}

/// Looks up a key without regard to case, as Go's JSON decoder does.
fn member<'a>(object: &'a Value, name: &str) -> &'a Value {
    let mut entries = object.as_object().into_iter().flatten();
    entries.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
}

impl Default for Document {
    fn default() -> Self {
        let version = format!("3.{LATEST}.0");
        Self { json: serde_json::json!({"ignition": {"version": version}}), minor: LATEST }
    }
}

impl Document {
    /// Returns the settings as written. Use those of [`Self::upgraded`] to provision a machine.
    pub fn config(&self) -> Config {
        Config::deserialize(&self.json).expect("the decoder has checked every type")
    }

    /// Returns the RAID arrays and LUKS volumes, with the settings that [`Config`] leaves out.
    pub fn volumes(&self) -> Volumes {
        let volumes = self.json.get("storage").map(Volumes::deserialize).transpose();
        volumes.expect("the decoder has checked every type").unwrap_or_default()
    }

    /// Returns Ignition JSON in the specification that the source had.
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// Returns the equivalent document of the newest specification. Those before 3.6 cannot set
    /// the setuid, setgid and sticky bits.
    #[must_use]
    pub fn upgraded(&self) -> Self {
        let mut json = self.json.clone();
        json["ignition"]["version"] = format!("3.{LATEST}.0").into();
        for list in ["/storage/files", "/storage/directories"] {
            let nodes = json.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
            for mode in nodes.filter_map(|node| node.get_mut("mode")).filter(|_| self.minor < 6) {
                *mode = (mode.as_i64().unwrap_or_default() & 0o777).into();
            }
        }
        Self { json, minor: LATEST }
    }

    /// Merges `child` into this document. The child's values win, and lists merge by key.
    #[must_use]
    pub fn merge(&self, child: &Self) -> Self {
        let json = merge(&self.upgraded().json, &child.upgraded().json, CONFIG);
        Self { json, minor: LATEST }
    }

    /// Returns the document without its references to other configurations.
    #[must_use]
    pub fn without_references(mut self) -> Self {
        if let Some(ignition) = self.json["ignition"].as_object_mut() {
            ignition.remove("config");
        }
        self
    }
}

/// Merges two objects that have the given fields.
pub(crate) fn merge(parent: &Value, child: &Value, fields: &[Field]) -> Value {
    // The child's list items by namespace and key, each with the name of its list.
    let mut overrides = HashMap::new();
    for field in fields {
        let Type::List(_, key) = field.kind else { continue };
        for item in items(&child[field.name]) {
            overrides.extend(key.of(item).map(|key| ((field.namespace, key), (field.name, item))));
        }
    }
    let mut merged = Map::new();
    for field in fields {
        let old = &parent[field.name];
        let new = &child[field.name];
        let value = match field.kind {
            _ if old.is_null() && new.is_null() => continue,
            Type::Object(fields) => merge(old, new, fields),
            Type::List(_, Key::None) => [items(old), items(new)].concat().into(),
            Type::List(kind, key) => {
                let mut list = Vec::new();
                let mut inherited = HashSet::new();
                for item in items(old) {
                    let key = key.of(item).unwrap_or_default();
                    match (overrides.get(&(field.namespace, key.clone())), kind) {
                        (None, _) => list.push(item.clone()),
                        (Some((name, _)), _) if *name != field.name => {}
                        // A header without a value removes the parent's.
                        (Some(("httpHeaders", new)), _) if new["value"].is_null() => {}
                        (Some((_, new)), Type::Object(fields)) => {
                            list.push(merge(item, new, fields))
                        }
                        (Some((_, new)), _) => list.push((*new).clone()),
                    }
                    inherited.insert(Some(key));
                }
                list.extend(
                    items(new).iter().filter(|item| !inherited.contains(&key.of(item))).cloned(),
                );
                list.into()
            }
            _ if new.is_null() => old.clone(),
            _ => new.clone(),
        };
        merged.insert(field.name.into(), value);
    }
    merged.into()
}

fn report_duplicates(object: &Value, fields: &[Field], path: &str, report: &mut Report) {
    let mut seen = HashSet::new();
    for field in fields {
        let Some(value) = object.get(field.name) else { continue };
        let path = format!("{path}.{}", field.name);
        match field.kind {
            Type::Object(fields) => report_duplicates(value, fields, &path, report),
            Type::List(kind, key) => {
                for (index, item) in items(value).iter().enumerate() {
                    let path = format!("{path}.{index}");
                    if let Some(key) = key.of(item)
                        && !seen.insert((field.namespace, key.clone()))
                    {
                        report.error(&path, format!("{key:.80} is defined more than once"));
                    }
                    if let Type::Object(fields) = kind {
                        report_duplicates(item, fields, &path, report);
                    }
                }
            }
            _ => {}
        }
    }
}
