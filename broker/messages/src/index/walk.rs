//! A search of the subject trie by one filter, a node at a time so that callers can bound it.

use subject::pattern::split_token;
use subject::work;

use super::subjects::{ROOT, Subjects};

pub(super) struct Walk<'a> {
    subjects: &'a Subjects,
    stack: Vec<Frame<'a>>,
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
    pub(super) fn new(subjects: &'a Subjects, filter: &'a [u8], floor: u64) -> Self {
        let mut walk = Walk {
            subjects,
            stack: Vec::new(),
            floor,
        };
        walk.enter(ROOT, filter);
        walk
    }

    /// Leaves out what is below the [`Visit::Subtree`] that was just returned.
    pub(super) fn skip_below(&mut self, id: u32) {
        if self.subjects.get(id).first_child != ROOT {
            self.stack.pop();
        }
    }

    fn enter(&mut self, parent: u32, filter: &'a [u8]) {
        let (token, _) = split_token(filter);
        let with_siblings = token == b"*" || filter == b">";
        let id = match self.subjects.get(parent).first_child {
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
        let frame = self.stack.pop()?;
        let node = self.subjects.get(frame.id);
        work::add(1);
        if node.newest < self.floor {
            return Some(Visit::Nothing);
        }
        if frame.with_siblings && node.next != ROOT {
            self.stack.push(Frame {
                id: node.next,
                ..frame
            });
        }
        Some(self.visit(frame.id, frame.filter))
    }
}
