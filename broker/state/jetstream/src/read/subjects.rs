//! Finds a page of a stream's subjects in steps, between which the stream may change.
//!
//! The index has no order by name. So a pass visits all subjects, and keeps the first names that fit its memory. If those
//! end before the page does, another pass continues after them.

use std::collections::BTreeMap;

use bytes::Bytes;
use messages::{Filters, MessageStore};

use crate::api::stream::InfoRequest;
use crate::api::{Paged, SUBJECTS_PAGE};

/// The most nodes of the index that are searched to list the subjects at once.
const SEARCH_STEPS_MAX: usize = 16_384;
/// The positions of the index that one step of a pass visits.
const STEP_POSITIONS: usize = 4096;
/// A pass may keep one subject for this many bytes that their names may take, and always a page.
const BYTES_PER_SUBJECT: u64 = 128;

/// A page's position, and its subjects with their numbers of messages.
pub type SubjectsPage = (Paged, Vec<(String, u64)>);

/// The search for one page. It includes every subject that has messages throughout, and none twice.
pub struct SubjectScan {
    filters: Filters,
    offset: usize,
    bytes_max: u64,
    has_begun: bool,
    /// How many subjects earlier passes have skipped, and the last of them.
    skipped: usize,
    last_skipped: Option<Box<[u8]>>,
    pass: Pass,
}

#[derive(Default)]
struct Pass {
    position: usize,
    matches: usize,
    kept: BTreeMap<Box<[u8]>, u64>,
    name_bytes: u64,
    /// The first name that did not fit. No later one is kept, so `kept` has no gaps.
    first_dropped: Option<Box<[u8]>>,
}

impl SubjectScan {
    /// The page ends early with the subject at which its names exceed `bytes_max`. `None` if the request lists no
    /// subjects.
    pub fn new(request: &InfoRequest, bytes_max: u64) -> Option<SubjectScan> {
        let filter = request.subjects_filter.as_bytes();
        (!filter.is_empty()).then(|| SubjectScan {
            filters: Filters::one(Bytes::copy_from_slice(filter)),
            offset: request.offset,
            bytes_max,
            has_begun: false,
            skipped: 0,
            last_skipped: None,
            pass: Pass::default(),
        })
    }

    /// Finds the page. Each call of `with_store` is one step, and must pass the same store.
    pub fn run(
        mut self,
        mut with_store: impl FnMut(&mut dyn FnMut(&dyn MessageStore)),
    ) -> SubjectsPage {
        loop {
            let mut has_more = true;
            while has_more {
                with_store(&mut |store| has_more = self.step(store));
            }
            let pass = std::mem::take(&mut self.pass);
            let skip = self.offset - self.skipped;
            let has_page = skip == 0 || pass.kept.len() >= skip.saturating_add(SUBJECTS_PAGE);
            if has_page || pass.first_dropped.is_none() {
                return self.page(pass);
            }
            let count = skip.min(pass.kept.len());
            self.skipped += count;
            self.last_skipped = pass.kept.into_keys().nth(count - 1);
        }
    }

    /// Returns whether the pass has more to visit.
    fn step(&mut self, store: &dyn MessageStore) -> bool {
        if !std::mem::replace(&mut self.has_begun, true) {
            let Some(subjects) = store.few_subjects(&self.filters, SEARCH_STEPS_MAX) else {
                return true;
            };
            self.skipped = self.offset.min(subjects.len());
            self.offset = self.skipped;
            self.pass.matches = self.skipped;
            for &(name, count) in &subjects[self.skipped..] {
                self.add(name, count);
            }
            return false;
        }
        let start = self.pass.position;
        self.pass.position += STEP_POSITIONS;
        store.visit_subjects(start..start + STEP_POSITIONS, &mut |name, count| {
            if self.filters.matches(name) {
                self.add(name, count);
            }
        })
    }

