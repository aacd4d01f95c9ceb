use diagnostics::health::StoreAction;

use kube::ResourceExt;

use super::*;
use crate::conditions::ConditionState;

const OLD: &str = "00000000000000aa";
const NEW: &str = "00000000000000bb";
const RIVAL: &str = "00000000000000cc";

struct World {
    cluster: Cluster,
    servers: Vec<Server>,
    reports: Reports,
    state: State,
}

fn name(broker: usize) -> String {
    format!("main-{broker}")
}

/// The store of a broker in a cluster whose members are the first `size` brokers.
fn member_of(id: &str, broker: usize, size: usize) -> QuorumReport {
    let member = |broker| Member {
        online: true,
        name: name(broker),
        peer: format!("{id}-{broker}"),
    };
    QuorumReport {
        peer: member(broker).peer,
        cluster_id: id.to_owned(),
        fenced: (id == NEW).then(|| OLD.to_owned()).into_iter().collect(),
        members: (0..size).map(member).collect(),
        held_count: 2,
        ..QuorumReport::default()
    }
}

impl World {
    /// A cluster that was healthy, and has just lost its leader.
    fn new(size: usize) -> World {
        let server = |broker| Server {
            name: name(broker),
            config: ConfigState::Current,
            ..Server::default()
        };
        let mut world = World {
            cluster: Cluster::new("main", Default::default()),
            servers: (0..size).map(server).collect(),
            reports: (0..size)
                .map(|b| (name(b), member_of(OLD, b, size)))
                .collect(),
            state: State::default(),
        };
        world.report(0).leads = true;
        assert_eq!(world.pass(), None);
        world.report(0).leads = false;
        world
    }

    fn report(&mut self, broker: usize) -> &mut QuorumReport {
        self.reports.entry(name(broker)).or_default()
    }

    fn wipe(&mut self, brokers: &[usize]) {
        for broker in brokers {
            *self.report(*broker) = QuorumReport {
                peer: format!("empty-{broker}"),
                ..QuorumReport::default()
            };
        }
    }

    /// Brokers 0 and 1 of three have long run on restored volumes, and broker 2 is away.
    fn restored() -> World {
        let mut world = World::new(3);
        world.reports.remove(&name(2));
        for broker in [0, 1] {
            world.report(broker).store = stores::verdict(StoreAction::Wait);
            world.servers[broker].started = Some(Timestamp::UNIX_EPOCH - ABSENCE_MAX);
        }
        world
    }

    /// Each pass starts from the stored status alone, as after a restart of the operator.
    fn pass(&mut self) -> Option<RecoveryPhase> {
        let state = self.state.clone();
        self.state = state.next(
            &self.cluster,
            &self.servers,
            &self.reports,
            Timestamp::UNIX_EPOCH,
        );
        self.state.phase()
    }

    fn offer(&self) -> &RecoveryStatus {
        self.state.recovery.as_ref().expect("a recovery is offered")
    }

    fn annotate(&mut self, approval: String) {
        let annotations = self.cluster.annotations_mut();
        annotations.insert(api::APPROVE_ANNOTATION.to_owned(), approval);
    }

    fn approve(&mut self) {
        assert_eq!(self.pass(), Some(RecoveryPhase::AwaitingApproval));
        self.annotate(self.offer().approval.clone());
        assert_eq!(self.pass(), Some(RecoveryPhase::Fencing));
    }
}

#[test]
fn a_recovery_is_offered_only_when_the_quorum_cannot_return() {
    let mut world = World::new(3);
    world.wipe(&[2]);
    world.reports.remove(&name(1));
    assert_eq!(world.pass(), None);
    // JetStream is off on that broker, so nothing is known about its volume.
    *world.report(1) = QuorumReport::default();
    assert_eq!(world.pass(), None);
    world.wipe(&[1]);
    assert_eq!(world.pass(), Some(RecoveryPhase::AwaitingApproval));
    assert_eq!(world.offer().lost_brokers, ["main-1", "main-2"]);
    assert_eq!(world.state.config("main-1"), None);

    *world.report(1) = member_of(OLD, 1, 3);
    world.report(1).leads = true;
    assert_eq!(world.pass(), None);
}

