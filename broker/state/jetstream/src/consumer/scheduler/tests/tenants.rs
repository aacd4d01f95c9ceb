//! Each tenant keeps its weights and is served, whatever the others have queued.

use std::collections::BTreeMap;

use super::rig::{Rig, SECOND, config, seqs};
use crate::consumer::LaneMemory;

const ORDERS: [&str; 3] = ["", "order-by=subject; ", "order-by=1,3; "];
const LIMITS: [&str; 3] = [
    "max-deliveries-per-tenant=1/s",
    "max-deliveries-per-tenant=1/s; max-deliveries-per-tenant-burst=5",
    "max-in-flight-per-tenant=1",
];
const ROUNDS: usize = 36;
const BYSTANDERS: usize = 10;

/// In each round of a second, the tenants with a campaign may have one more message, and every bystander sends one.
/// Subjects are `TENANT.CLASS.KEY`. Returns each campaign's urgent and bulk deliveries.
fn serve_campaigns(rig: &mut Rig, campaigns: usize, bystander_class: &str) -> Vec<[usize; 2]> {
    for tenant in 0..campaigns {
        for class in ["bulk", "urgent"] {
            rig.publish((0..2 * ROUNDS).map(|key| format!("big{tenant}.{class}.{class}{key}")));
        }
    }
    let mut counts = BTreeMap::<String, [usize; 2]>::new();
    for round in 0..ROUNDS {
        rig.now_ns += SECOND + SECOND / 100;
        let campaign = rig.fetch(100);
        for message in &campaign {
            let (tenant, rest) = message.subject.split_once('.').unwrap();
            counts.entry(tenant.to_owned()).or_default()[usize::from(rest.starts_with("bulk"))] +=
                1;
        }
        if round == ROUNDS / 2 {
            rig.hand_over();
            rig.commit();
        }
        rig.publish((0..BYSTANDERS).map(|tenant| format!("t{tenant}.{bystander_class}.{round}")));
        let others = rig.fetch(100);
        assert_eq!(others.len(), BYSTANDERS, "round {round}");
        assert!(others.iter().all(|it| it.subject.starts_with('t')));
        rig.finish(&[campaign, others].concat());
    }
    counts.into_values().collect()
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn limited_tenants_keep_their_weights_and_delay_no_bystander() {
    for case in 0..108 {
        let (order, limit, weight) = (ORDERS[case % 3], LIMITS[case / 3 % 3], 2 + case % 7);
        let campaigns = 1 + case % 5;
        let settings = format!("{order}fair-by=1; priorities=*.urgent.*={weight}; {limit}");
        let mut rig = Rig::new(config(&settings));
        rig.now_ns += 100 * SECOND;
        rig.lane_memory.limit = [0, 40_000, u64::MAX][case / 9 % 3];
        let counts = serve_campaigns(&mut rig, campaigns, ["urgent", "bulk"][case / 27 % 2]);
        assert_eq!(counts.len(), campaigns);
        for [urgent, bulk] in counts {
            let total = urgent + bulk;
            // Without any memory, a burst may be spent before the cursor has reached the urgent messages.
            let tolerance = if rig.lane_memory.limit == 0 { 7 } else { 2 };
            assert!(
                total >= ROUNDS && bulk > 0 && bulk.abs_diff(total / (weight + 1)) <= tolerance,
                "case {case}, {settings}: {urgent} urgent and {bulk} bulk"
            );
        }
    }
}

#[test]
fn a_campaign_takes_a_bounded_share_of_the_lanes() {
    let mut rig = Rig::new(config(
        "order-by=1,2; fair-by=1; max-deliveries-per-tenant=1/s",
    ));
    rig.now_ns += 2 * SECOND;
    rig.publish((0..12_000).map(|key| format!("big.{key}")));
    rig.publish(["small.1"]);
    assert_eq!(seqs(&rig.fetch(10)), [1, 12_001]);
    assert_eq!((rig.info().lanes, rig.info().error), (10_000, None));
    rig.commit();
    assert_eq!(rig.machine.encode_state()[0], 12);
}

#[test]
fn a_key_behind_a_backlog_keeps_its_order_and_delays_no_other_key() {
    let mut rig = Rig::new(config(
        "order-by=2; priorities=urgent.*; priority-mode=strict",
    ));
    rig.lane_memory = LaneMemory::NONE;
    rig.publish((1..=100).map(|key| format!("bulk.{key}")));
    rig.publish(["urgent.50", "urgent.other"]);
    let mut order = Vec::new();
    for _ in 0..102 {
        let received = rig.fetch(1);
        rig.finish(&received);
        order.extend(seqs(&received));
    }
    let expected = [102..=102, 1..=50, 101..=101, 51..=100];
    assert_eq!(order, Vec::from_iter(expected.into_iter().flatten()));
}

#[test]
fn a_server_that_ignores_backlogs_in_a_backup_skips_no_message() {
    let mut rig = Rig::new(config("order-by=subject; fair-by=1"));
    rig.lane_memory = LaneMemory::NONE;
    rig.publish((0..100).map(|key| format!("big.{key}")));
    rig.publish(["small.1"]);
    let received = rig.fetch(21);
    rig.finish(&received);
    let mut backup = rig.backup();
    for entry in &mut backup {
        let text = String::from_utf8_lossy(&entry.payload).replace("weir_backlogged", "unknown");
        entry.payload = text.into();
    }
    rig.restore(backup);
    rig.commit();
    let mut rest = seqs(&rig.fetch(200));
    rest.sort_unstable();
    assert_eq!(rest, Vec::from_iter(21..=101));
}

#[test]
fn many_new_tenants_keep_the_weights_whether_or_not_their_limit_binds() {
    for limit in LIMITS.into_iter().chain(["max-in-flight-per-tenant=100"]) {
        let mut rig = Rig::new(config(&format!(
            "fair-by=1; priorities=*.urgent=100; {limit}"
        )));
        for class in ["urgent", "bulk"] {
            rig.publish((0..150).map(|it| format!("t{}.{class}", it % 30)));
        }
        let mut bulk = 0;
        for _ in 0..90 {
            rig.now_ns += 10 * SECOND;
            let received = rig.fetch(1);
            bulk += usize::from(received[0].subject.ends_with("bulk"));
            rig.finish(&received);
        }
        assert!(bulk <= 2, "{limit}: {bulk}");
    }
}
