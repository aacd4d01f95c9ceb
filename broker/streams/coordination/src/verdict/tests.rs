use std::collections::BTreeMap;
use std::time::Duration;

use diagnostics::health::StoreAction;
use replicas::witness::{Entry, Record, Stage, Statement, Testimony};

use super::witnesses::{Inquiry, MAJORITY_WAIT, assess};
use super::*;

const CLUSTER: ClusterId = ClusterId(7);
const HERE: NodeId = NodeId(0);

fn member() -> Facts {
    Facts {
        name: "n0".to_owned(),
        is_clustered: true,
        cluster: Some(CLUSTER),
        ..Facts::default()
    }
}

fn twin(name: &str, waits_at: Option<u64>) -> Vec<Twin> {
    let name = name.to_owned();
    vec![Twin { name, waits_at }]
}

#[test]
fn each_fact_has_its_verdict() {
    type Change = fn(&mut Facts);
    let copy = || Verdict::CopyOf("n9".to_owned());
    let cases: [(Change, Verdict); 16] = [
        (|_| {}, Verdict::Serve),
        (
            |it| it.missing_part = Some("wal".into()),
            Verdict::Incomplete("wal".into()),
        ),
        (
            |it| it.duplicate_mark = Some("mark".into()),
            Verdict::MarkedDuplicate("mark".into()),
        ),
        (
            |it| it.configured_fences = [CLUSTER].into(),
            Verdict::Fenced,
        ),
        (
            |it| it.configured_fences = [ClusterId(8)].into(),
            Verdict::Serve,
        ),
        (
            |it| it.reported_fences = [Fenced::Store(HERE)].into(),
            Verdict::Fenced,
        ),
        (
            |it| it.reported_fences = [Fenced::Duplicate(HERE)].into(),
            Verdict::Duplicate,
        ),
        (
            |it| it.recovery = Some((CLUSTER, "n0".to_owned())),
            Verdict::Survivor,
        ),
        (
            |it| it.recovery = Some((CLUSTER, "n1".to_owned())),
            Verdict::Serve,
        ),
        (|it| it.has_diverged = true, Verdict::Diverged),
        (
            |it| it.exclusion = Some(Exclusion::Removed),
            Verdict::Excluded(Exclusion::Removed),
        ),
        // A store that has entered its cluster yields to no twin by itself.
        (|it| it.twins = twin("n9", None), Verdict::Serve),
        (
            |it| (it.state.waits_at, it.twins) = (Some(5), twin("n9", None)),
            copy(),
        ),
        (
            |it| (it.state.waits_at, it.twins) = (Some(5), twin("n9", Some(6))),
            copy(),
        ),
        (
            |it| (it.state.waits_at, it.twins) = (Some(5), twin("n9", Some(4))),
            Verdict::Serve,
        ),
        (
            |it| (it.state.waits_at, it.twins) = (Some(5), twin("n0", None)),
            Verdict::Duplicate,
        ),
    ];
    for (change, expected) in cases {
        let mut facts = member();
        change(&mut facts);
        assert_eq!(decide(&facts), expected, "{facts:?}");
        let report = expected.report();
        assert_eq!(
            report.reason.is_empty(),
            report.action == StoreAction::Serve
        );
    }
}

#[test]
fn a_copy_of_the_survivor_is_fenced_rather_than_recovered() {
    let facts = Facts {
        recovery: Some((CLUSTER, "n0".to_owned())),
        reported_fences: [Fenced::Cluster(CLUSTER)].into(),
        ..member()
    };
    assert_eq!(decide(&facts), Verdict::Fenced);
    let emptied = Facts {
        cluster: None,
        ..facts.clone()
    };
    assert_eq!(decide(&emptied), Verdict::AwaitsCluster);
    let standalone = Facts {
        is_clustered: false,
        ..facts
    };
    assert_eq!(decide(&standalone), Verdict::Serve);
}

/// The state of a store in the enumeration.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Store {
    Away,
    Restarted,
    Running,
    /// From snapshots of one moment.
    Restored,
}

fn record(node: u64, store: Store) -> Record {
    let mut record = Record::default();
    record.begin(&format!("n{node}"), node, Entry::Confirmed);
    let marks = if store == Store::Restored { 10 } else { 50 };
    (0..marks).for_each(|_| record.advance());
    record
}

/// The inquiry of the first store, once all that are not away have answered.
fn inquiry(stores: &[Store], waited: Duration) -> Inquiry {
    let nodes = 0..stores.len() as u64;
    let testimony = |node: u64| {
        let store = stores[node as usize];
        let others = nodes.clone().filter(|other| *other != node);
        Testimony {
            statement: Statement {
                name: format!("n{node}"),
                cluster: Some(CLUSTER),
                stage: if store == Store::Running {
                    Stage::Serving
                } else {
                    Stage::Starting
                },
                own: record(node, store),
                ..Statement::default()
            },
            witnessed: others
                .map(|other| (NodeId(other), record(other, store)))
                .collect(),
        }
    };
    let present = nodes
        .clone()
        .skip(1)
        .filter(|node| stores[*node as usize] != Store::Away);
    let testimonies = BTreeMap::from_iter(present.map(|node| (NodeId(node), testimony(node))));
    Inquiry {
        node: HERE,
        own: testimony(0).statement,
        witnessed: testimony(0).witnessed,
        online: testimonies.keys().copied().collect(),
        testimonies,
        members: Some(
            nodes
                .map(|node| (NodeId(node), format!("n{node}")))
                .collect(),
        ),
        since_start: waited,
        since_majority: waited,
        ..Inquiry::default()
    }
}

