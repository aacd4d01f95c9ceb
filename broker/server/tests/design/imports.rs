//! Finds the top-level modules that each top-level module names.
//!
//! It reads paths, so it misses a method that is called on a value whose type is never named.
//! Exports lead to the module that they come from. Items that the root defines belong to no module.

use std::collections::{BTreeMap, BTreeSet};

use crate::tokens::{self, Kind, Token};
use crate::workspace::{Crate, File};

/// For each top-level module, the others that it uses.
pub type Graph<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

pub fn graph(target: &[File]) -> Graph<'_> {
    let modules = target.iter().filter_map(File::top_level_module);
    let mut graph: Graph<'_> = modules.map(|it| (it, BTreeSet::new())).collect();
    let owners = owners(target, &graph);
    for file in target {
        if let Some(own) = file.top_level_module() {
            let used = names_in_root(file)
                .into_iter()
                .filter_map(|it| owners.get(it));
            graph
                .entry(own)
                .or_default()
                .extend(used.filter(|it| **it != own));
        }
    }
    graph
}

/// The top-level module behind each name in the root's scope.
fn owners<'a>(target: &'a [File], modules: &Graph<'a>) -> BTreeMap<&'a str, &'a str> {
    let mut owners: BTreeMap<_, _> = modules.keys().map(|it| (*it, *it)).collect();
    for statement in target[0].code.split(|it| it.text == ";") {
        let Some(start) = statement.iter().position(|it| it.text == "use") else {
            continue;
        };
        for (name, owner) in imported_names(&statement[start + 1..], modules) {
            let names = if name == "*" {
                public_names(target, owner)
            } else {
                vec![name]
            };
            owners.extend(names.into_iter().map(|it| (it, owner)));
        }
    }
    owners
}

/// The names that a `use` of the root brings into scope, each with the module that it is from.
fn imported_names<'a>(tree: &'a [Token], modules: &Graph<'a>) -> Vec<(&'a str, &'a str)> {
    let is_prefixed = matches!(tree[0].text.as_str(), "crate" | "self");
    let tree = &tree[if is_prefixed { 2 } else { 0 }..];
    let paths = first_segments(tree);
    let mut names = Vec::new();
    let mut owner = "";
    for (at, token) in tree.iter().enumerate() {
        if paths.contains(&at) {
            owner = &token.text;
        }
        let is_last = tree
            .get(at + 1)
            .is_none_or(|it| it.text == "," || it.text == "}");
        let name = token.text.as_str();
        let is_name = name == "*" || token.kind == Kind::Word && !modules.contains_key(name);
        if is_last && is_name && modules.contains_key(owner) {
            names.push((name, owner));
        }
    }
    names
}

/// The public items that a module defines outside any block, which `use module::*` imports.
fn public_names<'a>(target: &'a [File], module: &str) -> Vec<&'a str> {
    let file = target.iter().find(|it| it.module == [module]).unwrap();
    let (mut depth, mut names) = (0, Vec::new());
    for tokens in file.code.windows(3) {
        depth += tokens[0].nesting();
        if depth == 0 && tokens[0].text == "pub" && tokens[2].kind == Kind::Word {
            names.push(tokens[2].text.as_str());
        }
    }
    names
}

/// The position of the first segment of a path, or of each path in a group such as `{a::B, c}`.
fn first_segments(tree: &[Token]) -> Vec<usize> {
    if tree[0].text != "{" {
        return vec![0];
    }
    let (mut depth, mut positions) = (0, Vec::new());
    for (at, token) in tree[..tokens::item_length(tree)].iter().enumerate() {
        depth += token.nesting();
        if depth == 1 && matches!(token.text.as_str(), "{" | ",") && tree[at + 1].text != "}" {
            positions.push(at + 1);
        }
    }
    positions
}

/// The names that a file looks up in the crate's root, through `crate::` or enough of `super::`.
fn names_in_root(file: &File) -> Vec<&str> {
    let mut names = Vec::new();
    let mut inline_module_ends = Vec::new();
    for at in 0..file.code.len() {
        let mut rest = &file.code[at..];
        inline_module_ends.retain(|end| at < *end);
        match rest[0].text.as_str() {
            "mod" => inline_module_ends.push(at + tokens::item_length(rest)),
            "crate" | "super" if rest[1].text == "::" => {
                let levels = match rest[0].text.as_str() {
                    "crate" => vec!["crate", "::"],
                    _ => ["super", "::"].repeat(file.module.len() + inline_module_ends.len()),
                };
                if tokens::starts_with(rest, &levels) {
                    rest = &rest[levels.len()..];
                    names.extend(
                        first_segments(rest)
                            .iter()
                            .map(|it| rest[*it].text.as_str()),
                    );
                }
            }
            _ => {}
        }
    }
    names
}

#[test]
fn groups_exports_and_relative_paths_are_followed() {
    let planted = Crate::planted(
        "planted",
        &[
            (
                "lib.rs",
                "mod a; mod b; mod c; mod d; pub use c::{Inner as C}; pub use d::*; struct Own(d::D);",
            ),
            (
                "a.rs",
                "mod child; use crate::{b::{B, d}, Own}; // crate::d::D",
            ),
            ("a/child.rs", "use super::d; use super::super::C;"),
            ("b.rs", "use super::c::Inner; mod inline { use super::d; }"),
            (
                "c/mod.rs",
                "use crate::D; #[cfg(test)] mod tests { use crate::a; }",
            ),
            ("d.rs", "pub struct D;"),
        ],
    );
    assert_eq!(
        format!("{:?}", graph(&planted.targets[0])),
        r#"{"a": {"b", "c"}, "b": {"c"}, "c": {"d"}, "d": {}}"#
    );
}
