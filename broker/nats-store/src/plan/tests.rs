use super::*;
use crate::catalog::{Assignment, Group};

fn replica(last_seq: u64, messages: u64) -> StreamReplica {
    let state = StreamState {
        last_seq,
        messages,
        first_seq: 1,
        bytes: messages,
        ..StreamState::default()
    };
    StreamReplica {
        config: json!({"name": "S"}),
        state,
        ..StreamReplica::default()
    }
}

fn assigned(name: &str, cluster: &str) -> (String, AssignedStream) {
    let group = Group {
        peers: Some(
            ["a", "b", "c"]
                .map(|peer| format!("{cluster}-{peer}"))
                .to_vec(),
        ),
        cluster: cluster.to_owned(),
        ..Group::default()
    };
    let assignment = Assignment {
        config: json!({"name": name}),
        group,
        ..Assignment::default()
    };
    let consumers = BTreeMap::new();
    (
        name.to_owned(),
        AssignedStream {
            assignment,
            consumers,
        },
    )
}

/// A server with a replica of `A/S`, in a super-cluster where another cluster has `A/FAR`.
fn server(replica: StreamReplica) -> Inventory {
    let streams = [assigned("S", "east"), assigned("FAR", "west")];
    let catalog = Catalog {
        position: (1, 1),
        servers: 6,
        streams: [("A".to_owned(), streams.into())].into(),
    };
    Inventory {
        name: "n".to_owned(),
        catalog: Some(catalog),
        streams: [("A".to_owned(), [("S".to_owned(), Ok(replica))].into())].into(),
    }
}

fn chosen(replicas: [StreamReplica; 3]) -> usize {
    let plan = Plan::new(&replicas.map(server), &[]);
    assert_eq!(plan.blockers, []);
    assert_eq!(
        plan.left_out,
        [Note::new("A/FAR", "it belongs to the cluster west")]
    );
    plan.streams[0].store
}

#[test]
fn the_highest_sequence_wins_and_then_the_most_deletions() {
    assert_eq!(chosen([replica(10, 10), replica(9, 1), replica(9, 9)]), 0);
    assert_eq!(
        chosen([replica(10, 10), replica(10, 9), replica(10, 10)]),
        1
    );
}

#[test]
fn the_uncommitted_entries_of_a_former_leader_lose() {
    let logged = |last_seq, term| StreamReplica {
        logged_messages: 1,
        term,
        ..replica(last_seq, last_seq)
    };
    assert_eq!(chosen([logged(20, 1), logged(12, 2), logged(11, 2)]), 1);
}

#[test]
fn a_lost_server_must_be_replaced_by_an_empty_store() {
    let mut inventories = vec![server(replica(1, 1)), server(replica(1, 1))];
    let blockers = Plan::new(&inventories, &[]).blockers;
    assert!(blockers[0].text.contains("2 of 3 servers"), "{blockers:?}");
    inventories.push(Inventory::default());
    assert_eq!(Plan::new(&inventories, &[]).blockers, []);
}

#[test]
fn a_corrupt_replica_blocks_only_if_there_is_no_other() {
    let mut inventories = [replica(3, 3), replica(2, 2), replica(1, 1)].map(server);
    for store in 0..2 {
        inventories[store].reject("A", "S", "corrupt");
        let plan = Plan::new(&inventories, &[]);
        assert_eq!(plan.streams[0].store, store + 1);
        assert!(plan.warnings.iter().any(|it| it.text.ends_with("corrupt")));
    }
    inventories[2].reject("A", "S", "corrupt");
    assert_eq!(Plan::new(&inventories, &[]).blockers.len(), 1);
    for (skipped, blockers) in [("A", 0), ("A/S", 0), ("A/", 1), ("A/S/c", 1)] {
        let plan = Plan::new(&inventories, &[skipped.to_owned()]);
        assert_eq!(plan.blockers.len(), blockers, "{skipped}");
    }
}

#[test]
fn streams_of_unrelated_servers_are_not_taken_for_replicas() {
    let alone = Inventory {
        catalog: None,
        ..server(replica(1, 1))
    };
    let plan = Plan::new(&[alone.clone(), alone], &[]);
    assert!(plan.blockers[0].text.contains("several standalone servers"));
}