#[test]
fn the_conditions_report_the_losses_and_how_to_proceed() {
    let mut world = World::new(3);
    world.wipe(&[1, 2]);
    world.report(0).missing_count = 1;
    world.report(0).missing = vec![StreamReport {
        name: "SINGLE".to_owned(),
        ..StreamReport::default()
    }];
    world.pass();
    let types = ["QuorumHealthy", "Stalled", "Reconciling"];
    let mut states =
        types.map(|type_| ConditionState::new(type_, type_ != "Stalled", api::Reason::Working, ""));
    world.state.correct(&world.reports, &mut states);
    let reported = states
        .each_ref()
        .map(|state| (state.holds == Some(true), state.reason));
    assert_eq!(
        reported,
        [false, true, false].map(|holds| (holds, api::Reason::QuorumLost))
    );
    let message = &states[1].message;
    assert!(message.contains("(SINGLE)") && message.ends_with(&world.offer().approval));
}

#[test]
fn an_approved_recovery_runs_to_full_replication_once() {
    let mut world = World::new(3);
    world.wipe(&[1, 2]);
    world.annotate("recover-00000000".to_owned());
    world.approve();
    assert_eq!(world.state.config("main-0"), None);
    let block = format!("recovery {{ cluster_id: {OLD:?}, survivor: \"main-0\", fenced: [] }}");
    assert_eq!(world.state.config("main-1").as_ref(), Some(&block));

    world.servers[2].config = ConfigState::Stale { requested_at: None };
    assert_eq!(world.pass(), Some(RecoveryPhase::Fencing));
    world.servers[2].config = ConfigState::Current;
    assert_eq!(world.pass(), Some(RecoveryPhase::Rebuilding));
    assert_eq!(world.state.config("main-0"), Some(block));

    for (size, short, phase) in [
        (1, 2, RecoveryPhase::Rebuilding),
        (2, 0, RecoveryPhase::Replicating),
        (3, 1, RecoveryPhase::Replicating),
        (3, 0, RecoveryPhase::Completed),
    ] {
        world
            .reports
            .extend((0..size).map(|b| (name(b), member_of(NEW, b, size))));
        world.report(0).leads = true;
        world.report(0).under_replicated = short;
        assert_eq!(world.pass(), Some(phase));
    }
    assert_eq!(world.state.cluster_id.as_deref(), Some(NEW));
    let fence = format!("recovery {{ fenced: [{OLD:?}] }}");
    assert_eq!(world.state.config("main-0"), Some(fence));

    // The annotation is still there.
    world.report(0).leads = false;
    world.wipe(&[1, 2]);
    assert_eq!(world.pass(), Some(RecoveryPhase::AwaitingApproval));
}

#[test]
fn an_empty_cluster_beside_the_survivor_is_fenced_or_adopted() {
    let split = || {
        let mut world = World::new(3);
        world
            .reports
            .extend([1, 2].map(|b| (name(b), member_of(RIVAL, b, 3))));
        world.report(1).leads = true;
        world
    };
    let mut world = split();
    world.approve();
    assert_eq!(world.offer().displaced_brokers, ["main-1", "main-2"]);
    world.pass();
    assert_eq!(world.state.fenced, [RIVAL]);

    let mut world = split();
    assert_eq!(world.pass(), Some(RecoveryPhase::AwaitingApproval));
    world.wipe(&[0]);
    assert_eq!(world.pass(), None);
    assert_eq!(world.state.cluster_id.as_deref(), Some(RIVAL));
}

#[test]
fn a_survivor_that_the_status_never_knew_is_offered_unless_the_new_cluster_has_streams() {
    for held_count in [0, 1] {
        let mut world = World::new(3);
        world.state = State::default();
        for broker in [1, 2] {
            *world.report(broker) = QuorumReport {
                held_count,
                leads: broker == 1,
                ..member_of(RIVAL, broker, 3)
            };
        }
        if held_count > 0 {
            assert_eq!(world.pass(), None);
            continue;
        }
        world.approve();
        assert_eq!(world.offer().survivor, "main-0");
        world.pass();
        assert_eq!(world.state.fenced, [RIVAL]);
    }
}

#[test]
fn a_recreated_cluster_without_a_quorum_offers_a_recovery_or_names_its_obsolete_volumes() {
    // Brokers beyond the first `members` were scaled away.
    for (members, held_count) in [(1, 0), (2, 0), (3, 0), (3, 1)] {
        for lost in 0..=3 {
            let mut world = World::new(3);
            world.state = State::default();
            for broker in 0..3 {
                *world.report(broker) = QuorumReport {
                    held_count,
                    meta_index: 1,
                    ..member_of(OLD, broker, members)
                };
            }
            world.wipe(&Vec::from_iter(0..lost));
            let is_stuck = lost < 3 && lost * 2 >= members;
            assert_eq!(world.pass().is_some(), is_stuck && held_count > 0);
            let message = world.state.obsolete_volumes(3, &world.reports);
            assert_eq!(message.is_some(), is_stuck && held_count == 0);
            // A broker that does not respond may have streams.
            assert_eq!(world.state.obsolete_volumes(4, &world.reports), None);
        }
    }
}

