//! The broker yields through `task-cpu`. After tokio's `yield_now`, a task waits for as long as its worker's write hangs.

use std::collections::BTreeSet;

use crate::exceptions::{self, List};
use crate::tokens::{Token, item_length, starts_with};
use crate::workspace::{CRATES, Crate};

/// `task-cpu` wraps tokio's function. The other tasks depend on the WAL anyway.
const EXCEPTIONS: List<'_> = &[
    ("task-cpu", "yielding.rs"),
    ("federation", "transfer/source.rs"),
];

fn names_tokio_yield(code: &[Token]) -> bool {
    starts_with(code, &["task", "::", "yield_now"])
        || starts_with(code, &["use", "tokio"])
            && code[..item_length(code)]
                .iter()
                .any(|it| it.text == "yield_now")
}

fn problems(crates: &[Crate], allowed: List<'_>) -> Vec<String> {
    let mut users = BTreeSet::new();
    for one in crates
        .iter()
        .filter(|it| it.directory.starts_with("broker"))
    {
        for file in one.files() {
            if (0..file.code.len()).any(|at| names_tokio_yield(&file.code[at..])) {
                users.insert((one.name.clone(), file.path.clone()));
            }
        }
    }
    exceptions::compare(&users, allowed, "must use task_cpu::yield_now")
}

#[test]
fn the_broker_yields_through_task_cpu() {
    exceptions::assert_none(&problems(&CRATES, EXCEPTIONS));
}

#[test]
fn planted_violations_are_reported() {
    for (source, count) in [
        ("fn f() { tokio::task::yield_now() }", 1),
        ("use tokio::task::{JoinSet, yield_now};", 1),
        ("use tokio::{task::{self, yield_now as pause}};", 1),
        ("use tokio::task; use task_cpu::yield_now;", 0),
    ] {
        let planted = Crate::planted("broker/engine", &[("lib.rs", source)]);
        assert_eq!(problems(&[planted], &[]).len(), count, "{source}");
    }
}
