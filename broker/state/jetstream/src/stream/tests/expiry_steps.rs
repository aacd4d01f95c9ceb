use super::*;

const STEP_MESSAGES: u64 = 10;

fn aging(max_age_ns: i64) -> StreamConfig {
    StreamConfig {
        max_age_ns,
        duplicate_window_ns: SECOND,
        ..config()
    }
}

/// A hundred subjects, whose messages are 100 s to 1 s old.
fn filled(config: StreamConfig) -> Fixture {
    let mut stream = Fixture::new(config);
    for number in 0..100 {
        stream.put(&format!("k.{number}"));
        stream.now_ns += SECOND;
    }
    stream
}

#[test]
fn a_tick_at_each_backlog_expires_few_messages() {
    let mut stream = filled(aging(1000 * SECOND));
    while let Some(due_ns) = stream.machine.age_backlog_ns(STEP_MESSAGES) {
        let before = stream.seqs().len();
        stream.now_ns = due_ns;
        stream.apply(Action::Tick);
        assert_eq!((before - stream.seqs().len()) as u64, STEP_MESSAGES + 1);
    }
    assert!(stream.seqs().len() as u64 <= STEP_MESSAGES);
}
