//! A key has one worker at a time, for as long as that worker's ack wait lasts.

use super::rig::{ACK_WAIT, Received, Rig, config, seqs};
use crate::command::{Action as Change, Purge};
use crate::consumer::ConsumerConfig;

/// Two deliveries of the first of a key's two messages. The first delivery has timed out.
fn overtaken(config: ConsumerConfig) -> (Rig, Received, Received) {
    let mut rig = Rig::new(config);
    rig.publish(["a", "a"]);
    let late = rig.fetch(1).remove(0);
    rig.now_ns += ACK_WAIT;
    let current = rig.fetch(1).remove(0);
    (rig, late, current)
}

#[test]
fn a_late_nak_leaves_the_last_attempt_to_its_worker() {
    for settings in ["order-by=1", "order-by=1; dead-letter-stream=D"] {
        let (mut rig, late, current) = overtaken(ConsumerConfig {
            max_deliver: 2,
            ..config(settings)
        });
        assert!(rig.answer(&late, "-NAK"));
        rig.commit();
        assert!(!rig.replicated().state.is_parked(1), "{settings}");
        assert!(rig.fetch(1).is_empty());
        rig.finish(&[current]);
        assert_eq!(seqs(&rig.fetch(1)), [2]);
    }
}

#[test]
fn a_late_ack_settles_the_message_and_leaves_the_key_to_its_worker() {
    let (mut rig, late, current) = overtaken(config("order-by=1"));
    rig.finish(&[late]);
    assert_eq!(rig.replicated().state.ack_floor().stream_seq, 1);
    assert!(rig.fetch(1).is_empty());
    rig.answer(&current, "-NAK");
    rig.commit();
    assert_eq!(seqs(&rig.fetch(1)), [2]);
}

#[test]
fn a_removed_message_holds_its_key_through_a_failover_until_its_ack_wait_ends() {
    let purge = Purge {
        upto_seq: 2,
        ..Purge::default()
    };
    for removal in [
        Change::DeleteMsg {
            seq: 1,
            no_erase: true,
        },
        Change::Purge(purge),
    ] {
        let mut rig = Rig::new(config("order-by=1"));
        rig.publish(["a", "a", "b"]);
        let first = rig.fetch(1).remove(0);
        rig.apply(removal);
        rig.commit();
        rig.fail_over();
        rig.commit();
        let other = rig.fetch(10);
        assert_eq!(seqs(&other), [3]);
        rig.finish(&other);
        rig.now_ns += ACK_WAIT / 2;
        rig.answer(&first, "+WPI");
        for (wait_ns, expected) in [(ACK_WAIT - 1, vec![]), (1, vec![2])] {
            rig.now_ns += wait_ns;
            rig.run();
            rig.commit();
            assert_eq!(seqs(&rig.fetch(10)), expected);
        }
    }
}

#[test]
fn a_lease_takes_no_slot_and_outlasts_a_failover_during_a_long_backoff() {
    let mut rig = Rig::new(ConsumerConfig {
        backoff_ns: vec![ACK_WAIT, 100 * ACK_WAIT],
        max_ack_pending: 1,
        ..config("order-by=1")
    });
    rig.publish(["a", "a", "b"]);
    for expected in [[1], [1]] {
        assert_eq!(seqs(&rig.fetch(1)), expected);
        rig.now_ns += ACK_WAIT;
    }
    rig.run();
    rig.commit();
    rig.fail_over();
    rig.commit();
    rig.apply(Change::DeleteMsg {
        seq: 1,
        no_erase: true,
    });
    rig.commit();
    let other = rig.fetch(10);
    assert_eq!(seqs(&other), [3]);
    rig.finish(&other);
    assert!(rig.fetch(10).is_empty());
    assert_eq!(rig.info().active_keys, 1);
}

#[test]
fn new_messages_wait_visibly_while_leases_take_their_whole_memory() {
    // A lease counts 128 bytes and its key, and 16 MiB are allowed.
    const KEY_BYTES: usize = 4096 - 128;
    const LEASES_MAX: usize = 4096;
    let mut rig = Rig::new(ConsumerConfig {
        max_ack_pending: -1,
        ..config("order-by=1")
    });
    let mut take_and_purge = |keys: std::ops::Range<usize>| {
        rig.publish(keys.clone().map(|key| format!("{key:0>KEY_BYTES$}")));
        let received = rig.fetch(keys.len());
        assert_eq!(received.len(), keys.len());
        rig.commit();
        rig.apply(Change::Purge(Purge::default()));
        rig.commit();
        received
    };
    take_and_purge(0..LEASES_MAX / 2);
    let held = take_and_purge(LEASES_MAX / 2..LEASES_MAX);
    rig.publish(["other"]);
    assert!(rig.fetch(1).is_empty());
    assert!(format!("{:?}", rig.info().error).contains("await an answer"));
    rig.finish(&held);
    assert_eq!(rig.fetch(1).len(), 1);
}
