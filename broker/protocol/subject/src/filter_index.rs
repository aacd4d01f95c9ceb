//! Subject filters in a trie by token. Nothing here recurses, so a filter may have any number of tokens.

use std::collections::{BTreeMap, BTreeSet};

use smallvec::SmallVec;

use crate::pattern::split_token;
use crate::work;

/// Also stands for "no child", since the root is nobody's.
const ROOT: u32 = 0;

/// Maps filters to the ids of their owners.
#[derive(Clone, Debug, Default)]
pub struct FilterIndex {
    nodes: Vec<Node>,
    free: Vec<u32>,
}

#[derive(Clone, Debug, Default)]
struct Node {
    literals: BTreeMap<Box<[u8]>, u32>,
    /// The child for `*`.
    star: u32,
    /// The child for a final `>`.
    tail: u32,
    owners: BTreeSet<u32>,
}

#[derive(Clone, Copy)]
enum Edge<'a> {
    Literal(&'a [u8]),
    Star,
    Tail,
}

fn edges(filter: &[u8]) -> impl Iterator<Item = Edge<'_>> {
    let mut rest = Some(filter);
    std::iter::from_fn(move || {
        let (token, after) = split_token(rest?);
        rest = after;
        Some(match token {
            b"*" => Edge::Star,
            b">" if after.is_none() => Edge::Tail,
            token => Edge::Literal(token),
        })
    })
}

impl Node {
    fn child(&self, edge: Edge<'_>) -> Option<u32> {
        let child = match edge {
            Edge::Literal(token) => *self.literals.get(token)?,
            Edge::Star => self.star,
            Edge::Tail => self.tail,
        };
        (child != ROOT).then_some(child)
    }

    fn set_child(&mut self, edge: Edge<'_>, child: u32) {
        match edge {
            Edge::Literal(token) if child == ROOT => drop(self.literals.remove(token)),
            Edge::Literal(token) => drop(self.literals.insert(token.into(), child)),
            Edge::Star => self.star = child,
            Edge::Tail => self.tail = child,
        }
    }

    fn is_unused(&self) -> bool {
        self.owners.is_empty() && self.literals.is_empty() && self.star == ROOT && self.tail == ROOT
    }
}

impl FilterIndex {
    pub fn insert(&mut self, filter: &[u8], owner: u32) {
        if self.nodes.is_empty() {
            self.nodes.push(Node::default());
        }
        let mut at = ROOT;
        for edge in edges(filter) {
            at = self.nodes[at as usize].child(edge).unwrap_or_else(|| {
                let child = self.free.pop().unwrap_or_else(|| {
                    self.nodes.push(Node::default());
                    self.nodes.len() as u32 - 1
                });
                self.nodes[at as usize].set_child(edge, child);
                child
            });
        }
        self.nodes[at as usize].owners.insert(owner);
    }

    pub fn remove(&mut self, filter: &[u8], owner: u32) {
        let (mut path, mut at) = (Vec::new(), ROOT);
        for edge in edges(filter) {
            let Some(child) = self
                .nodes
                .get(at as usize)
                .and_then(|node| node.child(edge))
            else {
                return;
            };
            path.push((at, edge));
            at = child;
        }
        self.nodes[at as usize].owners.remove(&owner);
        while self.nodes[at as usize].is_unused()
            && let Some((parent, edge)) = path.pop()
        {
            self.nodes[at as usize] = Node::default();
            self.free.push(at);
            self.nodes[parent as usize].set_child(edge, ROOT);
            at = parent;
        }
    }

    /// The owners of each filter that matches `subject`, in which wildcards are ordinary tokens.
    pub fn matching<'a>(&'a self, subject: &'a [u8]) -> impl Iterator<Item = &'a BTreeSet<u32>> {
        self.search(subject, false)
    }

    /// The owners of each filter that [overlaps](crate::overlaps) with `filter`.
    pub fn overlapping<'a>(&'a self, filter: &'a [u8]) -> impl Iterator<Item = &'a BTreeSet<u32>> {
        self.search(filter, true)
    }

    fn search<'a>(
        &'a self,
        text: &'a [u8],
        has_wildcards: bool,
    ) -> impl Iterator<Item = &'a BTreeSet<u32>> {
        let mut stack: SmallVec<_, 4> = SmallVec::from([(ROOT, Some(text))]);
        std::iter::from_fn(move || {
            loop {
                let (at, rest) = stack.pop()?;
                let node = self.nodes.get(at as usize)?;
                work::add(1);
                let Some((token, after)) = rest.map(split_token) else {
                    if node.owners.is_empty() {
                        continue;
                    }
                    return Some(&node.owners);
                };
                if let Some(tail) = node.child(Edge::Tail) {
                    stack.push((tail, None));
                }
                if has_wildcards && matches!(token, b"*" | b">") {
                    for child in node
                        .literals
                        .values()
                        .copied()
                        .chain(node.child(Edge::Star))
                    {
                        match token {
                            b"*" => stack.push((child, after)),
                            _ => stack.extend([(child, None), (child, rest)]),
                        }
                    }
                    continue;
                }
                for edge in [Edge::Star, Edge::Literal(token)] {
                    if let Some(child) = node.child(edge) {
                        stack.push((child, after));
                    }
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FILTER: &str = r"([ab*]\.){0,3}[ab*>]";

    proptest! {
            #[test]
            fn finds_what_a_scan_finds(filters in prop::collection::vec((FILTER, any::<bool>()), 0..24), query in FILTER) {
                check(&filters, query.as_bytes());
            }
    }

    fn check(filters: &[(String, bool)], query: &[u8]) {
        let mut index = FilterIndex::default();
        let all = || {
            filters
                .iter()
                .zip(0..)
                .map(|((filter, stays), id)| (filter.as_bytes(), id, *stays))
        };
        all().for_each(|(filter, id, _)| index.insert(filter, id));
        all()
            .filter(|it| !it.2)
            .for_each(|(filter, id, _)| index.remove(filter, id));
        let scan = |fits: fn(&[u8], &[u8]) -> bool| -> BTreeSet<u32> {
            all()
                .filter(|it| it.2 && fits(it.0, query))
                .map(|it| it.1)
                .collect()
        };
        assert_eq!(
            scan(crate::matches),
            index.matching(query).flatten().copied().collect()
        );
        assert_eq!(
            scan(crate::overlaps),
            index.overlapping(query).flatten().copied().collect()
        );
        all().for_each(|(filter, id, _)| index.remove(filter, id));
        assert!(
            index.nodes.len() - index.free.len() <= 1,
            "only the root is left"
        );
    }
}
