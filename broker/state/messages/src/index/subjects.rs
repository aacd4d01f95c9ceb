//! The subjects that have messages, in a trie by token.
//!
//! A node is a subject or a prefix at which subjects diverge, so there are fewer than two nodes per subject however many
//! tokens it has. Siblings are ordered by their latest append, which lets a search stop at the first one that is too old.

use std::ops::Range;

use ahash::RandomState;
use subject::pattern::split_token;

use super::edges::{Edge, Edges};
use super::nodes::{Detail, Node, Nodes, ROOT};
use super::paged_seqs::{PagedSeqs, PagedSummary};
use super::slots::Slot;
use super::tokens::TokenIndex;

/// Stands in for the subject of a message whose record is corrupt. Matches no filter.
pub(crate) const UNKNOWN_SUBJECT: u32 = (1 << 31) - 1;

/// Subjects by id and by name. An id stays the same while its subject has messages, and is reused afterwards.
pub struct Subjects {
    nodes: Nodes,
    edges: Edges,
    hasher: RandomState,
    pub(crate) by_token: TokenIndex,
    len: usize,
    /// The subject that was last interned, or [`ROOT`]. A publish looks its subject up several times.
    recent: u32,
    /// The highest [`Node::newest`]. Blocks are not loaded in order when some of them are paged.
    newest: u64,
    /// The subjects whose paged messages changed, possibly more than once.
    changed: Vec<Box<[u8]>>,
}

/// Whether `prefix` is `name` or its first tokens, given that they agree before `start`.
fn is_prefix(prefix: &[u8], name: &[u8], start: usize) -> bool {
    name[start..].starts_with(&prefix[start..])
        && name.get(prefix.len()).is_none_or(|byte| *byte == b'.')
}

impl Subjects {
    pub(super) fn new() -> Self {
        Subjects {
            nodes: Nodes::new(),
            edges: Edges::new(),
            hasher: RandomState::new(),
            by_token: TokenIndex::default(),
            len: 0,
            recent: ROOT,
            newest: 0,
            changed: Vec::new(),
        }
    }

    /// How many subjects have messages.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The mean length of the subjects and of the prefixes at which they diverge.
    pub(crate) fn mean_name_bytes(&self) -> u64 {
        self.nodes.slots.mean_name_bytes() as u64
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let changed = self.changed.capacity() * size_of::<Box<[u8]>>()
            + self.changed.len() * self.nodes.slots.mean_name_bytes();
        (self.nodes.memory_bytes() + self.edges.memory_bytes() + changed) as u64
            + self.by_token.memory_bytes()
    }

    /// Visits the subjects among these ids, with their number of messages. Returns whether higher ids exist.
    pub(crate) fn visit(&self, ids: Range<usize>, visit: &mut dyn FnMut(&[u8], u64)) -> bool {
        let slots = &self.nodes.slots;
        let existing = ids.start..ids.end.min(slots.end());
        subject::work::add(existing.len());
        for id in existing.map(|id| id as u32) {
            if slots.contains(id) && self.get(id).count() > 0 {
                visit(self.name(id), self.get(id).count());
            }
        }
        ids.end < slots.end()
    }

    /// Indexes the token positions that would speed up a search by this filter.
    pub(super) fn index_tokens(&self, filter: &[u8]) {
        let ids = self
            .nodes
            .slots
            .ids()
            .filter(|id| self.get(*id).count() > 0);
        self.by_token
            .build(filter, self.len, ids.map(|id| (id, self.name(id))));
    }

