use std::sync::Arc;

use super::*;
use crate::Holding;
use crate::pool::tests::{MIB, STEP, filled, pool};

/// The pools of brokers with 64 MiB, 256 MiB, 1 GiB and 4 GiB.
const LIMITS: [u64; 4] = [32 * MIB, 176 * MIB, 752 * MIB, 3440 * MIB];

/// Sessions that have grown until connections were refused.
fn connected(pool: &Arc<Pool>, account: &str) -> Holding {
    let sessions = pool.share(account).holding(Purpose::Sessions);
    while sessions.share().admits_session(Priority::Connection) {
        sessions.add(STEP);
    }
    sessions
}

/// Consumers whose pending messages have grown until they were stopped.
fn unacknowledged(pool: &Arc<Pool>, account: &str) -> Holding {
    let consumers = pool.share(account).holding(Purpose::Consumers);
    while consumers.share().consumer_pressure() < Pressure::Critical {
        consumers.add(STEP);
    }
    consumers
}

#[test]
fn a_leak_leaves_its_neighbour_a_ninth_of_the_pool_and_every_account_a_floor() {
    for limit in LIMITS {
        let pool = Pool::new(limit);
        let leak = filled(&pool, "leak", Purpose::State);
        assert!(leak.amount() > pool.state_capacity());
        assert_eq!(leak.share().state_limit(), Reason::Memory);
        let neighbour = filled(&pool, "neighbour", Purpose::State);
        assert!(neighbour.amount().abs_diff(limit / 9) < 2 * STEP);
        assert_eq!(leak.share().pressure(), Pressure::Exhausted);
        let others = ["A", "B", "C", "D", "E"].map(|it| filled(&pool, it, Purpose::State));
        assert!(others.iter().all(|it| it.amount() >= limit / 64));
    }
}

#[test]
fn a_leak_does_not_refuse_an_account_with_up_to_three_tenths_of_the_pool() {
    for limit in LIMITS {
        for purpose in [Purpose::State, Purpose::Consumers] {
            let pool = Pool::new(limit);
            let steady = pool.share("steady").hold(Purpose::State, limit / 10 * 3);
            let _leak = filled(&pool, "leak", purpose);
            assert_eq!(steady.share().pressure(), Pressure::None);
        }
    }
}

/// At that pressure its streams still replace what they free.
#[test]
fn no_leak_makes_a_steady_account_of_any_size_critical() {
    let leaks = [
        |pool: &Arc<Pool>| filled(pool, "leak", Purpose::State),
        |pool: &Arc<Pool>| unacknowledged(pool, "leak"),
        |pool: &Arc<Pool>| connected(pool, "leak"),
    ];
    for percent in 0..=83 {
        for leak in leaks {
            let pool = Pool::new(176 * MIB);
            let bytes = pool.limit() / 100 * percent;
            let steady = pool.share("steady").hold(Purpose::State, bytes);
            let _leak = leak(&pool);
            assert!(steady.share().pressure() < Pressure::Critical, "{percent}");
        }
    }
}

#[test]
fn only_a_neighbour_s_leak_lets_the_small_streams_of_an_exhausted_account_grow() {
    let pool = pool();
    let large = pool.share("large").hold(Purpose::State, 100 * MIB);
    let leak = filled(&pool, "leak", Purpose::State);
    assert_eq!(large.share().pressure(), Pressure::Exhausted);
    assert!(large.share().admits_stream_alone(20 * MIB));
    assert!(!leak.share().admits_stream_alone(leak.amount()));
    drop(leak);
    while large.try_add(STEP) {}
    assert!(!large.share().admits_stream_alone(0));
}

#[test]
fn the_order_in_which_memory_was_taken_changes_nothing() {
    let holders = [
        ("A", Purpose::State, 90),
        ("B", Purpose::State, 40),
        ("A", Purpose::Consumers, 15),
        ("B", Purpose::Sessions, 50),
    ];
    let verdicts = (0..holders.len()).map(|first| {
        let pool = pool();
        let in_order = holders.iter().cycle().skip(first).take(holders.len());
        let _held = Vec::from_iter(in_order.map(|it| pool.share(it.0).hold(it.1, it.2 * MIB)));
        ["A", "B", "C"].map(|account| {
            let share = pool.share(account);
            let admits = share.admits_session(Priority::Ordinary);
            (share.headroom(), share.consumer_headroom(), admits)
        })
    });
    let verdicts = Vec::from_iter(verdicts);
    assert!(verdicts.iter().all(|it| *it == verdicts[0]));
}

