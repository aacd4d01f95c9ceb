//! Which log each position belongs to.
//!
//! Offsets start again when a log is recreated, and are reused when it is restored. So a bridge remembers the last
//! message that it has acknowledged in each log, and a source looks for that message before it resumes. A log that
//! fails this test gets a new name, for which the sink holds no position.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bridge_spec::Gap;
use serde::{Deserialize, Serialize};
use time::{Duration, OffsetDateTime};

use crate::message::Message;
use crate::position::{Position, offset_text};
use crate::status::{GapReason, Status};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    /// [`Position::log`] of its messages.
    pub name: Arc<str>,
    /// Changes when the log is recreated. Empty if the system has no such value.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// Nothing before this offset remains to be delivered.
    pub next: u128,
    pub last: Option<Mark>,
}

/// A message by which a log is recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub offset: u128,
    pub time: i64,
    /// Without it, the mark comes from a sink's position, and `time` is the latest up to `offset`.
    pub fingerprint: Option<u64>,
}

/// Whether a log is the one that the bridge has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    Same,
    Different,
    /// The marked message has been removed.
    Unknown,
}

impl Log {
    pub fn new(name: impl Into<Arc<str>>, id: &str, next: u128) -> Log {
        Log {
            name: name.into(),
            id: id.to_owned(),
            next,
            last: None,
        }
    }

    /// For a position without a recorded log, as release 0.1.0 leaves it.
    pub fn at(position: &Position, id: &str) -> Log {
        Log {
            last: Some(Mark::at(position)),
            ..Log::new(position.log.clone(), id, position.offset + 1)
        }
    }

    /// Whether the sink has lost messages that were acknowledged.
    pub fn is_ahead_of(&self, held: &Position) -> bool {
        self.last.is_some_and(|last| held.offset < last.offset)
    }

    /// The first offset that the sink needs.
    pub fn resume(&self, held: Option<&Position>) -> u128 {
        match held {
            Some(held) if self.is_ahead_of(held) => held.offset + 1,
            Some(held) => self.next.max(held.offset + 1),
            None => self.next,
        }
    }

    /// Accepts that the log has nothing before `first`.
    pub fn skip_to(&mut self, first: u128) {
        self.next = first;
        self.last.take_if(|last| last.offset < first);
    }
}

impl Mark {
    pub fn at(position: &Position) -> Mark {
        Mark {
            offset: position.offset,
            time: position.time,
            fingerprint: None,
        }
    }

    /// `found` is the first message at or after the mark's offset.
    pub fn compare(&self, found: &Message) -> Evidence {
        let Some(at) = found
            .position
            .as_ref()
            .filter(|at| at.offset == self.offset)
        else {
            return Evidence::Unknown;
        };
        match self.fingerprint {
            Some(own) if own == found.fingerprint() && at.time == self.time => Evidence::Same,
            None if at.time == self.time => Evidence::Same,
            None if at.time < self.time => Evidence::Unknown,
            _ => Evidence::Different,
        }
    }
}

/// The part of the lease's record that [`History`] owns.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Stored {
    /// By the name that a person uses: a stream, `TOPIC/PARTITION`, or a Redis key and group.
    logs: BTreeMap<String, Log>,
    /// Logs that will not be read again. Their positions can be dropped.
    retired: Vec<Arc<str>>,
    /// The Kafka topic or Redis key that holds the position of a stream.
    sink: String,
    /// The last message that it confirmed, and the Unix time of that.
    confirmed: Option<(String, u128, i64)>,
    gaps: Vec<Gap>,
}

/// The lease stores it with each write. A bridge without a lease keeps it in memory.
pub struct History {
    stored: Mutex<Stored>,
    status: Arc<Status>,
}

impl History {
    pub fn new(status: Arc<Status>) -> History {
        let stored = Mutex::default();
        History { stored, status }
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

    pub fn names(&self) -> Vec<Arc<str>> {
        let stored = self.lock();
        stored.logs.values().map(|log| log.name.clone()).collect()
    }

    /// The log and the offset of a position, as a person names them.
    pub fn describe(&self, position: &Position) -> (String, String) {
        let stored = self.lock();
        let known = stored.logs.iter().find(|(_, log)| log.name == position.log);
        let key = known.map_or(&*position.log, |(key, _)| key);
        (key.to_owned(), offset_text(position.offset))
    }

    pub fn set_log(&self, key: &str, log: Log) {
        self.lock().logs.insert(key.to_owned(), log);
    }

    pub fn retire(&self, name: Arc<str>) {
        self.lock().retired.push(name);
    }

    pub fn take_retired(&self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.lock().retired)
    }

