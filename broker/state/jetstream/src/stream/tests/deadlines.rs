//! A get returns the same before and after the command that removes the expired messages.

use proptest::prelude::*;

use super::*;
use crate::deadlines::Moment;
use crate::read::{DirectGet, ReadError, msg_get, parse_request};

const MAX_AGE: i64 = 10 * SECOND;
const TTLS: [Option<&str>; 5] = [None, Some("1s"), Some("4s"), Some("30s"), Some("never")];

fn expiring(max_age_ns: i64) -> Fixture {
    Fixture::new(StreamConfig {
        max_age_ns,
        allow_msg_ttl: true,
        ..config()
    })
}

/// Every kind of get, for a stream of `count` messages.
fn requests(count: usize) -> Vec<String> {
    let mut all = Vec::new();
    for subject in ["k.0", "k.1", "k.*"] {
        all.push(format!(r#"{{"last_by_subj":"{subject}"}}"#));
        for seq in 1..=count {
            all.push(format!(r#"{{"next_by_subj":"{subject}","seq":{seq}}}"#));
            all.push(format!(
                r#"{{"multi_last":["{subject}"],"up_to_seq":{seq}}}"#
            ));
        }
    }
    for seq in 1..=count {
        all.push(format!(r#"{{"seq":{seq}}}"#));
        all.push(format!(r#"{{"seq":{seq},"batch":3}}"#));
        all.push(format!(r#"{{"start_time":"1970-01-01T00:00:{seq:02}Z"}}"#));
    }
    all
}

/// The sequence that `STREAM.MSG.GET` returns, and the payloads that a direct get does.
fn served(stream: &Fixture, json: &str) -> (Option<u64>, Vec<Bytes>) {
    let stored = stream.machine.unexpired(|| Moment::at(stream.now_ns));
    let request = parse_request(json.as_bytes(), "").unwrap();
    let mut payloads = Vec::new();
    if let Ok(mut get) = DirectGet::start(&stored, "S", &request, 1 << 20).unwrap() {
        while let Some(reply) = get.next(&stored).unwrap() {
            payloads.push(reply.payload);
        }
    }
    (msg_get(&stored, &request).ok().map(|it| it.seq), payloads)
}

proptest! {
    #[test]
    fn the_removal_of_expired_messages_changes_no_get(
        has_max_age in any::<bool>(),
        writes in prop::collection::vec((0..3u8, 0..TTLS.len(), 0..3i64), 1..12),
        wait_seconds in 0..35i64,
    ) {
        let mut stream = expiring(MAX_AGE * i64::from(has_max_age));
        for (number, (key, ttl, pause_seconds)) in writes.iter().enumerate() {
            stream.now_ns += pause_seconds * SECOND;
            let headers = Vec::from_iter(TTLS[*ttl].map(|ttl| ("Nats-TTL", ttl)));
            stream.publish(&format!("k.{key}"), &headers, &number.to_string()).unwrap();
        }
        stream.now_ns += wait_seconds * SECOND;
        let requests = requests(writes.len());
        let before = Vec::from_iter(requests.iter().map(|json| served(&stream, json)));
        stream.apply(Action::Tick);
        for (json, before) in requests.iter().zip(before) {
            prop_assert_eq!(before, served(&stream, json), "{}", json);
        }
        let is_served = |seq: &u64| served(&stream, &format!(r#"{{"seq":{seq}}}"#)).0.is_some();
        let seqs = Vec::from_iter((1..=writes.len() as u64).filter(is_served));
        prop_assert_eq!(seqs, stream.seqs());
    }
}

#[test]
fn a_stream_without_deadlines_reads_no_clock() {
    let mut stream = expiring(0);
    stream.publish("a", &[("Nats-TTL", "never")], "x").unwrap();
    assert!(stream.machine.deadlines(|| unreachable!()).is_none());
}

#[test]
fn a_downtime_withholds_and_then_expires_only_what_was_stored_before_it() {
    let mut stream = expiring(MAX_AGE);
    for _ in 0..2 {
        stream.put("aged");
        stream.publish("ttl", &[("Nats-TTL", "4s")], "x").unwrap();
        stream
            .publish("kept", &[("Nats-TTL", "never")], "x")
            .unwrap();
    }
    let downtime = Downtime {
        before_seq: 4,
        length_ns: MAX_AGE,
    };
    let stored = stream.machine.unexpired(|| Moment {
        now_ns: stream.now_ns,
        unconfirmed: Some(downtime),
    });
    for seq in 1..=6 {
        let request = parse_request(format!(r#"{{"seq":{seq}}}"#).as_bytes(), "").unwrap();
        match msg_get(&stored, &request) {
            Ok(_) => assert!(seq > 2),
            Err(ReadError::Store(messages::Error::Withheld { .. })) => assert!(seq <= 2),
            Err(error) => panic!("{error}"),
        }
    }
    stream.answer(Action::CountDowntime(downtime)).unwrap();
    let expected = [
        (0, vec![3, 4, 5, 6]),
        (4, vec![3, 4, 6]),
        (5, vec![3, 4, 6]),
        (1, vec![3, 6]),
    ];
    for (wait_seconds, seqs) in expected {
        stream.now_ns += wait_seconds * SECOND;
        stream.apply(Action::Tick);
        assert_eq!(stream.seqs(), seqs);
    }
}
