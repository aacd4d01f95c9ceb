//! Deserializes structures as clients of nats-server expect: names match in any case, and `null` means unset.
//!
//! It reads the text in place and builds no tree, so only the result takes memory. That has a [`Budget`].

use std::borrow::Cow;
use std::cell::Cell;

use serde::de::{
    DeserializeSeed, Deserializer, Error as _, IntoDeserializer, MapAccess, SeqAccess, Unexpected,
    Visitor,
};
use serde::{Deserialize, forward_to_deserialize_any};
use serde_json::value::RawValue;
use serde_json::{Error, Value};

use super::TOO_LARGE;

/// The entries of all lists and maps may take this multiple of the text's length, within the two bounds. The densest
/// valid request, a list of sources with names of one letter, takes 15 times its length.
const BUDGET_PER_BYTE: usize = 16;
const BUDGET_BYTES_MIN: usize = 64 << 10;
const BUDGET_BYTES_MAX: usize = 16 << 20;
/// The deepest nesting that is read. Values that are passed over may be deeper.
const DEPTH_MAX: u8 = 32;

/// How to treat JSON fields that the target structure does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unknown {
    /// The fields are passed to the structure, which may refuse them.
    Shown,
    PassedOver,
}

/// Reads `text`. The outermost structure is not shown the field `except`.
pub fn read<'de, T: Deserialize<'de>>(
    text: &'de [u8],
    unknown: Unknown,
    except: Option<&'static str>,
) -> Result<T, Error> {
    let text = serde_json::from_slice::<&RawValue>(text)?.get();
    let bytes = text.len().saturating_mul(BUDGET_PER_BYTE);
    let budget = Budget(Cell::new(bytes.clamp(BUDGET_BYTES_MIN, BUDGET_BYTES_MAX)));
    T::deserialize(Given {
        text,
        unknown,
        except,
        depth: 0,
        budget: &budget,
    })
}

/// The bytes that the entries of lists and maps may still take.
struct Budget(Cell<usize>);

impl Budget {
    fn spend(&self, entries: usize, entry_bytes: usize) -> Result<(), Error> {
        let bytes = entries.saturating_mul(entry_bytes);
        let refusal = || Error::custom(format_args!("{TOO_LARGE}: a list of {entries} entries"));
        let left = self.0.get().checked_sub(bytes).ok_or_else(refusal)?;
        self.0.set(left);
        Ok(())
    }
}

/// The texts of a valid list's items, or of an object's names and values in turn.
#[derive(Clone)]
struct Items<'de>(&'de str);

impl<'de> Iterator for Items<'de> {
    type Item = &'de str;

    fn next(&mut self) -> Option<&'de str> {
        let rest = self.0.trim_ascii_start();
        let rest = rest.strip_prefix(['[', '{', ',', ':'])?.trim_ascii_start();
        if rest.starts_with([']', '}']) {
            return None;
        }
        let mut reader = serde_json::Deserializer::from_str(rest);
        let item = <&RawValue>::deserialize(&mut reader).ok()?.get();
        self.0 = &rest[item.len()..];
        Some(item)
    }
}

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// One field of a structure.
struct Field<'de> {
    /// The structure's spelling, if it has the field.
    name: Cow<'de, str>,
    spelling: Cow<'de, str>,
    value: &'de str,
}

/// The text of a valid JSON value as a deserializer, which applies this module's rules to all nested values too.
#[derive(Clone, Copy)]
struct Given<'de, 'b> {
    text: &'de str,
    unknown: Unknown,
    except: Option<&'static str>,
    depth: u8,
    budget: &'b Budget,
}

