use bytes::Bytes;
use messages::StoredMessage;

use super::harness::*;
use crate::consumer::config::ConsumerConfig;
use crate::consumer::detached::{LetterId, MAX_REDRIVEN, Reason};
use crate::consumer::{Fact, Progress, State};
use crate::error::ApiError;
use crate::keys::{RETRY_MAX, RETRY_MIN};

/// Redrives the dead letter `letter`, whose original was at `seq`.
fn redrive(bench: &mut Bench, letter: u64, seq: u64) -> Result<(), ApiError> {
    let id = LetterId {
        seq: letter,
        time_ns: 0,
    };
    let message = StoredMessage {
        seq,
        time_ns: 0,
        subject: Bytes::from_static(b"a"),
        headers: Bytes::new(),
        payload: Bytes::from_static(b"again"),
    };
    bench.delivery.redrive(id, message)
}

/// Commits through the binary form of the facts, and continues on a leader that has decoded the state.
fn fail_over(bench: &mut Bench) {
    while let Some(progress) = bench.delivery.take_progress() {
        let progress = Progress::decode(progress.encode()).unwrap();
        let policy = bench.config.ack_policy;
        let applied = bench.replicated.apply(&progress, policy, &mut bench.done);
        applied.unwrap();
    }
    assert_eq!(&bench.replicated, bench.delivery.state());
    let decoded = State::decode(bench.replicated.encode()).unwrap();
    assert_eq!(decoded, bench.replicated);
    bench.change_leader();
}

#[test]
fn a_redriven_message_is_finished_once_wherever_the_leader_changes() {
    for failovers in 0..16 {
        let step = |bench: &mut Bench, number: u32| {
            if (failovers >> number) & 1 == 1 {
                fail_over(bench);
            }
            redrive(bench, 1, 7).unwrap();
        };
        let mut bench = Bench::new(explicit(), 0);
        redrive(&mut bench, 1, 7).unwrap();
        step(&mut bench, 0);
        assert_eq!(bench.num_pending(), 1);
        assert_eq!(bench.pull("1", "r"), ["r <- 1.7.1/0"]);
        step(&mut bench, 1);
        assert_eq!(bench.ack("1.7.1", "-NAK", ""), ["nak 1.7.1"]);
        step(&mut bench, 2);
        assert_eq!(bench.pull("1", "r"), ["r <- 2.7.2/0"]);
        assert_eq!(bench.ack("2.7.2", "+ACK", "c"), ["confirm c"]);
        step(&mut bench, 3);
        assert!(bench.pull("1", "r").is_empty());
        bench.commit();
        assert!(bench.done.is_empty(), "the stream's messages are untouched");
    }
}

#[test]
fn a_redriven_message_takes_a_slot_and_leaves_the_ack_floor_moving() {
    let config = ConsumerConfig {
        max_ack_pending: 2,
        ..explicit()
    };
    let mut bench = Bench::new(config, 3);
    redrive(&mut bench, 1, 9).unwrap();
    assert_eq!(bench.pull("3", "r"), ["r <- 1.9.1/3", "r <- 1.1.2/2"]);
    assert_eq!(bench.ack("1.9.1", "+ACK", ""), ["r <- 1.2.3/1"]);
    bench.ack("1.1.2", "+ACK", "");
    bench.commit();
    assert_eq!(bench.replicated.ack_floor().stream_seq, 1);
}

#[test]
fn a_redriven_message_that_fails_again_is_a_dead_letter_until_it_is_stored() {
    let config = ConsumerConfig {
        max_deliver: 1,
        ..explicit()
    };
    let mut bench = Bench::new(config, 0);
    redrive(&mut bench, 1, 7).unwrap();
    assert!(bench.ack("1.7.5", "+TERM repeated", "").is_empty());
    assert_eq!(bench.pull("1", "r"), ["r <- 1.7.1/0"]);
    assert_eq!(bench.next_in(), Some(30 * SECOND));
    assert_eq!(bench.after(30 * SECOND), ["max deliveries 1.7"]);
    fail_over(&mut bench);
    let letter = bench.replicated.detached().unwrap().letters()[0].clone();
    assert_eq!((letter.reason, letter.deliveries), (Reason::MaxDeliver, 1));
    bench.delivery.detached_stored(letter.number, 0);
    bench.commit();
    assert!(!bench.replicated.detached().unwrap().has_messages());
}

#[test]
fn a_redriven_message_shares_its_key_with_no_other() {
    let config = ConsumerConfig {
        metadata: [("weir.dev/order-by".to_owned(), "subject".to_owned())].into(),
        ..explicit()
    };
    let commit = |bench: &mut Bench| {
        while let Some(progress) = bench.delivery.take_progress() {
            for fact in progress.facts() {
                if let Fact::Barrier { number } = *fact {
                    bench.delivery.barrier_committed(number);
                }
            }
        }
        bench.run()
    };
    let mut bench = Bench::new(config, 2);
    commit(&mut bench);
    assert_eq!(bench.pull("3", "r"), ["r <- 1.1.1/1"]);
    redrive(&mut bench, 1, 9).unwrap();
    assert!(commit(&mut bench).is_empty());
    assert!(bench.ack("1.1.1", "+ACK", "").is_empty());
    assert_eq!(commit(&mut bench), ["r <- 1.9.2/1"]);
    assert!(commit(&mut bench).is_empty());
    assert!(bench.ack("1.9.2", "+ACK", "").is_empty());
    assert_eq!(commit(&mut bench), ["r <- 1.2.3/0"]);
}

#[test]
fn a_full_consumer_refuses_a_redrive_until_it_has_finished_one() {
    let limit = MAX_REDRIVEN as u64;
    let mut bench = Bench::new(explicit(), 0);
    for seq in 1..=limit {
        redrive(&mut bench, seq, seq).unwrap();
    }
    let refused = redrive(&mut bench, limit + 1, limit + 1);
    assert_eq!(refused.unwrap_err().code, 503);
    bench.pull("1", "r");
    bench.ack("1.1.1", "+ACK", "");
    redrive(&mut bench, limit + 1, limit + 1).unwrap();
}

#[test]
fn a_plain_nak_of_a_redriven_message_waits_for_the_retry_delay() {
    let settings = [RETRY_MIN, RETRY_MAX].map(|key| (key.to_owned(), "4s".to_owned()));
    let config = ConsumerConfig {
        metadata: settings.into(),
        ..explicit()
    };
    let mut bench = Bench::new(config, 0);
    redrive(&mut bench, 1, 7).unwrap();
    bench.pull("1", "r");
    bench.ack("1.7.1", "-NAK", "");
    fail_over(&mut bench);
    assert!(bench.pull("1", "r").is_empty());
    assert!(bench.after(4 * SECOND - 1).is_empty());
    assert_eq!(bench.after(1), ["r <- 2.7.2/0"]);
}

#[test]
fn a_redriven_message_that_timed_out_twice_is_delivered_alone() {
    let request = r#"{"batch":3,"expires":1000000000}"#;
    let mut bench = Bench::new(explicit(), 0);
    for seq in 1..=3 {
        redrive(&mut bench, seq, seq).unwrap();
    }
    let sizes = [(); 3].map(|()| {
        let received = bench.fetch(request, "r");
        bench.after(30 * SECOND);
        received.len()
    });
    assert_eq!(sizes, [3, 3, 1]);
}