#[test]
fn headroom_is_what_an_account_can_add() {
    for own_mib in [0, 1, 10, 60, 120] {
        for other_mib in [0, 30, 60, 170, 195] {
            let pool = pool();
            let own = pool.share("A").hold(Purpose::State, own_mib * MIB);
            let _other = pool.share("B").hold(Purpose::State, other_mib * MIB);
            let headroom = own.share().headroom();
            let added = filled(&pool, "A", Purpose::State).amount();
            assert!(added.abs_diff(headroom) <= STEP, "{own_mib} {other_mib}");
        }
    }
}

#[test]
fn a_leak_of_consumers_leaves_room_for_the_streams_of_its_account() {
    for quota in [None, Some(64 * MIB)] {
        for percent in [0, 10, 40, 70] {
            let pool = pool();
            let size = quota.unwrap_or(pool.limit());
            let state = pool.share("A").hold(Purpose::State, size / 100 * percent);
            state.share().set_state_quota(quota);
            let _created = filled(&pool, "A", Purpose::Consumers);
            assert_eq!(state.share().consumer_pressure(), Pressure::Exhausted);
            assert_eq!(state.share().pressure(), Pressure::None, "{percent}");
            let _pending = unacknowledged(&pool, "A");
            assert!(state.share().pressure() < Pressure::Critical);
            assert!(percent > 40 || state.share().headroom() > size / 64);
        }
    }
}

#[test]
fn a_leak_of_subscriptions_leaves_room_for_the_streams_of_its_account() {
    for percent in 0..=80 {
        let pool = pool();
        let bytes = pool.limit() / 100 * percent;
        let state = pool.share("A").hold(Purpose::State, bytes);
        let _subscriptions = filled(&pool, "A", Purpose::Sessions);
        assert_eq!(state.share().pressure(), Pressure::None, "{percent}");
    }
}

#[test]
fn a_leak_does_not_hold_back_the_deliveries_of_a_large_account() {
    let pool = pool();
    let _state = pool.share("A").hold(Purpose::State, pool.limit() / 2);
    let consumers = pool.share("A").hold(Purpose::Consumers, pool.limit() / 8);
    let _leak = filled(&pool, "leak", Purpose::State);
    assert!(consumers.share().consumer_pressure() < Pressure::Critical);
}

#[test]
fn a_thousand_consumers_may_each_have_a_thousand_pending_messages_in_256_mib() {
    let pool = Pool::new(176 * MIB);
    assert!(unacknowledged(&pool, "A").amount() > 1000 * ((6 << 10) + 1000 * 160));
    assert!(pool.share("B").headroom() > 10 * MIB);
}

#[test]
fn full_streams_leave_room_for_the_consumers_and_clients_of_their_account() {
    for limit in LIMITS {
        let pool = Pool::new(limit);
        let state = filled(&pool, "A", Purpose::State);
        assert!(state.share().consumer_headroom() > limit / 19);
        let clients = connected(&pool, "A");
        assert!(clients.amount() > limit / 4);
        assert_eq!(
            pool.used() + pool.overflow(),
            state.amount() + clients.amount()
        );
        assert_eq!(state.share().pressure(), Pressure::Exhausted);
        assert!(pool.share("B").headroom() > limit / 16);
        assert!(connected(&pool, "SYS").amount() > limit / 16);
    }
}

#[test]
fn clients_with_up_to_two_thirds_of_the_pool_can_return_after_streams_filled_it() {
    for percent in 0..=66 {
        let pool = pool();
        let bytes = pool.limit() / 100 * percent;
        let clients = pool.share("A").hold(Purpose::Sessions, bytes);
        let _state = filled(&pool, "A", Purpose::State);
        drop(clients);
        assert!(connected(&pool, "A").amount() >= bytes, "{percent}");
    }
}

