//! Finds and counts a lane's messages with the subject index.

use std::ops::Range;

use crate::consumer::scheduler::Context;
use crate::consumer::scheduling::{self, LaneSearch, Scheduling};
use crate::consumer::source::MessageSource;

/// The sequences of a lane's messages among `seqs`, ascending.
pub(super) fn matches(
    settings: &Scheduling,
    lane: &[u8],
    search: &LaneSearch,
    seqs: Range<u64>,
    source: &dyn MessageSource,
) -> impl Iterator<Item = u64> {
    let mut from_seq = seqs.start;
    let candidates = std::iter::from_fn(move || {
        let seq = source.next_in(search.filters.as_ref()?, from_seq)?;
        from_seq = seq + 1;
        (seq < seqs.end).then_some(seq)
    });
    candidates.filter(move |seq| {
        let subject = || source.subject_of(*seq);
        search.is_exact || subject().is_some_and(|subject| *settings.lane_of(subject) == *lane)
    })
}

/// The sequence and subject of a lane's last message before `seq`.
pub(super) fn previous<'a>(
    settings: &Scheduling,
    lane: &[u8],
    search: &LaneSearch,
    mut seq: u64,
    source: &'a dyn MessageSource,
) -> Option<(u64, &'a [u8])> {
    loop {
        seq = source.last_in(search.filters.as_ref()?, seq.checked_sub(1)?)?;
        if let Some(subject) = source
            .subject_of(seq)
            .filter(|it| *settings.lane_of(it) == *lane)
        {
            return Some((seq, subject));
        }
    }
}

/// Counts a lane's messages among `seqs`. It visits them one by one only if no subject filters describe the lane exactly.
pub(super) fn count(settings: &Scheduling, lane: &[u8], seqs: Range<u64>, cx: &Context<'_>) -> u64 {
    let count_matches = |search: LaneSearch| {
        search.filters.map_or(0, |filters| {
            let [from_start, from_end] =
                [seqs.start, seqs.end].map(|seq| cx.source.count_in(&filters, seq));
            from_start.saturating_sub(from_end)
        })
    };
    let search = scheduling::search(settings, cx.config, lane);
    if search.is_exact {
        return count_matches(search);
    }
    match scheduling::complement(settings, cx.config, lane) {
        Some((all, others)) => count_matches(all).saturating_sub(others.map(count_matches).sum()),
        None => matches(settings, lane, &search, seqs.clone(), cx.source).count() as u64,
    }
}
