//! The top-level modules of a crate do not depend on each other in a cycle.

use std::collections::BTreeSet;

use crate::exceptions::{self, List};
use crate::imports::{self, Graph};
use crate::workspace::{CRATES, Crate};

/// The modules that are still part of a cycle, by their paths below `src`. Add none.
const EXCEPTIONS: List<'_> = &[
    ("messages", "archival file message_store store"),
    (
        "routing",
        "account backlog backpressure batch connection deliver delivery ingress interest link mappings mesh outbound \
         protocol_log publisher router sharing snapshot subs subscription trace",
    ),
];

fn is_in_cycle(graph: &Graph<'_>, module: &str) -> bool {
    let mut reached = BTreeSet::new();
    let mut pending = vec![module];
    while let Some(next) = pending.pop() {
        pending.extend(graph[next].iter().filter(|it| reached.insert(**it)));
    }
    reached.contains(module)
}

fn problems(crates: &[Crate], list: List<'_>) -> Vec<String> {
    let mut violations = BTreeSet::new();
    for one in crates {
        for target in &one.targets {
            let graph = imports::graph(target);
            for file in target.iter().filter(|it| it.module.len() == 1) {
                if is_in_cycle(&graph, &file.module[0]) {
                    let module = file.path.trim_end_matches(".rs").trim_end_matches("/mod");
                    violations.insert((one.name.clone(), module.to_owned()));
                }
            }
        }
    }
    exceptions::compare(&violations, list, "is part of a cycle")
}

#[test]
fn no_module_is_part_of_a_cycle() {
    exceptions::assert_none(&problems(&CRATES, EXCEPTIONS));
}

#[test]
fn a_planted_cycle_and_a_stale_exception_are_reported() {
    let planted = [Crate::planted(
        "planted",
        &[
            ("lib.rs", "mod a; mod b; mod c; mod user; pub use a::A;"),
            ("a.rs", "use crate::b::B;"),
            ("b.rs", "use crate::c::C;"),
            ("c.rs", "use crate::A;"),
            ("user.rs", "use crate::A;"),
        ],
    )];
    assert_eq!(
        problems(&planted, &[("planted", "a b user")]),
        [
            "planted: c is part of a cycle",
            "planted: remove the exception user"
        ]
    );
}
