//! What a store admits while storage or memory is short.
//!
//! A *full* store adds nothing to a backlog. An *exhausted* one takes no new sessions, subscriptions or retained topics either.
//! Connected devices that keep up are served until it is *overdrawn*, and retained messages can be overwritten even then.

use super::log::{Log, RETAINED, prefixed};
use super::record::Stored;
use super::{MAX_MESSAGE_BYTES, ROUND_BYTES, Store};
use crate::session::Space;

/// How much overwrites may add to the retained messages of an exhausted store, in total.
pub(super) const OVERWRITE_GROWTH_BYTES: usize = 1 << 20;
/// The longest subject of a message. With its prefix it has to fit a record, whose subject has at most 65,535 bytes.
const MAX_SUBJECT_BYTES: usize = 65_000;
/// The largest record of a session, with its subscriptions.
const MAX_RECORD_BYTES: usize = 12 << 20;
/// A connected session with more waiting, or with more than an eighth of the share, has a backlog.
const LAG_BYTES: u64 = 4 << 20;

/// What the account and the server have available for a store at present.
#[derive(Clone, Copy, Debug)]
pub struct Resources {
    /// With so much memory, the store takes no new sessions or subscriptions.
    pub memory_bytes: usize,
    /// The storage at which backlogs stop growing. Sessions and retained messages may take a quarter more.
    pub share_bytes: u64,
    /// The storage that the applied records occupy.
    pub used_bytes: u64,
    /// The most that one commit may have. A publish is refused if its copies, such as a retained one, would not fit.
    pub command_bytes: usize,
    /// A quota, the disk or the memory is exhausted, so the store adds nothing that it can refuse.
    pub is_overdrawn: bool,
}

impl Resources {
    pub(super) const UNLIMITED: Resources = Resources {
        memory_bytes: usize::MAX,
        share_bytes: u64::MAX,
        used_bytes: 0,
        command_bytes: usize::MAX,
        is_overdrawn: false,
    };
}

impl Store {
    /// A round takes no more input once its commit and frames have so many bytes. Deliveries, notes and removals follow.
    pub(super) fn round_bytes(&self) -> usize {
        ROUND_BYTES.min(self.resources.command_bytes / 12)
    }

    /// What a commit has left for its last op.
    fn max_op_bytes(&self) -> usize {
        self.resources.command_bytes - 4 * self.round_bytes()
    }

    pub(super) fn max_record_bytes(&self) -> usize {
        MAX_RECORD_BYTES.min(self.max_op_bytes() / 2)
    }

    pub(super) fn fits(&self, subject: &[u8], size: usize, copies: usize) -> bool {
        subject.len() <= MAX_SUBJECT_BYTES
            && size <= MAX_MESSAGE_BYTES
            && size * copies <= self.max_op_bytes()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let queue_bytes = 2 * size_of::<super::record::Entry>() * self.queued;
        self.index.memory_bytes()
            + self.tombstones.memory_bytes()
            + self.expiry.memory_bytes()
            + self.writer.memory_bytes()
            + queue_bytes
    }

    pub(super) fn max_memory_bytes(&self) -> usize {
        self.limits.max_state_bytes.min(self.resources.memory_bytes)
    }

    #[inline]
    fn used_bytes(&self) -> u64 {
        let written = self.unreported_bytes + self.writer.bytes as u64;
        self.resources.used_bytes.saturating_add(written)
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.used_bytes() >= self.resources.share_bytes
    }

    pub(super) fn is_exhausted(&self) -> bool {
        let share_bytes = self.resources.share_bytes;
        self.resources.is_overdrawn
            || self.used_bytes() >= share_bytes.saturating_add(share_bytes / 4)
    }

    pub(super) fn lag_bytes(&self) -> usize {
        LAG_BYTES.min(self.resources.share_bytes / 8) as usize
    }

    /// Whether a session or a subscription may be added.
    pub(super) fn may_grow(&self) -> bool {
        !self.is_exhausted() && self.memory_bytes() < self.max_memory_bytes()
    }

    pub(super) fn space(&self) -> Space {
        let share_bytes = self.resources.share_bytes;
        match self.resources.is_overdrawn || self.used_bytes() >= share_bytes - share_bytes / 8 {
            true => Space::Scarce,
            false => Space::Ample,
        }
    }

    /// How much of the growth that an exhausted store permits it takes to retain a message. `None` if it may not be retained.
    pub(super) fn retained_growth(
        &self,
        log: &dyn Log,
        subject: &[u8],
        size: usize,
    ) -> Option<usize> {
        if !self.is_exhausted() {
            return Some(0);
        }
        let record = log.last(&prefixed(RETAINED, subject))?;
        let (_, old) = Stored::all(record.seq, &record.payload).next()?;
        let growth = size.saturating_sub(old.message()?.size());
        (growth <= self.overwrite_bytes).then_some(growth)
    }
}
