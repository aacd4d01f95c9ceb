//! A source or mirror whose origin, in the same account, is recreated or restored after 7 messages were copied.

use serde_json::json;

use super::*;
use crate::timestamp::Timestamp;

const COPIED: u64 = 7;
/// When the new origin was created. Restored messages are older.
const CREATED_NS: i64 = 1_000;

fn request(copier: &mut Copier) -> (String, String) {
    let mut out = Vec::new();
    copier.run(copier.next_deadline(), 0, || "tok".to_owned(), &mut out);
    match out.pop() {
        Some(Send::Request {
            subject, payload, ..
        }) => (subject, String::from_utf8(payload.to_vec()).unwrap()),
        other => panic!("no request: {other:?}"),
    }
}

/// A new leader's copier that follows the new origin, which has `last_seq` messages.
fn following(last_seq: u64, ack_policy: &str) -> Copier {
    let mut setup = Setup::default();
    "O".clone_into(&mut setup.source.name);
    let position = Position {
        seq: COPIED,
        identity: "one".to_owned(),
    };
    let mut copier = Copier::new(setup, position).watching(true);
    request(&mut copier);
    let refusal = json!({"error": ApiError::consumer_stream_identity_mismatch("two")});
    copier.answer(0, b"", refusal.to_string().as_bytes());

    assert_eq!(request(&mut copier).0, "$JS.API.STREAM.INFO.O");
    let info = json!({
        "config": {"retention": "limits"},
        "created": Timestamp(CREATED_NS),
        "state": {"first_seq": 1, "first_ts": Timestamp(1), "last_seq": last_seq},
    });
    copier.answer(0, b"", info.to_string().as_bytes());

    let (_, body) = request(&mut copier);
    assert!(body.contains(r#""deliver_policy":"all""#), "{body}");
    let agreement =
        json!({"num_pending": last_seq, "config": {"ack_policy": ack_policy, "sourcing": true}});
    let headers = b"NATS/1.0\r\nNats-Stream-Identity: two\r\n\r\n";
    copier.answer(0, headers, agreement.to_string().as_bytes());
    copier
}

fn deliver(copier: &mut Copier, seq: u64, time_ns: i64, last_seq: u64) {
    let pending = last_seq - seq;
    let delivered = Delivered {
        subject: Bytes::from_static(b"o"),
        reply: format!("$JS.ACK.O.C.1.{seq}.{seq}.{time_ns}.{pending}").into(),
        ..Delivered::default()
    };
    copier.message(0, delivered);
}

/// The sequences that are copied from an origin whose first `restored` messages come from a backup.
fn copied(restored: u64, last_seq: u64) -> Vec<u64> {
    let mut copier = following(last_seq, "none");
    let (mut seqs, mut position) = (Vec::new(), 0);
    for seq in 1..=last_seq {
        let time_ns = if seq <= restored { 1 } else { CREATED_NS };
        deliver(&mut copier, seq, time_ns, last_seq);
        if let Some(stretch) = copier.take_stretch(usize::MAX) {
            // A new leader would continue here without skipping anything.
            assert!(stretch.up_to >= restored.min(COPIED), "{stretch:?}");
            assert_eq!((stretch.after, &*stretch.identity), (position, "two"));
            position = stretch.up_to;
            seqs.extend(stretch.messages.iter().map(|message| message.seq));
        }
    }
    assert_eq!(position, last_seq);
    seqs
}

#[test]
fn a_recreated_origin_is_copied_from_its_beginning() {
    assert_eq!(copied(0, 3), [1, 2, 3]);
}

#[test]
fn a_restored_origin_repeats_nothing_whenever_the_leader_changes() {
    assert_eq!(copied(4, 4), [0; 0]);
    assert_eq!(copied(4, 6), [5, 6]);
    assert_eq!(copied(7, 7), [0; 0]);
    assert_eq!(copied(9, 10), [8, 9, 10]);
}

#[test]
fn a_restored_work_queue_is_acknowledged_while_it_is_skipped() {
    let mut copier = following(9, "flow_control");
    deliver(&mut copier, 1, 1, 9);
    let flow_control = Delivered {
        reply: Bytes::from_static(b"$JS.FC.O.C.x"),
        headers: Bytes::from_static(b"NATS/1.0 100 FlowControl Request\r\n\r\n"),
        ..Delivered::default()
    };
    copier.message(0, flow_control);
    let mut out = Vec::new();
    copier.run(0, 0, String::new, &mut out);
    let answer = Send::FlowControl {
        subject: Bytes::from_static(b"$JS.FC.O.C.x"),
        headers: status::stored_through(1, 1),
    };
    assert_eq!(out, [answer]);
    assert!(!copier.has_stretch());
}

/// A mirror whose last message is from the time `COPIED`, and whose new origin has sent its messages from then on.
fn mirror_of(identity: &str, restored: u64, last_seq: u64) -> Copier {
    let mut setup = Setup {
        is_mirror: true,
        ..Setup::default()
    };
    "O".clone_into(&mut setup.source.name);
    let position = Position {
        seq: COPIED,
        identity: identity.to_owned(),
    };
    let mut copier = Copier::new(setup, position);
    if !identity.is_empty() {
        request(&mut copier);
        let refusal = json!({"error": ApiError::consumer_stream_identity_mismatch("two")});
        copier.answer(0, b"", refusal.to_string().as_bytes());
        request(&mut copier);
        let info = json!({
            "config": {"retention": "limits"},
            "created": Timestamp(CREATED_NS),
            "state": {"first_seq": 1, "first_ts": Timestamp(1), "last_seq": last_seq},
        });
        copier.answer(0, b"", info.to_string().as_bytes());
    }
    agree_by_time(&mut copier);
    for (number, seq) in (1..).zip((restored + 1).min(COPIED)..=last_seq) {
        let time_ns = if seq <= restored {
            seq as i64
        } else {
            CREATED_NS
        };
        let delivered = Delivered {
            reply: format!("$JS.ACK.O.C.1.{seq}.{number}.{time_ns}.0").into(),
            ..Delivered::default()
        };
        copier.message(0, delivered);
    }
    copier
}

fn agree_by_time(copier: &mut Copier) {
    copier.note_last_message(|| (Some(COPIED), COPIED as i64));
    let (_, body) = request(copier);
    assert!(body.contains("by_start_time"), "{body}");
    let headers = b"NATS/1.0\r\nNats-Stream-Identity: two\r\n\r\n";
    copier.answer(0, headers, br#"{"num_pending":1}"#);
}

#[test]
fn a_mirror_never_continues_on_another_history() {
    // A mirror that was itself restored knows no identity.
    for (identity, last_seq) in [("one", 7), ("one", 10), ("", 5), ("", 10)] {
        let mut copier = mirror_of(identity, 4, last_seq);
        assert_eq!(copier.error(), Some(&copier.diverged()));
        assert!(!copier.has_stretch());
        agree_by_time(&mut copier);
        assert_eq!(copier.error(), Some(&copier.diverged()));
    }
}

#[test]
fn a_mirror_follows_an_origin_that_was_restored_with_all_it_has() {
    for (identity, restored) in [("one", 7), ("one", 8), ("", 7)] {
        let mut copier = mirror_of(identity, restored, 9);
        assert_eq!(copier.error(), None);
        let (_, body) = request(&mut copier);
        assert!(body.contains(r#""opt_start_seq":8"#), "{body}");
    }
}
