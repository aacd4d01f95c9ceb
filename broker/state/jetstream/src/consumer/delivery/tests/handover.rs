use super::harness::*;

use crate::consumer::delivery::{End, PullSnapshot};

fn resume(bench: &mut Bench, snapshot: &PullSnapshot, is_final: bool) -> Vec<String> {
    let snapshot = serde_json::from_value(serde_json::to_value(snapshot).unwrap()).unwrap();
    bench.change_leader();
    let mut out = Vec::new();
    bench
        .delivery
        .resume_pulls(bench.now_ns, snapshot, is_final, End::Interrupted, &mut out);
    lines(&out)
}

#[test]
fn a_resumed_pull_behaves_as_without_a_leader_change() {
    let play = |changes_leader: bool| {
        let mut bench = Bench::new(explicit(), 2);
        let pull =
            r#"{"batch":9,"max_bytes":900,"expires":9000000000,"idle_heartbeat":2000000000}"#;
        bench.pull(pull, "r");
        bench.pull("1", "other");
        bench.after(SECOND);
        bench.commit();
        if changes_leader {
            let snapshot = bench.delivery.snapshot_pulls(10);
            assert!(resume(&mut bench, &snapshot, true).is_empty());
        }
        let mut seen = vec![bench.after(SECOND)];
        (0..3).for_each(|_| bench.publish("a"));
        seen.extend((0..9).map(|_| bench.after(SECOND)));
        seen
    };
    assert_eq!(play(true), play(false));
}

#[test]
fn committed_deliveries_count_against_a_lone_pull_without_a_new_snapshot() {
    let mut bench = Bench::new(explicit(), 0);
    bench.pull("3", "r");
    assert!(bench.delivery.take_pulls_changed());
    let snapshot = bench.delivery.snapshot_pulls(10);
    bench.publish("a");
    bench.after(MS);
    bench.commit();
    assert!(!bench.delivery.take_pulls_changed());
    assert!(resume(&mut bench, &snapshot, false).is_empty());
    (0..3).for_each(|_| bench.publish("a"));
    assert_eq!(bench.after(MS), ["r <- 1.2.2/2", "r <- 1.3.3/1"]);
}

#[test]
fn a_pull_with_an_unknown_remainder_expires_early() {
    for (pull, commits, bytes) in [
        ("3", false, 0),
        (r#"{"batch":3,"max_bytes":900}"#, true, 900),
    ] {
        let mut bench = Bench::new(explicit(), 0);
        bench.pull(pull, "r");
        let snapshot = bench.delivery.snapshot_pulls(10);
        bench.publish("a");
        bench.after(MS);
        if commits {
            bench.commit();
        }
        let status = format!("r: 408 Request Timeout; Pending-Messages: 3; Pending-Bytes: {bytes}");
        assert_eq!(resume(&mut bench, &snapshot, false), [status]);
        assert!(bench.after(MS).is_empty());
    }
}

#[test]
fn a_lost_pull_is_ended_unless_it_waits_here() {
    let ended =
        |count| format!("r: 408 Request Timeout; Pending-Messages: {count}; Pending-Bytes: 0");
    for (delivered, shares_reply, received, expected) in [
        (1, true, 0, vec![]),
        (3, false, 3, vec![]),
        (3, true, 3, vec![]),
        (3, true, 1, vec![ended(1), ended(4)]),
        (4, false, 0, vec![ended(4)]),
    ] {
        let (mut bench, mut out) = (Bench::new(explicit(), 0), Vec::new());
        bench.pull("4", "r");
        (0..delivered).for_each(|_| bench.publish("a"));
        bench.after(MS);
        let lost = wire::lost_pull::LostPull {
            shares_reply,
            received,
        };
        bench
            .delivery
            .end_lost_pull(lost, b"4", "r".into(), &mut out);
        assert_eq!(lines(&out), expected, "{delivered} delivered");
    }
}
