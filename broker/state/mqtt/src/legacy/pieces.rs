//! Splits a record that is too large for one message of the journal, and joins it again.
//!
//! A record cannot be divided between its changes: it must apply atomically, and one change can hold a whole session.
//! A piece is its format, its offset in the record, the record's length, and its bytes.

use std::borrow::Cow;

use primitives::varint;

use super::ReplayError;
use super::state::FORMAT_OF_PIECE;
use crate::binary::Binary;

const HEAD_BYTES_MAX: usize = 3 * varint::BYTES_MAX;

/// The pieces of a record, of at most `bytes_max` each.
pub fn split(record: &[u8], bytes_max: usize) -> impl Iterator<Item = Vec<u8>> {
    let step = bytes_max - HEAD_BYTES_MAX;
    record.chunks(step).enumerate().map(move |(number, bytes)| {
        let mut piece = Vec::with_capacity(HEAD_BYTES_MAX + bytes.len());
        FORMAT_OF_PIECE.put(&mut piece);
        (number * step).put(&mut piece);
        record.len().put(&mut piece);
        piece.extend_from_slice(bytes);
        piece
    })
}

/// Turns the messages of a journal into its records.
#[derive(Default)]
pub struct Joiner {
    incomplete: Vec<u8>,
}

impl Joiner {
    /// Takes the next message, and returns the record that it completes, if any.
    ///
    /// An incomplete record is dropped when another begins. Its store failed while appending it, and so acknowledged
    /// none of its changes.
    pub fn push<'a>(&mut self, message: &'a [u8]) -> Result<Option<Cow<'a, [u8]>>, ReplayError> {
        let mut record = std::mem::take(&mut self.incomplete);
        let mut bytes = message;
        if u16::take(&mut bytes) != Some(FORMAT_OF_PIECE) {
            return Ok(Some(Cow::Borrowed(message)));
        }
        let head = usize::take(&mut bytes).zip(usize::take(&mut bytes));
        let (offset, length) = head.ok_or(ReplayError::Malformed)?;
        if offset == 0 {
            record.clear();
        }
        if offset != record.len() || offset + bytes.len() > length {
            return Err(ReplayError::Malformed);
        }
        record.extend_from_slice(bytes);
        if record.len() == length {
            return Ok(Some(Cow::Owned(record)));
        }
        self.incomplete = record;
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn join(messages: &[Vec<u8>]) -> Result<Vec<Vec<u8>>, ReplayError> {
        let mut joiner = Joiner::default();
        let records = messages.iter().filter_map(|it| joiner.push(it).transpose());
        records.map(|record| Ok(record?.into_owned())).collect()
    }

    proptest! {
        #[test]
        fn exactly_the_complete_records_are_read(
            appends in prop::collection::vec((prop::collection::vec(any::<u8>(), 0..200), 0..8usize), 0..20),
            bytes_max in HEAD_BYTES_MAX + 1..100,
        ) {
            let (mut messages, mut complete) = (Vec::new(), Vec::new());
            for (changes, written) in appends {
                let record = [&[1], &changes[..]].concat();
                let pieces = match record.len() > bytes_max {
                    true => Vec::from_iter(split(&record, bytes_max)),
                    false => vec![record.clone()],
                };
                prop_assert!(pieces.iter().all(|piece| piece.len() <= bytes_max));
                complete.extend((written >= pieces.len()).then_some(record));
                messages.extend(pieces.into_iter().take(written));
            }
            prop_assert_eq!(join(&messages), Ok(complete));
        }
    }

    #[test]
    fn a_missing_or_truncated_piece_is_never_skipped() {
        let pieces = Vec::from_iter(split(&[1; 30], HEAD_BYTES_MAX + 10));
        let [first, second, third] = <[_; 3]>::try_from(pieces).unwrap();
        for messages in [
            vec![second.clone()],
            vec![first.clone(), third],
            vec![first.clone(), vec![1], second],
            vec![first[..2].to_vec()],
        ] {
            assert_eq!(join(&messages), Err(ReplayError::Malformed));
        }
    }
}
