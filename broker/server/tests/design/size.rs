//! Each folder of the broker has a budget of production lines. Comments and blank lines count; tests do not.

use crate::exceptions;
use crate::layers::{LAYERS, Layer, layer};
use crate::workspace::{CRATES, Crate};

const TEST_CRATES: [&str; 2] = ["sim", "fuzz"];

fn problems(crates: &[Crate], layers: &[Layer]) -> Vec<String> {
    let budgets = || layers.iter().filter_map(|it| Some((it.folder, it.budget?)));
    let unbounded = crates.iter().filter(|one| {
        one.directory.starts_with("broker")
            && !TEST_CRATES.contains(&one.name.as_str())
            && !budgets().any(|(folder, _)| one.directory.starts_with(folder))
    });
    let mut problems = Vec::from_iter(unbounded.map(|it| format!("{} has no budget", it.name)));
    for (folder, budget) in budgets() {
        let members = crates.iter().filter(|it| it.directory.starts_with(folder));
        let lines: usize = members.flat_map(Crate::files).map(|it| it.lines).sum();
        let summary = format!("{folder} has {lines} lines and a budget of {budget}");
        println!("{summary}");
        problems.extend((lines > budget).then_some(summary));
    }
    problems
}

#[test]
fn no_folder_exceeds_its_line_budget() {
    exceptions::assert_none(&problems(&CRATES, LAYERS));
}

#[test]
fn one_line_too_many_and_a_missing_budget_are_reported() {
    let files = [
        (
            "lib.rs",
            "//! Counted.\n\nmod a;\n#[cfg(test)]\nmod tests;\n",
        ),
        ("a.rs", "#[cfg(test)]\nfn b() {\n\n}\nfn c() {}\n"),
        ("tests.rs", "fn d() {}\n"),
    ];
    let crates = [Crate::planted("broker/all/new", &files)];
    let with_budget = |budget| problems(&crates, &[layer("broker/all", &[], budget)]);
    assert!(with_budget(Some(4)).is_empty());
    assert_eq!(
        with_budget(Some(3)),
        ["broker/all has 4 lines and a budget of 3"]
    );
    assert_eq!(with_budget(None), ["new has no budget"]);
}
