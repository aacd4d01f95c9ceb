//! When the messages of a segment were stored, in few bytes.
//!
//! Rules decide by the age of messages, so it must be known of those, too, whose records are damaged. Expiry runs
//! while the stream is locked, so it should not read records either.

use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

use storage::fs::{FileSystem, read_file};

use crate::Error;
use crate::cold::{DiskRead, may_wait};
use crate::index::{Block, Index, Located};
use crate::store::Records;

use super::FileRecords;
use super::archive::Remains;
use super::codec::{Decoder, put_varint};
use super::segment::{Segment, SegmentName, means_missing};
use super::sidecar::{SIDECAR_SIZE_BYTES_MAX, Sidecar};

/// A lookup decodes about this much.
const MARK_DISTANCE_BYTES: usize = 256;

/// The assumed size of a segment's times.
const TIMES_BYTES: usize = 256 << 10;

/// A cold read that loads the times of a segment into their cache.
pub(super) struct TimesRead<F>(pub(super) F);

impl<F: Fn() + Send + Sync> DiskRead for TimesRead<F> {
    fn size_bytes(&self) -> usize {
        TIMES_BYTES
    }

    fn run(&self) {
        self.0();
    }
}

impl<F> fmt::Debug for TimesRead<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the times of a segment")
    }
}

/// The time of each entry of a block, in order: steps from one to the next, and behind a step of 0 how many
/// entries have the same time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Times {
    steps: Vec<u8>,
    last_ns: i64,
    /// Entries at the end with the time `last_ns` that are not among the steps yet.
    repeated: u64,
    entries: u64,
    marks: Vec<Mark>,
}

/// A place among the steps from which they can be decoded.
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
        let mut from = Decoder {
            rest: &steps[self.offset..],
        };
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
        // Small steps in either direction take few bytes.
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

/// `None` if it is missing or corrupt.
fn read_sidecar(
    fs: &dyn FileSystem,
    dir: &Path,
    name: SegmentName,
    written: u32,
) -> Result<Option<Times>, Error> {
    match read_file(fs, &dir.join(name.sidecar_file()), SIDECAR_SIZE_BYTES_MAX) {
        Ok(bytes) => Ok(Sidecar::of(bytes)?.and_then(|it| it.decode(name, written)?.times)),
        Err(error) if means_missing(&error) || error.kind() == io::ErrorKind::InvalidData => {
            Ok(None)
        }
        Err(error) => Err(error.into()),
    }
}

impl FileRecords {
    /// The time of a message in a segment that is not archived. Expiry asks about the oldest segment, whose sidecar is
    /// read once for that, and about the first message of the next.
    pub(super) fn local_time(&self, index: &Index<Segment>, found: Located) -> Result<i64, Error> {
        let block = &index.blocks[found.at.block];
        let (data, entry) = (&block.data, found.at.entry);
        let known = *data.first_time.lock();
        if let Some((_, time_ns)) = known.filter(|(first, _)| *first == entry) {
            return Ok(time_ns);
        }
        // One message is not worth the sidecar.
        let is_expiring =
            found.at.block == 0 && (known.is_some() || !index.is_first_in_block(found));
        if is_expiring && data.times.is_none() && data.loaded_times.get().is_none() {
            let (fs, dir, times) = (self.fs.clone(), self.dir.clone(), data.loaded_times.clone());
            let (name, written) = (SegmentName::of(block), data.written);
            let load = move || {
                // If it fails, the times come from the records.
                times.get_or_init(|| read_sidecar(&*fs, &dir, name, written).ok()?.map(Box::new));
            };
            if !may_wait() {
                return Err(Error::cold(Arc::new(TimesRead(load))));
            }
            load();
        }
        let times = data
            .times
            .as_deref()
            .or_else(|| data.loaded_times.get()?.as_deref());
        if !found.is_unknown()
            && let Some(time_ns) = times.and_then(|times| times.get(entry))
        {
            return Ok(time_ns);
        }
        let time_ns = match self.read(index, found) {
            Err(error @ (Error::Damaged { .. } | Error::Io(_))) => {
                return self.known_time(block, found)?.ok_or(error);
            }
            message => message?.time_ns,
        };
        if index.is_first_in_block(found) {
            *data.first_time.lock() = Some((entry, time_ns));
        }
        Ok(time_ns)
    }

    /// The times of a block's messages, as they are known without reading one.
    pub(super) fn known_times(&self, block: &Block<Segment>) -> Result<Option<Times>, Error> {
        let name = SegmentName::of(block);
        match (&block.data.times, block.data.archived) {
            (Some(times), _) => Ok(Some(Times::clone(times))),
            (None, Some(object)) => {
                let remains = Remains::read(&*self.fs, &self.dir, &object.name(name))?;
                Ok(remains.map(|remains| remains.times.into_iter().collect()))
            }
            (None, None) => read_sidecar(&*self.fs, &self.dir, name, block.data.written),
        }
    }

    /// When a message was stored whose record cannot be read.
    pub(super) fn known_time(
        &self,
        block: &Block<Segment>,
        found: Located,
    ) -> Result<Option<i64>, Error> {
        let entry = found.at.entry;
        if found.is_unknown() {
            return Ok(None);
        }
        if let Some(times) = &block.data.times {
            return Ok(times.get(entry));
        }
        let mut known = self.sidecar_times.lock();
        if known.as_ref().is_none_or(|(id, _)| *id != block.id) {
            *known = Some((block.id, self.known_times(block)?));
        }
        Ok(known
            .as_ref()
            .and_then(|(_, times)| times.as_ref()?.get(entry)))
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
