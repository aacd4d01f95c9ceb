//! A search of the subject trie by one filter, a node at a time so that callers can bound it.

use subject::pattern::split_token;
use subject::work;

use super::nodes::ROOT;
use super::subjects::Subjects;
use super::tokens::Candidates;

pub(super) struct Walk<'a> {
    subjects: &'a Subjects,
    filter: &'a [u8],
    stack: Vec<Frame<'a>>,
    /// Nodes of the trie visited so far.
    steps: usize,
    /// Subjects to check instead of walking the trie, if that takes fewer steps.
    candidates: Option<Candidates<'a>>,
    /// Subtrees without a sequence at or above this are left out. May be raised on the way.
    pub(super) floor: u64,
}

struct Frame<'a> {
    id: u32,
    /// What is left of the filter at the node's parent.
    filter: &'a [u8],
    with_siblings: bool,
}

/// What the filter matches of a node.
#[derive(Clone, Copy)]
pub(super) enum Visit {
    Nothing,
    Node(u32),
    /// The node and all below it, which are visited next.
    Subtree(u32),
}

impl Visit {
    pub(super) fn id(self) -> Option<u32> {
        match self {
            Visit::Nothing => None,
            Visit::Node(id) | Visit::Subtree(id) => Some(id),
        }
    }
}

impl<'a> Walk<'a> {
    /// `budget` is the most steps that the caller will take. Choosing between the trie and the token index stays within
    /// it.
    pub(super) fn new(subjects: &'a Subjects, filter: &'a [u8], floor: u64, budget: usize) -> Self {
        let mut walk = Walk::of_trie(subjects, filter, floor);
        walk.candidates = subjects.by_token.candidates(filter).filter(|candidates| {
            let mut trial = Walk::of_trie(subjects, filter, floor);
            candidates.len() <= budget && trial.nth(candidates.len()).is_some()
        });
        walk
    }

    fn of_trie(subjects: &'a Subjects, filter: &'a [u8], floor: u64) -> Self {
        let mut walk = Walk {
            subjects,
            filter,
            stack: Vec::new(),
            steps: 0,
            candidates: None,
            floor,
        };
        walk.enter(ROOT, filter);
        walk
    }

    /// Leaves out what is below the [`Visit::Subtree`] that was just returned.
    pub(super) fn skip_below(&mut self, id: u32) {
        if self.subjects.get(id).first_child() != ROOT {
            self.stack.pop();
        }
    }

    fn enter(&mut self, parent: u32, filter: &'a [u8]) {
        let (token, _) = split_token(filter);
        let with_siblings = token == b"*" || filter == b">";
        let id = match self.subjects.get(parent).first_child() {
            first if with_siblings || first == ROOT => first,
            _ => self.subjects.child(parent, token).unwrap_or(ROOT),
        };
        if id != ROOT {
            self.stack.push(Frame {
                id,
                filter,
                with_siblings,
            });
        }
    }

    fn visit(&mut self, id: u32, mut filter: &'a [u8]) -> Visit {
        let mut label = self.subjects.label(id);
        while filter != b">" {
            let ((wanted, filter_rest), (token, label_rest)) =
                (split_token(filter), split_token(label));
            match (filter_rest, label_rest) {
                _ if wanted != b"*" && wanted != token => return Visit::Nothing,
                (None, None) => return Visit::Node(id),
                (None, Some(_)) => return Visit::Nothing,
                (Some(rest), None) => {
                    self.enter(id, rest);
                    return Visit::Nothing;
                }
                (Some(filter_rest), Some(label_rest)) => {
                    (filter, label) = (filter_rest, label_rest)
                }
            }
        }
        self.enter(id, filter);
        Visit::Subtree(id)
    }
}

impl Iterator for Walk<'_> {
    type Item = Visit;

    fn next(&mut self) -> Option<Visit> {
        if let Some(candidates) = &mut self.candidates {
            let id = candidates.next()?;
            work::add(1);
            return Some(
                match subject::matches(self.filter, self.subjects.name(id)) {
                    true => Visit::Node(id),
                    false => Visit::Nothing,
                },
            );
        }
        let frame = self.stack.pop()?;
        let node = self.subjects.get(frame.id);
        work::add(1);
        self.steps += 1;
        if node.newest() < self.floor {
            return Some(Visit::Nothing);
        }
        if frame.with_siblings && node.next_sibling() != ROOT {
            self.stack.push(Frame {
                id: node.next_sibling(),
                ..frame
            });
        }
        Some(self.visit(frame.id, frame.filter))
    }
}

/// An abandoned search also counts towards building a token index.
impl Drop for Walk<'_> {
    fn drop(&mut self) {
        let (subjects, filter) = (self.subjects, self.filter);
        if subjects
            .by_token
            .note_search(filter, self.steps, subjects.len())
        {
            subjects.index_tokens(filter);
        }
    }
}
