//! The subjects that have messages, in a trie by token.
//!
//! A node is a subject or a prefix at which subjects diverge, so there are fewer than two nodes per subject however many
//! tokens it has. Siblings are ordered by their latest append, which lets a search stop at the first one that is too old.

use std::ops::Range;

use ahash::RandomState;
use hashbrown::HashTable;
use subject::pattern::split_token;

use super::paged_seqs::{PagedSeqs, PagedSummary};
use super::seq_set::SeqSet;
use super::tokens::TokenIndex;

/// Stands in for the subject of a message whose record is corrupt. Matches no filter.
pub(crate) const UNKNOWN_SUBJECT: u32 = (1 << 31) - 1;
/// Also stands for "none" in the links to children and siblings.
pub(super) const ROOT: u32 = 0;
/// Nodes per allocation, so that growing never copies all of them.
const PAGE_NODES: usize = 1024;
/// Estimated memory of a node besides its name: itself, its edge and allocator rounding.
const NODE_BYTES: u64 = size_of::<Node>() as u64 + 32;
/// The extra memory of a subject with paged messages. Such a subject has many messages, so its resident ones usually
/// need a large set.
const PAGED_BYTES: u64 = size_of::<PagedSeqs>() as u64 + 96;

#[derive(Debug, Default)]
pub struct Node {
    /// The whole subject or prefix.
    pub(crate) name: Box<[u8]>,
    /// The messages of exactly this subject in resident blocks.
    pub(super) seqs: SeqSet,
    /// The messages of this subject in paged blocks.
    pub(super) paged: Option<Box<PagedSeqs>>,
    /// Messages of this node and all below it.
    pub(super) total: u64,
    /// No sequence here, below here or in a later sibling is higher.
    pub(super) newest: u64,
    parent: u32,
    pub(super) first_child: u32,
    pub(super) next: u32,
    prev: u32,
}

impl Node {
    /// How many messages have exactly this subject.
    pub(crate) fn count(&self) -> u64 {
        self.seqs.len() + self.paged_count()
    }

    pub(super) fn paged_count(&self) -> u64 {
        self.paged.as_ref().map_or(0, |paged| paged.count)
    }

    /// Whether it may have a message at or after `seq`.
    pub(super) fn reaches(&self, seq: u64) -> bool {
        self.seqs.last() >= Some(seq) || self.paged.as_ref().is_some_and(|it| it.bounds().end > seq)
    }
}

/// Leads from a parent, by the next token, to `child`. It keeps its hash so that resizing reads no node.
struct Edge {
    child: u32,
    hash: u32,
}

/// Subjects by id and by name. An id stays the same while its subject has messages, and is reused afterwards.
pub struct Subjects {
    pages: Vec<Vec<Node>>,
    free: Vec<u32>,
    edges: HashTable<Edge>,
    hasher: RandomState,
    pub(crate) by_token: TokenIndex,
    len: usize,
    memory_bytes: u64,
    /// The highest [`Node::newest`]. Blocks are not loaded in order when some of them are paged.
    newest: u64,
    /// How many subjects have paged messages.
    paged_len: u64,
    /// The subjects whose paged messages changed, possibly more than once.
    changed: Vec<Box<[u8]>>,
}

/// The table takes its buckets from the low bits of a hash and its tags from the high bits.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

/// Whether `prefix` is `name` or its first tokens, given that they agree before `start`.
fn is_prefix(prefix: &[u8], name: &[u8], start: usize) -> bool {
    name[start..].starts_with(&prefix[start..])
        && name.get(prefix.len()).is_none_or(|byte| *byte == b'.')
}

impl Subjects {
    pub(super) fn new() -> Self {
        Subjects {
            pages: vec![vec![Node::default()]],
            free: Vec::new(),
            edges: HashTable::new(),
            hasher: RandomState::new(),
            by_token: TokenIndex::default(),
            len: 0,
            memory_bytes: 0,
            newest: 0,
            paged_len: 0,
            changed: Vec::new(),
        }
    }

