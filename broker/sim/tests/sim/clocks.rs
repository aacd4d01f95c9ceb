//! What becomes of streams when the clock of a broker is wrong.

use std::time::Duration;

use serde_json::json;
use sim::broker::ACCOUNT;
use sim::scenario::{PATIENCE, ask, client, play, publish};

const STREAM: &str = "S";
const MAX_AGE: Duration = Duration::from_secs(3600);
const DAY_NS: i64 = 86_400_000_000_000;

#[test]
fn a_broker_that_starts_days_ahead_and_then_leads_has_nothing_expire() {
    play(async |cluster| {
        let mut client = client(cluster, "one");
        let max_age = MAX_AGE.as_nanos() as u64;
        let config =
            json!({ "name": STREAM, "subjects": ["s"], "num_replicas": 3, "max_age": max_age });
        ask(&mut client, &format!("STREAM.CREATE.{STREAM}"), &config).await;
        publish(&mut client).await;

        let wrong = cluster.nodes()[0];
        cluster.crash(wrong).await;
        let broker = cluster.broker(wrong).expect("it is there");
        broker.clock.set_offset_ns(10 * DAY_NS);
        cluster.start(wrong);
        for _ in 0..20 {
            tokio::time::sleep(PATIENCE).await;
            let leader = cluster.leader_of(STREAM).filter(|leader| *leader != wrong);
            let engine = leader.and_then(|leader| cluster.brokers[&leader].engine());
            let group = engine.and_then(|engine| engine.replica(ACCOUNT, STREAM)?.group().cloned());
            let Some(group) = group else { break };
            group.transfer_leader(Some(wrong)).await.ok();
        }
        assert_eq!(cluster.leader_of(STREAM), Some(wrong));

        publish(&mut client).await;
        let engine = cluster.brokers[&wrong].engine();
        let asset = engine.and_then(|engine| engine.replica(ACCOUNT, STREAM));
        let state = asset.map(|asset| asset.read(|machine| machine.store().state()));
        assert_eq!(state.map(|state| state.messages), Some(2));
    });
}
