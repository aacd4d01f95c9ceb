use super::*;
use crate::command::BatchBounds;
use crate::stream::{BatchReply, StoredBatch};

const IDLE_NS: i64 = 10 * SECOND;

pub(super) fn batched() -> Fixture {
    Fixture::new(StreamConfig {
        allow_batched: true,
        ..config()
    })
}

/// What the publisher hears, in short.
fn words(reply: BatchReply) -> String {
    let end = |batch: Option<Box<StoredBatch>>| {
        batch.map_or(String::new(), |b| format!(" of {}", b.count))
    };
    match reply {
        BatchReply::Ack { seq, msgs } => format!("ack {seq} every {msgs}"),
        BatchReply::Gap { last_seq, seq } => format!("gap {last_seq} to {seq}"),
        BatchReply::Err { seq, error } => format!("{} at {seq}", error.err_code),
        BatchReply::End(Ok(ack)) if ack.duplicate => {
            format!("copy of {}{}", ack.seq, end(ack.batch))
        }
        BatchReply::End(Ok(ack)) => format!("stored {}{}", ack.seq, end(ack.batch)),
        BatchReply::End(Err(error)) => format!("refused {}", error.err_code),
    }
}

impl Fixture {
    /// Sends a message whose reply subject ends with these words: id, pace, gaps, sequence and operation.
    pub(super) fn fast(&mut self, place: &str, headers: &[(&str, &str)]) -> Vec<String> {
        self.bounded(place, headers, 3)
    }

    fn bounded(&mut self, place: &str, headers: &[(&str, &str)], count: u64) -> Vec<String> {
        let effects = self.apply(Action::FastBatch {
            messages: vec![message("a", headers, "x")],
            replies: vec![format!("p.{place}.$FI").into()],
            bounds: BatchBounds {
                count,
                idle_ns: IDLE_NS,
            },
        });
        let told = effects.into_iter().filter_map(|effect| match effect {
            Effect::BatchTold { position: 0, reply } => Some(words(reply)),
            _ => None,
        });
        told.collect()
    }
}

#[test]
fn a_batch_is_stored_as_it_comes_and_confirmed_at_its_end() {
    let mut stream = batched();
    assert_eq!(stream.fast("b.100.fail.1.0", &[]), ["ack 0 every 100"]);
    assert!(stream.fast("b.100.fail.2.1", &[]).is_empty());
    assert_eq!(stream.seqs(), [1, 2]);
    assert_eq!(stream.fast("b.100.fail.3.2", &[]), ["stored 3 of 3"]);
    assert_eq!(stream.fast("b.100.fail.4.1", &[]), ["refused 10208"]);
    assert_eq!(stream.fast("c.100.fail.1.2", &[]), ["stored 4 of 1"]);
    stream.fast("d.100.fail.1.0", &[]);
    assert_eq!(stream.fast("d.100.fail.2.3", &[]), ["stored 5 of 1"]);
    assert_eq!(stream.seqs(), [1, 2, 3, 4, 5]);
}

#[test]
fn ordinary_messages_beside_a_batch_are_answered_as_ever() {
    let mut stream = batched();
    let effects = stream.apply(Action::FastBatch {
        messages: vec![message("a", &[], "x"), message("a", &[], "y")],
        replies: vec![Bytes::new(), Bytes::from_static(b"p.b.9.fail.1.2.$FI")],
        bounds: BatchBounds::default(),
    });
    let told: Vec<_> = effects
        .iter()
        .filter(|effect| matches!(effect, Effect::BatchTold { .. }))
        .collect();
    let refused = BatchReply::End(Err(ApiError::BATCH_PUBLISH_TOO_MANY_INFLIGHT));
    assert_eq!(
        told,
        [&Effect::BatchTold {
            position: 1,
            reply: refused
        }]
    );
    let ack = PubAck {
        seq: 1,
        ..PubAck::default()
    };
    assert_eq!(
        effects[0],
        Effect::Published {
            position: 0,
            outcome: Ok(ack)
        }
    );
}

#[test]
fn publishers_share_the_pace_and_never_get_more_than_they_allow() {
    let mut stream = batched();
    assert_eq!(stream.fast("a.3.fail.1.0", &[]), ["ack 0 every 3"]);
    stream.fast("a.3.fail.2.1", &[]);
    assert_eq!(stream.fast("a.3.fail.3.1", &[]), ["ack 3 every 3"]);
    // Who comes second begins slowly, and gets faster.
    assert_eq!(
        stream.fast("b.900.fail.1.0", &[]),
        ["ack 0 every 1", "ack 1 every 2"]
    );
    let mut paces = Vec::new();
    for number in 2..600 {
        paces.extend(stream.fast(&format!("b.900.fail.{number}.1"), &[]));
    }
    let expected = [
        "ack 3 every 4",
        "ack 7 every 8",
        "ack 15 every 16",
        "ack 31 every 32",
        "ack 63 every 64",
        "ack 127 every 128",
        "ack 255 every 250",
        "ack 505 every 250",
    ];
    assert_eq!(paces, expected);
}