#[test]
fn the_approval_names_a_new_cluster_whose_replicas_are_on_a_broker_that_is_down() {
    let mut world = World::new(3);
    world.wipe(&[2]);
    *world.report(1) = QuorumReport {
        held_count: 0,
        missing_count: 1,
        ..member_of(RIVAL, 1, 3)
    };
    world.pass();
    assert_eq!(world.offer().displaced_brokers, ["main-1"]);
}

#[test]
fn the_survivor_with_most_streams_is_chosen() {
    let mut world = World::new(5);
    world.wipe(&[0, 1, 2]);
    world.report(3).held_count = 3;
    world.pass();
    assert_eq!(world.offer().survivor, "main-3");
    assert_eq!(world.offer().displaced_brokers, ["main-4"]);
}

#[test]
fn losing_the_survivor_ends_the_recovery() {
    let mut world = World::new(3);
    world.wipe(&[1, 2]);
    world.approve();
    world.wipe(&[0]);
    assert_eq!(world.pass(), None);
    assert_eq!(world.state.config("main-1"), None);
}

#[test]
fn a_broker_whose_reload_fails_is_restarted_only_after_the_approval() {
    let mut world = World::new(3);
    world.wipe(&[1, 2]);
    let restarts = |world: &World, is_unreloaded| {
        let state = &world.state;
        state.needs_restart(&world.servers[0], is_unreloaded, &world.reports)
    };
    world.pass();
    assert!(!restarts(&world, true));
    world.approve();
    assert!(restarts(&world, true) && !restarts(&world, false));
    *world.report(0) = QuorumReport::default();
    assert!(restarts(&world, false));
    // JetStream is also off while the reload rebuilds the store.
    world.servers[0].config = ConfigState::Stale { requested_at: None };
    assert!(!restarts(&world, false));
}

#[test]
fn a_recovery_is_offered_while_restored_stores_wait_for_a_member_that_stays_away() {
    let mut world = World::restored();
    // A backup tool restores the Cluster without its status.
    world.state = State::default();
    world.report(1).meta_index = 7;
    assert_eq!(world.pass(), Some(RecoveryPhase::AwaitingApproval));
    assert_eq!(world.offer().lost_brokers, ["main-2"]);
    assert_eq!(world.offer().survivor, "main-1");
    let mut states = [ConditionState::new(
        "Stalled",
        false,
        api::Reason::Working,
        "",
    )];
    world.state.correct(&world.reports, &mut states);
    let [stalled] = states;
    assert_eq!(
        (stalled.holds, stalled.reason),
        (Some(true), api::Reason::StoreWaiting)
    );
    assert!(stalled.message.contains("loses nothing"), "{stalled:?}");
    assert!(stalled.message.ends_with(&world.offer().approval));

    // An empty volume in place of the missing one changes nothing.
    world.wipe(&[2]);
    world.approve();
    assert_eq!(world.pass(), Some(RecoveryPhase::Rebuilding));
}

#[test]
fn a_wait_that_can_end_by_itself_causes_no_offer() {
    let ordinary: [fn(&mut World); 5] = [
        |world| world.servers[1].started = Some(Timestamp::UNIX_EPOCH),
        |world| drop(world.reports.remove(&name(1))),
        |world| *world.report(2) = member_of(OLD, 2, 3),
        |world| {
            for report in world.reports.values_mut() {
                report.store = stores::verdict(StoreAction::Serve);
            }
        },
        |world| {
            for (broker, other) in [(0, 1), (1, 0)] {
                world.report(broker).members[other].online = false;
            }
        },
    ];
    for (case, change) in ordinary.into_iter().enumerate() {
        let mut world = World::restored();
        change(&mut world);
        assert_eq!(world.pass(), None, "case {case}");
    }
}

#[test]
fn the_offer_and_its_approval_end_when_the_member_returns() {
    let mut world = World::restored();
    world.pass();
    world.annotate(world.offer().approval.clone());
    *world.report(2) = member_of(OLD, 2, 3);
    assert_eq!(world.pass(), None);

    world.reports.remove(&name(2));
    for report in world.reports.values_mut() {
        report.meta_index += 1;
    }
    assert_eq!(world.pass(), Some(RecoveryPhase::AwaitingApproval));
}