    #[inline]
    pub(crate) fn get(&self, id: u32) -> Node<'_> {
        self.nodes.get(id)
    }

    /// The whole subject or prefix.
    #[inline]
    pub(crate) fn name(&self, id: u32) -> &[u8] {
        self.nodes.name(id)
    }

    /// The node of a literal subject. It may have no messages.
    pub(crate) fn node_of(&self, name: &[u8]) -> Option<Node<'_>> {
        self.id_of(name).map(|id| self.get(id))
    }

    pub(super) fn id_of(&self, name: &[u8]) -> Option<u32> {
        self.descend(name).ok()
    }

    /// The tokens of a node's name that its parent does not have.
    #[inline]
    pub(super) fn label(&self, id: u32) -> &[u8] {
        &self.name(id)[self.label_start(self.nodes.slot(id).parent)..]
    }

    #[inline]
    fn label_start(&self, parent: u32) -> usize {
        match parent {
            ROOT => 0,
            _ => self.nodes.slot(parent).name_len() + 1,
        }
    }

    /// The child whose label begins with `token`.
    pub(super) fn child(&self, parent: u32, token: &[u8]) -> Option<u32> {
        self.edges.children(self.hash(parent, token)).find(|child| {
            self.nodes.slot(*child).parent == parent && is_prefix(token, self.label(*child), 0)
        })
    }

    fn hash(&self, parent: u32, token: &[u8]) -> u32 {
        self.hasher.hash_one((parent, token)) as u32
    }

    /// The node of a name; else its longest prefix, and the child of that from which it diverges.
    #[inline]
    fn descend(&self, name: &[u8]) -> Result<u32, (u32, Option<u32>)> {
        if self.recent != ROOT && self.name(self.recent) == name {
            return Ok(self.recent);
        }
        let (mut parent, mut start) = (ROOT, 0);
        loop {
            // Try the first child before hashing, because the latest append usually took the same path.
            let mut id = self.get(parent).first_child();
            let mut prefix = self.name(id);
            if id == ROOT || !is_prefix(prefix, name, start) {
                id = self
                    .child(parent, split_token(&name[start..]).0)
                    .ok_or((parent, None))?;
                prefix = self.name(id);
                if !is_prefix(prefix, name, start) {
                    return Err((parent, Some(id)));
                }
            }
            (parent, start) = (id, prefix.len() + 1);
            if start > name.len() {
                return Ok(id);
            }
        }
    }

    /// The id of a subject. A message has to be recorded for it before anything else is done.
    pub(crate) fn intern(&mut self, name: &[u8]) -> u32 {
        self.recent = match self.descend(name) {
            Ok(id) => id,
            Err((parent, None)) => self.add(parent, name),
            Err((parent, Some(sibling))) => self.add_beside(parent, sibling, name),
        };
        self.recent
    }

    /// Adds a subject, and the prefix at which it diverges from `sibling`.
    fn add_beside(&mut self, parent: u32, sibling: u32, name: &[u8]) -> u32 {
        let is_dot = |byte: &u8| *byte == b'.';
        let pairs = name.split(is_dot).zip(self.name(sibling).split(is_dot));
        let shared = pairs
            .take_while(|(ours, theirs)| ours == theirs)
            .map(|(token, _)| token.len() + 1)
            .sum::<usize>()
            - 1;
        self.detach(sibling);
        let branch = self.add(parent, &name[..shared]);
        self.nodes.branch_mut(branch).total = self.get(sibling).total();
        self.attach(sibling, branch, ROOT);
        match shared == name.len() {
            true => branch,
            false => self.add(branch, name),
        }
    }

    /// [`Subjects::intern`], but first tries the nodes that were added after `previous`, which may be any number. Subjects
    /// often recur in the order in which they first came, and those nodes are in the cache then.
    pub(crate) fn intern_after(&mut self, previous: u32, name: &[u8]) -> u32 {
        let is_named = |id: &u32| {
            self.nodes.slots.contains(*id) && self.name(*id) == name && self.get(*id).count() > 0
        };
        // A new subject adds two nodes at most.
        let found = [1, 2]
            .map(|step| previous.saturating_add(step))
            .into_iter()
            .find(is_named);
        found.unwrap_or_else(|| self.intern(name))
    }

    /// Records consecutive messages at the end of the store.
    #[inline]
    pub(super) fn record_append(&mut self, id: u32, seqs: Range<u64>) {
        let count = seqs.end - seqs.start;
        let is_only = count == 1 && seqs.start >= self.newest;
        if is_only && self.nodes.replace_only(id, 0, seqs.start) {
            self.newest = seqs.start;
            self.note_subject(id);
            return self.count_above(id, 1);
        }
        self.count_in(id, count, seqs.end - 1, |it| it.seqs.push_run(seqs));
    }

    /// Records a message anywhere up to `last_seq`, the end of the store.
    pub(super) fn record_insert(&mut self, id: u32, seq: u64, last_seq: u64) {
        self.count_in(id, 1, last_seq, |it| it.seqs.insert(seq));
    }

    /// Counts the messages that `add` gives to a subject.
    #[inline]
    fn count_in(&mut self, id: u32, count: u64, newest: u64, add: impl FnOnce(&mut Detail)) {
        self.newest = self.newest.max(newest);
        let is_new = self.nodes.change(id, |detail| {
            let is_new = detail.seqs.is_empty() && detail.paged.is_none();
            add(detail);
            detail.total += count;
            detail.newest = self.newest;
            is_new
        });
        if is_new {
            self.note_subject(id);
        }
        self.count_above(id, count);
    }

    fn note_subject(&mut self, id: u32) {
        self.len += 1;
        self.by_token.insert(id, self.nodes.name(id));
    }

    /// Counts a node's new messages in its ancestors, and makes it and them the first among their siblings.
    #[inline]
    fn count_above(&mut self, mut id: u32, count: u64) {
        loop {
            let &Slot { parent, prev, .. } = self.nodes.slot(id);
            if prev != ROOT {
                self.unlink(id);
                self.link(id, ROOT);
            }
            if parent == ROOT {
                return;
            }
            let detail = self.nodes.branch_mut(parent);
            detail.total += count;
            detail.newest = self.newest;
            id = parent;
        }
    }

    /// Counts a message as paged instead of listing it.
    pub(super) fn page_out(&mut self, id: u32, seq: u64) {
        self.nodes.change(id, |detail| {
            detail.seqs.remove(seq);
            match &mut detail.paged {
                Some(paged) => paged.add(seq),
                None => {
                    let summary = PagedSummary {
                        count: 1,
                        bounds: seq..seq + 1,
                    };
                    detail.paged = Some(Box::new(PagedSeqs::new(summary)));
                }
            }
        });
        self.note_paged_change(id);
    }

    /// The reverse of [`Subjects::page_out`].
    pub(super) fn page_in(&mut self, id: u32, seq: u64) {
        self.note_paged_change(id);
        self.nodes.change(id, |detail| {
            uncount_paged(detail);
            detail.seqs.insert(seq);
        });
    }

    fn note_paged_change(&mut self, id: u32) {
        if self.get(id).paged().is_some_and(|paged| !paged.is_changed) {
            self.set_changed(id, true);
            self.changed.push(self.nodes.name(id).into());
        }
    }

    fn set_changed(&mut self, id: u32, is_changed: bool) {
        self.nodes.change(id, |detail| {
            if let Some(paged) = &mut detail.paged {
                paged.is_changed = is_changed;
            }
        });
    }

    /// Adds a subject with its paged messages, when a store is opened. The newest should come last.
    pub(crate) fn restore_paged(&mut self, name: &[u8], summary: PagedSummary) {
        let id = self.intern(name);
        self.count_in(id, summary.count, summary.bounds.end - 1, |detail| {
            detail.paged = Some(Box::new(PagedSeqs::new(summary)));
        });
    }

    /// Lists a subject among the changes, when a store is opened.
    pub(crate) fn restore_paged_change(&mut self, name: &[u8]) {
        match self
            .id_of(name)
            .filter(|id| self.get(*id).paged().is_some())
        {
            Some(id) => self.note_paged_change(id),
            None => self.changed.push(name.into()),
        }
    }

    /// Every subject that has paged messages.
    pub(crate) fn paged(&self) -> impl Iterator<Item = (&[u8], PagedSummary)> {
        let nodes = self.nodes.slots.ids().map(|id| self.get(id));
        nodes.filter_map(|node| Some((node.name(), node.paged()?.summary())))
    }

    /// The subjects whose paged messages changed since [`Subjects::clear_paged_changes`].
    pub(crate) fn paged_changes(&self) -> impl Iterator<Item = (&[u8], PagedSummary)> {
        self.changed.iter().map(|name| {
            let paged = self.node_of(name).and_then(Node::paged);
            (&**name, paged.map(|it| it.summary()).unwrap_or_default())
        })
    }

    pub(crate) fn clear_paged_changes(&mut self) {
        for name in std::mem::take(&mut self.changed) {
            if let Some(id) = self.id_of(&name) {
                self.set_changed(id, false);
            }
        }
    }

    pub(super) fn record_removal(&mut self, id: u32, seq: u64, is_paged: bool) {
        if is_paged {
            self.note_paged_change(id);
        }
        let is_emptied = self.nodes.replace_only(id, seq, 0)
            || self.nodes.change(id, |detail| {
                match is_paged {
                    true => uncount_paged(detail),
                    false => detail.seqs.remove(seq),
                }
                detail.total -= 1;
                detail.seqs.is_empty() && detail.paged.is_none()
            });
        let parent = self.nodes.slot(id).parent;
        let mut at = parent;
        while at != ROOT {
            self.nodes.branch_mut(at).total -= 1;
            at = self.nodes.slot(at).parent;
        }
        if is_emptied {
            self.len -= 1;
            self.by_token.remove(id, self.nodes.name(id));
            self.prune(id);
            self.prune(parent);
        }
    }

    /// Removes a node that has neither messages nor two children.
    fn prune(&mut self, id: u32) {
        let node = self.get(id);
        let child = node.first_child();
        if id == ROOT || node.count() > 0 || (child != ROOT && self.nodes.slot(child).next != ROOT)
        {
            return;
        }
        let newest = node.newest();
        let &Slot { parent, prev, .. } = self.nodes.slot(id);
        self.detach(id);
        if child != ROOT {
            self.detach(child);
            self.nodes.change(child, |detail| detail.newest = newest);
            self.attach(child, parent, prev);
        }
        self.nodes.remove(id);
        if self.recent == id {
            self.recent = ROOT;
        }
    }

    fn add(&mut self, parent: u32, name: &[u8]) -> u32 {
        let id = self.nodes.slots.add(name);
        assert!(id < UNKNOWN_SUBJECT, "subject ids are exhausted");
        self.attach(id, parent, ROOT);
        id
    }

    /// Makes a node a child of `parent`, after the sibling `prev`.
    fn attach(&mut self, child: u32, parent: u32, prev: u32) {
        self.nodes.slots.get_mut(child).parent = parent;
        self.link(child, prev);
        self.edges.insert(self.edge_to(child));
    }

    fn detach(&mut self, child: u32) {
        self.unlink(child);
        self.edges.remove(self.edge_to(child));
    }

    fn edge_to(&self, child: u32) -> Edge {
        let parent = self.nodes.slot(child).parent;
        let hash = self.hash(parent, split_token(self.label(child)).0);
        Edge { hash, child }
    }

    #[inline]
    fn link(&mut self, id: u32, prev: u32) {
        let next = std::mem::replace(self.link_after(self.nodes.slot(id).parent, prev), id);
        let slot = self.nodes.slots.get_mut(id);
        (slot.prev, slot.next) = (prev, next);
        if next != ROOT {
            self.nodes.slots.get_mut(next).prev = id;
        }
    }

    #[inline]
    fn unlink(&mut self, id: u32) {
        let &Slot {
            parent, prev, next, ..
        } = self.nodes.slot(id);
        *self.link_after(parent, prev) = next;
        if next != ROOT {
            self.nodes.slots.get_mut(next).prev = prev;
        }
    }

    #[inline]
    fn link_after(&mut self, parent: u32, prev: u32) -> &mut u32 {
        match prev {
            ROOT => &mut self.nodes.branch_mut(parent).first_child,
            _ => &mut self.nodes.slots.get_mut(prev).next,
        }
    }
}

fn uncount_paged(detail: &mut Detail) {
    detail.paged.take_if(|paged| {
        paged.count -= 1;
        paged.count == 0
    });
}