    /// How many subjects have messages.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The mean length of the subjects and of the prefixes at which they diverge.
    pub(crate) fn mean_name_bytes(&self) -> u64 {
        let places = (self.pages.len() - 1) * PAGE_NODES + self.pages.last().map_or(0, Vec::len);
        let nodes = (places - self.free.len() - 1) as u64;
        (self.memory_bytes - nodes * NODE_BYTES) / nodes.max(1)
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        let changed =
            self.changed.len() as u64 * (size_of::<Box<[u8]>>() as u64 + self.mean_name_bytes());
        self.memory_bytes + self.by_token.memory_bytes() + self.paged_len * PAGED_BYTES + changed
    }

    /// Indexes the token positions that would speed up a search by this filter.
    pub(super) fn index_tokens(&self, filter: &[u8]) {
        let nodes = (0..).zip(self.pages.iter().flatten());
        let subjects = nodes.filter(|(_, node)| node.count() > 0);
        self.by_token.build(
            filter,
            self.len,
            subjects.map(|(id, node)| (id, &*node.name)),
        );
    }

    #[inline]
    pub(crate) fn get(&self, id: u32) -> &Node {
        &self.pages[id as usize / PAGE_NODES][id as usize % PAGE_NODES]
    }

    #[inline]
    fn get_mut(&mut self, id: u32) -> &mut Node {
        &mut self.pages[id as usize / PAGE_NODES][id as usize % PAGE_NODES]
    }

    /// The node of a literal subject. It may have no messages.
    pub(crate) fn node_of(&self, name: &[u8]) -> Option<&Node> {
        self.id_of(name).map(|id| self.get(id))
    }

    pub(super) fn id_of(&self, name: &[u8]) -> Option<u32> {
        self.descend(name).ok()
    }

    /// The tokens of a node's name that its parent does not have.
    pub(super) fn label(&self, id: u32) -> &[u8] {
        let node = self.get(id);
        &node.name[self.label_start(node.parent)..]
    }

    fn label_start(&self, parent: u32) -> usize {
        match parent {
            ROOT => 0,
            _ => self.get(parent).name.len() + 1,
        }
    }

    /// The child whose label begins with `token`.
    pub(super) fn child(&self, parent: u32, token: &[u8]) -> Option<u32> {
        let hash = self.hash(parent, token);
        let fits = |edge: &Edge| {
            edge.hash == hash
                && self.get(edge.child).parent == parent
                && is_prefix(token, self.label(edge.child), 0)
        };
        self.edges.find(widen(hash), fits).map(|edge| edge.child)
    }

    fn hash(&self, parent: u32, token: &[u8]) -> u32 {
        self.hasher.hash_one((parent, token)) as u32
    }

    /// The node of a name; else its longest prefix, and the child of that from which it diverges.
    #[inline]
    fn descend(&self, name: &[u8]) -> Result<u32, (u32, Option<u32>)> {
        let (mut parent, mut start) = (ROOT, 0);
        loop {
            // Try the first child before hashing, because the latest append usually took the same path.
            let mut id = self.get(parent).first_child;
            if id == ROOT || !is_prefix(&self.get(id).name, name, start) {
                id = self
                    .child(parent, split_token(&name[start..]).0)
                    .ok_or((parent, None))?;
                if !is_prefix(&self.get(id).name, name, start) {
                    return Err((parent, Some(id)));
                }
            }
            (parent, start) = (id, self.get(id).name.len() + 1);
            if start > name.len() {
                return Ok(id);
            }
        }
    }

