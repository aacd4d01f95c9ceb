use super::*;

const HERE: NodeId = NodeId(1);

fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

fn at(index: u64) -> Option<Position> {
    (index > 0).then_some(Position { term: 1, index })
}

/// Running replicas, each with its node, the end of its log (0 if that is empty) and its voters.
fn logs(replicas: &[(u64, u64, &[u64])]) -> Logs {
    let report = |(node, index, voters): &(u64, u64, &[u64])| {
        let replica = ReplicaReport {
            voter_sets: Vec::from_iter((!voters.is_empty()).then(|| nodes(voters))),
            ..ReplicaReport::default()
        };
        let report = LogReport {
            term: *node,
            end: at(*index),
            committed: None,
            replica: Some(replica),
        };
        (NodeId(*node), report)
    };
    Logs(replicas.iter().map(report).collect())
}

fn replica(logs: &mut Logs, node: u64) -> &mut Option<ReplicaReport> {
    &mut logs.0.get_mut(&NodeId(node)).unwrap().replica
}

fn held_by(holders: &[u64]) -> Placement {
    Placement {
        holders: nodes(holders),
        has_lost_holder: false,
        is_survey_complete: true,
    }
}

#[test]
fn a_floor_needs_every_other_holder_and_covers_every_log() {
    let all = &[1, 2, 3];
    let mut logs = logs(&[(1, 5, all), (2, 7, all), (3, 6, all), (4, 9, all)]);
    let floor = Floor {
        term: 4,
        end: at(9),
    };
    assert_eq!(logs.stream_floor(&held_by(all), HERE), Some(floor));
    *replica(&mut logs, 3) = None;
    assert_eq!(logs.stream_floor(&held_by(all), HERE), None);
}

#[test]
fn the_newest_meta_log_names_the_members_to_wait_for() {
    let (three, five) = (&[1, 2, 3], &[1, 2, 3, 4, 5]);
    let grown = logs(&[(1, 5, three), (2, 5, three), (3, 9, five)]);
    assert_eq!(grown.meta_floor(HERE, |_| false), None);
    assert_eq!(grown.meta_floor(HERE, |_| true).unwrap().end, at(9));
    let with_learner = logs(&[(1, 5, three), (2, 6, three), (3, 5, three), (4, 9, three)]);
    assert_eq!(with_learner.meta_floor(HERE, |_| false).unwrap().end, at(6));
    assert_eq!(logs(&[(1, 5, three)]).meta_floor(HERE, |_| true), None);
}

#[test]
fn a_former_replica_is_kept_until_a_holder_has_moved_past_it() {
    let is_dispensable =
        |holder| logs(&[(1, 5, &[1]), holder]).is_dispensable(&held_by(&[2]), HERE);
    assert!(is_dispensable((2, 9, &[2])));
    assert!(!is_dispensable((2, 9, &[1, 2])));
    assert!(!is_dispensable((2, 0, &[])));
    assert!(!is_dispensable((3, 9, &[3])));
}

#[test]
fn each_disagreement_with_the_meta_state_has_its_repair() {
    let outlook = |holders: &[u64], replicas: &[(u64, u64, &[u64])]| {
        logs(replicas).outlook(&held_by(holders))
    };
    let alone = |node, voters: &[u64]| {
        Outlook::Needs(Repair::ContinueAlone(NodeId(node), vec![nodes(voters)]))
    };
    let readmit = |ids: &[u64]| Outlook::Needs(Repair::Readmit(nodes(ids)));
    let all = &[1, 2, 3];
    assert_eq!(
        outlook(all, &[(1, 0, &[]), (2, 0, &[]), (3, 9, all)]),
        Outlook::Sound
    );
    assert_eq!(outlook(all, &[(1, 5, all), (2, 5, all)]), Outlook::Unknown);
    assert_eq!(outlook(&[2], &[(1, 5, &[1]), (2, 0, &[])]), readmit(&[1]));
    assert_eq!(outlook(&[1], &[(1, 5, all), (2, 5, all)]), readmit(&[2]));
    assert_eq!(outlook(&[1], &[(1, 5, all)]), alone(1, all));
    // The newest log is that of a learner, and the former leader has been rolled back to before it.
    let mut logs = logs(&[(1, 5, &[1]), (2, 9, &[1])]);
    replica(&mut logs, 1).as_mut().unwrap().floor = at(9);
    assert_eq!(logs.outlook(&held_by(&[1, 2])), alone(2, &[1]));
    assert_eq!(
        outlook(&[1], &[(1, 0, &[])]),
        Outlook::Needs(Repair::Recreate)
    );
}