    /// Marks the newest settled message of a log.
    pub fn acknowledge(&self, key: &str, message: &Message) {
        if let Some(at) = &message.position
            && let Some(log) = self.lock().logs.get_mut(key)
            && log.name == at.log
        {
            log.next = at.offset + 1;
            log.last = Some(Mark {
                fingerprint: Some(message.fingerprint()),
                ..Mark::at(at)
            });
        }
    }

    /// Records that the offsets before `next` hold nothing for the bridge.
    pub fn pass(&self, key: &str, next: u128) {
        if let Some(log) = self.lock().logs.get_mut(key) {
            log.next = log.next.max(next);
        }
    }

    /// Records that the sink holds a message of the stream.
    pub fn confirm(&self, stream: &str, sequence: u128) {
        let now = OffsetDateTime::now_utc().unix_timestamp();
        self.lock().confirmed = Some((stream.to_owned(), sequence, now));
    }

    /// Reports a sink that has lost its position, unless it may have expired after `lifetime`.
    pub fn check_sink(&self, name: String, has_position: bool, lifetime: Duration) {
        let mut stored = self.lock();
        if stored.sink != name {
            (stored.sink, stored.confirmed) = (name, None);
        }
        if let Some((stream, sequence, time)) = stored.confirmed.take_if(|_| !has_position)
            && OffsetDateTime::now_utc().unix_timestamp() - time < lifetime.whole_seconds()
        {
            self.gap(
                GapReason::SinkReplaced,
                &stream,
                format_args!("up to {sequence}"),
            );
        }
    }

    pub fn gap(&self, reason: GapReason, log: &str, range: impl Display) {
        self.status.record_gap(reason, &format!("{log}: {range}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: u128, time: i64) -> Position {
        let log = "log".into();
        Position { log, offset, time }
    }

    fn message(offset: u128, time: i64, payload: &'static str) -> Message {
        Message {
            position: Some(at(offset, time)),
            payload: Some(payload.into()),
            ..Message::default()
        }
    }

    fn after(acknowledged: &Message) -> History {
        let history = History::new(Arc::default());
        history.set_log("key", Log::new("log", "", 0));
        history.acknowledge("key", acknowledged);
        history
    }

    #[test]
    fn a_log_is_recognized_by_content_whatever_its_timestamps() {
        let log = after(&message(9, 50, "a")).log("key").unwrap();
        for (found, evidence) in [
            (message(9, 50, "a"), Evidence::Same),
            (message(9, 50, "b"), Evidence::Different),
            (message(9, 40, "a"), Evidence::Different),
            (message(10, 50, "a"), Evidence::Unknown),
        ] {
            assert_eq!(log.last.unwrap().compare(&found), evidence);
        }
    }

    #[test]
    fn only_a_sink_that_went_back_resumes_before_passed_offsets() {
        let history = after(&message(9, 0, "a"));
        history.pass("key", 12);
        let log = history.log("key").unwrap();
        let resumed = [4, 9, 20].map(|offset| log.resume(Some(&at(offset, 0))));
        assert_eq!((resumed, log.resume(None)), ([5, 12, 21], 12));
    }

    #[test]
    fn a_lost_sink_is_reported_once_and_the_gap_survives_a_restart() {
        let history = History::new(Arc::default());
        for name in ["edited", "other"] {
            history.check_sink(name.to_owned(), false, Duration::WEEK);
            history.confirm("ORDERS", 7);
        }
        for _ in 0..2 {
            history.check_sink("other".to_owned(), false, Duration::WEEK);
        }
        let json = serde_json::to_string(&history.snapshot()).unwrap();
        let status = Arc::new(Status::default());
        History::new(status.clone()).restore(serde_json::from_str(&json).unwrap());
        let ranges: Vec<_> = status.gaps().into_iter().map(|gap| gap.range).collect();
        assert_eq!(ranges, ["ORDERS: up to 7"]);
    }
}
