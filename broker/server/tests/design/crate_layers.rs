//! Low-level crates do not depend on high-level ones. Their tests may.

use std::collections::BTreeSet;

use crate::exceptions::{self, List};
use crate::workspace::{CRATES, Crate};

/// Each layer's name, the other layers that it may use, and its crates.
const LAYERS: [(&str, &str, &str); 9] = [
    (
        "base",
        "",
        "primitives diagnostics budget subject wire websocket stream-snapshot allocator task-cpu",
    ),
    (
        "support",
        "base",
        "storage cloud-storage settings identity pki",
    ),
    (
        "state",
        "base support",
        "mqtt messages jetstream-api jetstream nats-store",
    ),
    ("core", "base support state", "routing sockets"),
    (
        "runtime",
        "base support state",
        "consensus cluster-protocol replicas coordination federation mqtt-runtime engine peers",
    ),
    (
        "services",
        "base support state core runtime",
        "monitor resolver system",
    ),
    (
        "operator",
        "base support state",
        "bridge-spec client bridge api reconcile migrate backups doctor console convert controller",
    ),
    (
        "programs",
        "base support state core runtime services operator",
        "server weir",
    ),
    (
        "tests",
        "base support state core runtime services operator programs",
        "sim fuzz e2e counted kubernetes tools",
    ),
];

/// The dependencies that still point upwards. Add none.
const EXCEPTIONS: List<'_> = &[];

/// The keys of the manifest's tables of dependencies, except those of tests.
fn dependencies(manifest: &str) -> Vec<&str> {
    let mut is_included = false;
    let mut names = Vec::new();
    for line in manifest.lines() {
        if let Some(table) = line.strip_prefix('[') {
            let table = table.trim_end_matches(']');
            let is_for_tests = table.contains("dev-dependencies");
            is_included = table.ends_with("dependencies") && !is_for_tests;
            let single = table.split_once("dependencies.").filter(|_| !is_for_tests);
            names.extend(single.map(|it| it.1));
        } else if is_included {
            names.extend(line.split(['.', ' ', '=']).next());
        }
    }
    names
}

fn problems(crates: &[Crate], list: List<'_>) -> Vec<String> {
    let has = |names: &str, name: &str| names.split_whitespace().any(|it| it == name);
    let layer_of = |name: &str| LAYERS.iter().find(|it| has(it.2, name));
    let mut violations = BTreeSet::new();
    for one in crates {
        let Some((own, usable, _)) = layer_of(&one.name) else {
            return vec![format!("{} is in no layer", one.name)];
        };
        for used in dependencies(&one.manifest) {
            if layer_of(used).is_some_and(|(layer, ..)| layer != own && !has(usable, layer)) {
                violations.insert((one.name.clone(), used.to_owned()));
            }
        }
    }
    exceptions::compare(
        &violations,
        list,
        "is in a layer that this crate may not use",
    )
}

#[test]
fn no_crate_uses_a_higher_layer() {
    exceptions::assert_none(&problems(&CRATES, EXCEPTIONS));
}

#[test]
fn a_planted_dependency_and_a_stale_exception_are_reported() {
    let manifest = "[dependencies]\nwire.workspace = true\nengine = { path = \"../engine\" }\n\
                    [dependencies.server]\n[dev-dependencies]\nmonitor.workspace = true\n";
    let files = [("Cargo.toml", manifest), ("lib.rs", "")];
    assert_eq!(
        problems(
            &[Crate::planted("sockets", &files)],
            &[("sockets", "server monitor")]
        ),
        [
            "sockets: engine is in a layer that this crate may not use",
            "sockets: remove the exception monitor"
        ]
    );
    assert_eq!(
        problems(&[Crate::planted("new", &files)], &[]),
        ["new is in no layer"]
    );
}
