//! `helm.md`: types from the chart's schema, defaults and descriptions from its `values.yaml`.

use std::collections::BTreeMap;

use serde_yaml::Value;

use super::markdown::{code, table};
use super::schema::{describe, literal, type_of};
use super::{entries, publish, text, yaml};

const VALUES: &str = "charts/weir/values.yaml";

#[test]
fn page_is_current() {
    let schema = yaml("charts/weir/values.schema.json");
    let schema = resolve(&schema, &schema);
    let mut rows = Vec::new();
    add_rows(
        "",
        &schema,
        &yaml(VALUES),
        &comments(&text(VALUES)),
        &mut rows,
    );
    let page = format!(
        "# Helm values\n\nThe values of [the chart](../../charts/weir). Helm rejects values that its schema does not allow.\n\n{}",
        table(["Value", "Type", "Default", "Description"], rows)
    );
    publish(
        "helm",
        "charts/weir/values.yaml and values.schema.json",
        &page,
    );
}

/// `node` with each `$ref` replaced by what it points to.
fn resolve(node: &Value, root: &Value) -> Value {
    if !node.is_mapping() {
        return node.clone();
    }
    let mut resolved = match node["$ref"].as_str() {
        Some(pointer) => {
            let keys = pointer.split('/').skip(1);
            resolve(keys.fold(root, |node, key| &node[key]), root)
        }
        None => Value::Mapping(Default::default()),
    };
    for (key, child) in entries(node) {
        resolved[key] = resolve(child, root);
    }
    resolved
}

/// The comment lines directly above each key, by the key's dotted path.
fn comments(values: &str) -> BTreeMap<String, String> {
    let mut comments = BTreeMap::new();
    let mut path: Vec<(usize, &str)> = Vec::new();
    let mut pending = Vec::new();
    for line in values.lines() {
        let content = line.trim_start();
        if let Some(comment) = content.strip_prefix('#') {
            pending.push(comment.trim());
            continue;
        }
        if let Some((key, _)) = content.split_once(':') {
            let indent = line.len() - content.len();
            path.retain(|(outer, _)| *outer < indent);
            path.push((indent, key));
            let keys: Vec<_> = path.iter().map(|(_, key)| *key).collect();
            comments.insert(keys.join("."), pending.join(" "));
        }
        pending.clear();
    }
    comments
}

fn add_rows(
    prefix: &str,
    schema: &Value,
    values: &Value,
    comments: &BTreeMap<String, String>,
    rows: &mut Vec<[String; 4]>,
) {
    let properties = &schema["properties"];
    let without_default = entries(properties).filter(|(key, _)| values.get(key).is_none());
    for (key, _) in entries(values).chain(without_default) {
        let (path, node) = (format!("{prefix}{key}"), &properties[key]);
        assert!(node.is_mapping(), "values.schema.json lacks {path}");
        let comment = comments.get(&path).filter(|comment| !comment.is_empty());
        let description = comment.map(String::as_str).or(node["description"].as_str());
        let description = describe(description.unwrap_or_default(), node);
        let is_group = node["properties"].is_mapping();
        let default = values.get(key).filter(|_| !is_group).map(literal);
        if !is_group || !description.is_empty() {
            let default = default.unwrap_or_default();
            rows.push([code(&path), type_of(node), default, description]);
        }
        if is_group {
            add_rows(&format!("{path}."), node, &values[key], comments, rows);
        }
    }
}
