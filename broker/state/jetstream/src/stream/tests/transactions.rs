use std::sync::Arc;

use messages::{ReadLimits, StoredMessage};
use proptest::prelude::*;

use super::*;
use crate::command::{Restore, Transaction, Write};

/// A session store's configuration, with limits that would refuse every publish.
fn strict() -> StreamConfig {
    StreamConfig {
        subjects: vec![wire::mqtt::STATE.to_owned()],
        max_msg_size: 1,
        deny_purge: true,
        deny_delete: true,
        ..config()
    }
}

fn put(subject: &str, replaces: bool, ttl_seconds: Option<u32>) -> Write {
    Write::Put {
        subject: Bytes::copy_from_slice(subject.as_bytes()),
        payload: vec![7; 100].into(),
        replaces,
        ttl_seconds,
    }
}

fn after(after_seq: u64, writes: Vec<Write>) -> Transaction {
    Transaction {
        after_seq,
        writer_bytes: 5,
        writes,
    }
}

fn transact(stream: &mut Fixture, after_seq: u64, writes: Vec<Write>) -> Result<Answer, ApiError> {
    stream.answer(Action::Transact(Arc::new(after(after_seq, writes))))
}

fn stored(stream: &Fixture) -> Vec<StoredMessage> {
    let limits = ReadLimits {
        messages_max: usize::MAX,
        bytes_max: usize::MAX,
    };
    stream.machine.store().read_batch(0, limits).unwrap()
}

/// Rebuilds the machine from its encoded state, as after a checkpoint.
fn reopen(stream: &mut Fixture) {
    let state = stream.machine.encode_state();
    let mut store: Box<dyn MessageStore> = Box::new(MemoryStore::new());
    stream.machine.swap_store(&mut store);
    stream.machine = StreamMachine::decode_state(state, store).unwrap();
}

#[test]
fn writes_apply_in_order_whatever_the_configuration_says() {
    let mut stream = Fixture::new(strict());
    let writes = vec![
        put("a", false, None),
        put("b", false, None),
        put("b", false, None),
        put("c", false, None),
        put("a", true, None),
        Write::Clear {
            subject: "b".into(),
            before_seq: 3,
        },
        Write::Remove(4..5),
        Write::Remove(0..0),
        put("c", false, None),
    ];
    let outcome = transact(&mut stream, 0, writes);
    assert_eq!(outcome, Ok(Answer::Published { seq: 6 }));
    assert_eq!(stream.seqs(), [3, 5, 6]);
    reopen(&mut stream);
    assert_eq!(stream.machine.writer_bytes(), 5);
}

#[test]
fn a_refused_transaction_changes_nothing() {
    let mut stream = Fixture::new(strict());
    transact(&mut stream, 0, vec![put("a", false, None)]).unwrap();
    let replacing = || vec![Write::Remove(1..2), put("a", true, None)];
    let too_long = [replacing(), vec![put(&"a".repeat(1 << 16), false, None)]].concat();
    for (after_seq, writes) in [(0, replacing()), (2, replacing()), (1, too_long)] {
        transact(&mut stream, after_seq, writes).unwrap_err();
    }
    stream.answer(Action::Restore(Restore::Freeze)).unwrap();
    transact(&mut stream, 1, replacing()).unwrap_err();
    assert_eq!(stream.seqs(), [1]);
}

#[test]
fn a_ttl_applies_also_after_a_restore() {
    let mut stream = Fixture::new(strict());
    let writes = vec![
        put("$MQTT.m.a", false, Some(10)),
        put("$MQTT.m.a", false, None),
    ];
    transact(&mut stream, 0, writes).unwrap();

    let mut restored = Fixture::new(strict());
    restored.machine = restored.machine.awaiting_restore();
    let copies = stream.machine.messages_after(0, usize::MAX).unwrap();
    for part in [
        Restore::Begin { first_seq: 1 },
        Restore::Messages(copies),
        Restore::End { last_seq: 2 },
    ] {
        restored.answer(Action::Restore(part)).unwrap();
    }
    for mut stream in [stream, restored] {
        for (seconds, seqs) in [(9, vec![1, 2]), (1, vec![2])] {
            stream.now_ns += seconds * SECOND;
            stream.apply(Action::Tick);
            assert_eq!(stream.seqs(), seqs);
        }
    }
}

#[test]
fn the_parts_of_a_failed_writer_never_apply() {
    let mut stream = Fixture::new(strict());
    let parts = |subject| after(0, vec![put(subject, false, None); 5]).into_actions(256);
    let abandoned = parts("old");
    stream.answer(abandoned[0].clone()).unwrap();
    stream.answer(abandoned[2].clone()).unwrap_err();
    stream.answer(abandoned[0].clone()).unwrap();
    for part in parts("new") {
        assert!(stream.seqs().is_empty());
        stream.answer(part).unwrap();
    }
    stream.answer(abandoned[1].clone()).unwrap_err();
    assert_eq!(stream.machine.store().subject_count(b"new"), 5);
    assert_eq!(stream.seqs().len(), 5);
}

fn write() -> impl Strategy<Value = Write> {
    let ttl = prop::option::of(1..=u32::MAX);
    prop_oneof![
        3 => ("[abc]", any::<bool>(), ttl).prop_map(|(subject, replaces, ttl)| put(&subject, replaces, ttl)),
        1 => ("[abc]", 0..20u64).prop_map(|(subject, before_seq)| Write::Clear { subject: subject.into(), before_seq }),
        1 => (0..20u64, 0..3u64).prop_map(|(seq, count)| Write::Remove(seq..seq + count)),
    ]
}

proptest! {
    #[test]
    fn a_transaction_has_one_result_in_commands_of_any_size(
        writes in prop::collection::vec(write(), 0..20),
        command_bytes in 200..3000usize,
    ) {
        let mut whole = Fixture::new(strict());
        transact(&mut whole, 0, writes.clone()).unwrap();
        let mut split = Fixture::new(strict());
        for action in after(0, writes).into_actions(command_bytes) {
            prop_assert_eq!(split.machine.store().last_seq(), 0);
            let command = Command { time_ns: 0, proposal: None, action };
            let encoded = command.encode();
            prop_assert!(encoded.len() <= command_bytes);
            split.answer(Command::decode(encoded).unwrap().action).unwrap();
            reopen(&mut split);
        }
        prop_assert_eq!(stored(&split), stored(&whole));
        prop_assert_eq!(split.machine.next_expiry_ns(), whole.machine.next_expiry_ns());
    }
}
