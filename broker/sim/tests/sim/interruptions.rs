//! Every multi-step operation is completed by the next leader: the meta leader, and then the stream's leader, is crashed after each
//! of its steps in turn.

use std::time::Duration;

use consensus::NodeId;
use engine::meta::Assignment;
use engine::verdict::Verdict;
use engine::verdict::witnesses::MAJORITY_WAIT;
use sim::administration::{Administrator, Change, Operation, steps};
use sim::broker::ACCOUNT;
use sim::cluster::Cluster;
use sim::network::{Kind, Way};
use sim::plan::Plan;
use sim::scenario::{play_plan, until, until_ready};
use sim::topology;
use tokio::task::JoinHandle;

const STREAM: &str = "S";
/// An operation that takes no step for so long is complete. Controllers run more often than this.
const IDLE: Duration = Duration::from_millis(2500);
/// How long the crashed leader stays down: long enough for the others to elect another.
const DOWNTIME: Duration = Duration::from_secs(1);
const STEPS_MAX: u64 = 40;

/// An operation that has begun.
struct Begun {
    /// `None` if it needs no request.
    request: Option<JoinHandle<bool>>,
    /// What must hold in the end, if the request is acknowledged, besides convergence.
    is_done: Box<dyn Fn(&Assignment) -> bool>,
    /// A removal that has to be requested again if it is lost.
    removed: Option<NodeId>,
}

impl Begun {
    fn by(request: JoinHandle<bool>, is_done: impl Fn(&Assignment) -> bool + 'static) -> Self {
        Begun {
            request: Some(request),
            is_done: Box::new(is_done),
            removed: None,
        }
    }
}

fn assignment(cluster: &Cluster) -> Option<Assignment> {
    let mut engines = cluster
        .sites()
        .into_iter()
        .flat_map(|site| cluster.engines_at(site));
    engines.find_map(|engine| {
        engine
            .meta()
            .read(|meta| meta.stream(ACCOUNT, STREAM).cloned())
    })
}

/// The brokers that hold the stream, those that lead nothing first.
fn holders(cluster: &Cluster) -> Vec<NodeId> {
    let mut holders = assignment(cluster).expect("it exists").replicas;
    let leaders = [cluster.meta_leader(0), cluster.leader_of(STREAM)];
    holders.sort_by_key(|node| leaders.map(|leader| leader == Some(*node)));
    holders
}

fn stream() -> String {
    STREAM.to_owned()
}

fn update(administrator: &mut Administrator, change: Change) -> JoinHandle<bool> {
    administrator.submit(Operation::Update {
        stream: stream(),
        change,
    })
}

fn crash_after_each_step(
    plan: &Plan,
    begin: impl AsyncFn(&mut Administrator, &mut Cluster) -> Begun,
) {
    for crashes_meta_leader in [true, false] {
        let is_interrupted = |step: &u64| interrupt(plan, &begin, crashes_meta_leader, *step);
        let steps = (1..=STEPS_MAX).take_while(is_interrupted).count() as u64;
        assert!(
            (2..STEPS_MAX).contains(&steps),
            "the operation took {steps} steps"
        );
    }
}

/// False if the operation has fewer steps.
fn interrupt(
    plan: &Plan,
    begin: &impl AsyncFn(&mut Administrator, &mut Cluster) -> Begun,
    crashes_meta_leader: bool,
    step: u64,
) -> bool {
    let mut is_interrupted = false;
    play_plan(plan, async |cluster| {
        let mut administrator = Administrator::start(cluster, plan).await;
        let begun = begin(&mut administrator, cluster).await;
        is_interrupted = steps::wait(cluster, STREAM, step, IDLE).await;
        let victim = match crashes_meta_leader {
            true => cluster.meta_leader(0),
            false => cluster.leader_of(STREAM),
        };
        if let Some(victim) = victim.filter(|_| is_interrupted) {
            cluster.crash(victim).await;
            tokio::time::sleep(DOWNTIME).await;
        }
        cluster.heal().await;
        let is_acknowledged = match begun.request {
            Some(request) => request.await.expect("it ends"),
            None => true,
        };
        if let Some(node) = begun.removed.filter(|_| !is_acknowledged) {
            // A leader that crashed together with the removed broker waits for that one first.
            let waits = |verdict| matches!(verdict, Verdict::AwaitsMembers(..));
            if cluster.engines_at(0).any(|engine| waits(engine.verdict())) {
                tokio::time::sleep(MAJORITY_WAIT).await;
            }
            until("there is a meta leader", || cluster.meta_leader(0)).await;
            let mut groups = cluster
                .engines_at(0)
                .filter_map(|engine| engine.meta().group());
            if groups.all(|group| group.members().voters.contains(&node)) {
                administrator.submit(Operation::RemoveServer { node });
            }
        }
        if let Some(node) = begun
            .removed
            .filter(|node| cluster.brokers.contains_key(node))
        {
            retire(cluster, node).await;
        }
        let mut violations = administrator.heal_and_check(cluster).await;
        let stream = assignment(cluster);
        if is_acknowledged && !stream.as_ref().is_some_and(begun.is_done) {
            violations.push(format!("it was acknowledged, but ended as {stream:?}"));
        }
        assert!(
            is_acknowledged || is_interrupted,
            "it failed without a fault"
        );
        let lines = cluster.world.trace.lines().join("\n");
        assert!(
            violations.is_empty(),
            "broker {victim:?} crashed after step {step}: {violations:#?}\n{lines}"
        );
    });
    is_interrupted
}

