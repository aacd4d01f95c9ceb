//! Lists of exceptions that can only shrink.
//!
//! A list has one entry for each crate: its name, and its exceptions with spaces between them.

use std::collections::BTreeSet;

pub type List<'a> = &'a [(&'a str, &'a str)];

/// A crate, and what breaks a rule in it.
pub type Violation = (String, String);

pub fn entries<'a>(list: List<'a>) -> impl Iterator<Item = (&'a str, &'a str)> {
    list.iter()
        .flat_map(|(name, all)| all.split_whitespace().map(move |one| (*name, one)))
}

/// Reports each violation that is not listed, and each exception that is no longer needed.
pub fn compare(violations: &BTreeSet<Violation>, list: List<'_>, fault: &str) -> Vec<String> {
    let listed = entries(list)
        .map(|(name, one)| (name.to_owned(), one.to_owned()))
        .collect();
    let new = violations
        .difference(&listed)
        .map(|(name, one)| format!("{name}: {one} {fault}"));
    let stale = listed
        .difference(violations)
        .map(|(name, one)| format!("{name}: remove the exception {one}"));
    new.chain(stale).collect()
}

#[track_caller]
pub fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
}
