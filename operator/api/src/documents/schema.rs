//! Checks a document against the schema of its kind, as API servers do, and says what to do.

use std::collections::VecDeque;
use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Map, Value, json};

use super::suggest::did_you_mean;
use super::{Complaint, PROBLEMS_MAX};
use crate::crds;

/// What a document may say about a resource beside what it should be.
const ROOT: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];
const METADATA: [&str; 15] = [
    "name",
    "namespace",
    "labels",
    "annotations",
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "finalizers",
    "generateName",
    "generation",
    "managedFields",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];
const STRING: &str = "a string; put numbers and booleans such as yes and no in quotes";
const NAME_MAX: usize = 253;
const NAMESPACE_MAX: usize = 63;

/// The schema of a kind, with the string fields of `metadata`; null for an unknown kind.
pub(super) fn of(kind: &str) -> &'static Value {
    static SCHEMAS: LazyLock<Value> = LazyLock::new(|| {
        let string = json!({"type": "string"});
        let strings = json!({"additionalProperties": string});
        let metadata =
            json!({"name": string, "namespace": string, "labels": strings, "annotations": strings});
        let schemas = crds::definitions().into_iter().map(|definition| {
            let kind = definition.spec.names.kind.clone();
            let mut schema = crds::schema(definition);
            schema["properties"]["metadata"] = json!({"properties": metadata});
            (kind, schema)
        });
        schemas.collect()
    });
    &SCHEMAS[kind]
}

/// Does to a document what the API server does before it evaluates rules: drops the status and null fields, applies
/// defaults and checks the schema.
pub(super) fn admit(schema: &Value, mut document: Value) -> Result<Value, Vec<Complaint>> {
    prune_nulls(&mut document);
    let mut document = kube::core::cel::apply_defaults(schema, &document);
    if let Some(fields) = document.as_object_mut() {
        fields.remove("status");
    }
    let complaints = check(schema, &document);
    if complaints.is_empty() {
        Ok(document)
    } else {
        Err(complaints)
    }
}

fn prune_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(prune_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(prune_nulls),
        _ => {}
    }
}

fn check(schema: &Value, document: &Value) -> Vec<Complaint> {
    let mut checker = Checker {
        spec: &schema["properties"]["spec"],
        complaints: Vec::new(),
    };
    let empty = Map::new();
    let fields = document.as_object().unwrap_or(&empty);
    for name in fields.keys().filter(|name| !ROOT.contains(&name.as_str())) {
        checker.unknown("", name, ROOT.into_iter());
    }
    match fields.get("metadata").and_then(Value::as_object) {
        Some(metadata) => checker.metadata(metadata),
        None => checker.complain("metadata", "is required, with a name".to_owned()),
    }
    match fields.get("spec") {
        Some(spec) => checker.value("spec", checker.spec, spec),
        None => checker.complain("spec", "is required; spec: {} uses the defaults".to_owned()),
    }
    checker.complaints
}

struct Checker<'s> {
    /// The schema of `spec`.
    spec: &'s Value,
    complaints: Vec<Complaint>,
}

