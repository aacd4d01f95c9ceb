use std::iter::repeat_n;

use super::rig::{ACK_WAIT, Rig, SECOND, config, seqs};
use crate::consumer::{AckPolicy, Action, ConsumerConfig};

const MILLISECOND: i64 = SECOND / 1000;

/// A rig whose buckets have had time to fill.
fn rested(settings: &str) -> Rig {
    let mut rig = Rig::new(config(settings));
    rig.now_ns += 10_000 * SECOND;
    rig
}

fn count(actions: &[Action]) -> usize {
    actions
        .iter()
        .filter(|it| matches!(it, Action::Deliver { .. }))
        .count()
}

#[test]
fn no_period_has_more_than_the_count_through_late_timers_updates_and_failovers() {
    for (settings, burst) in [
        ("max-deliveries=200/s", 1),
        ("max-deliveries=200/s; max-deliveries-burst=20", 20),
        ("fair-by=1; max-deliveries-per-tenant=200/s", 1),
    ] {
        let mut rig = rested(settings);
        rig.publish(repeat_n("a", 1000));
        let (start_ns, mut times) = (rig.now_ns, Vec::new());
        for step in 0.. {
            let received = rig.fetch(100);
            times.extend(repeat_n(rig.now_ns, received.len()));
            rig.finish(&received);
            if times.len() >= 900 {
                break;
            }
            match step % 101 {
                50 => rig.update(config(settings)),
                75 => rig.hand_over(),
                100 => rig.fail_over(),
                _ => {}
            }

            rig.now_ns += MILLISECOND * (1 + step % 2);
        }
        for window in times.windows(200 + burst) {
            assert!(window[window.len() - 1] - window[0] >= SECOND, "{settings}");
        }
        assert!(rig.now_ns - start_ns < 5 * SECOND, "{settings} is too slow");
    }
}

