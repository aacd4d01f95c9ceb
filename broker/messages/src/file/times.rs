//! When the messages of a segment were stored, in few bytes.
//!
//! Rules decide by the age of messages, so it must be known of those, too, whose records are damaged.

use crate::index::{Block, UNKNOWN_SUBJECT};

use super::FileRecords;
use super::archive::Remains;
use super::codec::{Decoder, put_varint};
use super::segment::{Segment, SegmentName};
use super::sidecar::Sidecar;

/// The time of each entry of a block, in order: steps from one to the next, and behind a step of 0 how many
/// entries have the same time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Times {
    steps: Vec<u8>,
    last_ns: i64,
    /// Entries at the end with the time `last_ns` that are not among the steps yet.
    repeated: u64,
}

impl Times {
    pub(super) fn push(&mut self, time_ns: i64) {
        if time_ns == self.last_ns {
            self.repeated += 1;
            return;
        }
        put_repeated(&mut self.steps, std::mem::take(&mut self.repeated));
        let step = time_ns.wrapping_sub(self.last_ns);
        // Small steps in either direction take few bytes.
        put_varint(&mut self.steps, ((step << 1) ^ (step >> 63)) as u64);
        self.last_ns = time_ns;
    }

    /// The time of the last entry.
    pub(super) fn last_ns(&self) -> i64 {
        self.last_ns
    }

    pub(super) fn get(&self, entry: usize) -> Option<i64> {
        let mut left = entry as u64;
        for (time_ns, count) in self.runs() {
            if left < count {
                return Some(time_ns);
            }
            left -= count;
        }
        (left < self.repeated).then_some(self.last_ns)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = self.steps.clone();
        put_repeated(&mut out, self.repeated);
        out
    }

    /// The times of so many entries.
    pub(super) fn decode(steps: &[u8], count: u64) -> Option<Times> {
        let mut times = Times {
            steps: steps.to_vec(),
            ..Times::default()
        };
        let (last_ns, found) = times
            .runs()
            .fold((0, 0u64), |(_, found), (time_ns, count)| {
                (time_ns, found.saturating_add(count))
            });
        times.last_ns = last_ns;
        (found == count).then_some(times)
    }

    /// Times that follow each other, with the number of entries that have them.
    fn runs(&self) -> impl Iterator<Item = (i64, u64)> + '_ {
        let mut from = Decoder { rest: &self.steps };
        let mut time_ns = 0i64;
        std::iter::from_fn(move || {
            let step = from.varint()?;
            if step == 0 {
                return Some((time_ns, from.varint()?));
            }
            time_ns = time_ns.wrapping_add((step >> 1) as i64 ^ -((step & 1) as i64));
            Some((time_ns, 1))
        })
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

impl FileRecords {
    /// The times of a block's messages, as they are known without reading one.
    pub(super) fn known_times(&self, block: &Block<Segment>) -> Option<Times> {
        let name = SegmentName::of(block);
        match (&block.data.times, block.data.archived) {
            (Some(times), _) => Some(times.clone()),
            (None, Some(object)) => {
                let remains = Remains::read(&*self.fs, &self.dir, &object.name(name));
                remains
                    .ok()?
                    .map(|remains| remains.times.into_iter().collect())
            }
            (None, None) => {
                let sidecar = Sidecar::read(&*self.fs, &self.dir, name).ok()??;
                sidecar.decode(name, block.data.written)?.times
            }
        }
    }

    /// When a message was stored whose record is damaged.
    pub(super) fn known_time(&self, block: &Block<Segment>, entry: usize) -> Option<i64> {
        if block.entries.at(entry).subject_id() == UNKNOWN_SUBJECT {
            return None;
        }
        if let Some(times) = &block.data.times {
            return times.get(entry);
        }
        let mut known = self.sidecar_times.lock();
        if known.as_ref().is_none_or(|(id, _)| *id != block.id) {
            *known = Some((block.id, self.known_times(block)));
        }
        known.as_ref()?.1.as_ref()?.get(entry)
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
                assert_eq!(times.last_ns(), time_ns);
            }
            assert_eq!(Times::decode(&times.encode(), count + 1), None);
        }
        assert!(vec![1; 1000].into_iter().collect::<Times>().encode().len() < 8);
    }
}
