use super::rig::{ACK_WAIT, Rig, SECOND, config, seqs};
use crate::command::Action as Change;
use crate::config::Retention;
use crate::consumer::{Action, ConsumerConfig};

const NONE: [u64; 0] = [];

fn failing_once(settings: &str) -> ConsumerConfig {
    ConsumerConfig {
        max_deliver: 1,
        max_ack_pending: 1,
        ..config(settings)
    }
}

#[test]
fn the_next_message_of_a_key_waits_for_the_commit_of_the_ack() {
    let mut rig = Rig::new(config("order-by=2"));
    rig.publish(["o.1.new", "o.1.paid", "o.2.new", "o.1.sent"]);
    let first = rig.fetch(10);
    assert_eq!(seqs(&first), [1, 3]);
    assert_eq!(first[1].token.num_pending, 2);
    rig.commit();
    rig.answer(&first[0], "+ACK");
    assert_eq!(seqs(&rig.fetch(10)), NONE);
    rig.commit();
    assert_eq!(seqs(&rig.fetch(10)), [2]);
    assert_eq!(rig.delivery().state().ack_floor().stream_seq, 1);
    assert_eq!(rig.info().active_keys, 2);
}

#[test]
fn a_no_wait_pull_gets_the_message_that_a_commit_frees() {
    let mut rig = Rig::new(config("order-by=subject"));
    rig.publish(["a", "a"]);
    let first = rig.fetch(1);
    let request = r#"{"batch":1,"no_wait":true}"#;
    assert!(matches!(rig.pull(request)[..], [Action::Status { .. }]));
    rig.answer(&first[0], "+ACK");
    assert_eq!(rig.pull(request), []);
    rig.commit();
    assert!(matches!(rig.run()[..], [Action::Deliver { .. }]));
}

#[test]
fn an_ack_for_a_delivery_that_a_failover_lost_is_not_confirmed() {
    let mut rig = Rig::new(config("order-by=subject"));
    rig.publish(["a", "a", "b"]);
    let first = rig.fetch(10);
    rig.finish(&first);
    let lost = rig.fetch(10);
    rig.fail_over();
    assert!(!rig.answer(&lost[0], "+ACK"));
    rig.commit();
    assert_eq!(seqs(&rig.fetch(10)), [2]);
}

#[test]
fn a_key_that_keeps_failing_does_not_starve_a_single_worker() {
    let mut rig = Rig::new(config("order-by=subject"));
    rig.publish(["bad", "bad", "a", "b"]);
    let mut got = Vec::new();
    for _ in 0..6 {
        let message = rig.fetch(1).remove(0);
        rig.answer(&message, if message.seq == 1 { "-NAK" } else { "+ACK" });
        got.push(message.seq);
    }
    assert_eq!(got, [1, 1, 3, 1, 4, 1]);
}

#[test]
fn a_blocked_key_takes_no_slot_and_is_released_by_command() {
    let mut rig = Rig::with_retention(failing_once("order-by=2"), Retention::WorkQueue);
    rig.publish(["o.1.new", "o.1.paid", "o.2.new"]);
    rig.fetch(10);
    rig.now_ns += ACK_WAIT;
    let other = rig.fetch(10);
    assert_eq!(seqs(&other), [3]);
    rig.finish(&other);
    rig.now_ns += 5 * ACK_WAIT;
    rig.fail_over();
    rig.commit();
    assert_eq!(seqs(&rig.fetch(10)), NONE);
    let info = rig.info();
    assert_eq!((info.active_keys, info.blocked_keys), (0, 1));
    let blocked = &info.oldest_blocked[0];
    assert_eq!((&*blocked.key, &*blocked.subject), ("1", "o.1.new"));
    assert_eq!(blocked.age_ns / SECOND, 150);

    assert_eq!(rig.release(Some("2"), false), None);
    assert_eq!(rig.release(Some("1"), true), Some(1));
    rig.fail_over();
    let again = rig.fetch(10);
    assert_eq!((seqs(&again), again[0].token.deliveries), (vec![1], 2));
    rig.answer(&again[0], "-NAK");
    assert_eq!(rig.release(None, false), Some(1));
    assert_eq!(seqs(&rig.fetch(10)), [2]);
    assert!(rig.machine.store().contains(1));
}

#[test]
fn an_update_to_continue_or_to_dead_letters_unblocks() {
    for setting in ["on-max-deliver=continue", "dead-letter-stream=D"] {
        let mut rig = Rig::new(failing_once("order-by=subject"));
        rig.publish(["a", "a"]);
        let first = rig.fetch(1);
        rig.answer(&first[0], "-NAK");
        rig.update(failing_once(&format!("order-by=subject; {setting}")));
        rig.run();
        rig.commit();
        if rig.replicated().state.is_dead(1) {
            assert_eq!(seqs(&rig.fetch(1)), NONE);
            rig.with(|delivery, _| delivery.dead_letter_stored(1));
            assert_eq!(seqs(&rig.fetch(1)), NONE);
            rig.commit();
        }
        assert_eq!(seqs(&rig.fetch(1)), [2], "{setting}");
    }
}

#[test]
fn removing_a_blocking_message_frees_its_key() {
    let mut rig = Rig::new(failing_once("order-by=subject"));
    rig.publish(["b", "a", "a", "a"]);
    let other = rig.fetch(1);
    rig.finish(&other);
    let first = rig.fetch(1);
    rig.answer(&first[0], "-NAK");
    assert_eq!(seqs(&rig.fetch(1)), NONE);
    for seq in [2, 3] {
        let no_erase = true;
        rig.apply(Change::DeleteMsg { seq, no_erase });
    }
    rig.commit();
    assert_eq!(seqs(&rig.fetch(1)), [4]);
}

#[test]
fn a_server_that_ignores_the_lanes_of_a_backup_loses_nothing() {
    let mut rig = Rig::new(config("order-by=subject"));
    rig.publish(["a", "a", "b"]);
    let first = rig.fetch(10);
    rig.finish(&first);
    let mut backup = rig.backup();
    let mut file: serde_json::Value = serde_json::from_slice(&backup[1].payload).unwrap();
    let state = file["state"].as_object_mut().unwrap();
    assert!(state.remove("weir_scheduled").is_some());
    backup[1].payload = file.to_string().into();
    rig.restore(backup);
    rig.commit();
    assert_eq!(seqs(&rig.fetch(10)), [2, 3]);
}
