//! The entries of `metadata.managedFields`.

use std::collections::HashSet;

use serde_json::{Value, json};

use crate::field_set::FieldSet;

/// The most entries of operation `Update` that an object keeps. Older ones are merged.
const UPDATERS_MAX: usize = 10;
const MERGED_UPDATERS: &str = "ancient-changes";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Operation {
    Apply,
    Update,
}

/// One manager and its fields.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) operation: Operation,
    pub(crate) time: Option<String>,
    pub(crate) manager: String,
    pub(crate) api_version: String,
    pub(crate) subresource: String,
    pub(crate) fields: FieldSet,
}

impl Entry {
    /// An applier is the same manager in every API version, an updater is not.
    fn identity(&self) -> (Operation, &str, &str, Option<&str>) {
        let version = (self.operation == Operation::Update).then_some(self.api_version.as_str());
        (self.operation, &self.manager, &self.subresource, version)
    }

    pub(crate) fn is_same_manager(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }

    /// Names the manager as conflict messages do.
    pub(crate) fn describe(&self) -> String {
        let mut text = json!(self.manager).to_string();
        if !self.subresource.is_empty() {
            text += &format!(" with subresource {}", json!(self.subresource));
        }
        if self.operation == Operation::Update {
            text += &format!(" using {}", self.api_version);
        }
        text
    }

    fn from_json(entry: &Value) -> Option<Self> {
        let text = |name: &str| entry[name].as_str().map(str::to_owned);
        let operation = match entry["operation"].as_str()? {
            "Apply" => Operation::Apply,
            "Update" => Operation::Update,
            _ => return None,
        };
        let fields = entry.get("fieldsV1").map_or(Some(FieldSet::default()), FieldSet::from_json);
        Some(Self {
            operation,
            time: text("time"),
            manager: text("manager").unwrap_or_default(),
            api_version: text("apiVersion")?,
            subresource: text("subresource").unwrap_or_default(),
            fields: fields.filter(|_| entry["fieldsType"] == "FieldsV1")?,
        })
    }

    fn to_json(&self) -> Value {
        let operation = if self.operation == Operation::Apply { "Apply" } else { "Update" };
        let texts = [
            ("manager", self.manager.as_str()),
            ("operation", operation),
            ("apiVersion", &self.api_version),
            ("time", self.time.as_deref().unwrap_or_default()),
            ("fieldsType", "FieldsV1"),
            ("subresource", &self.subresource),
        ];
        let texts = texts.into_iter().filter(|(_, text)| !text.is_empty());
        texts
            .map(|(name, text)| (name, text.into()))
            .chain([("fieldsV1", self.fields.to_json())])
            .collect()
    }
}

/// Returns an object's entries, or `None` if one is malformed. Of several entries of one manager,
/// the last counts.
pub(crate) fn read(object: &Value) -> Option<Vec<Entry>> {
    let entries = object["metadata"]["managedFields"].as_array().into_iter().flatten();
    let mut entries: Vec<Entry> = entries.rev().map(Entry::from_json).collect::<Option<_>>()?;

    let mut seen = HashSet::new();
    let is_last: Vec<bool> = entries.iter().map(|entry| seen.insert(entry.identity())).collect();
    let mut is_last = is_last.into_iter();
    entries.retain(|_| is_last.next() == Some(true));
    entries.reverse();
    Some(entries)
}

/// Stores the entries that still own something, in Kubernetes' order.
pub(crate) fn write(object: &mut Value, mut entries: Vec<Entry>) {
    let order = |a: &Entry, b: &Entry| {
        (a.operation, &a.time, &a.manager, &a.api_version, &a.subresource).cmp(&(
            b.operation,
            &b.time,
            &b.manager,
            &b.api_version,
            &b.subresource,
        ))
    };

    entries.retain(|entry| !entry.fields.is_empty());
    entries.sort_by(order);
    if cap_updaters(&mut entries) {
        entries.sort_by(order);
    }

    let Some(Value::Object(metadata)) = object.get_mut("metadata") else { return };
    if entries.is_empty() {
        metadata.remove("managedFields");
    } else {
        metadata.insert("managedFields".into(), entries.iter().map(Entry::to_json).collect());
    }
}

/// Merges the oldest updaters while there are too many. Fields are paths in one version, so only
/// updaters of the same version can be merged. Returns whether any were.
fn cap_updaters(entries: &mut Vec<Entry>) -> bool {
    let count = entries.len();
    let first = entries.partition_point(|entry| entry.operation == Operation::Apply);

    let mut index = first;
    while entries.len() - first > UPDATERS_MAX && index < entries.len() {
        let version = &entries[index].api_version;
        let Some(older) = (first..index).find(|at| entries[*at].api_version == *version) else {
            index += 1;
            continue;
        };

        let fields = entries.remove(older).fields;
        let merged = &mut entries[index - 1];
        merged.fields.extend(&fields);
        merged.manager = MERGED_UPDATERS.to_owned();
        merged.subresource.clear();
    }
    entries.len() < count
}
