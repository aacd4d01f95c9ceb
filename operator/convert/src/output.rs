//! The resources and notes of a conversion.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::{Value, json};

/// Leaves room for suffixes within the 63 characters of a label.
const NAME_LENGTH_MAX: usize = 48;

#[derive(Debug)]
pub struct Conversion {
    /// Weir resources that passed validation, and Secrets.
    pub documents: Vec<Value>,
    pub notes: Vec<Note>,
    pub(crate) namespace: Option<String>,
    /// Names given out, by kind.
    names: BTreeSet<(&'static str, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Something to know or to check.
    Note,
    /// A setting that is not in the output.
    Lost,
    /// A file or a resource that could not be converted.
    Error,
}

#[derive(Debug, PartialEq, Eq)]
pub struct Note {
    pub severity: Severity,
    text: String,
}

/// One line, whatever the input's names contain.
impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = match self.severity {
            Severity::Note => "note",
            Severity::Lost => "not converted",
            Severity::Error => "error",
        };
        let is_break = |c: char| c.is_control() || c.is_whitespace();
        write!(f, "{label}: {}", self.text.replace(is_break, " "))
    }
}

impl Conversion {
    pub(crate) fn new(namespace: Option<String>) -> Conversion {
        Conversion {
            documents: Vec::new(),
            notes: Vec::new(),
            namespace,
            names: BTreeSet::new(),
        }
    }

    pub(crate) fn note(&mut self, severity: Severity, place: &str, message: &str) {
        let text = format!("{place}: {message}");
        self.notes.push(Note { severity, text });
    }

    /// A resource name like `wanted` that has not been given out for this kind.
    pub(crate) fn unused_name(&mut self, kind: &'static str, wanted: &str) -> String {
        let words = wanted.split(|c: char| !c.is_ascii_alphanumeric());
        let mut name = words
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join("-")
            .to_ascii_lowercase();
        name.truncate(NAME_LENGTH_MAX);
        let base = Some(name.trim_end_matches('-'))
            .filter(|name| !name.is_empty())
            .unwrap_or("unnamed");
        let mut candidates =
            std::iter::once(base.to_owned()).chain((2..).map(|number| format!("{base}-{number}")));
        let unused = candidates.find(|name| self.names.insert((kind, name.clone())));
        unused.unwrap_or_default()
    }

    /// For a resource in the namespace of the Cluster and the Accounts.
    pub(crate) fn metadata(&self, name: &str) -> Value {
        let mut metadata = json!({"name": name});
        set(&mut metadata, "namespace", self.namespace.clone());
        metadata
    }

    /// Adds a resource if the API server would accept it, and reports why not otherwise.
    pub(crate) fn add(&mut self, place: &str, kind: &str, metadata: Value, spec: Value) -> bool {
        let document = json!({"apiVersion": api::API_VERSION, "kind": kind, "metadata": metadata, "spec": spec});
        if let Err(problems) = api::parse_manifest(document.to_string().as_bytes()) {
            for problem in problems {
                let message = format!(
                    "Weir's {} would be invalid and is left out: {}: {}",
                    problem.resource, problem.field, problem.message
                );
                self.note(Severity::Error, place, &message);
            }
            return false;
        }
        let is_same_object = |other: &&Value| {
            other["kind"] == kind
                && ["name", "namespace"]
                    .iter()
                    .all(|field| other["metadata"][field] == metadata[field])
        };
        match self.documents.iter().find(is_same_object) {
            None => self.documents.push(document),
            Some(first) if *first == document => {}
            Some(_) => self.note(
                Severity::Error,
                place,
                "is defined differently earlier; only the first is converted",
            ),
        }
        true
    }

    pub(crate) fn add_secret(&mut self, metadata: Value, entries: Value) {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": entries});
        self.documents.insert(0, secret);
    }

    pub(crate) fn find(&mut self, kind: &str, name: &str) -> Option<&mut Value> {
        let mut documents = self.documents.iter_mut();
        documents.find(|document| document["kind"] == kind && document["metadata"]["name"] == name)
    }
}

/// Sets a field, creating the objects above it. Null sets nothing.
pub fn set(target: &mut Value, path: &str, value: impl Into<Value>) {
    let value = value.into();
    if !value.is_null() {
        *path
            .split('.')
            .fold(target, |target, name| &mut target[name]) = value;
    }
}
