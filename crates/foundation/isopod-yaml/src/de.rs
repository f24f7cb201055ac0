//! The serde deserializer over a node.
//!
//! It converts as go-yaml does for typed fields: any scalar fills a string with its spelling,
//! `yes` and `off` fill a boolean, and null fills a string, sequence, map or struct with nothing.

use serde::de::value::MapAccessDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, Error as _, IntoDeserializer, MapAccess, SeqAccess, Visitor,
};

use crate::error::{Error, Result};
use crate::node::{Node, Value};
use crate::scalar::yaml11_bool;

macro_rules! forward {
    ($target:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.$target(visitor)
        }
    )*};
}

impl Node {
    /// Accepts `1e3` and `2.0` where an integer is expected.
    fn deserialize_integer<'de, V: Visitor<'de>>(&'de self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Float(number) if number.fract() == 0.0 && number.abs() < i64::MAX as f64 => {
                visitor.visit_i64(number as i64)
            }
            _ => self.deserialize_any(visitor),
        }
    }
}

impl<'de> Deserializer<'de> for &'de Node {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match &self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Int(number) => match (u64::try_from(*number), i64::try_from(*number)) {
                (Ok(number), _) => visitor.visit_u64(number),
                (_, Ok(number)) => visitor.visit_i64(number),
                _ => visitor.visit_i128(*number),
            },
            Value::Float(number) => visitor.visit_f64(*number),
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Sequence(items) => {
                let mut access = Items { items, next: 0 };
                let value = visitor.visit_seq(&mut access)?;
                if access.next < items.len() {
                    let message = format!("expected {} items, found {}", access.next, items.len());
                    return Err(Error::custom(message));
                }
                Ok(value)
            }
            Value::Mapping(entries) => visitor.visit_map(Entries(entries)),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.as_str().and_then(yaml11_bool) {
            Some(value) => visitor.visit_bool(value),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match (&self.value, self.text()) {
            (Value::Null, _) => visitor.visit_borrowed_str(""),
            (_, Some(std::borrow::Cow::Borrowed(text))) => visitor.visit_borrowed_str(text),
            (_, Some(text)) => visitor.visit_str(&text),
            (_, None) => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Null => visitor.visit_seq(Items { items: &[], next: 0 }),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Null => visitor.visit_map(Entries(&[])),
            // Serde would fill a struct's fields from a sequence by position.
            Value::Sequence(_) => {
                Err(Error::invalid_type(serde::de::Unexpected::Seq, &"a mapping"))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        match (self.text(), self.entries()) {
            (Some(name), _) => visitor.visit_enum(name.into_deserializer()),
            (None, entries @ [_]) => {
                visitor.visit_enum(MapAccessDeserializer::new(Entries(entries)))
            }
            _ => Err(Error::custom("expected a name, or a mapping with one key")),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    forward!(deserialize_str: deserialize_string deserialize_char deserialize_identifier);
    forward!(deserialize_integer: deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);
    serde::forward_to_deserialize_any! {
        i128 u128 f32 f64 bytes byte_buf unit unit_struct tuple tuple_struct
    }
}

struct Items<'de> {
    items: &'de [Node],
    next: usize,
}

impl<'de> SeqAccess<'de> for Items<'de> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let index = self.next;
        let Some(item) = self.items.get(index) else { return Ok(None) };
        self.next += 1;
        let locate = |error: Error| error.at(item.position).within(&format!("[{index}]"));
        seed.deserialize(item).map(Some).map_err(locate)
    }
}

/// The entries whose values have not been read yet.
struct Entries<'de>(&'de [(Node, Node)]);

impl<'de> MapAccess<'de> for Entries<'de> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let Some((key, _)) = self.0.first() else { return Ok(None) };
        seed.deserialize(key).map(Some).map_err(|error| error.at(key.position))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value> {
        let (key, value) =
            self.0.split_off_first().ok_or_else(|| Error::custom("missing value"))?;
        let locate =
            |error: Error| error.at(value.position).within(&key.text().unwrap_or_default());
        seed.deserialize(value).map_err(locate)
    }
}
