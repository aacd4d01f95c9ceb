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

/// Returns how many of the first hundred messages the update removed.
fn update(stream: &mut Fixture, config: StreamConfig) -> u64 {
    let count = |stream: &Fixture| stream.seqs().iter().filter(|seq| **seq <= 100).count();
    let before = count(stream);
    stream.apply(Action::UpdateConfig(Box::new(config)));
    (before - count(stream)) as u64
}

#[test]
fn lowering_max_age_in_steps_removes_the_same_messages_and_few_at_a_time() {
    for subject_delete_marker_ttl_ns in [0, 500 * SECOND] {
        for (from, to) in [(0, 5), (1000, 5), (1000, 50), (0, 95), (0, 500), (1000, 0)] {
            let config = |seconds: i64| StreamConfig {
                subject_delete_marker_ttl_ns,
                ..aging(seconds * SECOND)
            };
            let target = config(to);
            let mut whole = filled(config(from));
            update(&mut whole, target.clone());
            let mut stream = filled(config(from));
            while let Some(step) = stream
                .machine
                .age_step(&target, stream.now_ns, STEP_MESSAGES)
            {
                assert_eq!(update(&mut stream, step), STEP_MESSAGES);
            }
            assert!(update(&mut stream, target) <= STEP_MESSAGES);
            assert_eq!(stream.seqs(), whole.seqs(), "{from} s to {to} s");
        }
    }
}

#[test]
fn an_update_that_empties_the_stream_or_adds_markers_takes_no_steps() {
    let stream = filled(aging(0));
    let with_markers = StreamConfig {
        subject_delete_marker_ttl_ns: SECOND,
        ..aging(5 * SECOND)
    };
    for target in [aging(SECOND), with_markers] {
        assert!(
            stream
                .machine
                .age_step(&target, stream.now_ns, STEP_MESSAGES)
                .is_none()
        );
    }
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