impl Checker<'_> {
    fn complain(&mut self, field: &str, message: String) {
        if self.complaints.len() < PROBLEMS_MAX {
            self.complaints.push(Complaint::new(field, message));
        }
    }

    fn unknown<'a>(&mut self, inside: &str, name: &str, known: impl Iterator<Item = &'a str>) {
        let known: Vec<&str> = known.collect();
        let mut hint = did_you_mean(name, known.iter().copied());
        if name.starts_with(char::is_whitespace) {
            hint = "; indent with plain spaces, not non-breaking ones".to_owned();
        } else if hint.is_empty()
            && let Some(path) = path_of(self.spec, name)
        {
            hint = format!(", did you mean {path}?");
        }
        let message = format!("unknown field{hint} (fields here: {})", known.join(", "));
        self.complain(&join(inside, name), message);
    }

    fn metadata(&mut self, metadata: &Map<String, Value>) {
        for name in metadata
            .keys()
            .filter(|name| !METADATA.contains(&name.as_str()))
        {
            self.unknown("metadata", name, METADATA.into_iter().take(4));
        }
        match metadata.get("name") {
            Some(Value::String(name))
                if name.len() <= NAME_MAX && name.split('.').all(is_label) => {}
            Some(Value::String(name)) => {
                let message = format!(
                    "{name:?} is not a valid name; use at most {NAME_MAX} lowercase letters, digits, - and ., \
                     and set the name on the server in spec"
                );
                self.complain("metadata.name", message);
            }
            Some(other) => {
                self.complain("metadata.name", format!("{} is not {STRING}", short(other)))
            }
            None => self.complain("metadata.name", "is required".to_owned()),
        }
        if let Some(namespace) = metadata.get("namespace") {
            let fits =
                |name: &str| name.is_empty() || name.len() <= NAMESPACE_MAX && is_label(name);
            if !namespace.as_str().is_some_and(fits) {
                let message = format!(
                    "{namespace} is not a valid namespace; use a string of lowercase letters, digits and -"
                );
                self.complain("metadata.namespace", message);
            }
        }
        for field in ["labels", "annotations"] {
            let Some(texts) = metadata.get(field) else {
                continue;
            };
            let is_texts = |texts: &Map<String, Value>| texts.values().all(Value::is_string);
            if !texts.as_object().is_some_and(is_texts) {
                let message =
                    "must map keys to strings; put numbers and booleans in quotes".to_owned();
                self.complain(&join("metadata", field), message);
            }
        }
    }

    fn value(&mut self, field: &str, schema: &Value, value: &Value) {
        if value.is_null() {
            let message = "is an empty list item; give it a value or remove it".to_owned();
            return self.complain(field, message);
        }
        let is_free_form = schema["x-kubernetes-preserve-unknown-fields"] == true;
        if is_free_form && (value.is_object() || schema["type"].is_null()) {
            return;
        }
        if schema["x-kubernetes-int-or-string"] == true {
            return self.int_or_string(field, schema, value);
        }
        let wanted = schema["type"].as_str().unwrap_or_default();
        match (wanted, value) {
            ("object", Value::Object(fields)) => self.object(field, schema, fields),
            ("array", Value::Array(items)) => self.array(field, schema, items),
            ("string", Value::String(text)) => self.text(field, schema, text),
            ("string", _) if schema["enum"].is_array() => self.text(field, schema, &short(value)),
            ("string", _) if schema["pattern"] == crate::duration::PATTERN => {
                self.complain(field, explain(crate::duration::PATTERN, &short(value)));
            }
            ("boolean", Value::Bool(_)) => {}
            ("integer", Value::Number(number)) if !number.is_f64() => {
                self.number(field, schema, value);
            }
            _ => {
                let wanted = match wanted {
                    "object" => "an object; indent its fields below it, each as key: value",
                    "array" => "a list, such as [a, b]",
                    "string" => STRING,
                    "boolean" => "a boolean; use true or false, without quotes",
                    _ => "an integer; use digits, without quotes",
                };
                self.complain(field, format!("{} is not {wanted}", short(value)));
            }
        }
    }

    fn object(&mut self, field: &str, schema: &Value, fields: &Map<String, Value>) {
        let empty = Map::new();
        let known = schema["properties"].as_object().unwrap_or(&empty);
        let others = &schema["additionalProperties"];
        for (name, value) in fields {
            match known.get(name) {
                Some(schema) => self.value(&join(field, name), schema, value),
                None if others.is_object() => self.value(&join(field, name), others, value),
                None => self.unknown(field, name, known.keys().map(String::as_str)),
            }
        }
        let required = schema["required"].as_array().into_iter().flatten();
        for name in required.filter_map(Value::as_str) {
            if !fields.contains_key(name) {
                let about = known[name]["description"].as_str().unwrap_or_default();
                self.complain(
                    &join(field, name),
                    format!("is required. {about}").trim_end().to_owned(),
                );
            }
        }
        self.size(
            field,
            fields.len(),
            &schema["minProperties"],
            &schema["maxProperties"],
            "entries",
        );
    }

    fn array(&mut self, field: &str, schema: &Value, items: &[Value]) {
        for (index, item) in items.iter().enumerate() {
            self.value(&format!("{field}[{index}]"), &schema["items"], item);
        }
        self.size(
            field,
            items.len(),
            &schema["minItems"],
            &schema["maxItems"],
            "entries",
        );
    }

    fn text(&mut self, field: &str, schema: &Value, text: &str) {
        if text.trim().is_empty()
            && schema["minLength"].as_u64() > Some(0)
            && schema["pattern"].is_string()
        {
            let message = "is empty; set or remove it. A bare > starts a YAML block, so quote the wildcard: \">\"";
            return self.complain(field, message.to_owned());
        }
        if let Some(allowed) = schema["enum"].as_array() {
            let mut allowed = allowed.iter().filter_map(Value::as_str);
            if !allowed.clone().any(|name| name == text) {
                let hint = did_you_mean(text, allowed.clone());
                let first = allowed.next().unwrap_or_default();
                let names = allowed.fold(first.to_owned(), |names, name| names + ", " + name);
                self.complain(field, format!("{text:?} is not one of {names}{hint}"));
            }
        }
        let length = text.chars().count();
        self.size(
            field,
            length,
            &schema["minLength"],
            &schema["maxLength"],
            "characters",
        );
        self.pattern(field, schema, text);
        if schema["format"] == "date-time" && text.parse::<k8s_openapi::jiff::Timestamp>().is_err()
        {
            let message =
                format!("{text:?} is not an RFC 3339 timestamp, such as 2030-01-31T12:00:00Z");
            self.complain(field, message);
        }
    }

    fn pattern(&mut self, field: &str, schema: &Value, text: &str) {
        let Some(pattern) = schema["pattern"].as_str() else {
            return;
        };
        // The patterns are constants of this crate, and a test compiles each of them.
        let fits = Regex::new(pattern).is_ok_and(|pattern| pattern.is_match(text));
        if !fits {
            self.complain(field, explain(pattern, text));
        }
    }

    fn number(&mut self, field: &str, schema: &Value, value: &Value) {
        let number = value.as_f64().unwrap_or_default();
        if let Some(least) = schema["minimum"].as_f64().filter(|least| number < *least) {
            self.complain(field, format!("{value} is below the minimum of {least}; raise it, or remove the field to use its default"));
        }
        if let Some(most) = schema["maximum"].as_f64().filter(|most| number > *most) {
            self.complain(field, format!("{value} is above the maximum of {most}"));
        }
    }

    fn int_or_string(&mut self, field: &str, schema: &Value, value: &Value) {
        match value {
            Value::String(text) => self.pattern(field, schema, text),
            Value::Number(number) if number.is_u64() => {}
            Value::Number(number) if number.is_i64() => {
                let message = format!("{value} is negative; remove the field to use its default");
                self.complain(field, message);
            }
            Value::Number(_) => {
                self.complain(
                    field,
                    format!("{value} is not an integer; put it in quotes"),
                );
            }
            _ => self.complain(field, explain(crate::quantity::PATTERN, &short(value))),
        }
    }

    fn size(&mut self, field: &str, size: usize, least: &Value, most: &Value, unit: &str) {
        let bound = |bound: &Value| bound.as_u64().and_then(|bound| usize::try_from(bound).ok());
        if let Some(least) = bound(least).filter(|least| size < *least) {
            self.complain(field, format!("has {size} {unit}; the minimum is {least}"));
        }
        if let Some(most) = bound(most).filter(|most| size > *most) {
            self.complain(field, format!("has {size} {unit}; the maximum is {most}"));
        }
    }
}

