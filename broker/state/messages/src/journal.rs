//! What was added to and removed from a store, for an owner that keeps counts incrementally.

/// Limits of a journal. Recounting after it has overflowed costs about as much as this many changes.
const RUNS_MAX: usize = 256 * 1024;
/// The longest run of removals. Runs are short because readers expand them, so each removed sequence should count
/// towards the limit.
const REMOVAL_RUN_MAX: u64 = 4;
const SUBJECT_BYTES_MAX: usize = 8 << 20;

/// Consecutive messages of one subject that were all added or all removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change<'a> {
    pub subject: &'a [u8],
    pub first_seq: u64,
    pub count: u64,
    pub is_removal: bool,
}

/// Changes in the order in which they happened.
#[derive(Debug, Default)]
pub struct Journal {
    runs: Vec<Run>,
    subjects: Vec<u8>,
    has_overflowed: bool,
}

#[derive(Debug)]
struct Run {
    first_seq: u64,
    count: u64,
    subject_len: u32,
    is_removal: bool,
}

impl Journal {
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty() && !self.has_overflowed
    }

    /// `None` if they were too many to list: anything may have changed.
    pub fn changes(&self) -> Option<impl Iterator<Item = Change<'_>>> {
        let mut subjects = &self.subjects[..];
        let changes = self.runs.iter().map(move |run| {
            let (subject, rest) = subjects.split_at(run.subject_len as usize);
            subjects = rest;
            Change {
                subject,
                first_seq: run.first_seq,
                count: run.count,
                is_removal: run.is_removal,
            }
        });
        (!self.has_overflowed).then_some(changes)
    }

    /// `subject` is `None` if it was lost to corruption.
    pub(crate) fn record(&mut self, seq: u64, subject: Option<&[u8]>, is_removal: bool) {
        let has_space = !self.has_overflowed
            && self.runs.len() < RUNS_MAX
            && self.subjects.len() < SUBJECT_BYTES_MAX;
        let Some(subject) = subject.filter(|_| has_space) else {
            return self.overflow();
        };
        if let Some(last) = self.runs.last_mut()
            && last.first_seq + last.count == seq
            && last.is_removal == is_removal
            && last.subject_len as usize == subject.len()
            && (!is_removal || last.count < REMOVAL_RUN_MAX)
            && self.subjects.ends_with(subject)
        {
            return last.count += 1;
        }
        self.subjects.extend_from_slice(subject);
        self.runs.push(Run {
            first_seq: seq,
            count: 1,
            subject_len: subject.len() as u32,
            is_removal,
        });
    }

    pub(crate) fn overflow(&mut self) {
        *self = Journal {
            has_overflowed: true,
            ..Journal::default()
        };
    }
}
