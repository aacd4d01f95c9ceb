//! Go's `omitempty`, which the JSON of the NATS protocols follows.
//!
//! A struct that omits most of its empty fields applies [`is_empty`] to all of them with `serde_with::apply`, and marks
//! the exceptions with `skip_apply`.

use std::collections::BTreeMap;

/// A type with a value that is omitted.
pub trait Omissible {
    fn is_omitted(&self) -> bool;
}

/// Whether a value is zero, false, absent or without elements. For `skip_serializing_if`.
pub fn is_empty(value: &impl Omissible) -> bool {
    value.is_omitted()
}

macro_rules! omit_default {
    ($($name:ty),*) => {$(
        impl Omissible for $name {
            #[inline]
            fn is_omitted(&self) -> bool {
                *self == Self::default()
            }
        }
    )*};
}
omit_default!(bool, u8, u16, u32, u64, usize, i32, i64, f64, String, &str);

impl<T> Omissible for Option<T> {
    fn is_omitted(&self) -> bool {
        self.is_none()
    }
}

impl<T> Omissible for Vec<T> {
    fn is_omitted(&self) -> bool {
        self.is_empty()
    }
}

impl<K, V> Omissible for BTreeMap<K, V> {
    fn is_omitted(&self) -> bool {
        self.is_empty()
    }
}
