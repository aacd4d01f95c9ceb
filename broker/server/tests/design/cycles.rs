//! The top-level modules of a crate do not depend on each other in a cycle.

use std::collections::BTreeSet;

use crate::exceptions;
use crate::imports::{self, Graph};
use crate::workspace::{CRATES, Crate};

fn is_in_cycle(graph: &Graph<'_>, module: &str) -> bool {
    let mut reached = BTreeSet::new();
    let mut pending = vec![module];
    while let Some(next) = pending.pop() {
        pending.extend(graph[next].iter().filter(|it| reached.insert(**it)));
    }
    reached.contains(module)
}

fn problems(crates: &[Crate]) -> Vec<String> {
    let mut problems = Vec::new();
    for one in crates {
        for target in &one.targets {
            let graph = imports::graph(target);
            let cyclic = graph.keys().filter(|it| is_in_cycle(&graph, it));
            problems.extend(cyclic.map(|it| format!("{}: {it} is part of a cycle", one.name)));
        }
    }
    problems
}

#[test]
fn no_module_is_part_of_a_cycle() {
    exceptions::assert_none(&problems(&CRATES));
}

#[test]
fn a_planted_cycle_is_reported() {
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
        problems(&planted),
        ["a", "b", "c"].map(|it| format!("planted: {it} is part of a cycle"))
    );
}
