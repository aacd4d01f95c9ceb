//! Reads manifests as `kubectl apply -f` does, and validates them as the API server does.
//!
//! Bytes become documents (`text`), documents become trees (`yaml`, `scalar`), and each object is
//! classified (`kinds`) and then validated (`schema`, and the CEL rules of its kind).

mod kinds;
mod scalar;
mod schema;
mod suggest;
#[cfg(test)]
mod tests;
mod text;
mod yaml;

use std::collections::BTreeMap;
use std::fmt;

use k8s_openapi::api::core::v1::Secret;
use serde_json::Value;

use crate::{API_VERSION, Bridge, Cluster, Kind, Resource};
use kinds::Class;
use yaml::Node;

/// Problems, and notes, that are reported for one file.
const PROBLEMS_MAX: usize = 50;
/// Objects in one file, including the items of lists.
const OBJECTS_MAX: usize = 10_000;

/// A place in a file. Both count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub line: usize,
    pub column: usize,
}

/// Something together with where it was read.
#[derive(Clone, Debug, PartialEq)]
pub struct Located<T> {
    pub value: T,
    pub position: Position,
}

/// An error or a note about a place in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub position: Position,
    /// Kind and name of the resource, as far as they are known.
    pub resource: String,
    /// The field, such as `spec.limits.maxAge`; empty if the problem is not about one.
    pub field: String,
    /// The cause, and the remedy where one is known.
    pub message: String,
}

/// The content of a valid file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Manifest {
    pub resources: Vec<Located<Resource>>,
    pub clusters: Vec<Located<Cluster>>,
    pub bridges: Vec<Located<Bridge>>,
    pub secrets: Vec<Located<Secret>>,
    /// What was skipped, and what kubectl accepts but is probably a mistake.
    pub notes: Vec<Problem>,
}

/// What is wrong with one field, before it is known where in the file that is.
struct Complaint {
    field: String,
    message: String,
}

/// Reads and validates a YAML or JSON file.
///
/// # Errors
/// Everything that is wrong with the file, by document.
pub fn parse_manifest(bytes: &[u8]) -> Result<Manifest, Vec<Problem>> {
    let mut reader = Reader::default();
    let text = text::decode(bytes, &mut reader.manifest.notes).map_err(|problem| vec![problem])?;
    let mut parser = yaml::Parser::default();
    for document in text::documents(&text) {
        match parser.parse(&document) {
            Ok(roots) => {
                let roots = roots.iter().filter(|root| !root.is_null());
                roots.for_each(|root| reader.object(root, None));
            }
            Err(problem) => reader.problems.push(problem),
        }
        if reader.has_given_up() {
            break;
        }
    }
    reader.manifest.notes.extend(parser.notes);
    reader.finish()
}

