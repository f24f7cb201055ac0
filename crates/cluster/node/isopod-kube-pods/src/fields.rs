//! Lenient access to the fields of API objects, where an absent field means its zero value.

use std::collections::BTreeMap;

use isopod_base::times::Timestamp;
use isopod_kube_schema::{Object, Quantity};
use serde_json::Value;

/// Typed reads of a JSON object's fields, besides those of [`Object`].
pub trait Fields {
    /// Returns an integer field, if it is set.
    fn number(&self, key: &str) -> Option<i64>;
    /// Returns whether a boolean field is true.
    fn flag(&self, key: &str) -> bool;
    /// Returns a list of strings.
    fn strings(&self, key: &str) -> Vec<String>;
    /// Returns a map of strings, such as labels.
    fn string_map(&self, key: &str) -> BTreeMap<String, String>;
    /// Returns a quantity field.
    fn quantity(&self, key: &str) -> Option<Quantity>;
    /// Returns an RFC 3339 time field.
    fn time(&self, key: &str) -> Option<Timestamp>;
    /// Returns the first element of a list field whose `field` equals `value`.
    fn find(&self, key: &str, field: &str, value: &str) -> Option<&Value>;
}

impl Fields for Value {
    fn number(&self, key: &str) -> Option<i64> {
        self[key].as_i64()
    }

    fn flag(&self, key: &str) -> bool {
        self[key] == true
    }

    fn strings(&self, key: &str) -> Vec<String> {
        self[key].items().iter().filter_map(|item| item.as_str().map(str::to_owned)).collect()
    }

    fn string_map(&self, key: &str) -> BTreeMap<String, String> {
        let entries = self[key].as_object().into_iter().flatten();
        entries.map(|(key, value)| (key.clone(), value.as_str().unwrap_or("").to_owned())).collect()
    }

    fn quantity(&self, key: &str) -> Option<Quantity> {
        self[key].as_str()?.parse().ok()
    }

    fn time(&self, key: &str) -> Option<Timestamp> {
        Timestamp::parse(self[key].as_str()?).ok()
    }

    fn find(&self, key: &str, field: &str, value: &str) -> Option<&Value> {
        self[key].items().iter().find(|item| item[field] == value)
    }
}

/// Formats a time as the API stores it, in whole seconds.
pub fn api_time(time: Timestamp) -> String {
    Timestamp::from_nanos(i128::from(time.seconds()) * 1_000_000_000).rfc3339()
}

/// Sets a field unless the value is null or empty, as the API omits such fields.
pub(crate) fn set_nonempty(object: &mut Value, key: &str, value: impl Into<Value>) {
    let value = value.into();
    if !(value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty)) {
        object[key] = value;
    }
}