impl<'de> Given<'de, '_> {
    fn inner(self, text: &'de str) -> Result<Self, Error> {
        if self.depth == DEPTH_MAX {
            return Err(Error::custom("recursion limit exceeded"));
        }
        Ok(Given {
            text,
            except: None,
            depth: self.depth + 1,
            ..self
        })
    }

    /// A value that is neither a list nor an object.
    fn simple<V: Visitor<'de>>(self, visitor: &V) -> Result<Value, Error> {
        match self.text.as_bytes() {
            [b'[', ..] => Err(Error::invalid_type(Unexpected::Seq, visitor)),
            [b'{', ..] => Err(Error::invalid_type(Unexpected::Map, visitor)),
            _ => serde_json::from_str(self.text),
        }
    }

    /// The known fields and the first unknown one, by name. If a field occurs in several spellings, the exact one wins.
    fn named(self, fields: &[&'static str]) -> Result<Vec<Field<'de>>, Error> {
        let mut named = Vec::<Field<'de>>::new();
        let mut first_unknown = None::<Field<'de>>;
        let mut items = Items(self.text);
        while let Some((name, value)) = items.next().zip(items.next()) {
            let Name(spelling) = serde_json::from_str(name)?;
            let is_meant = |field: &str| field.eq_ignore_ascii_case(&spelling);
            if value == "null" || self.except.is_some_and(is_meant) {
                continue;
            }
            let known = fields.iter().copied().find(|field| is_meant(field));
            let field = Field {
                name: known.map_or_else(|| spelling.clone(), Cow::Borrowed),
                spelling,
                value,
            };
            if known.is_none() {
                let is_first = first_unknown.as_ref().is_none_or(|it| field.name < it.name);
                if is_first && self.unknown == Unknown::Shown {
                    first_unknown = Some(field);
                }
                continue;
            }
            match named.iter().position(|it| it.name == field.name) {
                // The exact name is in lower case, so it sorts after its other spellings.
                Some(at) if field.spelling >= named[at].spelling => named[at] = field,
                Some(_) => {}
                None => named.push(field),
            }
        }
        named.extend(first_unknown);
        named.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        Ok(named)
    }
}

impl<'de> Deserializer<'de> for Given<'de, '_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text.as_bytes() {
            [b'[', ..] => visitor.visit_seq(Entries::of(self, 1)),
            [b'{', ..] => visitor.visit_map(Entries::of(self, 2)),
            _ => self.simple(&visitor)?.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let named = match self.text.as_bytes() {
            [b'{', ..] => self.named(fields)?,
            b"null" => Vec::new(),
            _ => return self.simple(&visitor)?.deserialize_any(visitor),
        };
        visitor.visit_map(Fields {
            of: self,
            rest: named.into_iter(),
            next: None,
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text {
            "null" => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.simple(&visitor)? {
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

    /// The API's enums are strings.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.simple(&visitor)?
            .deserialize_enum(name, variants, visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str bytes byte_buf unit
        unit_struct seq tuple tuple_struct map identifier
    }
}

/// The entries of a list or map. All of them are taken from the budget before the first is read.
struct Entries<'de, 'b> {
    of: Given<'de, 'b>,
    items: Items<'de>,
    count: usize,
    /// How many of an entry's parts, its name and its value, have not been taken from the budget yet.
    unspent_parts: usize,
}

impl<'de, 'b> Entries<'de, 'b> {
    fn of(of: Given<'de, 'b>, parts: usize) -> Self {
        Entries {
            of,
            items: Items(of.text),
            count: Items(of.text).count() / parts,
            unspent_parts: parts,
        }
    }

    fn read<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        if self.unspent_parts > 0 {
            self.unspent_parts -= 1;
            self.of.budget.spend(self.count, size_of::<S::Value>())?;
        }
        match self.items.next() {
            Some(text) => seed.deserialize(self.of.inner(text)?).map(Some),
            None => Ok(None),
        }
    }
}

impl<'de> SeqAccess<'de> for Entries<'de, '_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.read(seed)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.count)
    }
}

impl<'de> MapAccess<'de> for Entries<'de, '_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.read(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.read(seed)?.ok_or_else(no_value)
    }
}

fn no_value() -> Error {
    Error::custom("a name has no value")
}

/// The fields of one structure. An error names the field that caused it.
struct Fields<'de, 'b> {
    of: Given<'de, 'b>,
    rest: std::vec::IntoIter<Field<'de>>,
    next: Option<Field<'de>>,
}

impl<'de> MapAccess<'de> for Fields<'de, '_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Error> {
        self.next = self.rest.next();
        let Some(field) = &self.next else {
            return Ok(None);
        };
        let name: &str = &field.name;
        seed.deserialize(name.into_deserializer()).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let Field { name, value, .. } = self.next.take().ok_or_else(no_value)?;
        seed.deserialize(self.of.inner(value)?).map_err(|error| {
            let text = error.to_string();
            match text.starts_with("invalid ") {
                true => Error::custom(format!("{name}: {text}")),
                false => error,
            }
        })
    }
}
