//! Which log each position belongs to, and what the sink has confirmed of it.
//!
//! Offsets start again when a log is recreated, and are reused when it is restored. So a bridge remembers the last
//! message that it has acknowledged in each log, and a source looks for that message before it resumes. A log that
//! fails this test gets a new name, for which the sink holds no position.
//!
//! A sink that opens with less than it has confirmed moves its logs back, so that the source refills it. What no source
//! can send again is a gap.

mod log;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bridge_spec::Gap;
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

pub use self::log::{Evidence, Log, Mark, Refill, range};
use crate::message::Message;
use crate::position::{Position, Positions};
use crate::status::{GapReason, Status};

/// A sink's loss is reported for this many logs that the source no longer has.
const MAX_RETIRED_LOGS: usize = 32;

/// The offset after the last record of each partition of a Kafka sink.
pub type Ends = BTreeMap<i32, i64>;

/// The part of the lease's record that [`History`] owns.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    /// By the name that a person uses: a stream, `TOPIC/PARTITION`, or a Redis key and group.
    logs: BTreeMap<String, Log>,
    /// The key and name of logs that will not be read again, oldest first.
    retired_logs: Vec<(String, Arc<str>)>,
    sink_state: SinkState,
    gaps: Vec<Gap>,
    /// The keys of the logs that the open source reads.
    #[serde(skip)]
    open: BTreeSet<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct SinkState {
    name: String,
    /// The spec names another sink, which has not been opened yet.
    is_new: bool,
    /// The furthest position of each log.
    confirmed: Positions,
    /// The names in `confirmed`, by their last change, for a sink that keeps only its last position.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    order: Vec<Arc<str>>,
    /// The Unix time of the last change, until the loss of that position is reported.
    confirmed_at: Option<i64>,
    #[serde(skip_serializing_if = "Ends::is_empty")]
    ends: Ends,
}

/// The lease stores it with each write. A bridge without a lease keeps it in memory.
pub struct History {
    stored: Mutex<Stored>,
    status: Arc<Status>,
    /// The sink keeps one position, which implies those of the logs that it was given before.
    keeps_one_position: bool,
}

impl Stored {
    /// `None` for a log that was never recorded, or has been forgotten.
    fn key(&self, name: &str) -> Option<&str> {
        let current = self.logs.iter().map(|(key, log)| (key, &log.name));
        let retired = self.retired_logs.iter().map(|(key, name)| (key, name));
        let found = current.chain(retired).find(|(_, own)| &***own == name);
        found.map(|(key, _)| key.as_str())
    }
}

impl SinkState {
    fn forget(&mut self, log: &str) {
        self.confirmed.remove(log);
        self.order.retain(|name| &**name != log);
    }

    /// Returns whether anything is new.
    fn include(&mut self, held: &Positions, is_ordered: bool) -> bool {
        let mut is_new = false;
        for position in held.iter() {
            if self.confirmed.advance(&position) {
                is_new = true;
                if is_ordered {
                    self.order.retain(|name| *name != position.log);
                    self.order.push(position.log);
                }
            }
        }
        is_new
    }
}

