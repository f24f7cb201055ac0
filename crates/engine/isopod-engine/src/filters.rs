//! The parts of Docker's list and prune filters that all kinds of objects share.

use crate::Filters;
use crate::error::{Error, Result};
use std::collections::BTreeMap;

use isopod_base::units::parse_bool;

/// Refuses filters that a list does not have.
pub(crate) fn check_filters(filters: &Filters, known: &[&str]) -> Result<()> {
    match filters.keys().find(|key| !known.contains(&key.as_str())) {
        Some(key) => Err(Error::invalid(format_args!("invalid filter '{key}'"))),
        None => Ok(()),
    }
}

/// Whether labels fulfil the filters `label` and `label!`: they have all that the first names, and not
/// all that the second does.
pub(crate) fn labels_match(labels: &BTreeMap<String, String>, filters: &Filters) -> bool {
    let has_all = |key| {
        let values = filters.get(key).filter(|values| !values.is_empty())?;
        Some(values.iter().all(|value| has_label(labels, value)))
    };
    has_all("label").unwrap_or(true) && !has_all("label!").unwrap_or(false)
}

/// Whether a label filter (`key` or `key=value`) matches.
pub(crate) fn has_label(labels: &BTreeMap<String, String>, filter: &str) -> bool {
    match filter.split_once('=') {
        Some((key, value)) => labels.get(key).is_some_and(|v| v == value),
        None => labels.contains_key(filter),
    }
}

pub(crate) fn is_true(value: &str) -> bool {
    parse_bool(value) == Some(true)
}

pub(crate) fn is_false(value: &str) -> bool {
    parse_bool(value) == Some(false)
}
