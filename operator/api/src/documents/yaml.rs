//! Builds trees with positions from the events of the YAML parser.
//!
//! A serde deserializer would hide the positions, and has its own rules for scalars, merge keys and
//! duplicate keys where kubectl's are needed.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use granit_parser::{ErrorKind, Event, Marker, ScalarStyle, ScanError, Tag};
use serde_json::Value;

use super::text::Document;
use super::{PROBLEMS_MAX, Position, Problem, scalar};

/// Levels of nesting, with aliases expanded.
const DEPTH_MAX: usize = 128;
/// What all aliases of a file may expand to.
const ALIASED_BYTES_MAX: usize = 16 << 20;
/// What a node counts for besides its text.
const NODE_BYTES: usize = 64;
const MERGE_KEY: &str = "<<";

const TEMPLATE_REMEDY: &str =
    "this looks like a template: render it first, as in `helm template CHART | weir up -`";

pub(super) struct Node {
    pub(super) position: Position,
    content: Content,
    /// Size and depth with aliases expanded.
    bytes: usize,
    depth: usize,
}

enum Content {
    Scalar(Value),
    /// An unquoted boolean or number, and how it is written.
    Plain(Value, String),
    MergeKey,
    Sequence(Vec<Rc<Node>>),
    Mapping(Fields),
}

/// Values by key, with the position of the key.
type Fields = BTreeMap<String, (Position, Rc<Node>)>;

/// Parses the documents of one file.
#[derive(Default)]
pub(super) struct Parser {
    aliased_bytes: usize,
    pub(super) notes: Vec<Problem>,
}

/// A collection whose end has not been read yet. Keys and values of a mapping alternate.
struct Open {
    position: Position,
    anchor: usize,
    children: Vec<Rc<Node>>,
}

impl Parser {
    pub(super) fn parse(&mut self, document: &Document<'_>) -> Result<Vec<Rc<Node>>, Problem> {
        let mut roots = Vec::new();
        let mut open: Vec<Open> = Vec::new();
        let mut anchors: HashMap<usize, Rc<Node>> = HashMap::new();
        let options = granit_parser::options! { emit_comments: false };
        for event in granit_parser::Parser::new_from_str_with_options(document.text, options) {
            let (event, span) = event.map_err(|error| syntax_error(document, &error))?;
            let position = position(document, &span.start);
            let (node, anchor) = match event {
                Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                    open.push(Open {
                        position,
                        anchor: anchor_id,
                        children: Vec::new(),
                    });
                    continue;
                }
                Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                    let Some(ended) = open.pop() else { continue };
                    let anchor = ended.anchor;
                    let is_mapping = matches!(event, Event::MappingEnd { .. });
                    let node = self.collection(ended, is_mapping)?;
                    (Rc::new(node), Some(anchor))
                }
                Event::Scalar {
                    value,
                    style,
                    anchor_id,
                    tag,
                    ..
                } => {
                    let node = Node::scalar(&value, style, tag.as_deref(), position)?;
                    (Rc::new(node), Some(anchor_id))
                }
                Event::Alias { anchor_id, .. } => {
                    (self.alias(anchors.get(&anchor_id), position)?, None)
                }
                _ => continue,
            };
            // The parser gives 0 to nodes without an anchor.
            if let Some(anchor @ 1..) = anchor {
                anchors.insert(anchor, node.clone());
            }
            let siblings = open
                .last_mut()
                .map_or(&mut roots, |parent| &mut parent.children);
            siblings.push(node);
        }
        Ok(roots)
    }

    fn alias(
        &mut self,
        target: Option<&Rc<Node>>,
        position: Position,
    ) -> Result<Rc<Node>, Problem> {
        let Some(target) = target else {
            let message = "an alias is inside its own anchor; move it out";
            return Err(Problem::at(position, message));
        };
        self.aliased_bytes += target.bytes;
        if self.aliased_bytes > ALIASED_BYTES_MAX {
            let message = format!(
                "aliases expand to more than {} MiB; nest fewer aliases, or split the file",
                ALIASED_BYTES_MAX >> 20
            );
            return Err(Problem::at(position, message));
        }
        Ok(target.clone())
    }

    fn collection(&mut self, ended: Open, is_mapping: bool) -> Result<Node, Problem> {
        let Open {
            position, children, ..
        } = ended;
        let bytes = NODE_BYTES + children.iter().map(|child| child.bytes).sum::<usize>();
        let depth = 1 + children.iter().map(|child| child.depth).max().unwrap_or(0);
        if depth > DEPTH_MAX {
            let message = format!("more than {DEPTH_MAX} levels of nesting; flatten the document");
            return Err(Problem::at(position, message));
        }
        let content = match is_mapping {
            true => Content::Mapping(self.fields(&children)?),
            false => Content::Sequence(children),
        };
        Ok(Node {
            position,
            content,
            bytes,
            depth,
        })
    }

    /// As in kubectl, the last of duplicate keys wins, and a merge key overrides the keys above it.
    fn fields(&mut self, children: &[Rc<Node>]) -> Result<Fields, Problem> {
        let mut fields = Fields::new();
        let mut written: HashMap<String, usize> = HashMap::new();
        for [key, value] in children.as_chunks::<2>().0 {
            let name = match &key.content {
                Content::MergeKey => {
                    for (name, field) in merged(key, value)? {
                        if let Some(line) = written.remove(name) {
                            let message = format!(
                                "the merge key overrides {name} of line {line}, as in kubectl; move << above it"
                            );
                            note(&mut self.notes, key.position, message);
                        }
                        fields.insert(name.clone(), field.clone());
                    }
                    continue;
                }
                Content::Scalar(Value::String(name)) => name.clone(),
                Content::Scalar(Value::Null) => {
                    return Err(Problem::at(
                        key.position,
                        "a key is empty or null; name it, or quote it",
                    ));
                }
                Content::Scalar(other) | Content::Plain(other, _) => other.to_string(),
                Content::Sequence(_) | Content::Mapping(_) => {
                    let message = format!("a key must be a string; {TEMPLATE_REMEDY}");
                    return Err(Problem::at(key.position, message));
                }
            };
            if let Some(line) = written.insert(name.clone(), key.position.line) {
                // Letting the last one win would silently drop a whole resource.
                if matches!(name.as_str(), "apiVersion" | "kind") {
                    let message = format!(
                        "{name} is already set on line {line}; separate objects with a --- line"
                    );
                    return Err(Problem::at(key.position, message));
                }
                let message = format!(
                    "duplicate key {name} overrides line {line}, as in kubectl; remove one of them"
                );
                note(&mut self.notes, key.position, message);
            }
            fields.insert(name, (key.position, value.clone()));
        }
        Ok(fields)
    }
}

