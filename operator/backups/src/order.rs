//! The order in which streams that copy each other are saved and restored. Pure.

use std::collections::HashMap;

use serde_json::Value;

/// The longest chain of copies that is put in order. It also ends cycles of sources.
const DEPTH_MAX: usize = 32;

/// A stream's account, name and configuration.
pub(crate) type Node<'a> = (&'a str, &'a str, &'a Value);

/// Ranks to sort by. A copy comes before its origin, or it would be ahead of it after a restore. The exception is an
/// origin that removes what a source has taken: those messages would be in neither.
pub(crate) fn for_backup(nodes: &[Node<'_>]) -> Vec<usize> {
    ranks(nodes, |copy, origin| {
        let removes = matches!(origin["retention"].as_str(), Some("workqueue" | "interest"));
        copy["mirror"].is_object() || !removes
    })
}

/// Ranks to sort by. Origins come first, so that their copies continue where they were.
pub(crate) fn for_restore(nodes: &[Node<'_>]) -> Vec<usize> {
    ranks(nodes, |_, _| false)
}

fn ranks(nodes: &[Node<'_>], is_copy_first: impl Fn(&Value, &Value) -> bool) -> Vec<usize> {
    let mut by_name: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, (_, name, _)) in nodes.iter().enumerate() {
        by_name.entry(name).or_default().push(at);
    }
    let mut edges = Vec::new();
    for (copy, (account, _, config)) in nodes.iter().enumerate() {
        let sources = config["sources"].as_array().into_iter().flatten();
        for link in sources.chain([&config["mirror"]]) {
            let named = link["name"].as_str().and_then(|name| by_name.get(name));
            for &origin in named.into_iter().flatten() {
                // An external origin may be in any other account.
                if (nodes[origin].0 == *account) != link["external"].is_object() {
                    edges.push(match is_copy_first(config, nodes[origin].2) {
                        true => (copy, origin),
                        false => (origin, copy),
                    });
                }
            }
        }
    }
    let mut ranks = vec![0; nodes.len()];
    for _ in 0..DEPTH_MAX {
        for &(first, then) in &edges {
            ranks[then] = ranks[then].max(ranks[first] + 1);
        }
    }
    ranks
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn copies_are_saved_before_their_origins_and_restored_after_them() {
        let streams = [
            ("a", "ORIGIN", json!({})),
            ("a", "MIRROR", json!({"mirror": {"name": "ORIGIN"}})),
            (
                "b",
                "FAR",
                json!({"mirror": {"name": "MIRROR", "external": {}}}),
            ),
            ("b", "JOBS", json!({"retention": "workqueue"})),
            (
                "b",
                "DONE",
                json!({"sources": [{"name": "JOBS"}, {"name": "ORIGIN"}]}),
            ),
        ];
        let nodes: Vec<_> = streams.iter().map(|it| (it.0, it.1, &it.2)).collect();
        assert_eq!(for_backup(&nodes), [2, 1, 0, 0, 1]);
        assert_eq!(for_restore(&nodes), [0, 1, 2, 0, 1]);
    }
}
