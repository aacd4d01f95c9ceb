//! Deserializes structures as clients of nats-server expect: names match in any case, and `null` means unset.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeSeed, Deserializer, Error as _, IntoDeserializer, MapAccess, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::{Error, Map, Value, map};

/// How to treat JSON fields that the target structure does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// The fields are passed to the structure, which may refuse them.
    Shown,
    PassedOver,
}

/// A JSON value as a deserializer, which applies this module's rules to all nested values too.
pub struct Given {
    pub value: Value,
    pub unknown: Unknown,
}

impl Given {
    fn inner(&self, value: Value) -> Given {
        let unknown = self.unknown;
        Given { value, unknown }
    }

    /// Renames the JSON fields to the structure's spelling. If a field occurs in several spellings, the exact one wins.
    fn named(&self, given: Map<String, Value>, fields: &[&str]) -> Map<String, Value> {
        let mut named = Map::new();
        // Names are sorted bytewise, so the exact lower-case name comes last and overwrites the others.
        for (name, value) in given {
            let field = fields
                .iter()
                .find(|field| field.eq_ignore_ascii_case(&name));
            let name = match field {
                _ if value.is_null() => continue,
                Some(field) => (*field).to_owned(),
                None if self.unknown == Unknown::PassedOver => continue,
                None => name,
            };
            named.insert(name, value);
        }
        named
    }
}

impl<'de> IntoDeserializer<'de, Error> for Given {
    type Deserializer = Given;

    fn into_deserializer(self) -> Given {
        self
    }
}

impl<'de> Deserializer<'de> for Given {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        match self.value.take() {
            Value::Array(items) => {
                let items = items.into_iter().map(|item| self.inner(item));
                visitor.visit_seq(SeqDeserializer::new(items))
            }
            Value::Object(fields) => {
                let fields = fields.into_iter();
                let fields = fields.map(|(key, value)| (key, self.inner(value)));
                visitor.visit_map(MapDeserializer::new(fields))
            }
            simple => simple.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let given = match self.value.take() {
            Value::Object(given) => given,
            Value::Null => Map::new(),
            Value::Array(_) => {
                let list = serde::de::Unexpected::Seq;
                return Err(Error::invalid_type(list, &visitor));
            }
            simple => return simple.deserialize_any(visitor),
        };
        visitor.visit_map(Fields {
            rest: self.named(given, fields).into_iter(),
            unknown: self.unknown,
            next: None,
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Value::Null => visitor.visit_str(""),
            value => value.deserialize_string(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.value.deserialize_enum(name, variants, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str bytes byte_buf unit
        unit_struct seq tuple tuple_struct map identifier ignored_any
    }
}

/// The fields of one structure. An error names the field that caused it.
struct Fields {
    rest: map::IntoIter,
    unknown: Unknown,
    next: Option<(String, Value)>,
}

impl<'de> MapAccess<'de> for Fields {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.next = self.rest.next();
        let Some((name, _)) = &self.next else {
            return Ok(None);
        };
        seed.deserialize(name.as_str().into_deserializer())
            .map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let (name, value) = self.next.take().unwrap_or_default();
        let unknown = self.unknown;
        seed.deserialize(Given { value, unknown }).map_err(|error| {
            let text = error.to_string();
            match text.starts_with("invalid ") {
                true => Error::custom(format!("{name}: {text}")),
                false => error,
            }
        })
    }
}