/// Every combination of states for three and five stores, of which the first is starting.
fn combinations() -> impl Iterator<Item = Vec<Store>> {
    let states = [
        Store::Away,
        Store::Restarted,
        Store::Running,
        Store::Restored,
    ];
    let all = [3, 5].into_iter().flat_map(move |count| {
        let state = move |number: usize, place: usize| states[number >> (2 * place) & 3];
        (0..1 << (2 * count))
            .map(move |number| Vec::from_iter((0..count).map(|place| state(number, place))))
    });
    all.filter(|stores| matches!(stores[0], Store::Restarted | Store::Restored))
}

#[test]
fn a_store_serves_only_if_no_witness_objects_and_enough_have_answered() {
    for stores in combinations() {
        let has = |store| stores[1..].contains(&store);
        let away = stores.iter().filter(|it| **it == Store::Away).count();
        let is_exposed =
            stores[0] == Store::Restored && (has(Store::Restarted) || has(Store::Running));
        for waited in [Duration::ZERO, MAJORITY_WAIT] {
            let assessment = assess(&inquiry(&stores, waited));
            let expected = if is_exposed {
                None
            } else if away == 0 || has(Store::Running) {
                Some(Entry::Confirmed)
            } else {
                (away * 2 < stores.len() && waited == MAJORITY_WAIT).then_some(Entry::Unconfirmed)
            };
            assert_eq!(assessment.entry, expected, "{stores:?} after {waited:?}");
            let verdict = assessment.verdict;
            assert_eq!(
                matches!(verdict, Verdict::RolledBack(..)),
                is_exposed,
                "{stores:?}"
            );
            assert_eq!(verdict == Verdict::Serve, expected.is_some(), "{stores:?}");
        }
    }
}

#[test]
fn a_new_volume_needs_no_witness_and_never_stops_waiting() {
    for stores in combinations() {
        let mut inquiry = inquiry(&stores, MAJORITY_WAIT * 100);
        inquiry.suspicion = Some(Rollback::NewVolume);
        let assessment = assess(&inquiry);
        assert!(
            matches!(assessment.verdict, Verdict::RolledBack(..)),
            "{stores:?}"
        );
        assert_eq!(assessment.entry, None);
    }
}

#[test]
fn only_a_running_witness_refutes_the_loss_of_unsynced_writes() {
    for (other, is_refuted) in [(Store::Running, true), (Store::Restarted, false)] {
        let mut inquiry = inquiry(&[Store::Restarted, other, other], Duration::ZERO);
        inquiry.suspicion = Some(Rollback::Unsynced);
        assert_eq!(assess(&inquiry).verdict == Verdict::Serve, is_refuted);
    }
}

#[test]
fn of_two_histories_the_one_with_a_leader_continues() {
    let mut inquiry = inquiry(
        &[Store::Restarted, Store::Restored, Store::Restored],
        MAJORITY_WAIT,
    );
    for testimony in inquiry.testimonies.values_mut() {
        let statement = &mut testimony.statement;
        statement.own.begin(&statement.name, 99, Entry::Unconfirmed);
        statement.stage = Stage::Serving;
    }
    let undecided = assess(&inquiry);
    assert!(matches!(undecided.verdict, Verdict::AwaitsMajority(_)));
    assert!(undecided.agreeing.is_empty());
    inquiry
        .testimonies
        .get_mut(&NodeId(1))
        .unwrap()
        .statement
        .leads = true;
    assert_eq!(assess(&inquiry).verdict, Verdict::Forked("n1".to_owned()));
}

#[test]
fn an_old_copy_under_another_name_is_set_aside_unless_all_are_copies() {
    let mut inquiry = inquiry(
        &[Store::Restored, Store::Running, Store::Running],
        Duration::ZERO,
    );
    inquiry.own.name = "copy".to_owned();
    assert_eq!(
        assess(&inquiry).verdict,
        Verdict::AwaitsOriginal("n0".to_owned())
    );
    inquiry
        .testimonies
        .get_mut(&NodeId(1))
        .unwrap()
        .statement
        .leads = true;
    assert_eq!(assess(&inquiry).verdict, Verdict::CopyOf("n0".to_owned()));
    (inquiry.testimonies.values_mut()).for_each(|it| it.statement.is_renamed = true);
    assert!(matches!(assess(&inquiry).verdict, Verdict::RolledBack(..)));
}

fn statement(inquiry: &mut Inquiry, node: u64) -> &mut Statement {
    &mut inquiry
        .testimonies
        .get_mut(&NodeId(node))
        .unwrap()
        .statement
}