/// The shallowest field of a spec that has this name, for fields that are indented wrongly.
fn path_of(spec: &Value, name: &str) -> Option<String> {
    let name = name.replace('_', "");
    let mut queue = VecDeque::from([("spec".to_owned(), spec)]);
    while let Some((path, schema)) = queue.pop_front() {
        for (field, schema) in schema["properties"].as_object().into_iter().flatten() {
            let path = join(&path, field);
            if field.eq_ignore_ascii_case(&name) {
                return Some(path);
            }
            queue.push_back(match schema.get("items") {
                Some(items) => (format!("{path}[]"), items),
                None => (path, schema),
            });
        }
    }
    None
}

/// Says what a pattern means where that is known.
fn explain(pattern: &str, text: &str) -> String {
    if pattern == crate::duration::PATTERN {
        return crate::DurationError::Form(text.to_owned()).to_string();
    }
    if pattern == crate::quantity::PATTERN {
        return crate::QuantityError::Form(text.to_owned()).to_string();
    }
    if pattern.contains("://") && text.contains('@') {
        return "the URL must not hold credentials; move them to a Secret".to_owned();
    }
    format!("{text:?} does not match the pattern {pattern}")
}

fn is_label(name: &str) -> bool {
    let is_edge = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit();
    let bytes = name.as_bytes();
    bytes.first().copied().is_some_and(is_edge)
        && bytes.last().copied().is_some_and(is_edge)
        && bytes.iter().all(|c| is_edge(*c) || *c == b'-')
}

fn join(inside: &str, name: &str) -> String {
    if inside.is_empty() {
        name.to_owned()
    } else if name.contains('.') {
        format!("{inside}[{name:?}]")
    } else {
        format!("{inside}.{name}")
    }
}

/// A value as it is shown in a message.
fn short(value: &Value) -> String {
    match value {
        Value::Object(_) => "an object".to_owned(),
        Value::Array(_) => "a list".to_owned(),
        other => other.to_string(),
    }
}
