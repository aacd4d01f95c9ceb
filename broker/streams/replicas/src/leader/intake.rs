//! Takes a stream's publishes from its inbox: in full batches, or in short [turns](crate::turns) while another account
//! publishes interactively.
//!
//! A replicated command costs many times as much as another publish in it. So while earlier commands are in flight, a
//! small batch is held for a moment, and the publishes that arrive meanwhile join it.

use std::time::Duration;

use tokio::time::Instant;

use super::inbox::Inbox;
use crate::replica::Replica;
use crate::replica::batch::PublishBatch;
use crate::turns::{BYTES_PER_MESSAGE, Turns};

/// If at most this many publishes reach an idle stream, their publishers are assumed to wait for each ack.
const INTERACTIVE_MESSAGES_MAX: usize = 4;
/// A small batch is held while this many commands are in flight. So if at most this many publishers each wait for their
/// ack, none of them is ever held.
const PIPELINED_COMMANDS: usize = 2;
/// The longest hold. Without a limit, a publish could wait for two round trips to distant replicas instead of one.
const HOLD_MAX: Duration = Duration::from_millis(2);
/// If batches are further apart than this, another connection is unlikely to have a publish ready.
const BUSY_GAP_MAX: Duration = Duration::from_millis(1);

pub(super) struct Intake {
    turns: Turns,
    /// The start of the wait for the next turn, and its deadline.
    wait: Option<(Instant, Instant)>,
    /// The deadline of the small batch that is being held.
    held_until: Option<Instant>,
    /// When a round last found publishes.
    busy_at: Option<Instant>,
}

impl Intake {
    pub(super) fn new() -> Intake {
        Intake {
            turns: Turns::of_stream(),
            wait: None,
            held_until: None,
            busy_at: None,
        }
    }

    /// When the next turn begins or a hold ends, if publishes wait for that. An applied command may end the wait earlier.
    pub(super) fn next_turn(&self) -> Option<Instant> {
        self.wait.map(|(_, until)| until).or(self.held_until)
    }

    /// Whether other connections are likely to have publishes ready. The stream's task runs right after the connection
    /// that woke it, so it has to yield for them to be read.
    pub(super) fn expects_more(&self, inbox: &Inbox) -> bool {
        inbox.may_hold_batch_among_publishers()
            && self.busy_at.is_some_and(|at| at.elapsed() < BUSY_GAP_MAX)
    }

    /// The publishes of the next command, if any may be proposed now.
    pub(super) fn take(&mut self, replica: &Replica, inbox: &Inbox) -> Option<PublishBatch> {
        let (waiting, wait) = (inbox.waiting().0, self.wait.take());
        let held_until = self.held_until.take();
        if waiting == 0 {
            return None;
        }
        let (now, is_idle) = (Instant::now(), replica.publishes_in_flight() == 0);
        self.busy_at = Some(now);
        let (contention, share) = (&replica.env.contention, replica.memory_share());
        if let Some((since, _)) = wait {
            share.add_paused(now - since);
        }
        if is_idle && waiting <= INTERACTIVE_MESSAGES_MAX {
            let batch = inbox.take_batch();
            if batch.replies.iter().any(Option::is_some) {
                contention.note_interactive(share.account(), now);
            }
            return Some(batch);
        }
        if !contention.affects(share.account(), now) {
            if !is_idle && inbox.may_hold_batch() && gains_by_holding(replica) {
                self.held_until = continue_hold(held_until, now);
            }
            return self.held_until.is_none().then(|| inbox.take_batch());
        }
        let allowance = self.turns.allowance(now, is_idle);
        self.wait = allowance.err().map(|until| (now, until));
        let (allowance, mut work) = (allowance.ok()?, 0);
        let batch = inbox.take_while(|size_bytes| {
            let fits = work < allowance;
            work += usize::from(fits) * (1 + size_bytes / BYTES_PER_MESSAGE);
            fits
        });
        self.turns.spend(work);
        Some(batch)
    }
}