fn note(notes: &mut Vec<Problem>, position: Position, message: String) {
    if notes.len() < PROBLEMS_MAX {
        notes.push(Problem::at(position, message));
    }
}

/// The fields that a merge key brings in, those with the highest precedence last.
fn merged<'a>(
    key: &Node,
    value: &'a Rc<Node>,
) -> Result<impl Iterator<Item = (&'a String, &'a (Position, Rc<Node>))>, Problem> {
    let sources = value.items().unwrap_or(std::slice::from_ref(value));
    let sources = sources.iter().rev().map(|source| match &source.content {
        Content::Mapping(fields) => Ok(fields),
        _ => Err(Problem::at(
            key.position,
            "a merge key takes a mapping or a list of mappings, as in <<: *anchor",
        )),
    });
    Ok(sources
        .collect::<Result<Vec<_>, _>>()?
        .into_iter()
        .flatten())
}

impl Node {
    fn scalar(
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        position: Position,
    ) -> Result<Node, Problem> {
        let tag = tag.map(|tag| {
            tag.suffix_in_namespace("tag:yaml.org,2002:")
                .unwrap_or_default()
        });
        let is_plain = tag.is_none() && matches!(style, ScalarStyle::Plain { .. });
        let content = match tag.as_deref() {
            tag if text == MERGE_KEY && (is_plain || tag == Some("merge")) => Content::MergeKey,
            Some("binary") => Content::Scalar(binary(text).ok_or_else(|| {
                Problem::at(
                    position,
                    "!!binary takes base64; remove the tag to use the text as it is",
                )
            })?),
            tag if is_plain || matches!(tag, Some("null" | "bool" | "int" | "float")) => {
                Content::Scalar(scalar::resolve(text).ok_or_else(|| {
                    let message =
                        format!("{text} is not a finite number; quote it, or remove the field");
                    Problem::at(position, message)
                })?)
            }
            _ => Content::Scalar(text.into()),
        };
        let content = match content {
            Content::Scalar(value @ (Value::Bool(_) | Value::Number(_))) if is_plain => {
                Content::Plain(value, text.to_owned())
            }
            other => other,
        };
        Ok(Node {
            position,
            content,
            bytes: NODE_BYTES + text.len(),
            depth: 0,
        })
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.content, Content::Scalar(Value::Null))
    }

    pub(super) fn is_mapping(&self) -> bool {
        matches!(self.content, Content::Mapping(_))
    }

    pub(super) fn items(&self) -> Option<&[Rc<Node>]> {
        match &self.content {
            Content::Sequence(items) => Some(items),
            _ => None,
        }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Node> {
        match &self.content {
            Content::Mapping(fields) => fields.get(key).map(|(_, value)| &**value),
            _ => None,
        }
    }

    /// The value of a field, if it is a string that is not empty.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        match &self.get(key)?.content {
            Content::Scalar(Value::String(text)) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    /// Where the schema asks for a string, what only YAML 1.1 takes for something else (`no`, `007`) stays one, with a note.
    pub(super) fn to_json(&self, schema: &Value, notes: &mut Vec<Problem>) -> Value {
        match &self.content {
            Content::Plain(value, text)
                if schema["type"] == "string" && scalar::is_string_in_yaml_1_2(text) =>
            {
                let message = format!(
                    "kubectl reads {text} as {value}, which Kubernetes refuses here; put it in quotes"
                );
                note(notes, self.position, message);
                text.as_str().into()
            }
            Content::Scalar(value) | Content::Plain(value, _) => value.clone(),
            Content::MergeKey => MERGE_KEY.into(),
            Content::Sequence(items) => items
                .iter()
                .map(|item| item.to_json(&schema["items"], notes))
                .collect(),
            Content::Mapping(fields) => {
                let fields = fields.iter().map(|(name, (_, value))| {
                    let schema = schema["properties"]
                        .get(name)
                        .unwrap_or(&schema["additionalProperties"]);
                    (name.clone(), value.to_json(schema, notes))
                });
                fields.collect()
            }
        }
    }

    /// The position of a field such as `spec.subjects[2]`, or of its closest ancestor that exists.
    pub(super) fn locate(&self, field: &str) -> Position {
        let (mut node, mut position, mut rest) = (self, self.position, field);
        while let Some((step, behind)) = first_step(rest) {
            let child = match &node.content {
                Content::Mapping(fields) => fields.get(step).map(|(key, value)| (*key, value)),
                Content::Sequence(items) => {
                    let item = step.parse().ok().and_then(|index: usize| items.get(index));
                    item.map(|item| (item.position, item))
                }
                _ => None,
            };
            let Some(child) = child else { break };
            (position, node, rest) = (child.0, &**child.1, behind);
        }
        position
    }
}