    /// The id of a subject. A message has to be recorded for it before anything else is done.
    pub(crate) fn intern(&mut self, name: &[u8]) -> u32 {
        let (parent, sibling) = match self.descend(name) {
            Ok(id) => return id,
            Err((parent, None)) => return self.add(parent, name),
            Err((parent, Some(sibling))) => (parent, sibling),
        };
        let is_dot = |byte: &u8| *byte == b'.';
        let pairs = name.split(is_dot).zip(self.get(sibling).name.split(is_dot));
        let shared = pairs
            .take_while(|(ours, theirs)| ours == theirs)
            .map(|(token, _)| token.len() + 1)
            .sum::<usize>()
            - 1;
        self.detach(sibling);
        let branch = self.add(parent, &name[..shared]);
        self.get_mut(branch).total = self.get(sibling).total;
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
            let page = self.pages.get(*id as usize / PAGE_NODES);
            let node = page.and_then(|page| page.get(*id as usize % PAGE_NODES));
            node.is_some_and(|node| node.count() > 0 && *node.name == *name)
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
        self.count_in(id, seqs.end - seqs.start, seqs.end - 1);
        self.get_mut(id).seqs.push_run(seqs);
    }

    /// Records a message anywhere up to `last_seq`, the end of the store.
    pub(super) fn record_insert(&mut self, id: u32, seq: u64, last_seq: u64) {
        self.count_in(id, 1, last_seq);
        self.get_mut(id).seqs.insert(seq);
    }

    #[inline]
    fn count_in(&mut self, mut id: u32, count: u64, newest: u64) {
        let newest = self.newest.max(newest);
        self.newest = newest;
        let node = &self.pages[id as usize / PAGE_NODES][id as usize % PAGE_NODES];
        if node.count() == 0 {
            self.len += 1;
            self.by_token.insert(id, &node.name);
        }
        while id != ROOT {
            let node = self.get_mut(id);
            node.total += count;
            node.newest = newest;
            let parent = node.parent;
            if node.prev != ROOT {
                self.unlink(id);
                self.link(id, ROOT);
            }
            id = parent;
        }
    }

    /// Counts a message as paged instead of listing it.
    pub(super) fn page_out(&mut self, id: u32, seq: u64) {
        let node = self.get_mut(id);
        node.seqs.remove(seq);
        match &mut node.paged {
            Some(paged) => paged.add(seq),
            None => {
                let summary = PagedSummary {
                    count: 1,
                    bounds: seq..seq + 1,
                };
                node.paged = Some(Box::new(PagedSeqs::new(summary)));
                self.paged_len += 1;
            }
        }
        self.note_paged_change(id);
    }

    /// The reverse of [`Subjects::page_out`].
    pub(super) fn page_in(&mut self, id: u32, seq: u64) {
        self.uncount_paged(id);
        self.get_mut(id).seqs.insert(seq);
    }

    fn uncount_paged(&mut self, id: u32) {
        self.note_paged_change(id);
        let emptied = self.get_mut(id).paged.take_if(|paged| {
            paged.count -= 1;
            paged.count == 0
        });
        self.paged_len -= u64::from(emptied.is_some());
    }

    fn note_paged_change(&mut self, id: u32) {
        let node = self.get_mut(id);
        if let Some(paged) = &mut node.paged
            && !std::mem::replace(&mut paged.is_changed, true)
        {
            let name = node.name.clone();
            self.changed.push(name);
        }
    }

    /// Adds a subject with its paged messages, when a store is opened. The newest should come last.
    pub(crate) fn restore_paged(&mut self, name: &[u8], summary: PagedSummary) {
        let id = self.intern(name);
        self.count_in(id, summary.count, summary.bounds.end - 1);
        self.get_mut(id).paged = Some(Box::new(PagedSeqs::new(summary)));
        self.paged_len += 1;
    }

    /// Lists a subject among the changes, when a store is opened.
    pub(crate) fn restore_paged_change(&mut self, name: &[u8]) {
        match self.id_of(name).filter(|id| self.get(*id).paged.is_some()) {
            Some(id) => self.note_paged_change(id),
            None => self.changed.push(name.into()),
        }
    }

    /// Every subject that has paged messages.
    pub(crate) fn paged(&self) -> impl Iterator<Item = (&[u8], PagedSummary)> {
        let nodes = self.pages.iter().flatten();
        nodes.filter_map(|node| Some((&*node.name, node.paged.as_ref()?.summary())))
    }