/// Whether a small batch should wait for the commands in flight.
///
/// A single server holds nothing: its commands are cheap, and share an fsync anyway. Nor does one with a slow disk,
/// where a held batch would miss the next fsync.
fn gains_by_holding(replica: &Replica) -> bool {
    replica.group().is_some_and(|group| {
        group.is_replicated()
            && !group.waits_for_slow_disk()
            && replica.has_publish_commands_in_flight(PIPELINED_COMMANDS)
    })
}

/// The deadline of a hold that begins or continues now. `None` once it has passed.
fn continue_hold(held_until: Option<Instant>, now: Instant) -> Option<Instant> {
    let deadline = held_until.unwrap_or(now + HOLD_MAX);
    (now < deadline).then_some(deadline)
}

#[cfg(test)]
mod tests {
    use jetstream::StreamConfig;

    use super::*;
    use crate::bus::Incoming;
    use crate::env::Ceilings;
    use crate::testing;
    use crate::turns::TURN_MESSAGES;

    #[test]
    fn later_rounds_do_not_extend_a_hold() {
        let start = Instant::now();
        let deadline = continue_hold(None, start);
        assert_eq!(deadline, Some(start + HOLD_MAX));
        assert_eq!(continue_hold(deadline, start + HOLD_MAX / 2), deadline);
        assert_eq!(continue_hold(deadline, start + HOLD_MAX), None);
    }

    #[tokio::test(start_paused = true)]
    async fn more_is_expected_only_while_several_connections_publish_frequently() {
        let assignment = testing::assignment(StreamConfig::default());
        let replica = Replica::open(testing::env(), assignment).expect("it opens");
        let inbox = Inbox::new(&Ceilings::default(), replica.memory_share());
        let mut intake = Intake::new();
        let mut expects_more_after = |connection: u64| {
            let message = Incoming {
                account: testing::ACCOUNT,
                subject: b"a",
                reply: Some(b"r"),
                headers: b"",
                payload: b"",
                connection,
                trace: None,
            };
            inbox.publish(&message).expect("it fits");
            let expects_more = intake.expects_more(&inbox);
            assert!(intake.take(&replica, &inbox).is_some());
            assert!(!intake.expects_more(&inbox));
            expects_more
        };
        let expected = [1, 1, 2, 1, 1].map(&mut expects_more_after);
        assert_eq!(expected, [false, false, true, true, false]);
        tokio::time::advance(BUSY_GAP_MAX).await;
        assert!(!expects_more_after(2));
    }

    #[tokio::test(start_paused = true)]
    async fn batches_are_short_only_beside_another_accounts_single_publishes() {
        let env = testing::env();
        let assignment = testing::assignment(StreamConfig::default());
        let replica = Replica::open(env.clone(), assignment).expect("it opens");
        let inbox = Inbox::new(&Ceilings::default(), replica.memory_share());
        let (mut intake, contention) = (Intake::new(), &env.contention);
        let mut next_batch = |count: usize, size_bytes: usize| {
            let message = Incoming {
                account: testing::ACCOUNT,
                subject: b"a",
                reply: Some(b"r"),
                headers: b"",
                payload: &vec![0; size_bytes],
                connection: 0,
                trace: None,
            };
            (0..count).for_each(|_| inbox.publish(&message).expect("it fits"));
            let batch = intake.take(&replica, &inbox).expect("its turn");
            while !inbox.take_batch().publishes.is_empty() {}
            batch.publishes.len()
        };
        assert_eq!(next_batch(100, 1), 100);
        assert!(!contention.affects("other", Instant::now()));
        assert_eq!([next_batch(1, 1), next_batch(100, 1)], [1, 100]);
        assert!(contention.affects("other", Instant::now()));

        contention.note_interactive("other", Instant::now());
        assert_eq!(next_batch(100, 1), TURN_MESSAGES);
        assert_eq!(next_batch(8, 64 << 10), 1);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(next_batch(100, 1), 100);
    }
}
