//! The `filters` parameter of lists and events.

use crate::spec::Pairs;
use crate::{Error, Result};

/// Parsed filters. An object must pass each key, by any of that key's values.
#[derive(Debug, Clone, Default)]
pub struct Filters(isopod_docker_types::Filters);

impl Filters {
    /// Parses the parameter, and refuses keys that are not `known`.
    pub fn parse(json: &str, known: &[&str]) -> Result<Self> {
        let filters = isopod_docker_types::Filters::parse(json);
        let filters = filters.map_err(|error| Error::new(400, isopod_base::chain(&error)))?;
        if let Some(key) = filters.keys().find(|key| !known.contains(key)) {
            return Err(Error::new(400, format_args!("Invalid filter '{key}'")));
        }
        Ok(Self(filters))
    }

    /// Returns the values of a key.
    pub fn values(&self, key: &str) -> impl Iterator<Item = &str> {
        self.0.get(key)
    }

    /// Returns whether the key is absent, or one of its values passes a test.
    pub fn passes(&self, key: &str, test: impl Fn(&str) -> bool) -> bool {
        !self.0.contains(key) || self.values(key).any(test)
    }

    /// Tests a text for equality.
    pub fn equals(&self, key: &str, text: &str) -> bool {
        self.passes(key, |value| value == text)
    }

    /// Tests a text for a prefix.
    pub fn prefixes(&self, key: &str, text: &str) -> bool {
        self.passes(key, |prefix| text.starts_with(prefix))
    }

    /// Returns whether the labels have every `KEY` and `KEY=VALUE` of a key.
    pub fn matches_labels(&self, key: &str, labels: &Pairs) -> bool {
        self.values(key).all(|term| match term.split_once('=') {
            Some((name, value)) => labels.get(name).is_some_and(|own| own == value),
            None => labels.contains_key(term),
        })
    }

    /// Applies the keys `id`, `name` and `label`, which every list has.
    pub fn matches(&self, id: &str, name: &str, labels: &Pairs) -> bool {
        self.prefixes("id", id)
            && self.prefixes("name", name)
            && self.matches_labels("label", labels)
    }
}
