//! `crds.md`: every field of every custom resource.

use serde_yaml::Value;

use super::markdown::{code, code_list, heading_link, prose, table};
use super::schema::{describe, literal, type_of};
use super::{entries, files, items, publish, yaml};

const INTRODUCTION: &str = "\
In a field's path, `[]` stands for each item of a list and `*` for each value of a map. A required field is required only where its
parent is present. `kubectl explain` shows the same descriptions; patterns, length limits and validation rules are in
[the CRDs](../../crds).
";

#[test]
fn page_is_current() {
    let definitions: Vec<_> = files("crds", ".yaml").iter().map(yaml).collect();
    let specs = || definitions.iter().map(|definition| &definition["spec"]);
    let kinds = specs().map(|spec| {
        let names = &spec["names"];
        [
            heading_link(string(&names["kind"])),
            code(string(&names["plural"])),
            code_list(items(&names["shortNames"]).map(string)),
            string(&spec["scope"]).to_owned(),
        ]
    });
    let kinds = table(["Kind", "Plural", "Short names", "Scope"], kinds);
    let sections: String = specs().map(section).collect();
    let page = format!("# Custom resources\n\n{kinds}\n{INTRODUCTION}{sections}");
    publish("crds", "crds/*.yaml", &page);
}

fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn section(spec: &Value) -> String {
    let kind = string(&spec["names"]["kind"]);
    let mut section = format!("\n## {kind}\n");
    for version in items(&spec["versions"]).filter(|version| version["name"] == "v1") {
        let root = &version["schema"]["openAPIV3Schema"];
        section += &format!(
            "\n`apiVersion: {}/{}`\n\n{}\n",
            string(&spec["group"]),
            string(&version["name"]),
            prose(string(&root["description"]))
        );
        for (name, node) in entries(&root["properties"]) {
            let mut rows = Vec::new();
            field(name, name, node, root, &mut rows);
            let header = ["Field", "Type", "Required", "Default", "Description"];
            section += &format!("\n### {kind} {name}\n\n{}", table(header, rows));
        }
    }
    section
}

fn field(path: &str, name: &str, node: &Value, parent: &Value, rows: &mut Vec<[String; 5]>) {
    let is_required = items(&parent["required"]).any(|required| required == name);
    let mut description = describe(string(&node["description"]), node);
    let forbids_change = |rule: &Value| {
        rule["rule"] == "self == oldSelf"
            || rule["rule"] == "self.lowerAscii() == oldSelf.lowerAscii()"
    };
    if items(&node["x-kubernetes-validations"]).any(forbids_change)
        && !description.contains("Immutable.")
    {
        description += " Immutable.";
    }
    rows.push([
        code(path),
        type_of(node),
        if is_required { "yes" } else { "" }.to_owned(),
        node.get("default").map(literal).unwrap_or_default(),
        description,
    ]);
    children(path, node, rows);
}

fn children(path: &str, node: &Value, rows: &mut Vec<[String; 5]>) {
    for (name, child) in entries(&node["properties"]) {
        field(&format!("{path}.{name}"), name, child, node, rows);
    }
    for (key, suffix) in [("items", "[]"), ("additionalProperties", ".*")] {
        if let Some(element) = node.get(key) {
            children(&format!("{path}{suffix}"), element, rows);
        }
    }
}
