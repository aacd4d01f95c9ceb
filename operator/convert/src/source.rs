//! Input that keeps track of what has been used. Paths are field names joined by dots.

use api::Quantity;
use serde_json::{Map, Value};

use crate::output::set;
use crate::{Conversion, Severity};

pub struct Source {
    /// File, line and resource.
    pub place: String,
    /// The path of `value` in its document, with a final dot.
    prefix: String,
    value: Value,
}

/// Turns a value into Weir's form, or into null if it means "not set". What it does not recognise it passes on, for the
/// validation to refuse.
pub type Form = fn(Value) -> Value;

/// A source path, a target path, and the form.
pub type Field = (&'static str, &'static str, Form);

impl Source {
    pub fn new(place: String, value: Value) -> Source {
        let prefix = String::new();
        Source {
            place,
            prefix,
            value,
        }
    }

    pub fn get(&self, path: &str) -> &Value {
        path.split('.')
            .fold(&self.value, |value, name| &value[name])
    }

    pub fn take(&mut self, path: &str) -> Value {
        let found = path
            .split('.')
            .try_fold(&mut self.value, |value, name| value.get_mut(name));
        found.map(Value::take).unwrap_or_default()
    }

    /// Leaves the value in place unless `read` accepts it.
    pub fn take_as<T>(&mut self, path: &str, read: impl FnOnce(&Value) -> Option<T>) -> Option<T> {
        let found = read(self.get(path))?;
        self.take(path);
        Some(found)
    }

    pub fn text(&mut self, path: &str) -> Option<String> {
        self.take_as(path, |value| value.as_str().map(str::to_owned))
            .filter(|text| !text.is_empty())
    }

    pub fn flag(&mut self, path: &str) -> Option<bool> {
        self.take_as(path, Value::as_bool)
    }

    /// The first of several spellings of a field that is present.
    pub fn spelling<'a>(&self, names: &[&'a str]) -> &'a str {
        let present = names.iter().find(|name| !self.get(name).is_null());
        present.unwrap_or(&names[0])
    }

    /// Takes a part out. Its rest must be reported too.
    pub fn part(&mut self, path: &str) -> Source {
        let value = self.take(path);
        self.nested(path, value)
    }

    /// Takes the items of a list out.
    pub fn items(&mut self, path: &str) -> Vec<Source> {
        let items = self.take_as(path, |value| value.as_array().cloned());
        let items = items.into_iter().flatten().enumerate();
        items
            .map(|(index, item)| self.nested(&format!("{path}[{index}]"), item))
            .collect()
    }

    /// Takes the fields of a map out.
    pub fn entries(&mut self, path: &str) -> Vec<(String, Source)> {
        let entries = self.take_as(path, |value| value.as_object().cloned());
        let entry = |(name, value): (String, Value)| {
            let source = self.nested(&format!("{path}.{name}"), value);
            (name, source)
        };
        entries.into_iter().flatten().map(entry).collect()
    }

    fn nested(&self, path: &str, value: Value) -> Source {
        Source {
            place: self.place.clone(),
            prefix: format!("{}{path}.", self.prefix),
            value,
        }
    }

    pub fn whole(&self) -> &Value {
        &self.value
    }

    pub fn copy(&mut self, fields: &[Field], target: &mut Value) {
        for (from, to, form) in fields {
            set(target, to, form(self.take(from)));
        }
    }

    /// A remark about a field; about this whole part if the path is empty.
    pub fn note(&self, severity: Severity, path: &str, message: &str, out: &mut Conversion) {
        let path = format!("{}{path}", self.prefix);
        out.note(
            severity,
            &self.place,
            &format!("{}: {message}", path.trim_end_matches('.')),
        );
    }

    /// Drops a field, and says why if it was set.
    pub fn lose(&mut self, path: &str, reason: &str, out: &mut Conversion) {
        if !is_blank(&self.take(path)) {
            self.note(Severity::Lost, path, reason, out);
        }
    }

    pub fn report_rest(self, out: &mut Conversion) {
        let mut pending = vec![(String::new(), &self.value)];
        while let Some((path, value)) = pending.pop() {
            match value {
                Value::Object(fields) => {
                    pending.extend(
                        fields
                            .iter()
                            .rev()
                            .map(|(name, field)| (format!("{path}{name}."), field)),
                    );
                }
                _ if is_blank(value) => {}
                _ => self.note(
                    Severity::Lost,
                    &path,
                    "no translation for this field or value",
                    out,
                ),
            }
        }
    }
}

/// Whether a value says nothing.
pub fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_blank),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

pub fn object() -> Value {
    Value::Object(Map::new())
}

pub fn same(value: Value) -> Value {
    match &value {
        // Labels and selectors may have empty values.
        Value::Object(fields) if !fields.is_empty() => value,
        _ if is_blank(&value) => Value::Null,
        _ => value,
    }
}

pub fn flag(value: Value) -> Value {
    if value == false { Value::Null } else { value }
}

/// 0 and -1 mean unlimited, or the default.
pub fn limit(value: Value) -> Value {
    match value.as_f64() {
        Some(number) if number <= 0.0 => Value::Null,
        // Helm prints large numbers as floats.
        Some(number) if value.is_f64() && number.fract() == 0.0 => (number as u64).into(),
        _ => value,
    }
}

pub fn size(value: Value) -> Value {
    let value = limit(value);
    value.as_u64().map_or(value, |bytes| {
        Quantity::from_bytes(bytes).to_string().into()
    })
}

pub fn duration(value: Value) -> Value {
    match value.as_str().map(str::parse::<api::Duration>) {
        Some(Ok(duration)) if duration.is_zero() => Value::Null,
        _ => same(value),
    }
}
