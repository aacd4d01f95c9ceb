use super::*;

const MIB: u64 = 1 << 20;
const NODE: NodeId = NodeId(1);
const FULL: Option<Reason> = Some(Reason::ReplicaMemory);

/// A pool of 160 MiB, of which one account can fill 128. Account A has filled this much.
fn filled(mib: u64) -> Pools {
    let own = Headroom {
        bytes: 128u64.saturating_sub(mib) * MIB,
        is_quota: false,
    };
    let report = MemoryReport {
        limit_bytes: 160 * MIB,
        capacity_bytes: 128 * MIB,
        used_bytes: mib * MIB,
        headroom_bytes: (160 - mib) * MIB / 5 * 4,
        accounts: [("A".to_owned(), own)].into(),
        ..MemoryReport::default()
    };
    let pool = ServerPool {
        report: Arc::new(report),
        planned: Load::default(),
        limit: Reason::ReplicaMemory,
        reserved: BTreeMap::new(),
    };
    Pools {
        idle_stream_bytes: idle_stream_bytes(true),
        by_node: [(NODE, pool)].into(),
        ..Pools::default()
    }
}

fn replica(account: &str, occasion: Occasion, mib: u64) -> Demand<'_> {
    Demand::of_copy(account, occasion, 1, mib * MIB)
}

fn shortage(pools: &Pools, account: &str, occasion: Occasion, mib: u64) -> Option<Reason> {
    pools.fit(NODE, &replica(account, occasion, mib)).shortage
}

#[test]
fn servers_are_equal_up_to_half_of_their_capacity() {
    let empty = replica("B", Occasion::Request, 0);
    let crowding = |mib, demand: Demand<'_>| filled(mib).fit(NODE, &demand).crowding;
    assert_eq!(
        [0, 63, 65, 127].map(|mib| crowding(mib, empty)),
        [0, 0, 1, 4]
    );
    let restore = empty.of_restore(60 * MIB);
    assert_eq!([0, 40].map(|mib| crowding(mib, restore)), [0, 3]);
}

#[test]
fn a_full_server_takes_a_neighbours_request_and_a_repair_but_no_move() {
    let full = filled(128);
    assert_eq!(shortage(&full, "A", Occasion::Request, 0), FULL);
    assert_eq!(shortage(&full, "B", Occasion::Request, 0), None);
    assert_eq!(shortage(&full, "B", Occasion::Move, 0), FULL);
    assert_eq!(shortage(&full, "A", Occasion::Devices, 0), None);
    assert_eq!(shortage(&full, "A", Occasion::Repair, 20), None);
    assert_eq!(shortage(&full, "A", Occasion::Repair, 23), FULL);
}

#[test]
fn a_stream_that_filled_its_server_fits_on_an_empty_one_once() {
    for occasion in [Occasion::Request, Occasion::Move, Occasion::Repair] {
        let mut pools = filled(0);
        assert_eq!(shortage(&pools, "A", occasion, 135), None);
        pools.reserve(NODE, &replica("A", occasion, 135));
        assert_eq!(shortage(&pools, "B", occasion, 30), FULL);
    }
}

#[test]
fn a_quota_holds_where_the_account_has_nothing_yet() {
    let pools = filled(0);
    let share = pools.own.share("B");
    share.set_state_quota(Some(10 * MIB));
    assert_eq!(shortage(&pools, "B", Occasion::Move, 9), None);
    let refused = shortage(&pools, "B", Occasion::Move, 20);
    assert_eq!(refused, Some(Reason::StateQuota));
}

#[test]
fn configurations_count_before_their_replicas_open_and_on_every_server() {
    let large = |mib| Demand {
        config_bytes: mib * MIB,
        ..replica("A", Occasion::Request, 0)
    };
    let mut pools = filled(0);
    assert_eq!(pools.fit(NODE, &large(70)).shortage, None);
    pools.by_node.get_mut(&NODE).unwrap().planned.config_bytes = 70 * MIB;
    assert_eq!(pools.fit(NODE, &large(70)).shortage, FULL);
    assert_eq!(filled(150).check_copies(&large(30)), Ok(()));
    assert_eq!(filled(150).check_copies(&large(40)).err(), FULL);
}
