//! The order in which streams that copy each other are saved and restored. Pure.

use std::collections::HashMap;

use serde_json::Value;

/// The longest chain of copies that is put in order. It also ends cycles of sources.
const DEPTH_MAX: usize = 32;

/// A stream's account, name and configuration.
pub(crate) type Node<'a> = (&'a str, &'a str, &'a Value);

/// Ranks to sort by. A copy comes before its origin, or it would be ahead of it after a restore. The exception is an
/// origin that removes what was copied: those messages would be in neither.
pub(crate) fn for_backup(nodes: &[Node<'_>]) -> Vec<usize> {
    ranks(nodes, |origin| {
        !matches!(origin["retention"].as_str(), Some("workqueue" | "interest"))
    })
}

/// Ranks to sort by. Origins come first, so that their copies continue where they were.
pub(crate) fn for_restore(nodes: &[Node<'_>]) -> Vec<usize> {
    ranks(nodes, |_| false)
}

/// Lowers the `ends` of mirrors that have passed their origins during the backup. One whose last sequence in `before` was
/// beyond that already has another history, and keeps all of it.
pub(crate) fn align_mirrors(nodes: &[Node<'_>], before: &[u64], ends: &mut [u64]) {
    let mut links = links(nodes);
    links.retain(|(copy, _)| nodes[*copy].2["mirror"].is_object());
    for _ in 0..DEPTH_MAX {
        for &(mirror, origin) in &links {
            if before[mirror] <= ends[origin] {
                ends[mirror] = ends[mirror].min(ends[origin]);
            }
        }
    }
}

/// Each copy with each of its origins.
fn links(nodes: &[Node<'_>]) -> Vec<(usize, usize)> {
    let mut by_name: HashMap<&str, Vec<usize>> = HashMap::new();
    for (at, (_, name, _)) in nodes.iter().enumerate() {
        by_name.entry(name).or_default().push(at);
    }
    let mut links = Vec::new();
    for (copy, (account, _, config)) in nodes.iter().enumerate() {
        let sources = config["sources"].as_array().into_iter().flatten();
        for link in sources.chain([&config["mirror"]]) {
            let named = link["name"].as_str().and_then(|name| by_name.get(name));
            for &origin in named.into_iter().flatten() {
                // An external origin may be in any other account.
                if (nodes[origin].0 == *account) != link["external"].is_object() {
                    links.push((copy, origin));
                }
            }
        }
    }
    links
}

fn ranks(nodes: &[Node<'_>], follows_its_copies: impl Fn(&Value) -> bool) -> Vec<usize> {
    let mut edges = links(nodes);
    for edge in edges
        .iter_mut()
        .filter(|(_, origin)| !follows_its_copies(nodes[*origin].2))
    {
        *edge = (edge.1, edge.0);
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
