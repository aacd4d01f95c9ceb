//! A new leader loads the connected sessions and serves at once. It indexes the others over its first rounds.

use std::ops::Range;

use ahash::AHashSet;

use super::Store;
use super::claims::{Release, Releases};
use super::index::Footprint;
use super::loaded::{Loaded, MALFORMED};
use super::log::{Log, SESSIONS, prefixed};
use super::notes::Noted;
use super::record::{Key, Session};

/// How much a round reads.
const READ_RECORDS: usize = 2048;
const READ_BYTES: usize = 1 << 20;

/// While it lasts, any message may have an absent recipient. So every one is stored, and none is removed.
pub(super) struct Rebuild {
    /// Where the log may have sessions that the index lacks.
    seqs: Range<u64>,
    /// Those of them that were indexed because they were needed.
    adopted: AHashSet<Key>,
}

impl Rebuild {
    pub fn new(last_seq: u64) -> Rebuild {
        Rebuild {
            seqs: 1..last_seq + 1,
            adopted: AHashSet::new(),
        }
    }

    /// Whether the session with this record is still to be indexed, which the caller then does.
    pub fn adopt(&mut self, key: Key, seq: u64) -> bool {
        self.seqs.contains(&seq) && self.adopted.insert(key)
    }
}

impl Store {
    pub(super) fn recover(&mut self, log: &dyn Log, noted: Noted) {
        for (id, progress) in noted.edges {
            self.inherit_edge(id, progress);
        }
        let keys = Vec::from_iter(noted.sessions.keys().copied());
        let mut advanced = Vec::new();
        for (key, (note_seq, progress)) in noted.sessions {
            if self.load_record(log, key).is_some_and(|seq| seq < note_seq)
                && let Some(mut old) = self.sessions.remove(&key)
            {
                old.session.advance(*progress);
                let mut loaded = Loaded::new(key, old.session);
                loaded.footprint = old.footprint;
                self.sessions.insert(key, loaded);
                advanced.push(key);
            }
        }
        for key in keys {
            match self.owner(key) {
                Some(owner) if self.edges.contains_key(&owner.edge) => self.attach(log, key),
                Some(_) => self.orphans.push_back(key),
                None => {}
            }
        }
        for key in advanced {
            if let Some(loaded) = self.sessions.get_mut(&key).filter(|it| !it.is_present) {
                self.changes.save(loaded);
            }
        }
        // The log has the notes of the attached sessions already.
        for key in self.changes.unnoted.drain(..) {
            if let Some(loaded) = self.sessions.get_mut(&key) {
                loaded.is_unnoted = false;
            }
        }
        self.continue_rebuild(log);
        self.changes.take_bytes();
        self.steps = 0;
    }

    pub(super) fn continue_rebuild(&mut self, log: &dyn Log) {
        let Some(rebuild) = &mut self.rebuild else {
            return;
        };
        self.index.claims.releases = Releases::default();
        let filters = [prefixed(SESSIONS, b"*")];
        let mut remaining = READ_RECORDS;
        while remaining > 0 {
            let records = log.read(&filters, rebuild.seqs.clone(), remaining, READ_BYTES);
            if records.is_empty() {
                return self.end_rebuild();
            }
            for record in records {
                rebuild.seqs.start = record.seq + 1;
                let Some(session) = Session::decode(&record.payload) else {
                    self.round.violation = Some(MALFORMED);
                    return;
                };
                let key = session.key();
                let footprint = Footprint::of(&session, false);
                remaining = remaining.saturating_sub(1 + footprint.len() / 8);
                if !rebuild.adopted.contains(&key) {
                    self.index.add(key, &footprint);
                    // It has no note, so no edge continues its connection.
                    self.orphans.extend(session.status.owner.map(|_| key));
                }
            }
        }
    }

    fn end_rebuild(&mut self) {
        self.rebuild = None;
        self.index.claims.interest.complete();
        // The last leader may not have removed all that it released.
        self.index.claims.releases.push(Release {
            filters: Vec::new(),
            seqs: 1..u64::MAX,
        });
        self.confirm_postponed();
    }
}
