//! The bounds and recent entries of one group, which readers get without the lock that all groups share.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::Log;

/// No other lock is taken while this one is held.
pub(super) type SharedView = Arc<Mutex<View>>;

/// Only its [`Group`](super::group::Group) changes it, and resets it when the group is removed.
#[derive(Default)]
pub(super) struct View {
    pub first: u64,
    pub next: u64,
    pub entry_bytes: u64,
    /// The bytes of the newest entries, up to `next`.
    pub recent: VecDeque<Bytes>,
}

impl View {
    /// Index of the oldest entry whose bytes are in memory.
    pub(super) fn first_recent(&self) -> u64 {
        self.next - self.recent.len() as u64
    }

    /// As [`Log::read`], if the whole range is in memory.
    pub(super) fn read(&self, range: &Range<u64>, max_bytes: u64) -> Option<Vec<Bytes>> {
        let first = self.first_recent();
        if range.is_empty() || range.start < first || range.end > self.next {
            return None;
        }
        let entries = self
            .recent
            .range((range.start - first) as usize..(range.end - first) as usize);
        let mut bytes = 0;
        let fitting = entries.clone().take_while(|entry| {
            bytes += entry.len() as u64;
            bytes <= max_bytes
        });
        Some(entries.take(fitting.count().max(1)).cloned().collect())
    }
}

impl Log {
    pub(super) fn view<T>(&self, read: impl FnOnce(&View) -> T) -> T {
        let mut cached = self.view.lock();
        // A blank view may be that of a removed group, whose number is in use again.
        if let Some(view) = cached.as_ref().map(|view| view.lock())
            && view.next > 0
        {
            return read(&view);
        }
        let shared = self.core.shared.lock();
        *cached = shared.groups.get(&self.group).map(|group| group.view());
        drop(shared);
        match &*cached {
            Some(view) => read(&view.lock()),
            None => read(&View::default()),
        }
    }
}
