//! A consumer's dead letters of expired messages. They only name their originals, which the stream
//! [holds](crate::deadlines::Held) until they are copied.

use std::collections::VecDeque;
use std::ops::Range;

use crate::codec::{Damaged, Reader, UNLIMITED, Writer};
use crate::consumer::progress::{MAX_SEQ, sequence};
use crate::seq_runs::SeqRuns;

/// Most dead letters in one run.
const RUN_LETTERS_MAX: u64 = 65_536;

/// Dead letters with consecutive numbers and sequences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// That of the first dead letter.
    pub number: u64,
    pub first_seq: u64,
    pub count: u64,
    pub deliveries: u32,
}

impl Run {
    fn seqs(&self) -> Range<u64> {
        self.first_seq..self.first_seq + self.count
    }

    pub(super) fn last_number(&self) -> u64 {
        self.number + self.count - 1
    }

    /// How many of the dead letters have a number up to `through`.
    fn count_through(&self, through: u64) -> u64 {
        (through.saturating_add(1).saturating_sub(self.number)).min(self.count)
    }

    pub(super) fn write(&self, out: &mut Writer) {
        for value in [self.number, self.first_seq, self.count] {
            out.u64(value);
        }
        out.u64(u64::from(self.deliveries));
    }

    pub(super) fn read(input: &mut Reader) -> Result<Run, Damaged> {
        let run = Run {
            number: sequence(input)?,
            first_seq: sequence(input)?,
            count: input.u64("length of a run")?,
            deliveries: read_deliveries(input)?,
        };
        let is_valid = (1..=RUN_LETTERS_MAX).contains(&run.count) && run.last_number() <= MAX_SEQ;
        match is_valid {
            true => Ok(run),
            false => Err(input.damaged("length of a run")),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Expired {
    /// In the order of their numbers.
    runs: VecDeque<Run>,
    /// The sequences of `runs`.
    pub(crate) seqs: SeqRuns,
    /// The messages that were ordinary dead letters already when they expired.
    pub(crate) dead: SeqRuns,
}

impl Expired {
    pub(super) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter()
    }

    /// The number, sequence and deliveries of each dead letter whose number is above `after`.
    pub(super) fn after(&self, after: u64) -> impl Iterator<Item = (u64, u64, u32)> {
        let first = self.runs.partition_point(|run| run.last_number() <= after);
        self.runs.range(first..).copied().flat_map(move |run| {
            (run.count_through(after)..run.count)
                .map(move |index| (run.number + index, run.first_seq + index, run.deliveries))
        })
    }

    /// The sequences of the dead letters up to a number.
    pub(super) fn seqs_through(&self, through: u64) -> impl Iterator<Item = Range<u64>> {
        let runs = self.runs().take_while(move |run| run.number <= through);
        runs.map(move |run| run.first_seq..run.first_seq + run.count_through(through))
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        (self.runs.len() * size_of::<Run>()) as u64
            + self.seqs.memory_bytes()
            + self.dead.memory_bytes()
    }

    pub(super) fn push(&mut self, run: Run) {
        self.seqs.insert(run.seqs());
        if let Some(last) = self.runs.back_mut()
            && last.last_number() + 1 == run.number
            && last.seqs().end == run.first_seq
            && last.deliveries == run.deliveries
            && last.count + run.count <= RUN_LETTERS_MAX
        {
            last.count += run.count;
        } else {
            self.runs.push_back(run);
        }
    }

    /// Removes the dead letters up to a number, and returns how many.
    pub(super) fn remove_through(&mut self, through: u64) -> u64 {
        let mut removed = 0;
        while let Some(run) = self.runs.pop_front_if(|run| run.number <= through) {
            let count = run.count_through(through);
            self.seqs.remove(run.first_seq..run.first_seq + count);
            removed += count;
            if count < run.count {
                self.runs.push_front(Run {
                    number: run.number + count,
                    first_seq: run.first_seq + count,
                    count: run.count - count,
                    ..run
                });
            }
        }
        if self.runs.is_empty() {
            self.runs.shrink_to_fit();
        }
        removed
    }

    pub(super) fn encode(&self, out: &mut Writer) {
        out.u64(self.runs.len() as u64);
        self.runs().for_each(|run| run.write(out));
        self.dead.encode(out);
    }

    pub(super) fn decode(input: &mut Reader) -> Result<Expired, Damaged> {
        let mut all = Expired::default();
        for _ in 0..input.count(UNLIMITED, "run count")? {
            let run = Run::read(input)?;
            all.seqs.insert(run.seqs());
            all.runs.push_back(run);
        }
        all.dead = SeqRuns::decode(input)?;
        Ok(all)
    }
}

/// Unlike a pending message, a detached one may have had no delivery.
pub(super) fn read_deliveries(input: &mut Reader) -> Result<u32, Damaged> {
    let deliveries = input.u64("deliveries")?;
    u32::try_from(deliveries).map_err(|_| input.damaged("deliveries"))
}
