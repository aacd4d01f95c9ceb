//! The nodes of the trie, in two sizes.
//!
//! A leaf with one message, such as a key of a bucket, is only a [`Slot`]. Any other node also has a [`Detail`]. Readers
//! see no difference, because [`Node`] answers for both.

use super::paged_seqs::PagedSeqs;
use super::seq_set::SeqSet;
use super::slots::{Content, INLINE_SEQ_MAX, Slot, Slots};

/// Also stands for "none" in the links to children and siblings.
pub(super) const ROOT: u32 = 0;
/// Details per allocation, so that growing never copies all of them.
const PAGE_DETAILS: usize = 256;

#[derive(Default)]
pub(super) struct Detail {
    /// The messages of exactly this subject in resident blocks.
    pub(super) seqs: SeqSet,
    /// The messages of this subject in paged blocks.
    pub(super) paged: Option<Box<PagedSeqs>>,
    /// See [`Node::total`].
    pub(super) total: u64,
    /// See [`Node::newest`].
    pub(super) newest: u64,
    pub(super) first_child: u32,
    id: u32,
}

impl Detail {
    #[inline]
    fn heap_bytes(&self) -> usize {
        let paged = self.paged.as_ref().map_or(0, |_| size_of::<PagedSeqs>());
        self.seqs.memory_bytes() as usize + paged
    }

    /// Whether the sequence `newest` says all that this does.
    #[inline]
    fn is_redundant(&self) -> bool {
        self.total == 1
            && self.first_child == ROOT
            && self.newest <= INLINE_SEQ_MAX
            && self.seqs.first() == Some(self.newest)
    }
}

/// A subject, or a prefix at which subjects diverge.
#[derive(Clone, Copy)]
pub(crate) struct Node<'a> {
    slot: &'a Slot,
    names: &'a [u8],
    detail: Option<&'a Detail>,
}

impl<'a> Node<'a> {
    /// The whole subject or prefix.
    #[inline]
    pub(crate) fn name(self) -> &'a [u8] {
        self.slot.name(self.names)
    }

    /// The message of a node without a detail.
    #[inline]
    fn only(self) -> Option<u64> {
        match self.slot.content() {
            Content::Seq(seq @ 1..) => Some(seq),
            _ => None,
        }
    }

    /// How many messages have exactly this subject.
    #[inline]
    pub(crate) fn count(self) -> u64 {
        match self.detail {
            Some(detail) => detail.seqs.len() + self.paged_count(),
            None => self.only().is_some().into(),
        }
    }

    /// Messages of this node and all below it.
    pub(super) fn total(self) -> u64 {
        self.detail.map_or_else(|| self.count(), |it| it.total)
    }

    /// No sequence here, below here or in a later sibling is higher.
    #[inline]
    pub(super) fn newest(self) -> u64 {
        self.detail.map_or(self.only().unwrap_or(0), |it| it.newest)
    }

    #[inline]
    pub(super) fn first_child(self) -> u32 {
        self.detail.map_or(ROOT, |it| it.first_child)
    }

    #[inline]
    pub(super) fn next_sibling(self) -> u32 {
        self.slot.next
    }

    /// The messages of this subject in paged blocks.
    #[inline]
    pub(super) fn paged(self) -> Option<&'a PagedSeqs> {
        self.detail?.paged.as_deref()
    }

    #[inline]
    pub(super) fn paged_count(self) -> u64 {
        self.paged().map_or(0, |paged| paged.count)
    }

    /// Whether it may have a message at or after `seq`.
    #[inline]
    pub(super) fn reaches(self, seq: u64) -> bool {
        let last = self.detail.map_or(self.only(), |it| it.seqs.last());
        last >= Some(seq) || self.paged().is_some_and(|it| it.bounds().end > seq)
    }

    /// Its first message in a resident block.
    pub(super) fn first_resident(self) -> Option<u64> {
        self.detail.map_or(self.only(), |it| it.seqs.first())
    }

    /// Its first message at or after `seq` in a resident block.
    #[inline]
    pub(super) fn next_resident(self, seq: u64) -> Option<u64> {
        match self.detail {
            Some(detail) => detail.seqs.next(seq),
            None => self.only().filter(|only| *only >= seq),
        }
    }

    /// Its last message at or before `seq` in a resident block.
    #[inline]
    pub(super) fn prev_resident(self, seq: u64) -> Option<u64> {
        match self.detail {
            Some(detail) => detail.seqs.prev(seq),
            None => self.only().filter(|only| *only <= seq),
        }
    }

    /// How many of its messages at or after `seq` are in resident blocks.
    #[inline]
    pub(super) fn count_resident_from(self, seq: u64) -> u64 {
        match self.detail {
            Some(detail) => detail.seqs.count_from(seq),
            None => (self.only() >= Some(seq)).into(),
        }
    }
}

