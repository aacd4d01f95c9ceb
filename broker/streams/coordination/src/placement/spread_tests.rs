//! Placement over zones and nodes.

use jetstream::spread::critical_zone;

use super::*;

/// Servers 0, 1, …, each given as its zone and node, such as `a1`. Earlier ones have fewer replicas.
fn cluster(places: &str) -> Vec<Candidate> {
    let server = |(id, place): (usize, &str)| Candidate {
        node: NodeId(id as u64),
        name: format!("s{id}"),
        tags: vec![format!("zone:{}", &place[..1]), format!("node:{place}")],
        online: true,
        evacuating: false,
        replicas: id,
        replicated: id,
        free_bytes: 100,
        fit: Fit::Ample,
        memory: MemoryFit::default(),
    };
    places.split(' ').enumerate().map(server).collect()
}

fn placed(
    servers: &[Candidate],
    replicas: usize,
    keep: &[u64],
    leaving: &[u64],
) -> Result<Vec<u64>, Refusal> {
    let nodes = |ids: &[u64]| ids.iter().copied().map(NodeId).collect::<Vec<_>>();
    let required = Requirements {
        replicas,
        bytes: 10,
        keep: &nodes(keep),
        leaving: &nodes(leaving),
        ..Requirements::default()
    };
    let mut ids: Vec<u64> = place(servers, &required)?.iter().map(|it| it.0).collect();
    ids.sort_unstable();
    Ok(ids)
}

fn refused(reasons: &[Reason]) -> Result<Vec<u64>, Refusal> {
    Err(Refusal(reasons.iter().cloned().collect()))
}

#[test]
fn zones_come_before_nodes_and_nodes_before_load() {
    let new = |places, replicas| placed(&cluster(places), replicas, &[], &[]).unwrap();
    assert_eq!(new("a1 a2 b1 b2 c1", 3), [0, 2, 4]);
    assert_eq!(new("a1 a1 a2 a2 a3", 3), [0, 2, 4]);
    assert_eq!(new("a1 a1 b1 b1 b2", 3), [0, 2, 4]);
    assert_eq!(new("a1 a2 a3 b1 b2 b3 c1", 5), [0, 1, 3, 4, 6]);
    assert_eq!(new("a1 a1 a1", 3), [0, 1, 2]);
}

#[test]
fn scaling_keeps_the_leader_and_every_zone() {
    let servers = cluster("a1 a2 b1 b2 c1");
    assert_eq!(placed(&servers, 3, &[1], &[]), Ok(vec![1, 2, 4]));
    let leader_first = [1, 0, 3, 2, 4];
    assert_eq!(placed(&servers, 3, &leader_first, &[]), Ok(vec![1, 3, 4]));
}

#[test]
fn a_stream_can_be_created_while_a_zone_is_down_or_full() {
    let mut servers = cluster("a1 a2 b1 b2 c1");
    servers[4].online = false;
    assert_eq!(placed(&servers, 3, &[], &[]), Ok(vec![0, 1, 2]));
    (servers[4].online, servers[4].free_bytes) = (true, 0);
    assert_eq!(placed(&servers, 3, &[], &[]), Ok(vec![0, 1, 2]));
}

#[test]
fn a_move_stays_in_its_zone_or_is_refused() {
    let servers = cluster("a1 a2 b1 b2 c1");
    assert_eq!(placed(&servers, 3, &[0, 4], &[2]), Ok(vec![0, 3, 4]));
    let out_of_c = placed(&servers, 3, &[0, 2], &[4]);
    assert_eq!(out_of_c, refused(&[Reason::LessSpread]));
}

#[test]
fn an_evacuation_waits_for_a_server_of_the_same_zone_if_there_is_one() {
    let mut servers = cluster("a1 a2 b1 c1 c2");
    servers[4].evacuating = true;
    let evacuate = |servers: &[Candidate]| placed(servers, 3, &[0, 2], &[4]);
    assert_eq!(evacuate(&servers), Ok(vec![0, 2, 3]));
    servers[3].free_bytes = 0;
    let full = refused(&[Reason::Storage, Reason::LessSpread]);
    assert_eq!(evacuate(&servers), full);
    servers[3].online = false;
    assert_eq!(evacuate(&servers), refused(&[Reason::LessSpread]));
    servers[3].evacuating = true;
    assert_eq!(evacuate(&servers), Ok(vec![0, 1, 2]));
}

#[test]
fn a_replica_that_is_down_is_replaced_anywhere() {
    let mut servers = cluster("a1 a2 b1 c1");
    servers[3].online = false;
    assert_eq!(placed(&servers, 3, &[0, 2], &[3]), Ok(vec![0, 1, 2]));
}

#[test]
fn no_layout_of_six_servers_gets_a_worse_spread_than_it_allows() {
    const PLACES: [&str; 4] = ["a1", "a2", "b1", "c1"];
    for layout in 0..PLACES.len().pow(6) {
        let places: Vec<&str> = (0..6).map(|at| PLACES[(layout >> (2 * at)) & 3]).collect();
        let servers = cluster(&places.join(" "));
        let locations = |ids: &[u64]| -> Vec<Location<'_>> {
            let location = |id: &u64| Location::of(&servers[*id as usize].tags);
            ids.iter().map(location).collect()
        };
        let zones: BTreeSet<&str> = places.iter().map(|place| &place[..1]).collect();
        let new = placed(&servers, 3, &[], &[]).unwrap();
        let is_safe = critical_zone(&locations(&new)).is_none();
        assert_eq!(is_safe, zones.len() == 3, "{places:?}");
        if let Ok(moved) = placed(&servers, 3, &[0, 1], &[2]) {
            let before = Overlap::of(locations(&[0, 1, 2]));
            assert!(Overlap::of(locations(&moved)) <= before, "{places:?}");
        }
    }
}
