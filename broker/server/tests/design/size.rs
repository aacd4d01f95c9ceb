//! Each group of the broker's crates has a budget of production lines. Comments and blank lines count; tests do not.

use crate::exceptions;
use crate::workspace::{CRATES, Crate};

/// A group's name, its budget and its crates.
type Group = (&'static str, usize, &'static str);

/// Raise a budget only in a commit that says why.
const GROUPS: [Group; 8] = [
    ("base", 2_400, "primitives budget task-cpu allocator"),
    (
        "protocol",
        30_100,
        "subject wire websocket mqtt stream-snapshot settings diagnostics jetstream-api",
    ),
    ("store", 23_800, "storage messages cloud-storage"),
    ("auth", 8_300, "identity pki"),
    ("core", 28_100, "routing sockets"),
    (
        "streams",
        85_400,
        "jetstream nats-store consensus cluster-protocol replicas coordination federation mqtt-runtime engine peers",
    ),
    ("services", 11_300, "monitor system resolver"),
    ("server", 10_000, "server"),
];

const TEST_CRATES: &str = "sim fuzz";

fn problems(crates: &[Crate], groups: &[Group]) -> Vec<String> {
    let has = |names: &str, one: &Crate| names.split(' ').any(|it| it == one.name);
    let counted = || {
        crates
            .iter()
            .filter(|it| it.is_in_broker && !has(TEST_CRATES, it))
    };
    let unlisted = counted().filter(|one| !groups.iter().any(|it| has(it.2, one)));
    let mut problems = Vec::from_iter(unlisted.map(|it| format!("{} is in no group", it.name)));
    for (name, budget, members) in groups {
        let files = counted()
            .filter(|it| has(members, it))
            .flat_map(Crate::files);
        let lines: usize = files.map(|it| it.lines).sum();
        let summary = format!("{name} has {lines} lines and a budget of {budget}");
        println!("{summary}");
        problems.extend((lines > *budget).then_some(summary));
    }
    problems
}

#[test]
fn no_group_exceeds_its_line_budget() {
    exceptions::assert_none(&problems(&CRATES, &GROUPS));
}

#[test]
fn one_line_too_many_and_an_unlisted_crate_are_reported() {
    let files = [
        (
            "lib.rs",
            "//! Counted.\n\nmod a;\n#[cfg(test)]\nmod tests;\n",
        ),
        ("a.rs", "#[cfg(test)]\nfn b() {\n\n}\nfn c() {}\n"),
        ("tests.rs", "fn d() {}\n"),
    ];
    let crates = [Crate::planted("new", &files)];
    assert!(problems(&crates, &[("all", 4, "new")]).is_empty());
    assert_eq!(
        problems(&crates, &[("all", 3, "new")]),
        ["all has 4 lines and a budget of 3"]
    );
    assert_eq!(problems(&crates, &[]), ["new is in no group"]);
}