fn is_listed(cluster: &Cluster, node: NodeId) -> bool {
    let mut others = cluster
        .engines_at(0)
        .filter(|engine| engine.env().node() != node);
    others.any(|engine| {
        engine
            .meta()
            .read(|meta| meta.servers().contains_key(&node))
    })
}

/// Stops a running broker for good once it has been removed.
async fn retire(cluster: &mut Cluster, node: NodeId) {
    until("the broker is removed", || {
        (!is_listed(cluster, node)).then_some(())
    })
    .await;
    cluster.crash(node).await;
    cluster.brokers.remove(&node);
}

fn brokers(count: u64) -> Plan {
    Plan::administration_of(1, count)
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn admission_of_a_replaced_broker() {
    crash_after_each_step(&brokers(3), async |administrator, cluster| {
        administrator.create(STREAM, 3, 0).await;
        let successor = cluster.replace_store(holders(cluster)[0]).await;
        cluster.start(successor);
        let is_done = Box::new(move |stream: &Assignment| stream.replicas.contains(&successor));
        Begun {
            request: None,
            is_done,
            removed: None,
        }
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn move_by_tag() {
    crash_after_each_step(&brokers(5), async |administrator, cluster| {
        administrator.create(STREAM, 3, 0).await;
        let is_high = |node: &NodeId| topology::tags(*node).contains(&"high".to_owned());
        assert!(!holders(cluster).iter().all(is_high));
        Begun::by(update(administrator, Change::Tag("high")), move |stream| {
            stream.replicas.iter().all(is_high)
        })
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn move_of_a_single_replica() {
    crash_after_each_step(&brokers(3), async |administrator, cluster| {
        administrator.create(STREAM, 1, 0).await;
        let from = holders(cluster)[0];
        let request = administrator.submit(Operation::Move {
            stream: stream(),
            from,
        });
        Begun::by(request, move |stream| stream.replicas != [from])
    });
}

#[test]
fn scaling_up() {
    crash_after_each_step(&brokers(3), async |administrator, _| {
        administrator.create(STREAM, 1, 0).await;
        Begun::by(update(administrator, Change::Scale(3)), |stream| {
            stream.replicas.len() == 3
        })
    });
}

#[test]
fn scaling_down() {
    crash_after_each_step(&brokers(3), async |administrator, _| {
        administrator.create(STREAM, 3, 0).await;
        Begun::by(update(administrator, Change::Scale(1)), |stream| {
            stream.replicas.len() == 1
        })
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn removal_of_a_peer() {
    crash_after_each_step(&brokers(4), async |administrator, cluster| {
        administrator.create(STREAM, 3, 0).await;
        let peer = holders(cluster)[0];
        let request = administrator.submit(Operation::RemovePeer {
            stream: stream(),
            peer,
        });
        Begun::by(request, move |stream| !stream.replicas.contains(&peer))
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn removal_of_a_server() {
    crash_after_each_step(&brokers(4), async |administrator, cluster| {
        administrator.create(STREAM, 3, 0).await;
        let node = holders(cluster)[0];
        cluster.crash(node).await;
        cluster.brokers.remove(&node);
        let request = administrator.submit(Operation::RemoveServer { node });
        Begun {
            removed: Some(node),
            ..Begun::by(request, move |stream| !stream.replicas.contains(&node))
        }
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn removal_of_a_running_server() {
    crash_after_each_step(&brokers(4), async |administrator, cluster| {
        administrator.create(STREAM, 3, 0).await;
        let node = holders(cluster)[0];
        let request = administrator.submit(Operation::RemoveServer { node });
        Begun {
            removed: Some(node),
            ..Begun::by(request, move |stream| !stream.replicas.contains(&node))
        }
    });
}

/// Begins to remove the broker with a stream's only replica, and crashes it before the replica has left.
async fn crash_while_draining(administrator: &mut Administrator, cluster: &mut Cluster) -> NodeId {
    administrator.create(STREAM, 1, 0).await;
    let node = holders(cluster)[0];
    while cluster.meta_leader(0) == Some(node) {
        administrator
            .perform(Operation::MetaStepDown { site: 0 })
            .await;
        until_ready(cluster).await;
    }
    for to in cluster.nodes() {
        for kind in [Kind::Consensus, Kind::Entries, Kind::Snapshots] {
            cluster.world.network.drop_connection(Way {
                from: node,
                to,
                kind,
            });
        }
    }
    administrator
        .perform(Operation::RemoveServer { node })
        .await;
    cluster.crash(node).await;
    tokio::time::sleep(IDLE).await;
    assert!(
        is_listed(cluster, node),
        "it was removed with the only replica"
    );
    node
}

#[test]
fn a_draining_server_that_restarts_hands_over_its_only_replica() {
    let plan = brokers(4);
    play_plan(&plan, async |cluster| {
        let mut administrator = Administrator::start(cluster, &plan).await;
        let node = crash_while_draining(&mut administrator, cluster).await;
        cluster.heal().await;
        retire(cluster, node).await;
        assert_eq!(administrator.heal_and_check(cluster).await, [""; 0]);
    });
}

#[test]
fn a_drain_can_be_cancelled() {
    let plan = brokers(4);
    play_plan(&plan, async |cluster| {
        let mut administrator = Administrator::start(cluster, &plan).await;
        let node = crash_while_draining(&mut administrator, cluster).await;
        administrator
            .perform(Operation::Evacuate { node, cancel: true })
            .await;
        assert_eq!(administrator.heal_and_check(cluster).await, [""; 0]);
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn evacuation() {
    crash_after_each_step(&brokers(4), async |administrator, cluster| {
        administrator.create(STREAM, 3, 0).await;
        let node = holders(cluster)[0];
        let request = administrator.submit(Operation::Evacuate {
            node,
            cancel: false,
        });
        Begun::by(request, move |stream| !stream.replicas.contains(&node))
    });
}

#[test]
fn restore() {
    crash_after_each_step(&brokers(3), async |administrator, _| {
        administrator.create(STREAM, 3, 0).await;
        administrator.back_up_and_delete(STREAM).await;
        Begun::by(
            administrator.submit(Operation::Restore { stream: stream() }),
            |_| true,
        )
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn promotion_of_a_mirror() {
    crash_after_each_step(&brokers(3), async |administrator, cluster| {
        let origin = "O".to_owned();
        administrator.create(&origin, 3, 0).await;
        administrator
            .perform(Operation::CreateMirror {
                stream: stream(),
                origin,
            })
            .await;
        assert_eq!(administrator.heal_and_check(cluster).await, [""; 0]);
        Begun::by(update(administrator, Change::Promote), |stream| {
            stream.config.mirror.is_none()
        })
    });
}

#[test]
#[ignore = "slow: .ci/full test-sim"]
fn fencing() {
    crash_after_each_step(&brokers(5), async |administrator, cluster| {
        administrator.create(STREAM, 3, 0).await;
        for successor in administrator
            .lose_stores(cluster, &holders(cluster)[..2])
            .await
        {
            cluster.start(successor);
        }
        let fence = until("a fence is offered", || {
            administrator.offered_fence(cluster, 0)
        })
        .await;
        Begun::by(administrator.submit(fence), |stream| {
            stream.replicas.len() == 3
        })
    });
}

#[test]
#[ignore = "needs optimisation: .ci/full test-sim"]
fn move_to_another_cluster() {
    let plan = Plan {
        clusters: 2,
        ..brokers(3)
    };
    crash_after_each_step(&plan, async |administrator, _| {
        administrator.create(STREAM, 3, 0).await;
        // It may be cancelled, which leaves the stream where it was.
        Begun::by(update(administrator, Change::Site(1)), |_| true)
    });
}