/// The documents of a YAML or JSON file of any kind, unvalidated, with the items of lists in place of the lists; and notes.
///
/// # Errors
/// The first place that cannot be read.
pub fn parse_objects(bytes: &[u8]) -> Result<(Vec<Located<Value>>, Vec<Problem>), Problem> {
    let (mut objects, mut notes) = (Vec::new(), Vec::new());
    let text = text::decode(bytes, &mut notes)?;
    let mut parser = yaml::Parser::default();
    for document in text::documents(&text) {
        let roots = parser.parse(&document)?;
        let mut pending: Vec<(&Node, ItemType<'_>)> =
            roots.iter().rev().map(|root| (&**root, None)).collect();
        while let Some((node, item_type)) = pending.pop() {
            let position = node.position;
            if let Some(kind) = node.text("kind").and_then(|kind| kind.strip_suffix("List"))
                && let Some(items) = node.get("items").and_then(Node::items)
            {
                let item_type = node
                    .text("apiVersion")
                    .zip(Some(kind).filter(|kind| !kind.is_empty()));
                pending.extend(items.iter().rev().map(|item| (&**item, item_type)));
            } else if objects.len() == OBJECTS_MAX {
                let message = format!("the file has more than {OBJECTS_MAX} objects; split it");
                return Err(Problem::at(position, message));
            } else if !node.is_null() {
                let mut value = node.to_json(&Value::Null, &mut notes);
                if let Some((version, kind)) =
                    item_type.filter(|_| node.is_mapping() && node.get("kind").is_none())
                {
                    (value["apiVersion"], value["kind"]) = (version.into(), kind.into());
                }
                objects.push(Located { value, position });
            }
        }
    }
    notes.extend(parser.notes);
    Ok((objects, notes))
}

/// The [`Manifest::resources`] of a text.
///
/// # Errors
/// Those of [`parse_manifest`].
pub fn parse_documents(yaml: &str) -> Result<Vec<Located<Resource>>, Vec<Problem>> {
    parse_manifest(yaml.as_bytes()).map(|manifest| manifest.resources)
}

/// Validates one parsed resource, as [`parse_manifest`] does.
///
/// # Errors
/// Each field that is wrong, and why.
pub fn parse_document(document: Value) -> Result<Resource, Vec<String>> {
    let class = kinds::classify(document["apiVersion"].as_str(), document["kind"].as_str());
    let validated = match class {
        Ok(Class::Resource(kind)) => resource(kind, document),
        Ok(_) => Err(vec![Complaint::new("kind", "is not a resource kind")]),
        Err(complaint) => Err(vec![complaint]),
    };
    let said = |complaint: Complaint| format!("{}: {}", complaint.field, complaint.message);
    validated.map_err(|complaints| complaints.into_iter().map(said).collect())
}

#[derive(Default)]
struct Reader {
    manifest: Manifest,
    problems: Vec<Problem>,
    objects: usize,
    /// The kinds that were skipped and their counts, by reason, at the first of them.
    skipped: BTreeMap<&'static str, Located<BTreeMap<String, usize>>>,
}

/// The `apiVersion` and `kind` that a typed list gives to items that have neither.
type ItemType<'a> = Option<(&'a str, &'a str)>;

impl Reader {
    fn has_given_up(&self) -> bool {
        self.objects > OBJECTS_MAX || self.problems.len() >= PROBLEMS_MAX
    }

    fn object(&mut self, node: &Node, item_type: ItemType<'_>) {
        if self.has_given_up() {
            return;
        }
        self.objects += 1;
        let read = if self.objects > OBJECTS_MAX {
            let message = format!("the file has more than {OBJECTS_MAX} objects; split it");
            Err(vec![Complaint::new("", message)])
        } else {
            self.read(node, item_type)
        };
        let Err(complaints) = read else {
            return;
        };
        let name = node.get("metadata").and_then(|meta| meta.text("name"));
        let title: Vec<&str> = [node.text("kind"), name].into_iter().flatten().collect();
        let locate = |complaint: Complaint| Problem {
            position: node.locate(&complaint.field),
            resource: title.join(" "),
            field: complaint.field,
            message: complaint.message,
        };
        let complaints = complaints.into_iter().take(PROBLEMS_MAX);
        self.problems.extend(complaints.map(locate));
    }

    fn read(&mut self, node: &Node, item_type: ItemType<'_>) -> Result<(), Vec<Complaint>> {
        if !node.is_mapping() {
            let message = match node.items() {
                Some(_) => "expected an object, found a list; separate objects with ---, or put them under items \
                            of an object with apiVersion: v1 and kind: List"
                    .to_owned(),
                None => format!("expected an object that starts with apiVersion: {API_VERSION} and a kind"),
            };
            return Err(vec![Complaint::new("", message)]);
        }
        let (version, kind) = match (node.text("apiVersion"), node.text("kind"), item_type) {
            (None, None, Some((version, kind))) => (Some(version), Some(kind)),
            (version, kind, _) => (version, kind),
        };
        let class = kinds::classify(version, kind).map_err(|complaint| vec![complaint])?;
        let (version, kind) = (version.unwrap_or_default(), kind.unwrap_or_default());
        let position = node.position;
        let mut document = || {
            let mut document = node.to_json(schema::of(kind), &mut self.manifest.notes);
            document["apiVersion"] = version.into();
            document["kind"] = kind.into();
            document
        };
        let items = node.get("items");
        let is_list = kind.ends_with("List") && items.and_then(Node::items).is_some();
        match class {
            Class::Resource(kind) => {
                let value = resource(kind, document())?;
                self.manifest.resources.push(Located { value, position });
            }
            Class::Cluster => {
                let value = cluster(document())?;
                self.manifest.clusters.push(Located { value, position });
            }
            Class::Bridge => {
                let value = bridge(document())?;
                self.manifest.bridges.push(Located { value, position });
            }
            // It may be meant for something else, and the parser's error could quote a value.
            Class::Secret => match serde_json::from_value(document()) {
                Ok(value) => self.manifest.secrets.push(Located { value, position }),
                Err(_) if self.manifest.notes.len() >= PROBLEMS_MAX => {}
                Err(_) => {
                    let message = "skipped Secret: the values of data must be base64, and those of stringData strings";
                    self.manifest.notes.push(Problem::at(position, message));
                }
            },
            _ if is_list => {
                let item_kind = kind.strip_suffix("List").filter(|kind| !kind.is_empty());
                for item in items.and_then(Node::items).unwrap_or_default() {
                    self.object(item, item_kind.map(|kind| (version, kind)));
                }
            }
            Class::List if items.is_some_and(Node::is_null) => {}
            Class::List => {
                let message = "must be a list of objects, each starting with \"- \"";
                return Err(vec![Complaint::new("items", message)]);
            }
            Class::Foreign(reason) => {
                let value = BTreeMap::new();
                let kinds = self.skipped.entry(reason);
                let kinds = kinds.or_insert(Located { value, position });
                *kinds.value.entry(kind.to_owned()).or_default() += 1;
            }
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Manifest, Vec<Problem>> {
        if let Some(last) = self.problems.get(PROBLEMS_MAX - 1) {
            let last = Problem::at(last.position, "too many errors; the rest are not shown");
            self.problems.truncate(PROBLEMS_MAX);
            self.problems.push(last);
        }
        if !self.problems.is_empty() {
            return Err(self.problems);
        }
        for (reason, kinds) in self.skipped {
            let counted = kinds.value.into_iter().map(|(kind, count)| match count {
                1 => kind,
                _ => format!("{kind} ({count})"),
            });
            let counted: Vec<String> = counted.collect();
            let message = format!("skipped {}: {reason}", counted.join(", "));
            let note = Problem::at(kinds.position, message);
            self.manifest.notes.push(note);
        }
        self.manifest.notes.sort_by_key(|note| note.position);
        Ok(self.manifest)
    }
}

/// Validates in the order of the API server: schema, then rules.
fn resource(kind: Kind, document: Value) -> Result<Resource, Vec<Complaint>> {
    // Null fields are dropped, and a User without grants is unrestricted.
    if kind == Kind::User && document.pointer("/spec/grants").is_some_and(Value::is_null) {
        let message = "has no value, which would leave the user unrestricted; write grants: {} to grant nothing";
        return Err(vec![Complaint::new("spec.grants", message)]);
    }
    let document = schema::admit(schema::of(kind.as_str()), document)?;
    let resource = match kind {
        Kind::Account => Resource::Account(typed(document)?),
        Kind::User => Resource::User(typed(document)?),
        Kind::Policy => Resource::Policy(typed(document)?),
        Kind::Stream => Resource::Stream(typed(document)?),
        Kind::KVBucket => Resource::KVBucket(typed(document)?),
        Kind::ObjectStore => Resource::ObjectStore(typed(document)?),
        Kind::Consumer => Resource::Consumer(typed(document)?),
    };
    let failures = resource.check_rules(None);
    if failures.is_empty() {
        return Ok(resource);
    }
    let failures = failures.into_iter();
    Err(failures
        .map(|failure| Complaint::new(&failure.field, failure.message))
        .collect())
}

fn cluster(document: Value) -> Result<Cluster, Vec<Complaint>> {
    let cluster: Cluster = typed(schema::admit(schema::of(kinds::CLUSTER), document)?)?;
    let Err(failures) = cluster.validate_cel() else {
        return Ok(cluster);
    };
    let failures = failures.into_vec().into_iter();
    Err(failures
        .map(|failure| Complaint::new(&failure.field_path, failure.message))
        .collect())
}

/// The pipeline's own rules come first: they are more complete, and name their field.
fn bridge(document: Value) -> Result<Bridge, Vec<Complaint>> {
    let bridge: Bridge = typed(schema::admit(schema::of(crate::bridge::KIND), document)?)?;
    let invalid = bridge.spec.pipeline.validate().into_iter();
    let mut complaints: Vec<Complaint> = invalid
        .map(|invalid| Complaint::new(&format!("spec.{}", invalid.field), invalid.message))
        .collect();
    if complaints.is_empty() {
        let Err(failures) = bridge.validate_cel() else {
            return Ok(bridge);
        };
        let failures = failures.into_vec().into_iter();
        complaints.extend(failures.map(|it| Complaint::new(&it.field_path, it.message)));
    }
    Err(complaints)
}

fn typed<T: serde::de::DeserializeOwned>(document: Value) -> Result<T, Vec<Complaint>> {
    serde_json::from_value(document).map_err(|error| vec![Complaint::new("", error.to_string())])
}

impl Complaint {
    fn new(field: &str, message: impl Into<String>) -> Complaint {
        Complaint {
            field: field.to_owned(),
            message: message.into(),
        }
    }
}

impl Problem {
    fn at(position: Position, message: impl Into<String>) -> Problem {
        Problem {
            position,
            resource: String::new(),
            field: String::new(),
            message: message.into(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: ", self.position.line, self.position.column)?;
        for part in [&self.resource, &self.field] {
            if !part.is_empty() {
                write!(f, "{part}: ")?;
            }
        }
        f.write_str(&self.message)
    }
}
