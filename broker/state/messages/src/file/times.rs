//! A compact encoding of the timestamps of a segment's messages.
//!
//! Stream rules depend on a message's age, so it must be known even if the record is corrupt. Expiry runs while the
//! stream is locked, so it should not read records either. Timestamps are therefore part of the index: in memory while
//! a segment is resident, and in its table while it is paged.

use crate::Error;
use crate::index::{Block, Index, Located};

use super::codec::{Decoder, put_varint};
use super::segment::Segment;

/// The distance between marks, which is about how much a lookup decodes.
const MARK_DISTANCE_BYTES: usize = 256;

/// The delta-encoded timestamps of a block's entries, in order. A delta of 0 is followed by the number of entries that
/// repeat the timestamp.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Times {
    steps: Vec<u8>,
    last_ns: i64,
    /// Entries at the end with the time `last_ns` that are not among the steps yet.
    repeated: u64,
    entries: u64,
    marks: Vec<Mark>,
}

/// A position in the deltas at which decoding can start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Mark {
    offset: usize,
    /// The number of entries before it, and the time of the last of them.
    entries: u64,
    time_ns: i64,
}

impl Mark {
    /// Moves past the next entries that have one time.
    fn advance(&mut self, steps: &[u8]) -> Option<()> {
        let mut from = Decoder::new(&steps[self.offset..]);
        let step = from.varint()?;
        let count = if step == 0 { from.varint()? } else { 1 };
        *self = Mark {
            offset: steps.len() - from.rest.len(),
            entries: self.entries.saturating_add(count),
            time_ns: self
                .time_ns
                .wrapping_add((step >> 1) as i64 ^ -((step & 1) as i64)),
        };
        Some(())
    }
}

impl Times {
    pub(super) fn push(&mut self, time_ns: i64) {
        self.entries += 1;
        if time_ns == self.last_ns {
            self.repeated += 1;
            return;
        }
        put_repeated(&mut self.steps, std::mem::take(&mut self.repeated));
        let step = time_ns.wrapping_sub(self.last_ns);
        // Zigzag encoding keeps small positive and negative deltas short.
        put_varint(&mut self.steps, ((step << 1) ^ (step >> 63)) as u64);
        self.last_ns = time_ns;
        self.mark_if_due(Mark {
            offset: self.steps.len(),
            entries: self.entries,
            time_ns,
        });
    }

    fn mark_if_due(&mut self, mark: Mark) {
        if mark.offset / MARK_DISTANCE_BYTES > self.marks.len() {
            self.marks.push(mark);
        }
    }

    /// The time of the last entry.
    pub(super) fn last_ns(&self) -> i64 {
        self.last_ns
    }

    pub(super) fn get(&self, entry: usize) -> Option<i64> {
        let entry = entry as u64;
        let before = self.marks.partition_point(|mark| mark.entries <= entry);
        let mut at = self.marks[..before].last().copied().unwrap_or_default();
        while at.entries <= entry && at.advance(&self.steps).is_some() {}
        (entry < self.entries).then_some(at.time_ns)
    }

    pub(super) fn to_vec(&self) -> Vec<i64> {
        let (mut all, mut at) = (Vec::with_capacity(self.entries as usize), Mark::default());
        while at.advance(&self.steps).is_some() {
            all.resize(at.entries as usize, at.time_ns);
        }
        all.resize(self.entries as usize, self.last_ns);
        all
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        (self.steps.capacity() + self.marks.capacity() * size_of::<Mark>()) as u64
    }

    pub(super) fn shrink(&mut self) {
        self.steps.shrink_to_fit();
        self.marks.shrink_to_fit();
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = self.steps.clone();
        put_repeated(&mut out, self.repeated);
        out
    }

    /// Decodes the timestamps of `count` entries.
    pub(super) fn decode(steps: &[u8], count: u64) -> Option<Times> {
        let mut times = Times {
            steps: steps.to_vec(),
            ..Times::default()
        };
        let mut at = Mark::default();
        while at.advance(steps).is_some() {
            times.mark_if_due(at);
        }
        (times.last_ns, times.entries) = (at.time_ns, at.entries);
        (at.entries == count).then_some(times)
    }
}

impl FromIterator<i64> for Times {
    fn from_iter<I: IntoIterator<Item = i64>>(all: I) -> Times {
        let mut times = Times::default();
        all.into_iter().for_each(|time_ns| times.push(time_ns));
        times
    }
}

fn put_repeated(out: &mut Vec<u8>, count: u64) {
    if count > 0 {
        out.push(0);
        put_varint(out, count);
    }
}

/// The time of a block's last entry, if the index has times.
pub(super) fn last_indexed(block: &Block<Segment>) -> Option<i64> {
    match block.paged() {
        Some(_) => block.data.table.last_time_ns,
        None => block.data.times.as_deref().map(Times::last_ns),
    }
}

/// The time of a message, if the index has it.
pub(super) fn indexed(index: &Index<Segment>, found: Located) -> Result<Option<i64>, Error> {
    let (block, entry) = (&index.blocks[found.at.block], found.at.entry);
    match &block.data.times {
        _ if found.is_unknown() || last_indexed(block).is_none() => Ok(None),
        Some(times) => Ok(times.get(entry)),
        None => index.table(block).time(entry as u32).map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_told_as_they_were() {
        let all = [0, 0, 5, 5, 5, 4, i64::MAX, i64::MIN, 7, 7];
        let mut times = Times::default();
        for (count, time_ns) in (1..).zip(all) {
            times.push(time_ns);
            let again = Times::decode(&times.encode(), count).expect("all of them");
            for times in [&times, &again] {
                let told: Vec<i64> = (0..).map_while(|entry| times.get(entry)).collect();
                assert_eq!(told, all[..count as usize]);
                assert_eq!(times.to_vec(), told);
                assert_eq!(times.last_ns(), time_ns);
            }
            assert_eq!(Times::decode(&times.encode(), count + 1), None);
        }
        assert!(vec![1; 1000].into_iter().collect::<Times>().encode().len() < 8);
    }

    #[test]
    fn a_lookup_from_any_mark_finds_the_time() {
        let all = Vec::from_iter((0..2000).map(|entry: i64| (entry * 2 / 3).pow(3)));
        let pushed = Times::from_iter(all.iter().copied());
        for times in [Times::decode(&pushed.encode(), 2000).unwrap(), pushed] {
            assert!(times.marks.len() > 10);
            assert_eq!(
                Vec::from_iter((0..).map_while(|entry| times.get(entry))),
                all
            );
        }
    }
}
