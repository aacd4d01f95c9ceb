//! Low-level crates do not depend on high-level ones. Their tests may.

use std::collections::BTreeSet;

use crate::exceptions::{self, List};
use crate::layers::Layer;
use crate::workspace::{CRATES, Crate};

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
    let mut violations = BTreeSet::new();
    for one in crates {
        let Some(own) = Layer::of(one) else {
            return vec![format!("{} is in no layer", one.name)];
        };
        let names = dependencies(&one.manifest);
        for used in crates.iter().filter(|it| names.contains(&it.name.as_str())) {
            if Layer::of(used).is_some_and(|layer| !own.may_use(layer)) {
                violations.insert((one.name.clone(), used.name.clone()));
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
    let empty = |directory| Crate::planted(directory, &[("lib.rs", "")]);
    for directory in ["broker/core/new", "operator/new"] {
        let crates = [
            Crate::planted(directory, &files),
            empty("broker/protocol/wire"),
            empty("broker/streams/engine"),
            empty("broker/services/monitor"),
            empty("broker/server"),
        ];
        assert_eq!(
            problems(&crates, &[("new", "server monitor")]),
            [
                "new: engine is in a layer that this crate may not use",
                "new: remove the exception monitor"
            ]
        );
    }
    assert_eq!(
        problems(&[empty("broker/new")], &[]),
        ["new is in no layer"]
    );
}