#[test]
fn a_gap_ends_a_batch_or_is_reported() {
    let mut stream = batched();
    stream.fast("a.9.fail.1.0", &[]);
    assert_eq!(
        stream.fast("a.9.fail.3.1", &[]),
        ["gap 2 to 3", "stored 1 of 1"]
    );
    stream.fast("b.9.ok.1.0", &[]);
    assert_eq!(stream.fast("b.9.ok.3.1", &[]), ["gap 2 to 3"]);
    assert_eq!(
        stream.fast("b.9.ok.5.4", &[]),
        ["gap 4 to 6", "ack 0 every 9"]
    );
    // What comes late may have been stored before.
    assert_eq!(
        stream.fast("b.9.ok.4.1", &[]),
        ["gap 6 to 4", "stored 3 of 5"]
    );
    assert_eq!(stream.seqs(), [1, 2, 3]);
}

#[test]
fn a_message_that_is_refused_ends_a_batch_unless_gaps_are_taken() {
    let wrong = [("Nats-Expected-Last-Sequence", "9")];
    let mut stream = batched();
    assert_eq!(
        stream.fast("a.9.fail.1.0", &wrong),
        ["ack 0 every 9", "refused 10071"]
    );
    stream.fast("a.9.fail.1.0", &[]);
    assert_eq!(
        stream.fast("a.9.fail.2.1", &wrong),
        ["10071 at 2", "stored 1 of 1"]
    );
    stream.fast("b.9.ok.1.0", &[]);
    assert_eq!(stream.fast("b.9.ok.2.1", &wrong), ["10071 at 2"]);
    assert_eq!(
        stream.fast("b.9.ok.3.2", &wrong),
        ["10071 at 3", "stored 2 of 2"]
    );
    let newer = [("Nats-Required-Api-Level", "99")];
    assert_eq!(stream.fast("c.9.fail.1.0", &newer), ["refused 10185"]);
}

#[test]
fn refused_messages_do_not_hold_up_a_publisher_that_takes_gaps() {
    let wrong = [("Nats-Expected-Last-Sequence", "99")];
    let mut stream = batched();
    stream.fast("a.2.ok.1.0", &[]);
    for number in 2..7 {
        stream.fast(&format!("a.2.ok.{number}.1"), &wrong);
    }
    assert_eq!(stream.fast("a.2.ok.6.4", &[]), ["ack 6 every 2"]);
}

#[test]
fn duplicates_count_as_stored() {
    let one = [("Nats-Msg-Id", "one")];
    let mut stream = batched();
    stream.fast("a.2.fail.1.0", &one);
    assert_eq!(stream.fast("a.2.fail.2.1", &one), ["ack 2 every 2"]);
    assert_eq!(stream.fast("a.2.fail.3.2", &one), ["stored 1 of 3"]);
    assert_eq!(stream.fast("b.2.fail.1.2", &one), ["copy of 1 of 1"]);
    assert_eq!(stream.seqs(), [1]);
}

#[test]
fn batches_are_bounded_in_number_and_idle_time() {
    let mut stream = batched();
    for id in ["a", "b", "c"] {
        stream.fast(&format!("{id}.9.fail.1.0"), &[]);
    }
    assert_eq!(stream.fast("d.9.fail.1.0", &[]), ["refused 10211"]);
    assert_eq!(stream.bounded("d.9.fail.1.0", &[], 4)[0], "ack 0 every 1");
    stream.now_ns += IDLE_NS - 1;
    assert_eq!(stream.fast("a.9.fail.1.4", &[]), ["ack 0 every 9"]);
    assert_eq!(stream.machine.next_expiry_ns(), Some(stream.now_ns + 1));
    stream.now_ns += 1;
    stream.apply(Action::Tick);
    assert_eq!(stream.machine.open_batch_count(), 1);
    assert_eq!(
        stream.machine.next_expiry_ns(),
        Some(stream.now_ns - 1 + IDLE_NS)
    );
    assert_eq!(stream.fast("b.9.fail.2.1", &[]), ["refused 10208"]);
}

#[test]
fn a_stream_says_where_it_takes_no_batches() {
    let mut stream = Fixture::new(config());
    assert_eq!(stream.fast("a.9.fail.1.0", &[]), ["refused 10205"]);
    let mut stream = batched();
    assert_eq!(stream.fast("a.9.some.1.0", &[]), ["refused 10206"]);
    let long = format!("{}.9.fail.1.0", "i".repeat(65));
    assert_eq!(stream.fast(&long, &[]), ["refused 10207"]);
    stream.fast("a.9.fail.1.0", &[]);
    stream
        .answer(Action::UpdateConfig(Box::new(config())))
        .unwrap();
    assert_eq!(stream.machine.open_batch_count(), 0);
}

#[test]
fn the_next_leader_knows_whom_to_greet() {
    let mut stream = batched();
    stream.fast("a.2.fail.1.0", &[]);
    for number in 2..6 {
        stream.fast(&format!("a.2.fail.{number}.1"), &[]);
    }
    let state = stream.machine.encode_state();
    let next = StreamMachine::decode_state(state, Box::new(MemoryStore::new())).unwrap();
    let greetings: Vec<_> = next
        .open_batches()
        .map(|(reply, word)| (reply.to_vec(), words(word)))
        .collect();
    assert_eq!(
        greetings,
        [(b"p.a.2.fail.5.1.$FI".to_vec(), "ack 5 every 2".to_owned())]
    );
}
