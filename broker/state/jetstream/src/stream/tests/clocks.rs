//! Steps of the clock. `Fixture::now_ns` is stream time, so it only ever moves by the time that has passed.

use super::*;
use crate::command::{Copied, CopiedMessage};
use crate::config::StreamSource;
use crate::timestamp::Timestamp;

const HOUR: i64 = 3600 * SECOND;
const YEAR: i64 = 365 * 24 * HOUR;
const START: i64 = 60 * YEAR;

fn stream(config: StreamConfig) -> Fixture {
    let mut stream = Fixture::new(StreamConfig {
        allow_msg_ttl: true,
        allow_msg_schedules: true,
        allow_rollup_hdrs: true,
        ..config
    });
    stream.pass(START - SECOND);
    stream
}

fn aging() -> StreamConfig {
    StreamConfig {
        max_age_ns: HOUR,
        ..config()
    }
}

impl Fixture {
    /// Also reloads the state, so that every test covers its encoding.
    fn pass(&mut self, ns: i64) {
        let mut store: Box<dyn MessageStore> = Box::new(MemoryStore::new());
        self.machine.swap_store(&mut store);
        self.machine = StreamMachine::decode_state(self.machine.encode_state(), store).unwrap();
        self.now_ns += ns;
        self.apply(Action::Tick);
    }

    fn set_clock(&mut self, offset_ns: i64) {
        let doubt_ns = 0;
        self.apply(Action::SetClock {
            offset_ns,
            doubt_ns,
        });
    }

    fn timestamp(&self, seq: u64) -> i64 {
        self.machine.store().time_of(seq).unwrap().unwrap()
    }

    fn seq_at(&self, time_ns: i64) -> u64 {
        let machine = &self.machine;
        machine
            .timeline()
            .seq_at_time(machine.store(), time_ns)
            .unwrap()
    }

    /// Schedules a message for the subject `name`.
    fn plan(&mut self, name: &str, pattern: &str) {
        let headers = [("Nats-Schedule", pattern), ("Nats-Schedule-Target", name)];
        self.publish(&format!("plan.{name}"), &headers, "x")
            .unwrap();
    }

    fn plan_at(&mut self, name: &str, time_ns: i64) {
        self.plan(name, &format!("@at {}", Timestamp(time_ns)));
    }

    fn fired(&self, name: &str) -> u64 {
        self.machine.store().subject_count(name.as_bytes())
    }
}

#[test]
fn messages_live_for_max_age_whatever_steps_the_clock_takes() {
    let mut stream = stream(aging());
    let offsets = [0, 14 * HOUR, -55 * YEAR, YEAR, 0, -HOUR / 2];
    for offset_ns in offsets {
        stream.set_clock(offset_ns);
        let seq = stream.put("a");
        assert_eq!(stream.timestamp(seq), stream.now_ns + offset_ns);
        stream.pass(SECOND);
    }
    for seq in 1..=6 {
        let due_ns = START + (seq - 1) * SECOND + HOUR;
        assert_eq!(stream.machine.next_expiry_ns(), Some(due_ns));
        stream.pass(due_ns - 1 - stream.now_ns);
        assert_eq!(stream.seqs().len() as i64, 7 - seq);
        stream.pass(1);
        assert_eq!(stream.seqs().len() as i64, 6 - seq);
    }
}

#[test]
fn times_to_live_markers_and_message_ids_ignore_steps() {
    for offset_ns in [YEAR, -YEAR] {
        let mut stream = stream(StreamConfig {
            subject_delete_marker_ttl_ns: 5 * SECOND,
            ..config()
        });
        let headers = [("Nats-TTL", "5s"), ("Nats-Msg-Id", "one")];
        stream.publish("a", &headers, "x").unwrap();
        stream.set_clock(offset_ns);
        stream.pass(5 * SECOND - 1);
        assert!(stream.publish("a", &headers, "x").unwrap().duplicate);
        assert_eq!(stream.seqs(), [1]);
        stream.pass(1);
        assert_eq!(stream.seqs(), [2]);
        assert_eq!(stream.timestamp(2), stream.now_ns + offset_ns);
        stream.pass(5 * SECOND);
        assert!(stream.seqs().is_empty());
    }
}

#[test]
fn look_ups_by_time_pass_over_timestamps_of_a_wrong_clock() {
    let mut stream = stream(config());
    for offset_ns in [0, YEAR, 0, -55 * YEAR, 0] {
        stream.set_clock(offset_ns);
        stream.put("a");
        stream.pass(10 * SECOND);
    }
    let found = [0, 5, 15, 35, 45].map(|seconds| stream.seq_at(START + seconds * SECOND));
    assert_eq!(found, [1, 2, 3, 5, 6]);
    assert_eq!(
        stream.seq_at(stream.timestamp(2)),
        2,
        "by its own timestamp"
    );
}