fn first_step(path: &str) -> Option<(&str, &str)> {
    let path = path.strip_prefix('.').unwrap_or(path);
    if let Some(quoted) = path.strip_prefix("[\"") {
        return quoted.split_once("\"]");
    }
    if let Some(index) = path.strip_prefix('[') {
        return index.split_once(']');
    }
    (!path.is_empty()).then(|| path.split_at(path.find(['.', '[']).unwrap_or(path.len())))
}

fn binary(text: &str) -> Option<Value> {
    let base64: String = text.split_whitespace().collect();
    let bytes: k8s_openapi::ByteString = serde_json::from_value(base64.into()).ok()?;
    Some(String::from_utf8_lossy(&bytes.0).into())
}

fn position(document: &Document<'_>, marker: &Marker) -> Position {
    // The parser counts lines from 1 and columns from 0.
    let lines = marker.line().saturating_sub(1);
    let first_column = if lines == 0 { document.start.column } else { 1 };
    Position {
        line: document.start.line + lines,
        column: first_column + marker.col(),
    }
}

/// The parser's cause, with a remedy for the usual mistakes.
fn syntax_error(document: &Document<'_>, error: &ScanError) -> Problem {
    let marker = error.marker();
    if *error.kind() == ErrorKind::TabInPlainScalar {
        // The parser points at the value above the tab.
        let mut below = document.text.lines().enumerate().skip(marker.line());
        if let Some((index, _)) =
            below.find(|(_, line)| line.trim_start_matches(' ').starts_with('\t'))
        {
            let position = Position {
                line: document.start.line + index,
                column: 1,
            };
            return Problem::at(position, "invalid YAML: indent with spaces, not tabs");
        }
    }
    let mut lines = document.text.lines();
    let line = lines
        .nth(marker.line().saturating_sub(1))
        .unwrap_or_default();
    let indentation = &line[..line.len() - line.trim_start().len()];
    let mut lines = document.text.lines();
    let remedy = match error.kind() {
        _ if lines.any(|line| line.starts_with("<<<<<<< ")) => {
            "resolve the merge conflict in this file"
        }
        _ if line.starts_with("```") => "remove the Markdown code fence",
        _ if line.contains('\u{a0}') || document.text.contains(":\u{a0}") => {
            "replace the non-breaking spaces on or above this line with plain ones"
        }
        _ if line.contains("{{") => TEMPLATE_REMEDY,
        _ if indentation.contains(|space| space != ' ') => "indent with spaces, not tabs",
        ErrorKind::UnknownAnchor | ErrorKind::MissingAnchorOrAliasName => {
            "quote a subject that starts with *, as in \"*.placed\"; an alias needs its anchor earlier in the same document"
        }
        _ if line.chars().nth(marker.col()) == Some('>') => "quote the wildcard, as in \">\"",
        ErrorKind::MappingValueNotAllowed => {
            "check the indentation, and quote values that contain \": \""
        }
        ErrorKind::UnknownQuotedScalarEscape => "double the backslash, or use single quotes",
        ErrorKind::RecursionLimitExceeded => "flatten the document",
        _ => "check the indentation, brackets, commas and quotes on this line and the one above",
    };
    let message = format!("invalid YAML: {}; {remedy}", error.info());
    Problem::at(position(document, marker), message)
}
