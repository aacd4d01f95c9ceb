use super::*;

const MIB: u64 = 1 << 20;
const STEP: u64 = 4 << 10;

fn pool() -> Arc<Pool> {
    Pool::new(192 * MIB)
}

/// A holding that has grown until it was refused.
fn filled(pool: &Arc<Pool>, account: &str, purpose: Purpose) -> Holding {
    let holding = pool.share(account).holding(purpose);
    while holding.try_add(STEP) {}
    holding
}

#[test]
fn a_sole_account_can_use_most_of_the_pool_for_any_purpose() {
    for (purpose, mib) in [
        (Purpose::State, 163),
        (Purpose::Sessions, 175),
        (Purpose::Queues, 168),
    ] {
        let pool = pool();
        assert_eq!(filled(&pool, "A", purpose).amount() / MIB, mib);
        assert!(pool.used() == 0 && pool.shares().is_empty());
    }
}

#[test]
fn a_checkpoint_or_a_backlog_limits_state_only_by_what_exceeds_the_reserve() {
    for (limit_mib, free_mib) in [(48, 10), (192, 36)] {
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
fn the_account_that_grows_is_refused_and_not_the_largest() {
    let pool = pool();
    let large = pool.share("large").holding(Purpose::State);
    large.set(120 * MIB);
    let growing = filled(&pool, "growing", Purpose::State);
    assert!(growing.amount() < large.amount());
    assert_eq!(growing.share().pressure(), Pressure::Exhausted);
    assert_eq!(growing.share().state_limit(), Reason::Memory);
    assert!(large.share().headroom() > 5 * MIB);
}

#[test]
fn every_account_has_a_floor_after_another_has_overshot_the_pool() {
    let pool = pool();
    let hog = pool.share("hog").holding(Purpose::State);
    hog.set(200 * MIB);
    assert_eq!(hog.share().pressure(), Pressure::Overdrawn);
    // It can still connect, to delete something.
    assert!(hog.share().admits_session(Priority::Connection));
    let other = pool.share("other");
    assert!(other.pressure() == Pressure::None && !other.is_congested());
    assert_eq!(filled(&pool, "other", Purpose::State).amount(), 384 << 10);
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
fn an_overdraft_ends_when_its_memory_or_that_of_another_is_freed() {
    let pool = pool();
    let first = pool.share("first").holding(Purpose::State);
    first.set(100 * MIB);
    let second = filled(&pool, "second", Purpose::State);
    second.release(MIB);
    assert!(second.share().headroom() > 0);
    while second.try_add(STEP) {}
    drop(first);
    assert_eq!(second.share().pressure(), Pressure::None);
}

#[test]
fn an_overdraft_shrinks_as_soon_as_another_account_frees_memory() {
    let pool = pool();
    let first = pool.share("first").hold(Purpose::State, 100 * MIB);
    let second = pool.share("second").hold(Purpose::State, 80 * MIB);
    let pressures = [0, 10, 10].map(|mib| {
        first.release(mib * MIB);
        second.share().pressure()
    });
    use Pressure::*;
    assert_eq!(pressures, [Overdrawn, Exhausted, None]);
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
    assert_eq!(pressures, [None, None, None, Exhausted, Overdrawn]);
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
fn full_queues_of_one_account_leave_room_for_those_of_another() {
    let pool = pool();
    let hog = filled(&pool, "hog", Purpose::Queues);
    assert!(hog.share().is_congested() && hog.share().is_flooded());
    assert!(hog.share().holding(Purpose::Queues).try_add(MIB));
    let other = pool.share("other").holding(Purpose::Queues);
    other.set(11 * MIB);
    assert!(!other.share().is_congested());
}

#[test]
fn the_queues_of_a_neighbour_overdraw_nobody() {
    let pool = pool();
    let state = filled(&pool, "A", Purpose::State);
    let _flood = filled(&pool, "B", Purpose::Queues);
    assert_eq!(state.share().pressure(), Pressure::Exhausted);
}

#[test]
fn the_queues_of_a_neighbour_flood_nobody() {
    let pool = pool();
    let waiting = pool.share("A").holding(Purpose::Queues);
    waiting.set(96 * MIB);
    assert!(waiting.share().is_congested());
    let _flood = filled(&pool, "B", Purpose::Queues);
    assert!(waiting.try_add(MIB) && !waiting.share().is_flooded());
}

#[test]
fn neither_a_restart_nor_an_earlier_shortage_leaves_an_overdraft() {
    let pool = pool();
    let [first, last] = ["first", "last"].map(|it| pool.share(it).holding(Purpose::State));
    first.restore(70 * MIB);
    last.restore(100 * MIB);
    assert!(last.share().headroom() > 4 * MIB);
    while last.try_add(STEP) {}
    first.set(0);
    pool.tick(Duration::ZERO);
    while first.try_add(STEP) {}
    assert!(last.share().headroom() > 4 * MIB);
}

#[test]
fn state_that_was_measured_while_it_loaded_is_charged_once() {
    for (measured, expected) in [(0, 150), (100, 150), (150, 150), (160, 160)] {
        let pool = pool();
        let state = pool.share("A").holding(Purpose::State);
        pool.charge_unexplained(|_| measured * MIB);
        state.restore(150 * MIB);
        assert_eq!(pool.used(), expected * MIB);
        pool.charge_unexplained(|others| others - 150 * MIB);
        assert_eq!(pool.used(), 150 * MIB);
    }
}

#[test]
fn caches_give_way_before_state_is_refused() {
    let pool = pool();
    let cache = filled(&pool, "A", Purpose::Caches);
    assert_eq!(cache.amount(), 8 * MIB);
    let state = pool.share("B").holding(Purpose::State);
    while state.try_add(STEP) {
        cache.set(cache.amount().min(cache.ceiling()));
    }
    assert_eq!((cache.amount(), state.amount() / MIB), (0, 163));
    assert!(!cache.try_add(1));
}

#[test]
fn refusals_are_counted_by_account_and_reason() {
    let pool = pool();
    let shares = ["A", "B"].map(|account| pool.share(account));
    shares[0].refuse(Reason::Memory, 2);
    shares[0].refuse(Reason::MaxPayload, 1);
    shares[0].refuse(Reason::Memory, 3);
    assert_eq!(
        shares[0].refusals(),
        [(Reason::Memory, 5), (Reason::MaxPayload, 1)]
    );
    assert_eq!(shares[1].refusals(), []);
}

struct Subscriber {
    memory: Holding,
    lag: u64,
}

impl Evictable for Subscriber {
    fn lag(&self) -> Option<(Arc<Share>, u64)> {
        Some((self.memory.share().clone(), self.lag))
    }

    fn evict(&self) {
        self.memory.set(0);
    }
}

#[test]
fn backlogs_give_way_to_state_beginning_with_the_slowest_of_the_largest_account() {
    let pool = pool();
    let subscribers = [("small", 5, 9), ("large", 100, 1), ("large", 60, 2)];
    let subscribers = subscribers.map(|(account, mib, lag)| {
        let memory = pool.share(account).holding(Purpose::Backlogs);
        memory.set(mib * MIB);
        let subscriber = Arc::new(Subscriber { memory, lag });
        let registration = pool.register(Arc::<Subscriber>::downgrade(&subscriber));
        (subscriber, registration)
    });
    assert!(!pool.share("large").is_congested());
    assert_eq!(filled(&pool, "large", Purpose::State).amount() / MIB, 163);
    let state = pool.share("other").holding(Purpose::State);
    let left = [0, 20, 300].map(|mib| {
        state.set(mib * MIB);
        pool.reclaim();
        subscribers.each_ref().map(|it| it.0.memory.amount() / MIB)
    });
    assert_eq!(left, [[5, 100, 60], [5, 100, 0], [5, 0, 0]]);
}

#[test]
fn clients_can_connect_whatever_has_filled_the_pool() {
    for (restored_mib, grown_mib) in [(0, 0), (0, 180), (0, 400), (190, 0), (400, 0), (300, 100)] {
        let pool = pool();
        let state = pool.share("A").holding(Purpose::State);
        state.restore(restored_mib * MIB);
        state.add(grown_mib * MIB);
        let subscriptions = filled(&pool, "A", Purpose::Sessions);
        assert!(state.share().admits_session(Priority::Consumer));
        assert_eq!(pool.share("B").pressure(), Pressure::None);
        let connections = ["A", "B", "SYS"].map(|account| {
            let connections = pool.share(account).holding(Purpose::Sessions);
            while connections.share().admits_session(Priority::Connection) {
                connections.add(STEP);
            }
            assert!(connections.amount() > MIB, "{restored_mib} {grown_mib}");
            connections
        });
        drop((subscriptions, connections));
        assert_eq!(pool.emergency.load(Relaxed), 0);
    }
}

#[test]
fn thousands_of_holdings_on_many_threads_are_reported_exactly_and_estimated_closely() {
    for limit in [16 * MIB, 192 * MIB, 4096 * MIB] {
        let pool = Pool::new(limit);
        let check = |used: u64| {
            assert_eq!(pool.used(), used);
            assert!(pool.free().abs_diff(limit - used) < limit / 256);
        };
        let hold = |number: usize| {
            let purpose = [Purpose::Queues, Purpose::Backlogs][number % 2];
            pool.share(&number.to_string()).hold(purpose, 999)
        };
        let holdings = std::thread::scope(|scope| {
            let threads = [(); 40].map(|()| scope.spawn(|| Vec::from_iter((0..250).map(hold))));
            threads.map(|thread| thread.join().unwrap())
        });
        check(40 * 250 * 999);
        holdings.iter().flatten().for_each(|holding| holding.set(0));
        check(0);
    }
}

/// Sessions that have grown until this priority was refused.
fn connected(pool: &Arc<Pool>, account: &str, priority: Priority) -> Holding {
    let sessions = pool.share(account).holding(Purpose::Sessions);
    while sessions.share().admits_session(priority) {
        sessions.add(STEP);
    }
    sessions
}

#[test]
fn the_sessions_of_an_account_do_not_stop_its_publishes() {
    for limit in [48 * MIB, 176 * MIB, 752 * MIB] {
        for own in [0, limit / 10, limit / 2] {
            let pool = Pool::new(limit);
            let state = pool.share("B").hold(Purpose::State, own);
            let _full = filled(&pool, "A", Purpose::State);
            let _clients = connected(&pool, "B", Priority::Connection);
            assert_eq!(state.share().pressure(), Pressure::None);
            while state.try_add(STEP) {}
            assert_eq!(state.share().pressure(), Pressure::Exhausted);
            while state.share().pressure() < Pressure::Overdrawn {
                state.add(STEP);
            }
            assert!(!pool.is_overrun());
        }
    }
}

#[test]
fn a_restart_gives_the_account_that_fills_the_pool_nothing_more() {
    for limit in [32 * MIB, 192 * MIB, 752 * MIB] {
        let stored = filled(&Pool::new(limit), "A", Purpose::State).amount();
        let pool = Pool::new(limit);
        let state = pool.share("A").holding(Purpose::State);
        state.restore(stored);
        assert_eq!(state.share().pressure(), Pressure::Exhausted);
        assert!(pool.share("B").headroom() > limit / 38);
        state.release(MIB);
        assert!(state.try_add(STEP));
    }
}

/// A pool after a restart, and the state of the accounts `A` and `B`.
fn restarted(limit: u64, stored: [u64; 2]) -> (Arc<Pool>, [Holding; 2]) {
    let pool = Pool::new(limit);
    let states = ["A", "B"].map(|it| pool.share(it).holding(Purpose::State));
    states[0].restore(stored[0]);
    states[1].restore(stored[1]);
    (pool, states)
}

#[test]
fn repeated_restarts_do_not_use_up_the_reserve() {
    for limit in [32 * MIB, 176 * MIB, 752 * MIB] {
        for (neighbour_percent, free_percent) in [(0, 14), (5, 9), (20, 7), (40, 5), (75, 2)] {
            let mut stored = [0, limit / 100 * neighbour_percent];
            for restart in 0..40 {
                let (pool, [growing, neighbour]) = restarted(limit, stored);
                while growing.try_add(STEP) {}
                pool.tick(Duration::ZERO);
                stored[0] = growing.amount();
                assert_eq!(growing.share().pressure(), Pressure::Exhausted);
                assert!(pool.free() > limit / 100 * free_percent, "{stored:?}");
                if restart <= 3 || stored[1] < stored[0] {
                    assert_eq!(neighbour.share().pressure(), Pressure::None);
                }
            }
        }
    }
}

#[test]
fn a_large_account_can_grow_however_far_another_overshoots() {
    for (large_mib, grown_mib) in [(20, 200), (100, 85), (150, 30), (150, 100)] {
        let (pool, [large, growing]) = restarted(192 * MIB, [large_mib * MIB, 0]);
        growing.add(grown_mib * MIB);
        pool.tick(Duration::ZERO);
        assert!(large.share().headroom() >= pool.floor());
    }
}

#[test]
fn clients_get_three_tenths_of_the_pool_after_state_has_filled_it() {
    for limit in [32 * MIB, 80 * MIB, 176 * MIB, 752 * MIB] {
        let full = filled(&Pool::new(limit), "A", Purpose::State).amount();
        for (stored, account) in [(0, "B"), (full / 2, "B"), (full, "B"), (full, "A")] {
            let (pool, [state, neighbour]) = restarted(limit, [stored, 0]);
            while state.try_add(STEP) {}
            pool.tick(Duration::ZERO);
            let clients = connected(&pool, account, Priority::Connection);
            let charged = state.amount() + clients.amount();
            assert_eq!(pool.used() + pool.overflow(), charged);
            assert!((limit / 10 * 3..limit / 3).contains(&clients.amount()));
            assert_eq!(state.share().pressure(), Pressure::Exhausted);
            assert!(neighbour.share().headroom() > limit / 128 && pool.free() > limit / 25);
            assert!(connected(&pool, "SYS", Priority::Connection).amount() > limit / 50);
            clients.release(2 * STEP);
            assert!(clients.share().admits_session(Priority::Connection));
            drop((clients, state));
            assert_eq!((pool.used(), pool.overflow.load(Relaxed)), (0, 0));
        }
    }
}

#[test]
fn sessions_overflow_only_beside_state_and_while_the_process_has_memory() {
    for (state_mib, excess_mib) in [(0, 0), (163, 20), (200, 0)] {
        let (pool, _states) = restarted(192 * MIB, [state_mib * MIB, 0]);
        let _excess = pool
            .share("process")
            .hold(Purpose::Caches, excess_mib * MIB);
        let _subscriptions = filled(&pool, "B", Purpose::Sessions);
        pool.tick(Duration::ZERO);
        let _clients = connected(&pool, "B", Priority::Connection);
        assert_eq!(pool.overflow.load(Relaxed), 0);
    }
}

#[test]
fn the_overflow_pauses_while_the_process_is_short() {
    let (pool, _states) = restarted(192 * MIB, [163 * MIB, 0]);
    let _clients = pool.share("B").hold(Purpose::Sessions, 15 * MIB);
    for is_short in [false, true, false] {
        pool.set_process_short(is_short);
        assert_eq!(pool.admits_overflow(), !is_short);
    }
}

#[test]
fn refused_and_returning_clients_take_nothing_more_from_the_pool() {
    for (account, is_short) in [("A", true), ("B", true), ("B", false)] {
        let (pool, states) = restarted(192 * MIB, [163 * MIB, 0]);
        let clients = connected(&pool, account, Priority::Connection);
        pool.set_process_short(is_short);
        let used = pool.used();
        for _ in 0..10_000 {
            // A connection is charged before it is refused.
            clients.add(STEP);
            clients.release(STEP);
            assert_eq!(pool.used(), used);
            clients.release(STEP);
            assert!(clients.share().admits_session(Priority::Connection));
            clients.add(STEP);
        }
        assert!(connected(&pool, "SYS", Priority::Connection).amount() > 3 * MIB);
        drop((clients, states));
        assert_eq!((pool.used(), pool.overflow.load(Relaxed)), (0, 0));
    }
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