#[test]
fn schedules_ignore_a_step_that_is_taken_back() {
    let mut stream = stream(config());
    stream.plan_at("before", START + HOUR);
    stream.plan("every", "@every 1h");
    stream.set_clock(YEAR);
    stream.plan_at("during", START + HOUR);
    stream.plan_at("soon", START + 3 * SECOND);
    stream.plan("cron", "@hourly");
    stream.pass(3 * SECOND - 1);
    assert_eq!(stream.fired("soon"), 0);
    stream.pass(1);
    assert_eq!(stream.fired("soon"), 1);
    stream.set_clock(0);
    let fired = |stream: &Fixture| ["before", "every", "during", "cron"].map(|it| stream.fired(it));
    stream.pass(HOUR - 3 * SECOND - 1);
    assert_eq!(fired(&stream), [0; 4]);
    stream.pass(1);
    assert_eq!(fired(&stream), [1; 4]);
}

#[test]
fn schedules_follow_a_step_that_lasts() {
    let mut stream = stream(config());
    stream.plan_at("passed", START + HOUR);
    stream.plan("every", "@every 1h");
    stream.set_clock(14 * HOUR);
    stream.plan_at("soon", START + 14 * HOUR + 3 * SECOND);
    stream.plan("cron", "@hourly");
    stream.pass(3 * SECOND - 1);
    assert_eq!(stream.fired("soon"), 0);
    stream.pass(1);
    assert_eq!((stream.fired("soon"), stream.fired("passed")), (1, 0));
    assert_eq!(
        stream.machine.next_expiry_ns(),
        Some(START + CLOCK_PROBATION_NS)
    );
    stream.pass(CLOCK_PROBATION_NS - 3 * SECOND);
    assert_eq!(stream.fired("passed"), 1);
    stream.pass(HOUR - CLOCK_PROBATION_NS - 1);
    assert_eq!((stream.fired("every"), stream.fired("cron")), (0, 0));
    stream.pass(1);
    assert_eq!((stream.fired("every"), stream.fired("cron")), (1, 1));
}

#[test]
fn repeating_schedules_go_on_when_a_clock_that_was_ahead_is_corrected() {
    let mut stream = stream(config());
    stream.plan("every", "@every 1h");
    stream.plan("cron", "@hourly");
    stream.set_clock(-YEAR);
    stream.pass(HOUR - 1);
    assert_eq!((stream.fired("every"), stream.fired("cron")), (0, 0));
    stream.pass(1);
    assert_eq!((stream.fired("every"), stream.fired("cron")), (1, 1));
}

#[test]
fn a_mirror_loses_nothing_to_its_own_clock_or_to_disorder_in_its_origin() {
    let origin = StreamSource {
        name: "O".to_owned(),
        ..StreamSource::default()
    };
    let mut mirror = stream(StreamConfig {
        subjects: vec![],
        mirror: Some(origin.clone()),
        ..aging()
    });
    mirror.set_clock(YEAR);
    let times = [START - HOUR + SECOND, START, 0, 1, 2, START + YEAR, START];
    let messages = (1..).zip(times).map(|(seq, time_ns)| CopiedMessage {
        seq,
        time_ns,
        message: message("a", &[], "x"),
    });
    mirror.apply(Action::Copy(Copied {
        source: origin.key(),
        up_to: 7,
        messages: messages.collect(),
        ..Copied::default()
    }));
    mirror.pass(SECOND);
    mirror.set_clock(0);
    mirror.pass(HOUR - SECOND - 1);
    assert_eq!(mirror.seqs(), [2, 3, 4, 5, 6, 7]);
    mirror.pass(1);
    assert!(mirror.seqs().is_empty());
}

#[test]
fn more_steps_than_are_remembered_only_postpone_expiry() {
    const STEPS: i64 = 600;
    let mut stream = stream(aging());
    for step in 0..STEPS {
        stream.set_clock((step % 3 - 1) * YEAR);
        stream.put("a");
        stream.pass(SECOND);
    }
    stream.pass(HOUR - STEPS * SECOND - 1);
    for young in (1..=STEPS).rev() {
        assert!(stream.seqs().len() as i64 >= young);
        stream.pass(SECOND);
    }
    assert!(stream.seqs().is_empty());
}

#[test]
fn the_state_keeps_its_released_version_until_the_clock_is_set() {
    let mut stream = stream(aging());
    stream.put("a");
    assert_eq!(stream.machine.encode_state()[0], 6);
    stream.set_clock(HOUR);
    assert_eq!(stream.machine.encode_state()[0], 10);
}
