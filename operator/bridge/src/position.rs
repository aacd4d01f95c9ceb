//! How far a bridge has come in sources that number their messages.

use core::fmt::NumBuffer;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// One ordered log: a stream, a Kafka partition or a Redis stream, as [`crate::history`] names it. Valid in a header.
    pub log: Arc<str>,
    pub offset: u128,
    /// The message's timestamp, in the source's unit; 0 if it has none.
    pub time: i64,
}

/// The last offset and the latest timestamp that the sink holds of each log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Positions(BTreeMap<Arc<str>, (u128, i64)>);

impl Positions {
    pub fn get(&self, log: &str) -> Option<Position> {
        let (log, &(offset, time)) = self.0.get_key_value(log)?;
        let log = log.clone();
        Some(Position { log, offset, time })
    }

    pub fn iter(&self) -> impl Iterator<Item = Position> {
        self.0.iter().map(|(log, &(offset, time))| {
            let log = log.clone();
            Position { log, offset, time }
        })
    }

    /// Whether the sink has this message. An old offset with a timestamp later than all before is a new message in a
    /// log that was recreated or truncated.
    pub fn covers(&self, position: &Position) -> bool {
        self.0
            .get(&position.log)
            .is_some_and(|&(offset, time)| position.offset <= offset && position.time <= time)
    }

    pub fn covers_all(&self, other: &Positions) -> bool {
        other.iter().all(|position| self.covers(&position))
    }

    /// Records the next message of a log. Returns false if it was covered.
    pub fn advance(&mut self, position: &Position) -> bool {
        let entry = self.0.get_mut(&position.log);
        let Some((offset, time)) = entry else {
            self.include(position);
            return true;
        };
        let is_new = position.offset > *offset || position.time > *time;
        if is_new {
            (*offset, *time) = (position.offset, position.time.max(*time));
        }
        is_new
    }

    /// [`Positions::advance`] for a source with one log at a time.
    pub fn follow(&mut self, position: &Position) -> bool {
        self.0.retain(|log, _| *log == position.log);
        self.advance(position)
    }

    pub fn remove(&mut self, log: &str) {
        self.0.remove(log);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Records a message that was found in the sink, in any order.
    pub fn include(&mut self, position: &Position) {
        let entry = self.0.entry(position.log.clone()).or_default();
        *entry = (entry.0.max(position.offset), entry.1.max(position.time));
    }

    /// Forgets a log whose offsets start again with `next`.
    pub fn forget_if_restarted(&mut self, next: &Position) {
        if self
            .0
            .get(&next.log)
            .is_some_and(|&(offset, _)| next.offset <= offset)
        {
            self.0.remove(&next.log);
        }
    }
}

impl FromIterator<Position> for Positions {
    fn from_iter<I: IntoIterator<Item = Position>>(all: I) -> Positions {
        let mut positions = Positions::default();
        for position in all {
            positions.advance(&position);
        }
        positions
    }
}

impl Position {
    /// The stream of a log named `STREAM` or `STREAM.EPOCH`.
    pub fn stream(&self) -> &str {
        self.log.split('.').next().unwrap_or_default()
    }

    /// The message ID of a bridge for the message at this position.
    pub fn id(&self, bridge: &str) -> String {
        [
            bridge,
            &self.log,
            self.offset.format_into(&mut NumBuffer::new()),
            self.time.format_into(&mut NumBuffer::new()),
        ]
        .join(":")
    }

    /// Reads [`Position::id`].
    pub fn from_id(id: &str, bridge: &str) -> Option<Position> {
        let (rest, time) = id
            .strip_prefix(bridge)?
            .strip_prefix(':')?
            .rsplit_once(':')?;
        let (log, offset) = rest.rsplit_once(':')?;
        Some(Position {
            log: log.into(),
            offset: offset.parse().ok()?,
            time: time.parse().ok()?,
        })
    }
}

/// Only the ID of a Redis entry needs more than 64 bits.
pub fn offset_text(offset: u128) -> String {
    match offset >> 64 {
        0 => offset.to_string(),
        millis => format!("{millis}-{}", offset as u64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: u128, time: i64) -> Position {
        let log = "a:b/0".into();
        Position { log, offset, time }
    }

    #[test]
    fn a_recreated_log_is_not_taken_for_a_repeat() {
        let mut positions = Positions::from_iter([at(8, 90), at(9, 70)]);
        assert!(positions.covers(&at(8, 90)));
        assert!(positions.advance(&at(0, 91)));
        assert!(positions.advance(&at(1, 91)));
        assert!(!positions.advance(&at(1, 91)));
    }

    #[test]
    fn ids_and_json_keep_the_largest_offsets() {
        let position = at(u128::MAX, -1);
        let id = position.id("ns_in");
        assert_eq!(Position::from_id(&id, "ns_in"), Some(position.clone()));
        assert_eq!(Position::from_id(&id, "ns_i"), None);
        let positions = Positions::from_iter([position]);
        let json = serde_json::to_string(&positions).unwrap();
        assert_eq!(serde_json::from_str::<Positions>(&json).unwrap(), positions);
    }
}