    /// The subjects whose paged messages changed since [`Subjects::clear_paged_changes`].
    pub(crate) fn paged_changes(&self) -> impl Iterator<Item = (&[u8], PagedSummary)> {
        self.changed.iter().map(|name| {
            let paged = self.node_of(name).and_then(|node| node.paged.as_ref());
            (&**name, paged.map(|it| it.summary()).unwrap_or_default())
        })
    }

    pub(crate) fn clear_paged_changes(&mut self) {
        for name in std::mem::take(&mut self.changed) {
            if let Some(id) = self.id_of(&name)
                && let Some(paged) = &mut self.get_mut(id).paged
            {
                paged.is_changed = false;
            }
        }
    }

    pub(super) fn record_removal(&mut self, id: u32, seq: u64, is_paged: bool) {
        match is_paged {
            true => self.uncount_paged(id),
            false => self.get_mut(id).seqs.remove(seq),
        }
        let mut at = id;
        while at != ROOT {
            let node = self.get_mut(at);
            node.total -= 1;
            at = node.parent;
        }
        let node = &self.pages[id as usize / PAGE_NODES][id as usize % PAGE_NODES];
        if node.count() == 0 {
            self.len -= 1;
            self.by_token.remove(id, &node.name);
            let parent = node.parent;
            self.prune(id);
            self.prune(parent);
        }
    }

    /// Removes a node that has neither messages nor two children.
    fn prune(&mut self, id: u32) {
        let &Node {
            parent,
            first_child: child,
            prev,
            newest,
            ..
        } = self.get(id);
        if id == ROOT || self.get(id).count() > 0 || (child != ROOT && self.get(child).next != ROOT)
        {
            return;
        }
        self.detach(id);
        if child != ROOT {
            self.detach(child);
            self.get_mut(child).newest = newest;
            self.attach(child, parent, prev);
        }
        self.memory_bytes -= NODE_BYTES + std::mem::take(self.get_mut(id)).name.len() as u64;
        self.free.push(id);
    }

    fn add(&mut self, parent: u32, name: &[u8]) -> u32 {
        let id = self.free.pop().unwrap_or_else(|| {
            if self
                .pages
                .last()
                .is_none_or(|page| page.len() == PAGE_NODES)
            {
                self.pages.push(Vec::with_capacity(PAGE_NODES));
            }
            let page = self.pages.len() - 1;
            self.pages[page].push(Node::default());
            (page * PAGE_NODES + self.pages[page].len() - 1) as u32
        });
        assert!(id < UNKNOWN_SUBJECT, "subject ids are exhausted");
        self.get_mut(id).name = name.into();
        self.memory_bytes += NODE_BYTES + name.len() as u64;
        self.attach(id, parent, ROOT);
        id
    }

    /// Makes a node a child of `parent`, after the sibling `prev`.
    fn attach(&mut self, child: u32, parent: u32, prev: u32) {
        self.get_mut(child).parent = parent;
        self.link(child, prev);
        let hash = self.hash(parent, split_token(self.label(child)).0);
        self.edges
            .insert_unique(widen(hash), Edge { child, hash }, |edge| widen(edge.hash));
    }

    fn detach(&mut self, child: u32) {
        self.unlink(child);
        let hash = self.hash(self.get(child).parent, split_token(self.label(child)).0);
        if let Ok(edge) = self
            .edges
            .find_entry(widen(hash), |edge| edge.child == child)
        {
            edge.remove();
        }
    }

    fn link(&mut self, id: u32, prev: u32) {
        let next = std::mem::replace(self.link_after(self.get(id).parent, prev), id);
        let node = self.get_mut(id);
        (node.prev, node.next) = (prev, next);
        if next != ROOT {
            self.get_mut(next).prev = id;
        }
    }

    fn unlink(&mut self, id: u32) {
        let &Node {
            parent, prev, next, ..
        } = self.get(id);
        *self.link_after(parent, prev) = next;
        if next != ROOT {
            self.get_mut(next).prev = prev;
        }
    }

    fn link_after(&mut self, parent: u32, prev: u32) -> &mut u32 {
        match prev {
            ROOT => &mut self.get_mut(parent).first_child,
            _ => &mut self.get_mut(prev).next,
        }
    }
}