    fn add(&mut self, name: &[u8], count: u64) {
        let pass = &mut self.pass;
        pass.matches += 1;
        if self
            .last_skipped
            .as_deref()
            .is_some_and(|last| name <= last)
            || pass
                .first_dropped
                .as_deref()
                .is_some_and(|first| name >= first)
        {
            return;
        }
        if pass.kept.insert(name.into(), count).is_none() {
            pass.name_bytes += name.len() as u64;
        }
        let needed = (self.offset - self.skipped).saturating_add(SUBJECTS_PAGE);
        let fitting = SUBJECTS_PAGE.max((self.bytes_max / BYTES_PER_SUBJECT) as usize);
        while let Some((last, _)) = pass.kept.last_key_value() {
            let other_bytes = pass.name_bytes - last.len() as u64;
            if other_bytes <= self.bytes_max && pass.kept.len() <= needed.min(fitting) {
                break;
            }
            pass.name_bytes = other_bytes;
            pass.first_dropped = pass.kept.pop_last().map(|(name, _)| name);
        }
    }

    fn page(&self, pass: Pass) -> SubjectsPage {
        let known = self.skipped + pass.kept.len();
        let total = match pass.first_dropped {
            Some(_) => pass.matches.max(known + 1),
            None => known,
        };
        if total == 0 {
            return SubjectsPage::default();
        }
        let mut name_bytes = 0;
        let mut subjects = Vec::new();
        for (name, count) in pass.kept.into_iter().skip(self.offset - self.skipped) {
            name_bytes += name.len() as u64;
            subjects.push((String::from_utf8_lossy(&name).into_owned(), count));
        }
        let paged = Paged {
            total,
            offset: self.offset.min(total),
            limit: match name_bytes > self.bytes_max {
                true => subjects.len(),
                false => SUBJECTS_PAGE,
            },
        };
        (paged, subjects)
    }
}

#[cfg(test)]
mod tests {
    use messages::{Erase, MemoryStore};
    use subject::work;

    use super::*;

    const SUBJECTS: usize = 2 * SEARCH_STEPS_MAX;

    fn name(number: usize) -> String {
        format!("k.{number:05}")
    }

    /// The subjects arrive out of order. The last message is that of the first name.
    fn store() -> MemoryStore {
        let mut store = MemoryStore::new();
        for seq in 1..=SUBJECTS {
            let subject = name(seq * 7919 % SUBJECTS);
            store
                .append(seq as u64, 0, subject.as_bytes(), b"", b"")
                .unwrap();
        }
        store
    }

    fn scan(offset: usize, bytes_max: u64) -> SubjectScan {
        let request = InfoRequest {
            subjects_filter: "k.>".to_owned(),
            offset,
            ..InfoRequest::default()
        };
        SubjectScan::new(&request, bytes_max).unwrap()
    }

    #[test]
    fn a_page_is_found_in_bounded_steps_at_any_offset() {
        let store = store();
        for (offset, bytes_max, count) in [
            (0, 69, 10),
            (25_000, 69_999, SUBJECTS - 25_000),
            (15_000, 69_999, 10_000),
            (SUBJECTS - 5, u64::MAX, 5),
            (usize::MAX, u64::MAX, 0),
        ] {
            let (paged, subjects) = scan(offset, bytes_max).run(|step| {
                let steps = work::measure(|| step(&store));
                assert!(steps < SUBJECTS as u64 * 3 / 4, "{steps} steps");
            });
            assert_eq!(
                (paged.total, paged.offset),
                (SUBJECTS, offset.min(SUBJECTS))
            );
            let expected = (0..count).map(|at| (name(offset + at), 1));
            assert_eq!(subjects, Vec::from_iter(expected), "from {offset}");
        }
    }

    #[test]
    fn changes_between_steps_neither_hide_nor_repeat_a_subject() {
        let mut store = store();
        let (_, subjects) = scan(0, u64::MAX).run(|step| {
            step(&store);
            let seq = store.last_seq();
            store.remove(seq, Erase::No).unwrap();
            store
                .append(seq + 1, 0, name(0).as_bytes(), b"", b"")
                .unwrap();
            let oldest_seq = store.state().first_seq;
            let subject = store.subject_of(oldest_seq).unwrap().to_vec();
            store.append(seq + 2, 0, &subject, b"", b"").unwrap();
            store.remove(oldest_seq, Erase::No).unwrap();
            store
                .append(seq + 3, 0, name(0).as_bytes(), b"", b"")
                .unwrap();
        });
        let names = Vec::from_iter(subjects.into_iter().map(|(name, _)| name));
        assert_eq!(names, Vec::from_iter((0..SUBJECTS).map(name)));
    }
}
