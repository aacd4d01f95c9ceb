//! Holds publishers back while the server at the other end of a link has paused one of its subscriptions.
//!
//! A pause lapses unless that server renews it, so that a frozen or unreachable server blocks no publisher.

use std::{collections::HashMap, sync::Arc, time::Instant};

use budget::{Drain, STALL, Ticket};
use parking_lot::Mutex;

use crate::model::subscription::Sub;

/// The bytes that may be sent to a paused subscription before its publishers stop in the middle of a read.
const WINDOW_BYTES: u64 = 4 << 20;
/// After a pause, the waiting publishers resume in order at this rate, so that the next pause can stop the rest of them.
const RESUMED_BYTES_PER_MS: u64 = 1 << 20;

/// The remote subscriptions of one account that have ever been paused.
#[derive(Default)]
pub(crate) struct Pauses(Mutex<HashMap<usize, Arc<Pause>>>);

impl Pauses {
    pub fn of(&self, sub: &Sub) -> Arc<Pause> {
        self.0.lock().entry(sub.address()).or_default().clone()
    }

    pub fn remove(&self, sub: &Sub) {
        self.0.lock().remove(&sub.address());
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Counts a message for a paused subscription.
    #[cold]
    pub fn ticket(&self, sub: &Sub, bytes: usize) -> Option<Ticket> {
        let pause = self.0.lock().get(&sub.address())?.clone();
        let mut line = pause.0.lock();
        line.sent += bytes as u64;
        let (position, backlog) = (line.sent, line.sent.saturating_sub(line.released));
        drop(line);
        let is_urgent = backlog > WINDOW_BYTES;
        Some(Ticket::new(pause, position, backlog, is_urgent))
    }
}

#[derive(Default)]
pub(crate) struct Pause(pub Mutex<Line>);

/// The queue of waiting publishers. Each is identified by its offset in the bytes sent during pauses.
#[derive(Default)]
pub(crate) struct Line {
    sent: u64,
    /// The position that had been reached at the last pause.
    released: u64,
    /// When the last pause ended, or when it will lapse.
    ends_at: Option<Instant>,
}

impl Line {
    pub fn set(&mut self, is_paused: bool, now: Instant) {
        self.released = self.released_at(now);
        self.ends_at = Some(if is_paused { now + STALL } else { now });
    }

    fn released_at(&self, now: Instant) -> u64 {
        let resumed = self.ends_at.and_then(|end| now.checked_duration_since(end));
        // Counted from 1, so that even the shortest resumption releases some bytes.
        let bytes = resumed.map_or(0, |it| it.as_millis() as u64 + 1) * RESUMED_BYTES_PER_MS;
        self.released + bytes.min(self.sent.saturating_sub(self.released))
    }
}

impl Drain for Pause {
    fn drained(&self) -> u64 {
        self.0.lock().released_at(Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn waiting_publishers_resume_gradually_and_stop_at_the_next_pause() {
        let (mut line, start) = (Line::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        line.sent = 10 * RESUMED_BYTES_PER_MS;
        assert_eq!(line.released_at(at(100)), 0);
        line.set(false, at(100));
        line.set(true, at(102));
        assert_eq!(line.released_at(at(200)), 3 * RESUMED_BYTES_PER_MS);
        line.set(false, at(200));
        assert_eq!(line.released_at(at(900)), line.sent);
    }

    #[test]
    fn a_pause_lasts_for_as_long_as_it_is_renewed() {
        let (mut line, start) = (Line::default(), Instant::now());
        line.sent = 1;
        for renewal in 0..100 {
            line.set(true, start + STALL / 2 * renewal);
        }
        assert_eq!(
            [50, 51].map(|it| line.released_at(start + STALL * it)),
            [0, 1]
        );
    }
}
