use super::harness::*;

use crate::consumer::State;
use crate::consumer::config::ConsumerConfig;
use crate::consumer::delivery::MAX_DEAD_LETTERS_WAITING;
use crate::dead_letter::TARGET_KEY;

fn bench(max_ack_pending: i64, count: u64) -> Bench {
    let config = ConsumerConfig {
        max_deliver: 1,
        max_ack_pending,
        metadata: [(TARGET_KEY.to_owned(), "DEAD".to_owned())].into(),
        ..explicit()
    };
    Bench::new(config, count)
}

#[test]
fn a_dead_letter_is_done_only_when_it_is_stored() {
    let mut bench = bench(1, 2);
    bench.pull("1", "r");
    bench.ack("1.1.1", "+TERM bad", "");
    assert_eq!(bench.ack("1.1.1", "+ACK", "c"), ["confirm c"], "too late");
    bench.commit();
    assert!(bench.done.is_empty());
    assert_eq!(
        State::decode(bench.replicated.encode()).unwrap(),
        bench.replicated
    );

    bench.change_leader();
    assert!(bench.after(3600 * SECOND).is_empty());
    assert_eq!(bench.pull("2", "r"), ["r <- 1.2.2/0"], "it holds no slot");
    bench.delivery.dead_letter_stored(1);
    bench.commit();
    assert_eq!(bench.done, [1]);
    assert_eq!(bench.replicated.ack_floor().stream_seq, 1);
}

#[test]
fn a_blocked_target_stops_new_deliveries() {
    let limit = MAX_DEAD_LETTERS_WAITING as u64;
    let mut bench = bench(-1, limit + 1);
    for seq in 1..=limit {
        assert_eq!(bench.pull("1", "r").len(), 1);
        bench.ack(&format!("1.{seq}.{seq}"), "-NAK", "");
    }
    assert!(bench.pull("1", "r").is_empty());
    bench.delivery.dead_letter_stored(1);
    assert_eq!(bench.run().len(), 1);
}
