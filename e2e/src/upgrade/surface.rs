//! The names that users' manifests, scripts and dashboards depend on, one per line.

mod literals;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

type Names = BTreeSet<String>;

/// The public names of a source tree, and the commands and flags of the programs built from it, except for `weir-bridge`.
pub fn list(source: &Path, server: &Path, weir: &Path, operator: &Path) -> Names {
    let mut names = Names::new();
    for file in super::files(&source.join("crds"), ".yaml") {
        crd(&yaml(&file), &mut names);
    }
    let chart = source.join("charts/weir");
    helm_values("helm-value ", &yaml(&chart.join("values.yaml")), &mut names);
    schema(
        "helm-schema ",
        &yaml(&chart.join("values.schema.json")),
        &mut names,
    );
    names.extend(metrics(source));
    names.extend(literals::list(source));
    // Tests keep this page equal to what brokers accept.
    let page = text(&source.join("docs/reference/config.md"));
    let sections: Vec<&str> = page.split("\n## ").skip(1).collect();
    for section in &sections {
        if section.contains("\nTop-level options.\n") {
            options("option ", section, &sections, &mut names);
        }
    }
    for (name, program) in [
        ("weir-server", server),
        ("weir", weir),
        ("weir-operator", operator),
    ] {
        flags(program, &[name], &mut names);
    }
    names
}

/// The flags of `weir-bridge`, which the main workspace does not build.
pub fn bridge_flags(program: &Path) -> Names {
    let mut names = Names::new();
    flags(program, &["weir-bridge"], &mut names);
    names
}

/// The supported options of a section under all their names, and those of the blocks that they lead to.
fn options(path: &str, section: &str, sections: &[&str], names: &mut Names) {
    for row in section.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<&str> = row.split('|').skip(1).map(str::trim).collect();
        let [name, aliases, kind, _default, supported, ..] = cells[..] else {
            panic!("not a row of options: {row}");
        };
        if supported == "no" {
            continue;
        }
        let name = name.trim_matches('`');
        let spellings = aliases.split('`').skip(1).step_by(2).chain([name]);
        names.extend(spellings.map(|spelling| format!("{path}{spelling}")));
        let title = kind.split(['[', ']']).nth(1);
        if let Some(block) = sections.iter().find(|it| it.lines().next() == title) {
            options(&format!("{path}{name}."), block, sections, names);
        }
    }
}

fn text(file: &Path) -> String {
    std::fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

fn yaml(file: &Path) -> Value {
    serde_yaml::from_str(&text(file)).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// One string, or those of an array.
fn strings(value: &Value) -> impl Iterator<Item = &str> {
    value
        .as_array()
        .into_iter()
        .flatten()
        .chain([value])
        .filter_map(Value::as_str)
}

fn crd(definition: &Value, names: &mut Names) {
    let spec = &definition["spec"];
    let kind = spec["names"]["kind"].as_str().expect("a kind");
    let aliases =
        strings(&definition["metadata"]["name"]).chain(strings(&spec["names"]["shortNames"]));
    names.extend(aliases.map(|alias| format!("crd {kind} named {alias}")));
    for version in spec["versions"].as_array().expect("versions") {
        if version["served"] == true {
            let path = format!("crd {kind}/{} ", version["name"].as_str().expect("a name"));
            schema(&path, &version["schema"]["openAPIV3Schema"], names);
        }
    }
}

fn schema(path: &str, node: &Value, names: &mut Names) {
    names.extend(strings(&node["enum"]).map(|value| format!("{path} = {value:?}")));
    for (key, field) in node["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{key}");
        match field.get("type") {
            Some(types) => names.extend(strings(types).map(|kind| format!("{path}: {kind}"))),
            None => names.extend([path.clone()]),
        }
        if field["x-kubernetes-int-or-string"] == true {
            names.insert(format!("{path}: string"));
        }
        schema(&path, field, names);
    }
    for element in ["items", "additionalProperties"]
        .iter()
        .filter_map(|key| node.get(key))
    {
        schema(&format!("{path}[]"), element, names);
    }
}

fn helm_values(path: &str, values: &Value, names: &mut Names) {
    for (key, value) in values.as_object().into_iter().flatten() {
        let path = format!("{path}.{key}");
        helm_values(&path, value, names);
        names.insert(path);
    }
}

/// The metrics of a source tree.
pub fn metrics(source: &Path) -> Names {
    let mut names = Names::new();
    // A test of the monitor crate keeps this file equal to what brokers export.
    let golden = source.join("broker/services/monitor/src/metrics/golden.txt");
    for line in text(&golden).lines() {
        let words: Vec<&str> = line.split([' ', ',']).collect();
        names.insert(format!("metric {}: {}", words[0], words[1]));
        names.extend(
            words[2..]
                .iter()
                .map(|label| format!("metric {} label {label}", words[0])),
        );
    }
    let operator = text(&source.join("operator/controller/src/metrics.rs"));
    let definitions = operator.split("#[cfg(test)]").next().unwrap_or_default();
    let literals = definitions
        .split('"')
        .filter(|literal| literal.starts_with("weir_"));
    names.extend(literals.map(|name| format!("metric {name}")));
    names
}

/// Reads the help of `command`, whose first word is the program's name, and of its subcommands.
fn flags(program: &Path, command: &[&str], names: &mut Names) {
    let output = Command::new(program).args(&command[1..]).arg("-h").output();
    let help = String::from_utf8(output.expect("the program runs").stdout).expect("text");
    let prefix = format!("command {}", command.join(" "));
    for line in help.lines() {
        let spellings = line
            .split_whitespace()
            .take_while(|word| word.starts_with('-'));
        let aliases = line.split_once("[alias").map_or("", |(_, rest)| rest);
        let aliases = aliases.split_whitespace().filter(|it| it.starts_with('-'));
        names.extend(
            spellings
                .chain(aliases)
                .map(|flag| format!("{prefix} {}", flag.trim_end_matches([',', '.', ']']))),
        );
    }
    names.insert(prefix);
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    for subcommand in listed
        .map_while(|line| line.split_whitespace().next())
        .filter(|name| *name != "help")
    {
        flags(program, &[command, &[subcommand]].concat(), names);
    }
}
