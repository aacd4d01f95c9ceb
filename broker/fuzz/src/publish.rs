//! Messages to a stream, whose headers say what is to happen with them. The input is what a client
//! sends, with a reply subject that ends in `$FI` for a fast batch; a `PING` lets time pass.

use bytes::Bytes;
use jetstream::command::{Action, BatchBounds};
use jetstream::{Command, Publish, StreamConfig, StreamMachine};
use messages::MemoryStore;
use wire::client::{Limits, Op, Parsed, parse};

const SECOND_NS: i64 = 1_000_000_000;
const START_NS: i64 = 1_800_000_000 * SECOND_NS;
const MESSAGES_MAX: i64 = 8;
const AGE_MAX_NS: i64 = 3600 * SECOND_NS;
const BATCHES: BatchBounds = BatchBounds {
    count: 4,
    idle_ns: 10 * SECOND_NS,
};

pub fn check(input: &[u8]) {
    let config = StreamConfig {
        name: "S".to_owned(),
        subjects: vec![">".to_owned()],
        max_msgs: MESSAGES_MAX,
        max_age_ns: AGE_MAX_NS,
        duplicate_window_ns: 120 * SECOND_NS,
        allow_msg_ttl: true,
        ..StreamConfig::default()
    };
    publish_to(
        StreamConfig {
            allow_msg_counter: true,
            ..config.clone()
        },
        input,
    );
    publish_to(
        StreamConfig {
            allow_msg_schedules: true,
            allow_rollup_hdrs: true,
            allow_batched: true,
            subject_delete_marker_ttl_ns: SECOND_NS,
            ..config
        },
        input,
    );
}

fn publish_to(config: StreamConfig, mut input: &[u8]) {
    let mut machine = StreamMachine::new(config, START_NS, Box::new(MemoryStore::new()));
    let (mut index, mut time_ns) = (0, START_NS);
    while let Ok(Parsed::Complete { op, consumed }) = parse(input, &Limits::default()) {
        input = &input[consumed..];
        let action = match op {
            Op::Pub(message) => publish(
                Publish {
                    subject: Bytes::copy_from_slice(&message.subject),
                    headers: Bytes::copy_from_slice(message.headers()),
                    payload: Bytes::copy_from_slice(message.payload()),
                },
                message.reply.as_deref().unwrap_or_default(),
            ),
            Op::Ping => {
                let next_ns = machine.next_expiry_ns();
                time_ns = next_ns.map_or(time_ns, |next_ns| next_ns.max(time_ns));
                Action::Tick
            }
            _ => continue,
        };
        index += 1;
        apply(&mut machine, index, time_ns, action);
    }
    // A checkpoint and what comes back from it.
    let state = machine.encode_state();
    let again = StreamMachine::decode_state(state.clone(), Box::new(MemoryStore::new()));
    assert_eq!(again.expect("readable").encode_state(), state);
}

fn publish(message: Publish, reply: &[u8]) -> Action {
    let messages = vec![message];
    match jetstream::fast::is_fast(reply) {
        true => Action::FastBatch {
            messages,
            replies: vec![Bytes::copy_from_slice(reply)],
            bounds: BATCHES,
        },
        false => Action::PublishBatch(messages),
    }
}

fn apply(machine: &mut StreamMachine, index: u64, time_ns: i64, action: Action) {
    let command = Command {
        time_ns,
        proposal: None,
        action,
    };
    assert_eq!(Command::decode(command.encode()).as_ref(), Ok(&command));
    let mut effects = Vec::new();
    let applied = machine.apply(index, &command, &mut effects);
    applied.expect("memory does not fail");
    assert!(machine.store().state().messages <= MESSAGES_MAX as u64);
}