impl History {
    pub fn new(status: Arc<Status>, keeps_one_position: bool) -> History {
        History {
            stored: Mutex::default(),
            status,
            keeps_one_position,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Stored> {
        self.stored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn snapshot(&self) -> Stored {
        Stored {
            gaps: self.status.gaps(),
            ..self.lock().clone()
        }
    }

    pub fn restore(&self, mut stored: Stored) {
        self.status.restore_gaps(std::mem::take(&mut stored.gaps));
        *self.lock() = stored;
    }

    pub fn log(&self, key: &str) -> Option<Log> {
        self.lock().logs.get(key).cloned()
    }

    /// Finds a log that has been renamed.
    pub fn log_with_id(&self, id: &str) -> Option<Log> {
        self.lock().logs.values().find(|log| log.id == id).cloned()
    }

    pub fn names(&self) -> Vec<Arc<str>> {
        let stored = self.lock();
        stored.logs.values().map(|log| log.name.clone()).collect()
    }

    /// Records a log that the source reads. No other key keeps a log of that name.
    pub fn set_log(&self, key: &str, log: Log) {
        let mut stored = self.lock();
        stored.logs.retain(|_, other| other.name != log.name);
        stored.logs.insert(key.to_owned(), log);
        stored.open.insert(key.to_owned());
    }

    pub fn retire(&self, key: &str, name: Arc<str>) {
        self.lock().retired_logs.push((key.to_owned(), name));
    }

    /// Forgets the oldest retired logs, and returns their names. Their positions can be dropped.
    pub fn take_forgotten(&self) -> Vec<Arc<str>> {
        let stored = &mut *self.lock();
        let excess = stored.retired_logs.len().saturating_sub(MAX_RETIRED_LOGS);
        let names = stored.retired_logs.drain(..excess).map(|(_, name)| name);
        names
            .inspect(|name| stored.sink_state.forget(name))
            .collect()
    }

    /// Marks the newest settled message of a log.
    pub fn acknowledge(&self, key: &str, message: &Message) {
        if let Some(at) = &message.position
            && let Some(log) = self.lock().logs.get_mut(key)
            && log.name == at.log
        {
            log.move_to(at.offset + 1);
            log.last = Some(Mark {
                fingerprint: Some(message.fingerprint()),
                ..Mark::at(at)
            });
        }
    }

    /// Records that the offsets before `next` hold nothing for the bridge.
    pub fn pass(&self, key: &str, next: u128) {
        if let Some(log) = self.lock().logs.get_mut(key) {
            log.move_to(log.next.max(next));
        }
    }

    /// Opens a source, and reports the refills of the logs that it does not read.
    pub async fn open_source<T>(
        &self,
        opening: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        self.lock().open.clear();
        let source = opening.await?;
        let Stored { logs, open, .. } = &mut *self.lock();
        for (key, log) in logs.iter_mut().filter(|(key, _)| !open.contains(*key)) {
            if let Some((reason, lost)) = log.cancel_refill() {
                self.gap(reason, key, lost);
            }
        }
        Ok(source)
    }

    /// Names the sink that is about to be opened.
    pub fn select_sink(&self, name: String) {
        let sink = &mut self.lock().sink_state;
        if sink.name != name {
            sink.is_new = !sink.name.is_empty();
            sink.name = name;
            sink.ends.clear();
        }
    }

    /// Records the sink's positions after it has taken messages.
    pub fn confirm(&self, held: &Positions) {
        let sink = &mut self.lock().sink_state;
        if sink.include(held, self.keeps_one_position) {
            sink.confirmed_at = Some(Timestamp::now().as_second());
        }
    }

    /// Compares the positions of a sink that has just been opened with those that it has confirmed.
    pub fn check_sink(&self, held: &Positions) {
        let stored = &mut *self.lock();
        // A sink that has positions under a new name has only moved.
        if std::mem::take(&mut stored.sink_state.is_new) && held.is_empty() {
            stored.sink_state.confirmed = Positions::default();
            stored.sink_state.order.clear();
            stored.logs.values_mut().for_each(Log::forget_sink);
        }
        let order = &stored.sink_state.order;
        let implied = match held.iter().next().filter(|_| self.keeps_one_position) {
            Some(only) => order.iter().position(|name| *name == only.log).or_else(|| {
                // A crash came before its first confirmation was stored.
                let is_read = stored.logs.values().any(|log| log.name == only.log);
                is_read.then_some(order.len())
            }),
            None => None,
        };
        let implied = &order[..implied.unwrap_or(0)];
        let lost: Vec<Position> = (stored.sink_state.confirmed.iter())
            .filter(|it| !held.covers(it) && !implied.contains(&it.log))
            .collect();
        let reason = if held.is_empty() {
            GapReason::SinkReplaced
        } else {
            GapReason::SinkRewound
        };
        for position in lost {
            stored.sink_state.forget(&position.log);
            let (kept, through) = (held.get(&position.log), position.offset);
            let key = stored.key(&position.log).map(str::to_owned);
            let ranges = match stored.logs.values_mut().find(|it| it.name == position.log) {
                Some(log) => log.rewind(kept.as_ref(), Refill { through, reason }),
                // Release 0.1.0 recorded no logs. The source will resume at the position.
                None if key.is_none() && kept.is_some() => Vec::new(),
                None => {
                    let first = kept.map(|kept| kept.offset + 1);
                    let lost = (first <= Some(through)).then(|| range(first, through));
                    lost.into_iter().collect()
                }
            };
            for lost in ranges {
                self.gap(reason, key.as_deref().unwrap_or(&position.log), lost);
            }
        }
        stored.sink_state.include(held, self.keeps_one_position);
    }

    /// The position that a sink which keeps only one should have.
    pub fn last_confirmed(&self) -> Option<Position> {
        let sink = &self.lock().sink_state;
        let last = sink.order.last().filter(|_| !sink.is_new)?;
        sink.confirmed.get(last)
    }

    /// Whether a position that is missing is younger than `lifetime`, and has not been asked about before.
    pub fn take_is_recent(&self, lifetime: SignedDuration) -> bool {
        let now = Timestamp::now().as_second();
        let time = self.lock().sink_state.confirmed_at.take();
        time.is_some_and(|time| now - time < lifetime.as_secs())
    }

    pub fn ends(&self) -> Ends {
        self.lock().sink_state.ends.clone()
    }

    pub fn set_ends(&self, ends: Ends) {
        self.lock().sink_state.ends = ends;
    }

    /// Reports that the sink may lack anything up to a position. A refill could repeat messages.
    pub fn gap_up_to(&self, reason: GapReason, position: &Position) {
        let stored = self.lock();
        let key = stored.key(&position.log).unwrap_or(&position.log);
        self.gap(reason, key, range(None, position.offset));
    }

    pub fn gap(&self, reason: GapReason, log: &str, range: impl Display) {
        self.status.record_gap(reason, &format!("{log}: {range}"));
    }
}