#[test]
fn a_waiting_pull_is_served_when_the_token_comes_and_no_wait_is_not() {
    let mut rig = rested("max-deliveries=1/m");
    rig.publish(["a", "a"]);
    let first = rig.fetch(10);
    rig.finish(&first);
    let refusal = rig.pull(r#"{"batch":1,"no_wait":true}"#);
    assert!(
        matches!(&refusal[..], [Action::Status { headers, .. }] if headers.starts_with(b"NATS/1.0 404"))
    );
    assert_eq!(count(&rig.pull(r#"{"batch":1}"#)), 0);
    rig.now_ns += ACK_WAIT;
    assert_eq!(count(&rig.run()), 0);
    assert!(rig.delivery().state().pending().is_empty());
    rig.now_ns = rig.delivery().next_deadline().unwrap();
    assert_eq!(count(&rig.run()), 1);
    let info = rig.delivery().delivery_rate_info(rig.now_ns).unwrap();
    assert_eq!(
        (info.max_deliveries.as_deref(), info.throttled_ns),
        (Some("1/1m"), 60 * SECOND)
    );
}

#[test]
fn redeliveries_count() {
    let mut rig = rested("max-deliveries=1/s; max-deliveries-burst=2");
    rig.publish(["a"]);
    for expected in [1, 1, 0] {
        let received = rig.fetch(1);
        assert_eq!(received.len(), expected);
        received
            .iter()
            .for_each(|it| assert!(rig.answer(it, "-NAK")));
    }
}

#[test]
fn a_throttled_tenant_delays_no_other_and_is_forgotten() {
    let mut rig = rested("fair-by=1; max-deliveries-per-tenant=1/s");
    rig.publish(["a", "a", "b"]);
    let first = rig.fetch(10);
    assert_eq!(seqs(&first), [1, 3]);
    rig.finish(&first);
    rig.publish(["c"]);
    rig.with(|delivery, source| delivery.resync(source, &mut Vec::new()));
    let second = rig.fetch(10);
    assert_eq!(seqs(&second), [4]);
    let info = rig.delivery().delivery_rate_info(rig.now_ns).unwrap();
    assert_eq!(info.throttled_tenants, 1);
    rig.now_ns += SECOND;
    let third = rig.fetch(10);
    assert_eq!(seqs(&third), [2]);
    rig.finish(&[second, third].concat());
    rig.now_ns += 2 * SECOND;
    rig.run();
    assert_eq!(rig.delivery().memory_bytes(), 0);
}

#[test]
fn an_update_keeps_the_tokens_and_takes_effect_at_once() {
    for key in ["max-deliveries", "max-deliveries-per-tenant"] {
        let mut rig = rested(&format!("fair-by=1; {key}=1/h"));
        rig.publish(repeat_n("a", 10));
        assert_eq!(seqs(&rig.fetch(10)), [1]);
        rig.update(config(&format!("fair-by=1; {key}=1/s; {key}-burst=5")));
        assert!(rig.fetch(10).is_empty());
        rig.now_ns += 2 * SECOND + 10 * MILLISECOND;
        assert_eq!(seqs(&rig.fetch(10)), [2, 3]);
        rig.update(config("fair-by=1"));
        assert_eq!(rig.fetch(10).len(), 7);
    }
}

#[test]
fn a_failing_message_leaves_half_of_the_rate_to_the_others() {
    for settings in ["max-deliveries=1/s", "max-deliveries=1/s; order-by=1"] {
        let mut rig = rested(settings);
        rig.publish((0..6).map(|key| format!("k{key}")));
        let mut finished = 0;
        for _ in 0..11 {
            for message in rig.fetch(1) {
                let is_healthy = seqs(std::slice::from_ref(&message)) != [1];
                finished += u32::from(is_healthy);
                rig.answer(&message, if is_healthy { "+ACK" } else { "-NAK" });
            }
            rig.commit();
            rig.now_ns += 2 * SECOND;
        }
        assert_eq!(finished, 5, "{settings}");
    }
}

/// A consumer with only a rate and ten messages, whose first window waits for a retry in one second.
fn with_failed_window(max_ack_pending: i64, ack_policy: AckPolicy) -> Rig {
    let mut rig = Rig::new(ConsumerConfig {
        max_ack_pending,
        ack_policy,
        ..config("max-deliveries=100/s; max-deliveries-burst=100")
    });
    rig.now_ns += SECOND;
    rig.publish(repeat_n("a", 10));
    for message in rig.fetch(10) {
        rig.answer(&message, r#"-NAK {"delay":1000000000}"#);
    }
    rig
}

#[test]
fn retries_give_up_their_slots_and_wait_for_free_ones() {
    let mut rig = with_failed_window(2, AckPolicy::Explicit);
    let healthy = rig.fetch(10);
    assert_eq!(seqs(&healthy), [3, 4]);
    rig.commit();
    rig.restore(rig.backup());
    rig.now_ns += 2 * SECOND;
    assert!(rig.fetch(10).is_empty());
    let now_ns = rig.now_ns;
    rig.with(|delivery, _| delivery.undelivered(now_ns, b"inbox", 4));
    assert_eq!(seqs(&rig.fetch(10)), [4], "it has kept its slot");
    rig.finish(&healthy);
    for expected in [[5, 1], [6, 2]] {
        let received = rig.fetch(10);
        assert_eq!(seqs(&received), expected);
        rig.finish(&received);
    }
    assert_eq!(rig.replicated().state.ack_floor().stream_seq, 6);
}

#[test]
fn retries_keep_their_slots_for_strict_order_and_cumulative_acks() {
    for (window, ack_policy) in [(1, AckPolicy::Explicit), (2, AckPolicy::All)] {
        let mut rig = with_failed_window(window, ack_policy);
        assert!(rig.fetch(10).is_empty());
        rig.now_ns += SECOND;
        assert_eq!(seqs(&rig.fetch(1)), [1]);
    }
}

#[test]
fn a_planned_leader_change_keeps_each_quota_and_an_outdated_snapshot_gives_none() {
    let mut rig =
        rested("fair-by=1; max-deliveries-per-tenant=3/h; max-deliveries-per-tenant-burst=3");
    rig.publish(["a", "a", "a", "b"]);
    assert_eq!(rig.fetch(10).len(), 4);
    let outdated = rig.delivery().snapshot_rates().unwrap();
    rig.hand_over();
    rig.hand_over();
    rig.publish(["a", "b", "c"].repeat(5));
    let received = rig.fetch(20);
    let count_of = |tenant| received.iter().filter(|it| it.subject == tenant).count();
    assert_eq!(["a", "b", "c"].map(count_of), [0, 2, 3]);
    rig.commit();
    rig.fail_over();
    let now_ns = rig.now_ns;
    rig.with(|delivery, _| delivery.resume_rates(now_ns, outdated));
    assert!(rig.fetch(20).is_empty());
}
