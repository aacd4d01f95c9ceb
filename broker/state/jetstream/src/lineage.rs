//! Identifies the history that a stream's sequences belong to.
//!
//! A restore, a volume snapshot or a forced recovery can rewind a stream, which then reuses sequences for new messages.
//! To detect that, each leader starts an epoch with a random ID, and backups include the epochs. Two streams have the
//! same messages up to the end of their last common epoch.

use std::fmt;

use sha2::{Digest as _, Sha256};

/// The header for a lineage. In a request it holds the lineage that a mirror or source has copied, and in the response
/// that of the origin.
pub const LINEAGE_HEADER: &str = "Weir-Lineage";
/// The header with the last sequence that a mirror or source has copied. If it is present, the origin responds with its
/// lineage.
pub const POSITION_HEADER: &str = "Weir-Position";
/// Most epochs that a stream remembers. Epochs without messages are dropped and do not count.
const EPOCHS_MAX: usize = 64;
/// The maximum length of a lineage in text form.
pub(crate) const TEXT_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Epoch {
    id: u64,
    /// The stream's last sequence when the epoch began.
    after: u64,
}

/// A stream's identity and its latest epochs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    /// See [`StreamMachine::identity`](crate::StreamMachine::identity).
    pub identity: String,
    /// The oldest first; never empty.
    epochs: Vec<Epoch>,
}

impl Lineage {
    /// The initial lineage of a stream, before any leader has begun an epoch.
    pub fn new(identity: String) -> Lineage {
        let hash = Sha256::digest(identity.as_bytes());
        let id = hash.iter().fold(0, |id, byte| id << 8 | u64::from(*byte));
        let epochs = vec![Epoch { id, after: 0 }];
        Lineage { identity, epochs }
    }

    /// Reads what `Display` wrote.
    pub fn parse(text: &str) -> Option<Lineage> {
        let (identity, epochs) = text.split_once(' ')?;
        if text.len() > TEXT_BYTES_MAX || !identity.bytes().all(|it| it.is_ascii_alphanumeric()) {
            return None;
        }
        let epochs = epochs.split(' ').map(|epoch| {
            let (id, after) = epoch.split_once(':')?;
            Some(Epoch {
                id: u64::from_str_radix(id, 16).ok()?,
                after: after.parse().ok()?,
            })
        });
        let epochs: Vec<Epoch> = epochs.collect::<Option<_>>()?;
        let is_valid = epochs.len() <= EPOCHS_MAX && epochs.is_sorted_by_key(|it| it.after);
        let identity = identity.to_owned();
        is_valid.then_some(Lineage { identity, epochs })
    }

    pub fn from_headers(headers: &[u8]) -> Option<Lineage> {
        let value = wire::headers::get(headers, LINEAGE_HEADER)?;
        Lineage::parse(std::str::from_utf8(value).ok()?)
    }

    pub fn is_in_epoch(&self, id: u64) -> bool {
        self.epochs.last().is_some_and(|epoch| epoch.id == id)
    }

    /// Starts the epoch `id` for the sequences after `last_seq`. It does nothing if that epoch is already the current
    /// one.
    pub fn begin_epoch(&mut self, id: u64, last_seq: u64) {
        if self.is_in_epoch(id) {
            return;
        }
        // The first epoch is kept even without messages, so that an empty stream is recognized.
        let is_first_kept = self.epochs[0].after <= last_seq;
        let used = self.epochs.partition_point(|it| it.after < last_seq);
        self.epochs.truncate(used.max(is_first_kept.into()));
        if self.epochs.len() == EPOCHS_MAX {
            self.epochs.remove(0);
        }
        let after = last_seq;
        self.epochs.push(Epoch { id, after });
    }

    /// The sequence up to which `origin` shares this history: `u64::MAX` if both are in the same epoch, and `None` if
    /// their epochs are inconclusive.
    pub fn shared_with(&self, origin: &Lineage) -> Option<u64> {
        let mut newest_first = self.epochs.iter().rev();
        let shared = newest_first.find_map(|it| Some(self.end(it.id)?.min(origin.end(it.id)?)));
        // There may be no common epoch just because the origin has dropped old ones. In that case its first epoch
        // begins after this lineage's last. Otherwise it was rewound.
        let has_gone_back = self.identity == origin.identity
            && self.epochs.last()?.after > origin.epochs.first()?.after;
        shared.or(has_gone_back.then_some(0))
    }

    fn end(&self, id: u64) -> Option<u64> {
        let at = self.epochs.iter().rposition(|epoch| epoch.id == id)?;
        Some(self.epochs.get(at + 1).map_or(u64::MAX, |next| next.after))
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.identity)?;
        let mut epochs = self.epochs.iter();
        epochs.try_for_each(|Epoch { id, after }| write!(f, " {id:x}:{after}"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn extended(from: &Lineage, ids: std::ops::Range<u64>) -> Lineage {
        let mut lineage = from.clone();
        ids.for_each(|id| lineage.begin_epoch(id, id));
        lineage
    }

    #[test]
    fn forgotten_epochs_are_told_from_a_rewind() {
        let early = extended(&Lineage::new("a".to_owned()), 1..4);
        let late = extended(&early, 4..200);
        assert_eq!(late.epochs.len(), EPOCHS_MAX);
        assert_eq!(early.shared_with(&late), None);
        assert_eq!(late.shared_with(&early), Some(0));
        assert_eq!(late.shared_with(&Lineage::new("b".to_owned())), None);
    }

    #[test]
    fn only_a_possible_lineage_is_read() {
        let longest = extended(&Lineage::new("a".to_owned()), u64::MAX - 99..u64::MAX);
        assert_eq!(Lineage::parse(&longest.to_string()), Some(longest));
        for text in ["", "a", "a ", "a 1", "a 1:5 2:4", "a\r\nb 1:0", "a x:0"] {
            assert_eq!(Lineage::parse(text), None, "{text:?}");
        }
    }

    proptest! {
        /// Each step restores an earlier stream less some messages, and adds new ones.
        #[test]
        fn the_shared_sequence_is_that_of_the_last_equal_message(
            steps in prop::collection::vec((any::<usize>(), 0..4usize, 0..4usize), 1..24)
        ) {
            let mut streams = vec![(Lineage::new("a".to_owned()), Vec::new())];
            for (id, (parent, lost, added)) in (1..).zip(steps) {
                let (mut lineage, mut messages) = streams[parent % streams.len()].clone();
                messages.truncate(messages.len().saturating_sub(lost));
                lineage.begin_epoch(id, messages.len() as u64);
                messages.extend(std::iter::repeat_n(id, added));
                for (copied, copies) in &streams {
                    let equal = copies.iter().zip(&messages).take_while(|(a, b)| a == b);
                    prop_assert_eq!(copied.shared_with(&lineage), Some(equal.count() as u64));
                }
                streams.push((lineage, messages));
            }
        }
    }
}