#[test]
fn a_peer_that_may_have_been_cut_off_does_not_vouch() {
    let stores = [Store::Restarted, Store::Running, Store::Away];
    for (companions, vouches) in [(vec![0], true), (vec![2], true), (vec![0, 2], false)] {
        for waited in [Duration::ZERO, MAJORITY_WAIT] {
            let mut inquiry = inquiry(&stores, waited);
            statement(&mut inquiry, 1).companions =
                companions.iter().copied().map(NodeId).collect();
            let expected = match vouches {
                true => Some(Entry::Confirmed),
                false => (waited == MAJORITY_WAIT).then_some(Entry::Unconfirmed),
            };
            assert_eq!(assess(&inquiry).entry, expected, "{companions:?}");
        }
    }
}

#[test]
fn a_store_from_before_a_scale_up_waits_for_the_new_servers() {
    for members in [1, 3] {
        let grown = |formerly, waited| Inquiry {
            configured: members + 2,
            formerly_configured: Some(formerly),
            ..inquiry(&vec![Store::Restored; members], waited)
        };
        let briefly = Duration::from_secs(10);
        let unconfirmed = Some(Entry::Unconfirmed);
        assert_eq!(assess(&grown(members, briefly)).entry, None);
        assert_eq!(assess(&grown(members, MAJORITY_WAIT)).entry, unconfirmed);
        assert_eq!(assess(&grown(members + 2, briefly)).entry, unconfirmed);

        let mut restored = grown(members, MAJORITY_WAIT * 100);
        restored.suspicion = Some(Rollback::NewVolume);
        assert!(restored.awaits_strangers());
        let reason = assess(&restored).verdict.to_string();
        assert!(reason.contains("2 more of the servers"), "{reason}");

        let mut with_empty_stores = grown(members, Duration::ZERO);
        for node in [NodeId(8), NodeId(9)] {
            with_empty_stores
                .testimonies
                .insert(node, Testimony::default());
        }
        assert_eq!(assess(&with_empty_stores).entry, Some(Entry::Confirmed));
    }
}

#[test]
fn of_two_histories_with_leaders_the_restored_one_yields() {
    let mut restored = inquiry(
        &[Store::Restored, Store::Running, Store::Running],
        MAJORITY_WAIT,
    );
    restored.own.own.begin("n0", 99, Entry::Unconfirmed);
    restored.own.stage = Stage::Serving;
    restored.own.leads = true;
    restored.own.voters = [HERE].into();
    statement(&mut restored, 1).leads = true;
    statement(&mut restored, 1).voters = (0..3).map(NodeId).collect();
    assert_eq!(assess(&restored).verdict, Verdict::Forked("n1".to_owned()));

    // The real history may have an unconfirmed start too. The smaller side then yields, whatever the names.
    let mut tied = restored.clone();
    let witnessed = &mut tied.testimonies.get_mut(&NodeId(1)).unwrap().witnessed;
    witnessed
        .get_mut(&HERE)
        .unwrap()
        .begin("n0", 98, Entry::Unconfirmed);
    assert_eq!(assess(&tied).verdict, Verdict::Forked("n1".to_owned()));

    let theirs = restored.testimonies[&NodeId(1)].clone();
    let ours = Testimony {
        statement: restored.own.clone(),
        witnessed: restored.witnessed.clone(),
    };
    let original = Inquiry {
        node: NodeId(1),
        own: theirs.statement,
        witnessed: theirs.witnessed,
        testimonies: [(HERE, ours)].into(),
        online: [HERE].into(),
        ..restored.clone()
    };
    assert_eq!(assess(&original).verdict, Verdict::Serve);

    // A leader that needs this side for its majority is about to notice that it has none.
    statement(&mut restored, 1).voters = (0..2).map(NodeId).collect();
    assert_eq!(assess(&restored).verdict, Verdict::Serve);
}

#[test]
fn a_standalone_store_yields_to_the_cluster_that_has_grown_from_it() {
    let mut inquiry = inquiry(&[Store::Restored], MAJORITY_WAIT);
    inquiry.is_new = true;
    inquiry.foreign = vec![Testimony::default()];
    inquiry.foreign[0].statement.name = "n1".to_owned();
    assert_eq!(assess(&inquiry).verdict, Verdict::Serve);
    inquiry.foreign[0].witnessed = [(HERE, record(0, Store::Running))].into();
    assert!(matches!(
        assess(&inquiry).verdict,
        Verdict::AwaitsMajority(_)
    ));
    inquiry.foreign[0].statement.leads = true;
    assert_eq!(assess(&inquiry).verdict, Verdict::Forked("n1".to_owned()));
}

#[test]
fn a_cluster_of_one_that_nobody_has_answered_is_not_confirmed() {
    let mut inquiry = inquiry(&[Store::Restored], Duration::ZERO);
    assert_eq!(assess(&inquiry).entry, Some(Entry::Unconfirmed));
    inquiry.suspicion = Some(Rollback::NewVolume);
    assert!(inquiry.awaits_strangers());
    inquiry.since_start = MAJORITY_WAIT;
    assert!(!inquiry.awaits_strangers());
    assert_eq!(inquiry.rebuild_entry(&BTreeSet::new()), Entry::Unconfirmed);
}
