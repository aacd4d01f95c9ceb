//! The sizes in which the allocator hands out memory.

/// Rounds up to one of four sizes per doubling. The allocator does the same, so the rest of such a block is free to
/// use, and its capacity is what it really takes.
pub(super) fn size_class(size: usize) -> usize {
    size.next_multiple_of(1 << size.max(4).ilog2().saturating_sub(2))
}
