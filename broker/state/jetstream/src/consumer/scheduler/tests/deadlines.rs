//! A consumer skips the messages that have expired but are not removed yet.

use super::rig::{ACK_WAIT, Rig, SECOND, config, seqs};
use crate::command::Action as Change;

const MAX_AGE: i64 = 1000 * SECOND;

#[test]
fn an_expired_message_is_neither_delivered_nor_redelivered() {
    for settings in ["order-by=2", "fair-by=1", "order-by=2; fair-by=1"] {
        for fetched in 0..=3 {
            let mut rig = Rig::new(config(settings));
            let mut aging = rig.machine.config().clone();
            aging.max_age_ns = MAX_AGE;
            rig.apply(Change::UpdateConfig(Box::new(aging)));
            rig.publish(["t.a", "t.a", "u.b"]);
            for _ in 0..fetched {
                rig.fetch(1);
                rig.commit();
            }
            rig.now_ns += MAX_AGE / 2;
            rig.publish(["t.a", "u.b", "u.c"]);
            rig.now_ns += MAX_AGE / 2;
            let mut received = Vec::new();
            for _ in 0..3 {
                let batch = rig.fetch(10);
                received.extend(seqs(&batch));
                rig.finish(&batch);
                rig.apply(Change::Tick);
                rig.now_ns += ACK_WAIT;
            }
            received.sort_unstable();
            assert_eq!(received, [4, 5, 6], "{settings}, {fetched} fetched");
            assert_eq!(rig.delivery().live_info().num_pending, 0);
            assert!(rig.replicated().state.pending().is_empty());
        }
    }
}
