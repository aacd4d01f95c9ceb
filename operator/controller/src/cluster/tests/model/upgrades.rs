//! The operator is upgraded while the brokers run.

use k8s_openapi::ByteString;

use super::*;

const RECORD: &str = "applied.json";
/// The field of the pods in which the earlier operator differs, and its value there.
const GRACE: &str = "terminationGracePeriodSeconds";
const EARLIER_GRACE_S: u16 = 45;

impl World {
    /// The brokers have the pods of an earlier operator, and this one has just started. 0.4.0 stored no record.
    async fn upgraded(commit: Commit, has_record: bool) -> World {
        let mut world = World::new(commit).await;
        let config = world.kubernetes.get(CONFIG).unwrap();
        let mut config: Secret = serde_json::from_value(config).unwrap();
        let files = config.data.as_mut().unwrap();
        let mut record: Value = serde_json::from_slice(&files.remove(RECORD).unwrap().0).unwrap();
        record["followed"]["version"] = "0.0.1".into();
        record["templates"][names::DEFAULT_POOL]["spec"][GRACE] = EARLIER_GRACE_S.into();
        if has_record {
            let text = record.to_string();
            files.insert(RECORD.to_owned(), ByteString(text.into_bytes()));
        }
        world.kubernetes.put(CONFIG, json!(config));
        edit(&world.kubernetes, STATEFUL_SET, |it| {
            it["spec"]["template"]["spec"][GRACE] = EARLIER_GRACE_S.into();
        });
        for broker in BROKERS {
            world.kubernetes.remove(&pod_path(broker));
        }
        world.run_pods();
        world.awaits_approval = world.commit.follow == Some(FollowOperator::OnApproval);
        world.settle().await;
        world
    }

    /// The number of brokers that have a pod of this operator.
    fn upgraded_brokers(&self) -> usize {
        let pods = BROKERS.map(|it| self.kubernetes.get(&pod_path(it)).unwrap());
        let upgraded = pods
            .iter()
            .filter(|it| it["spec"][GRACE] != EARLIER_GRACE_S);
        upgraded.count()
    }

    fn approve(&mut self) {
        let approval = concat!("upgrade-", env!("CARGO_PKG_VERSION"));
        edit(&self.kubernetes, CLUSTER, |it| {
            it["metadata"]["annotations"][api::APPROVE_ANNOTATION] = approval.into();
        });
        self.awaits_approval = false;
    }
}

fn following(follow: FollowOperator, fields: &[Field], restarts: Restarts) -> Commit {
    Commit {
        follow: Some(follow),
        ..Commit::new(fields, restarts)
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-models"]
async fn no_commit_or_drain_applies_an_upgrade_before_its_approval() {
    let first: u64 = std::env::var("CLUSTER_FIRST").map_or(1, |it| it.parse().unwrap());
    for seed in first..first + 4 {
        let mut random = StdRng::seed_from_u64(seed);
        let commit = following(FollowOperator::OnApproval, &[], Restarts::Now);
        let mut world = World::upgraded(commit, seed.is_multiple_of(2)).await;
        for step in 0..STEPS {
            println!("seed {seed}, step {step}, after {:?}", world.commit);
            world.step_and_check(&mut random).await;
            assert_eq!(world.upgraded_brokers(), 0);
            if world.commit.fault.is_none() {
                assert_eq!(world.condition("Upgrading"), "False WaitingForApproval");
            }
        }
        world.approve();
        let commit = Commit {
            fault: None,
            restarts: Restarts::Now,
            ..world.commit.clone()
        };
        world.commit_and_check(commit).await;
        assert_eq!(world.upgraded_brokers(), BROKERS.len());
    }
}

#[tokio::test]
async fn reloads_go_on_before_the_approval_and_restarts_follow_it_in_the_window() {
    let commit =
        |fields: &[Field], restarts| following(FollowOperator::OnApproval, fields, restarts);
    for has_record in [false, true] {
        let mut world = World::upgraded(commit(&[Field::Login], Restarts::Now), has_record).await;
        world
            .commit_and_check(commit(&[Field::Limit], Restarts::Now))
            .await;
        let fields = [Field::Limit, Field::WebSocket];
        world.commit_and_check(commit(&fields, Restarts::Now)).await;
        world.drain_and_check(&BROKERS).await;
        assert_eq!(world.runs("main-0"), [Field::Limit].into());
        assert_eq!(world.condition("Upgrading"), "False WaitingForApproval");

        world.approve();
        world
            .commit_and_check(commit(&fields, Restarts::Later))
            .await;
        assert_eq!(world.condition("Upgrading"), "True WaitingForWindow");
        assert_eq!(world.upgraded_brokers(), 0);
        world.commit_and_check(commit(&fields, Restarts::Now)).await;
        assert_eq!(world.upgraded_brokers(), BROKERS.len());
    }
}

#[tokio::test]
async fn neither_a_crash_nor_hibernation_replaces_the_approval() {
    let commit = following(FollowOperator::OnApproval, &[], Restarts::Now);
    let mut world = World::upgraded(commit, false).await;
    let broker = json!({"name": "broker", "restartCount": 3, "state": {"waiting": {"reason": "CrashLoopBackOff"}}});
    edit(&world.kubernetes, &pod_path("main-1"), |it| {
        it["status"] = json!({"containerStatuses": [broker]})
    });
    world.settle().await;
    assert_eq!(world.template()["spec"][GRACE], EARLIER_GRACE_S);
    edit(&world.kubernetes, CLUSTER, |it| {
        it["spec"]["hibernated"] = true.into()
    });
    world.reconcile().await;
    assert_eq!(world.template()["spec"][GRACE], EARLIER_GRACE_S);
}

#[tokio::test]
async fn an_immediate_upgrade_ignores_the_window_and_later_changes_do_not() {
    let commit = |fields: &[Field]| following(FollowOperator::Immediately, fields, Restarts::Later);
    for has_record in [false, true] {
        let mut world = World::upgraded(commit(&[]), has_record).await;
        assert_eq!(world.upgraded_brokers(), BROKERS.len());
        world
            .commit_and_check(commit(&[Field::PodAnnotation]))
            .await;
        assert_eq!(world.condition("Upgrading"), "True WaitingForWindow");
    }
}

#[tokio::test]
async fn the_level_is_pinned_through_an_upgrade_and_released_by_a_reload() {
    let commit = |fields: &[Field], restarts, keeps_rollback| Commit {
        keeps_rollback,
        ..Commit::new(fields, restarts)
    };
    let pins = |world: &World| BROKERS.map(|it| world.loaded[it].jetstream.max_feature_level);
    let mut world = World::upgraded(commit(&[], Restarts::Now, true), false).await;
    world.drain_and_check(&BROKERS).await;
    assert_eq!(world.upgraded_brokers(), BROKERS.len());
    assert_eq!(pins(&world), [Some(floor::FLOOR); 2]);
    // The brokers keep their files, because the rest of the commit waits for their restart.
    world
        .commit_and_check(commit(&[Field::WebSocket], Restarts::Manual, false))
        .await;
    assert_eq!(pins(&world), [None; 2]);
}