#[test]
fn clients_can_connect_whatever_has_filled_the_pool() {
    for state_mib in [0, 180, 192, 400] {
        let pool = pool();
        let state = pool.share("A").hold(Purpose::State, state_mib * MIB);
        let _subscriptions = filled(&pool, "A", Purpose::Sessions);
        assert!(state.share().consumer_headroom() > 0);
        assert_eq!(pool.share("B").pressure(), Pressure::None);
        let connections = ["A", "B", "SYS"].map(|account| connected(&pool, account));
        assert!(
            connections.iter().all(|it| it.amount() > MIB),
            "{state_mib}"
        );
    }
}

#[test]
fn a_thousand_growing_accounts_exceed_the_pool_by_less_than_a_fifth() {
    let pool = pool();
    let _shares = Vec::from_iter((0..1000).map(|number| pool.share(&number.to_string())));
    let fill = |number: usize| {
        [Purpose::State, Purpose::Sessions].map(|it| filled(&pool, &number.to_string(), it))
    };
    let _all = Vec::from_iter((0..1000).map(fill));
    assert!(
        (192 * MIB..230 * MIB).contains(&pool.used()),
        "{}",
        pool.used()
    );
}

#[test]
fn a_checkpoint_or_a_backlog_limits_state_only_by_what_exceeds_the_reserve() {
    for (limit_mib, free_mib) in [(48, 10), (192, 32)] {
        let fill = |queued_mib: u64| {
            let pool = Pool::new(limit_mib * MIB);
            let queue = pool.share("B").holding(Purpose::Queues);
            queue.set(queued_mib * MIB);
            let state = filled(&pool, "A", Purpose::State);
            assert_eq!(state.share().pressure(), Pressure::Exhausted);
            assert!(!pool.is_overrun());
            state.amount()
        };
        assert_eq!(fill(free_mib), fill(0));
        assert_eq!(fill(free_mib + 5), fill(0) - 5 * MIB);
    }
}

#[test]
fn a_quota_limits_state_and_nothing_else() {
    let pool = pool();
    let state = pool.share("A").holding(Purpose::State);
    let share = state.share().clone();
    share.set_state_quota(Some(16 * MIB));
    let pressures = [11, 13, 15, 16, 18].map(|mib| {
        state.set(mib * MIB);
        share.pressure()
    });
    use Pressure::*;
    assert_eq!(pressures, [None, None, None, Exhausted, Critical]);
    assert_eq!(share.state_limit(), Reason::StateQuota);
    assert!(share.admits_session(Priority::Connection) && !share.is_congested());
    share.set_state_quota(Option::None);
    assert_eq!(share.pressure(), None);
}

#[test]
fn a_backlog_is_no_pressure_on_state() {
    let pool = pool();
    let [state, backlog] = [Purpose::State, Purpose::Queues].map(|it| pool.share("A").holding(it));
    state.set(pool.limit() / 2);
    backlog.set(pool.limit() / 3);
    assert_eq!(state.share().pressure(), Pressure::None);
}

#[test]
fn the_queues_of_a_neighbour_make_nobody_critical() {
    let pool = pool();
    let state = filled(&pool, "A", Purpose::State);
    let _flood = filled(&pool, "B", Purpose::Queues);
    assert_eq!(state.share().pressure(), Pressure::Exhausted);
}

#[test]
fn spare_memory_ends_well_before_state_is_refused() {
    for (quota, neighbour_mib, spare_mib) in [
        (None, 0, 117),
        (None, 100, 17),
        (None, 140, 0),
        (Some(16 * MIB), 0, 12),
    ] {
        let pool = pool();
        let _neighbour = pool.share("B").hold(Purpose::State, neighbour_mib * MIB);
        let share = pool.share("A");
        share.set_state_quota(quota);
        let index = share.hold(Purpose::State, share.spare());
        assert_eq!((index.amount(), share.spare()), (spare_mib * MIB, 0));
        assert!(share.headroom() >= 4 * MIB);
    }
}