pub(super) struct Nodes {
    pub(super) slots: Slots,
    /// Without gaps: the last detail takes the place of a removed one. The last page may be empty.
    details: Vec<Vec<Detail>>,
    details_len: usize,
    /// The sum of [`Detail::heap_bytes`].
    heap_bytes: usize,
}

impl Nodes {
    pub(super) fn new() -> Self {
        let mut slots = Slots::default();
        assert_eq!(slots.add(b""), ROOT);
        Nodes {
            slots,
            details: Vec::new(),
            details_len: 0,
            heap_bytes: 0,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let details = self.details.len().saturating_sub(1) * PAGE_DETAILS
            + self.details.last().map_or(0, Vec::capacity);
        self.slots.memory_bytes()
            + self.details.capacity() * size_of::<Vec<Detail>>()
            + details * size_of::<Detail>()
            + self.heap_bytes
    }

    #[inline]
    pub(super) fn get(&self, id: u32) -> Node<'_> {
        let (slot, names) = self.slots.get(id);
        let detail = match slot.content() {
            Content::Seq(_) => None,
            Content::Detail(at) => Some(&self.details[at / PAGE_DETAILS][at % PAGE_DETAILS]),
        };
        Node {
            slot,
            names,
            detail,
        }
    }

    #[inline]
    pub(super) fn name(&self, id: u32) -> &[u8] {
        let (slot, names) = self.slots.get(id);
        slot.name(names)
    }

    #[inline]
    pub(super) fn slot(&self, id: u32) -> &Slot {
        self.slots.get(id).0
    }

    /// Replaces the only message of a leaf without a detail, where 0 is none. False if the node is not like that, or
    /// `new` does not fit. This is a shortcut for [`Nodes::change`].
    #[inline]
    pub(super) fn replace_only(&mut self, id: u32, old: u64, new: u64) -> bool {
        let slot = self.slots.get_mut(id);
        let fits = slot.content() == Content::Seq(old) && new <= INLINE_SEQ_MAX;
        if fits {
            slot.set_content(Content::Seq(new));
        }
        fits
    }

    /// Changes a node's own messages. It keeps a detail only if it then needs one.
    #[inline]
    pub(super) fn change<T>(&mut self, id: u32, change: impl FnOnce(&mut Detail) -> T) -> T {
        let at = self.ensure_detail(id);
        let detail = &mut self.details[at / PAGE_DETAILS][at % PAGE_DETAILS];
        self.heap_bytes -= detail.heap_bytes();
        let result = change(detail);
        self.heap_bytes += detail.heap_bytes();
        if detail.is_redundant() {
            let content = Content::Seq(detail.newest);
            self.slots.get_mut(id).set_content(content);
            self.remove_detail(at);
        }
        result
    }

    /// The detail of a node that has or gets children. Its own messages are for [`Nodes::change`].
    #[inline]
    pub(super) fn branch_mut(&mut self, id: u32) -> &mut Detail {
        let at = self.ensure_detail(id);
        &mut self.details[at / PAGE_DETAILS][at % PAGE_DETAILS]
    }

    pub(super) fn remove(&mut self, id: u32) {
        if let Content::Detail(at) = self.slot(id).content() {
            self.remove_detail(at);
        }
        self.slots.remove(id);
    }

    #[inline]
    fn ensure_detail(&mut self, id: u32) -> usize {
        match self.slot(id).content() {
            Content::Detail(at) => at,
            Content::Seq(seq) => self.add_detail(id, seq),
        }
    }

    fn add_detail(&mut self, id: u32, seq: u64) -> usize {
        let mut detail = Detail {
            id,
            ..Detail::default()
        };
        if seq > 0 {
            detail.seqs.push(seq);
            (detail.total, detail.newest) = (1, seq);
        }
        let at = self.details_len;
        if at / PAGE_DETAILS == self.details.len() {
            self.details.push(Vec::new());
        }
        self.details[at / PAGE_DETAILS].push(detail);
        self.details_len += 1;
        self.slots.get_mut(id).set_content(Content::Detail(at));
        at
    }

    fn remove_detail(&mut self, at: usize) {
        self.details_len -= 1;
        let last_page = self.details_len / PAGE_DETAILS;
        self.details.truncate(last_page + 1);
        let mut detail = self.details[last_page].pop().expect("it has the last");
        if at < self.details_len {
            let slot = self.slots.get_mut(detail.id);
            slot.set_content(Content::Detail(at));
            let place = &mut self.details[at / PAGE_DETAILS][at % PAGE_DETAILS];
            std::mem::swap(place, &mut detail);
        }
        self.heap_bytes -= detail.heap_bytes();
    }
}
