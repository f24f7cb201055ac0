//! Finds duplicate keys in JSON, which parsing into a value hides.

use std::collections::HashSet;
use std::fmt::{self, Write};

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

const REPORTED_MAX: usize = 100;

/// Returns the paths of repeated keys. Text that is not JSON has none.
pub(crate) fn duplicate_fields(json: &[u8]) -> Vec<String> {
    let mut walk = Walk::default();
    let result = (&mut walk).deserialize(&mut serde_json::Deserializer::from_slice(json));
    result.map(|()| walk.found).unwrap_or_default()
}

#[derive(Default)]
struct Walk {
    path: String,
    found: Vec<String>,
}

impl<'de> DeserializeSeed<'de> for &mut Walk {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

macro_rules! ignore_scalars {
    ($($method:ident($($type:ty)?))*) => {
        $(fn $method<E>(self $(, _: $type)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> Visitor<'de> for &mut Walk {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    ignore_scalars!(visit_unit() visit_bool(bool) visit_i64(i64) visit_u64(u64) visit_f64(f64) visit_str(&str));

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        let length = self.path.len();
        for index in 0usize.. {
            // Writing to a string cannot fail.
            write!(self.path, "[{index}]").ok();
            let item = items.next_element_seed(&mut *self)?;
            self.path.truncate(length);
            if item.is_none() {
                break;
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let length = self.path.len();
        let mut seen = HashSet::new();
        while let Some(name) = members.next_key::<String>()? {
            self.path.extend([if length == 0 { "" } else { "." }, &name]);
            if !seen.insert(name) && self.found.len() < REPORTED_MAX {
                self.found.push(self.path.clone());
            }
            members.next_value_seed(&mut *self)?;
            self.path.truncate(length);
        }
        Ok(())
    }
}
