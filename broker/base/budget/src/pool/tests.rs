use super::*;

pub(super) const MIB: u64 = 1 << 20;
pub(super) const STEP: u64 = 4 << 10;

pub(super) fn pool() -> Arc<Pool> {
    Pool::new(192 * MIB)
}

/// A holding that has grown until it was refused.
pub(super) fn filled(pool: &Arc<Pool>, account: &str, purpose: Purpose) -> Holding {
    let holding = pool.share(account).holding(purpose);
    while holding.try_add(STEP) {}
    holding
}

#[test]
fn a_sole_account_can_use_most_of_the_pool_for_any_purpose() {
    for (purpose, mib) in [
        (Purpose::State, 160),
        (Purpose::Consumers, 144),
        (Purpose::Sessions, 156),
        (Purpose::Queues, 168),
    ] {
        let pool = pool();
        assert_eq!(filled(&pool, "A", purpose).amount() / MIB, mib);
        assert!(pool.used() == 0 && pool.shares().is_empty());
    }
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
fn queues_leave_half_of_what_is_free_beside_much_state() {
    let pool = pool();
    let state = pool.share("A").holding(Purpose::State);
    let limits = [0, 64, 160].map(|mib| {
        state.set(mib * MIB);
        pool.share("B").queue_limit() / MIB
    });
    assert_eq!(limits, [192, 120, 16]);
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
fn state_that_was_measured_while_it_loaded_is_charged_once() {
    for (measured, expected) in [(0, 150), (100, 150), (150, 150), (160, 160)] {
        let pool = pool();
        let state = pool.share("A").holding(Purpose::State);
        pool.charge_unexplained(|_| measured * MIB);
        state.set(150 * MIB);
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
    assert_eq!((cache.amount(), state.amount() / MIB), (0, 160));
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
    assert_eq!(filled(&pool, "large", Purpose::State).amount() / MIB, 160);
    let state = pool.share("other").holding(Purpose::State);
    let left = [0, 20, 300].map(|mib| {
        state.set(mib * MIB);
        pool.reclaim();
        subscribers.each_ref().map(|it| it.0.memory.amount() / MIB)
    });
    assert_eq!(left, [[5, 100, 60], [5, 100, 0], [5, 0, 0]]);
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
