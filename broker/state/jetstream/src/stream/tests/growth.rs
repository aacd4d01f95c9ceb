use super::*;

const DELETE: &[(&str, &str)] = &[("KV-Operation", "DEL")];
const PURGE: &[(&str, &str)] = &[("KV-Operation", "PURGE"), ("Nats-Rollup", "sub")];

/// Every pair of operations on a key, in each kind of bucket.
#[test]
fn growth_is_never_underestimated_and_deletions_are_always_cheap() {
    let operations = [
        (&[][..], 1),
        (&[], 500),
        (&[], 9000),
        (DELETE, 0),
        (PURGE, 0),
    ];
    let count = operations.len();
    for (history, pair) in
        (1..=3).flat_map(|history| (0..count * count).map(move |it| (history, it)))
    {
        let mut fixture = Fixture::new(StreamConfig {
            storage: Storage::Memory,
            max_msgs_per_subject: history,
            allow_rollup_hdrs: true,
            ..config()
        });
        assert_eq!(
            fixture.machine.growth(&message("key", DELETE, ""), true),
            Growth::State
        );
        fixture.put("key");
        let mut has_value = true;
        for (headers, size) in [operations[pair / count], operations[pair % count]] {
            let payload = "x".repeat(size);
            let (next, machine) = (message("key", headers, &payload), &fixture.machine);
            let (growth, counted) = (machine.growth(&next, true), machine.added_bytes(&next));
            let before = machine.store().bytes();
            fixture.publish("key", headers, &payload).unwrap();
            let added = fixture.machine.store().bytes().saturating_sub(before);
            let is_free = added == 0 || headers == PURGE || headers == DELETE && has_value;
            has_value = headers.is_empty();
            assert_eq!(growth <= Growth::Turnover, is_free, "{history} {pair}");
            assert_eq!(counted, if is_free { 0 } else { added });
            assert!(growth > Growth::None || added == 0);
            assert!(growth == Growth::State || added <= 1024);
        }
    }
}

#[test]
fn a_stream_at_its_limit_rotates_and_says_so() {
    for (max_msgs, max_bytes) in [(10, -1), (-1, 200)] {
        let mut fixture = Fixture::new(StreamConfig {
            storage: Storage::Memory,
            max_msgs,
            max_bytes,
            ..config()
        });
        let next = ["a", "new"].map(|subject| message(subject, &[], "x"));
        let growth = |fixture: &Fixture| next.each_ref().map(|it| fixture.machine.growth(it, true));
        fixture.put("a");
        assert_eq!(growth(&fixture), [Growth::State; 2]);
        assert!(!fixture.machine.is_removing_by(i64::MIN));
        (0..20).for_each(|_| _ = fixture.put("a"));
        assert_eq!(growth(&fixture), [Growth::Turnover, Growth::State]);
        assert!(fixture.machine.is_removing_by(i64::MIN));
    }
}

#[test]
fn a_new_id_is_new_state_even_in_an_overwrite() {
    for max_msgs_per_subject in [1, -1] {
        let mut fixture = Fixture::new(StreamConfig {
            max_msgs_per_subject,
            storage: Storage::File,
            ..config()
        });
        fixture.put("key");
        let next = message("key", &[("Nats-Msg-Id", "new")], "");
        assert_eq!(fixture.machine.growth(&next, false), Growth::State);
    }
}
