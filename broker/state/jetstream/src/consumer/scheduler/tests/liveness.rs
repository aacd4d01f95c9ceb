//! Failing keys and tenants do not stop healthy ones, with the default limits.

use std::collections::BTreeSet;

use budget::Pressure;

use super::rig::{ACK_WAIT, Rig, config, seqs};
use crate::consumer::ConsumerConfig;

const WINDOW: usize = 4;
const FAILING: usize = 5 * WINDOW;
const HEALTHY: usize = 6;
const DELAYED_NAK: &str = r#"-NAK {"delay":900000000000}"#;

/// The ways in which a worker fails. It does not answer at all for `None`.
const FAILURES: [Option<&str>; 3] = [Some("-NAK"), Some(DELAYED_NAK), None];

#[test]
fn every_message_of_a_healthy_key_is_delivered_in_bounded_time() {
    for settings in [
        "order-by=subject",
        "fair-by=1",
        "order-by=1,2; fair-by=1",
        "priorities=up.>; priority-mode=strict",
        "order-by=subject; priorities=down.>=3",
    ] {
        for (failure, backoff_ns) in FAILURES
            .into_iter()
            .flat_map(|it| [(it, vec![]), (it, vec![ACK_WAIT, 1000 * ACK_WAIT])])
        {
            let mut rig = Rig::new(ConsumerConfig {
                max_ack_pending: WINDOW as i64,
                backoff_ns,
                ..config(settings)
            });
            rig.publish((0..FAILING).map(|key| format!("down.{key}")));
            let mut served = BTreeSet::new();
            for round in 0..3 * FAILING / WINDOW + 2 * HEALTHY {
                if round == FAILING / WINDOW {
                    rig.publish((0..HEALTHY).map(|at| format!("up.{}", at % 3)));
                    rig.fail_over();
                    rig.commit();
                }
                for message in rig.fetch(2 * WINDOW) {
                    if message.subject.starts_with("up.") {
                        served.insert(message.seq);
                        rig.answer(&message, "+ACK");
                    } else if let Some(verb) = failure {
                        rig.answer(&message, verb);
                    }
                }
                rig.commit();
                rig.now_ns += if failure.is_none() { ACK_WAIT } else { 1 };
            }
            assert_eq!(served.len(), HEALTHY, "{settings}, {failure:?}");
        }
    }
}

/// Fails all that it can get, and returns how many that were.
fn fail_all(rig: &mut Rig) -> usize {
    let mut count = 0;
    loop {
        let received = rig.fetch(1000);
        if received.is_empty() {
            return count;
        }
        count += received.len();
        received
            .iter()
            .for_each(|it| assert!(rig.answer(it, DELAYED_NAK)));
        rig.commit();
    }
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn a_tenant_with_too_many_retries_waits_alone_and_is_reported() {
    let limit = 50_000;
    let mut rig = Rig::new(ConsumerConfig {
        max_ack_pending: 500,
        ..config("fair-by=1")
    });
    for _ in 0..=limit / 500 {
        rig.publish(std::iter::repeat_n("down", 500));
    }
    assert_eq!(fail_all(&mut rig), limit);
    assert!(rig.info().error.unwrap().contains("of a tenant"));
    rig.publish(["up"]);
    assert_eq!(seqs(&rig.fetch(10)), [limit as u64 + 501]);
}

#[test]
fn a_window_that_is_full_of_retries_is_reported() {
    let mut rig = Rig::new(ConsumerConfig {
        max_ack_pending: 2,
        ..config("order-by=subject; max-delayed=1")
    });
    rig.publish(["a", "b", "c", "d"]);
    assert_eq!(fail_all(&mut rig), 3);
    assert!(rig.info().error.unwrap().contains("wait for a retry"));
}

#[test]
fn retries_keep_their_slots_before_the_pressure_is_critical() {
    let mut rig = Rig::new(ConsumerConfig {
        max_ack_pending: 500,
        ..config("fair-by=1")
    });
    rig.with(|delivery, _| delivery.set_memory_pressure(Pressure::Exhausted));
    for _ in 0..5 {
        rig.publish(std::iter::repeat_n("down", 500));
    }
    assert_eq!(fail_all(&mut rig), 1500);
    assert!(rig.info().error.unwrap().contains("memory"));
}
