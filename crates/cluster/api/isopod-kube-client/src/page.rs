//! One page of a list, with or without the objects' `managedFields`.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

#[derive(Deserialize)]
pub(crate) struct Page<T> {
    pub(crate) items: Option<Vec<T>>,
    #[serde(default)]
    pub(crate) metadata: Value,
}

/// An object whose `managedFields` were passed over. They are half of its text, and skipping them
/// costs far less than parsing them.
pub(crate) type Unmanaged = Members<TopLevel>;

/// A JSON object whose members `R` reads.
pub(crate) struct Members<R>(Map<String, Value>, PhantomData<R>);

pub(crate) trait ReadMember {
    /// Reads or skips the value of the member `name`.
    fn read<'de, A: MapAccess<'de>>(name: &str, map: &mut A) -> Result<Option<Value>, A::Error>;
}

pub(crate) struct TopLevel;
struct Metadata;

impl ReadMember for TopLevel {
    fn read<'de, A: MapAccess<'de>>(name: &str, map: &mut A) -> Result<Option<Value>, A::Error> {
        match name {
            "metadata" => Ok(map.next_value::<Option<Members<Metadata>>>()?.map(Value::from)),
            _ => map.next_value().map(Some),
        }
    }
}

impl ReadMember for Metadata {
    fn read<'de, A: MapAccess<'de>>(name: &str, map: &mut A) -> Result<Option<Value>, A::Error> {
        match name {
            "managedFields" => map.next_value().map(|IgnoredAny| None),
            _ => map.next_value().map(Some),
        }
    }
}

impl<R> From<Members<R>> for Value {
    fn from(members: Members<R>) -> Self {
        Self::Object(members.0)
    }
}

impl<'de, R: ReadMember> Deserialize<'de> for Members<R> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Map::new(), PhantomData))
    }
}

impl<'de, R: ReadMember> Visitor<'de> for Members<R> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(name) = map.next_key::<String>()? {
            if let Some(value) = R::read(&name, &mut map)? {
                self.0.insert(name, value);
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_managed_fields_of_the_object_itself_are_dropped() {
        let metadata = json!({"name": "a", "managedFields": [{"fieldsV1": {"f:spec": {}}}]});
        let mut object =
            json!({"metadata": metadata, "managedFields": 1, "spec": {"metadata": metadata}});
        let text = json!({"items": [object]}).to_string();
        let page: Page<Unmanaged> = serde_json::from_str(&text).unwrap();

        object["metadata"] = json!({"name": "a"});
        assert_eq!(Vec::from_iter(page.items.unwrap().into_iter().map(Value::from)), [object]);
    }
}
