//! Accounts reserve their storage limits on the brokers.

use futures::FutureExt;
use identity::jwt::OperatorLimits;

use super::*;
use crate::fleet::Brokers;

const MI: i64 = 1 << 20;

/// Resources on a cluster that reserves storage. One of its brokers responds.
#[derive(Default)]
struct Reserving {
    set: ResourceSet,
    brokers: u16,
    quota: Option<api::cluster::NamespaceQuota>,
}

impl Lookup for Reserving {
    fn find(&self, id: &ResourceId) -> Option<Resource> {
        self.set.find(id)
    }

    fn brokers(&self) -> Option<Brokers> {
        Some(Brokers {
            count: self.brokers,
            ..Brokers::default()
        })
    }

    fn quota(&self, _namespace: &str) -> Option<api::cluster::NamespaceQuota> {
        self.quota.clone()
    }

    fn reserves_storage(&self) -> bool {
        true
    }
}

fn cluster(account: &str, spec: &str) -> Reserving {
    Reserving {
        set: read(&document("Account", account, spec)),
        ..Reserving::default()
    }
}

fn files(size: &str) -> String {
    format!("jetstreamLimits: {{fileStore: {size}}}")
}

fn with_quota(mut cluster: Reserving, size: &str) -> Reserving {
    let quota = serde_json::json!({"namespace": "a", "fileStore": size});
    cluster.quota = serde_json::from_value(quota).expect("a quota");
    cluster
}

/// A world whose broker stores 100Mi, of which 20Mi may be in memory.
fn world() -> World {
    let world = World::new();
    world.broker.set_capacity(100 * MI, 20 * MI);
    world
}

impl World {
    /// Reconciles the only Account of `cluster`; all others count as retained.
    fn reserve(&self, cluster: &Reserving) -> Outcome {
        let account = cluster.set.iter().next().expect("an account");
        block_on(self.reconciler.reconcile_one(cluster, account))
    }

    /// Why an Account's limits were refused, if they were.
    fn storage_refusal(&self, account: &str, spec: &str) -> Option<String> {
        let outcome = self.reserve(&cluster(account, spec));
        assert!(
            outcome.is_synced() || reason(&outcome) == "StorageNotReserved",
            "{outcome:?}"
        );
        outcome.error
    }

    /// Reconciles an Account while another one is growing. `None` if it has to wait for that.
    fn reserve_out_of_turn(&self, cluster: &Reserving) -> Option<Outcome> {
        let _turn = block_on(self.reconciler.ledgers.storage.lock());
        let account = cluster.set.iter().next().expect("an account");
        let reconciling = self.reconciler.reconcile_one(cluster, account);
        reconciling.now_or_never()
    }

    fn held_limits(&self, account: &str) -> OperatorLimits {
        self.served(account).body.limits
    }
}

#[test]
fn an_account_that_does_not_fit_reserves_nothing() {
    let world = world();
    assert_eq!(world.storage_refusal("a/one", &files("10Mi")), None);
    let why = world
        .storage_refusal("b/two", &files("1Gi"))
        .expect("a refusal");
    for part in ["needs 1Gi", "only 90Mi", "storage.size", "no JetStream"] {
        assert!(why.contains(part), "{why}");
    }
    assert!(!world.held_limits("b/two").jetstream.is_enabled());
    assert_eq!(world.storage_refusal("c/three", &files("90Mi")), None);
    world.broker.set_capacity(1124 * MI, 0);
    assert_eq!(world.storage_refusal("b/two", &files("1Gi")), None);
}

#[test]
fn the_account_that_was_served_first_keeps_the_space() {
    let mut world = world();
    assert_eq!(world.storage_refusal("b/two", &files("60Mi")), None);
    assert!(world.storage_refusal("a/one", &files("60Mi")).is_some());
    let pushes = world.broker.pushes();
    world.restart();
    assert!(world.storage_refusal("a/one", &files("60Mi")).is_some());
    assert_eq!(world.storage_refusal("b/two", &files("60Mi")), None);
    assert_eq!(world.broker.pushes(), pushes);
}

#[test]
fn a_refused_increase_keeps_the_limits_and_applies_the_rest() {
    let world = world();
    assert_eq!(world.storage_refusal("a/one", &files("60Mi")), None);
    let spec = "jetstreamTiers: {R3: {fileStore: 40Mi}}, limits: {connections: 7}";
    let why = world.storage_refusal("a/one", spec).expect("a refusal");
    assert!(
        why.contains("needs 120Mi") && why.contains("keeps"),
        "{why}"
    );
    let limits = world.held_limits("a/one");
    assert_eq!((limits.jetstream.disk_storage, limits.conn), (60 * MI, 7));
    assert!(limits.tiered_limits.is_empty());
}

#[test]
fn memory_storage_is_reserved_in_memory_and_on_the_volumes() {
    let world = world();
    let refusal = |file: &str, memory: &str| {
        let spec = format!("jetstreamLimits: {{fileStore: {file}, memoryStore: {memory}}}");
        world.storage_refusal("a/one", &spec)
    };
    assert!(refusal("1Mi", "21Mi").is_some_and(|why| why.contains("only 20Mi")));
    assert!(refusal("81Mi", "20Mi").is_some_and(|why| why.contains("only 100Mi")));
    assert_eq!(refusal("80Mi", "20Mi"), None);
}

#[test]
fn an_overcommitted_cluster_keeps_serving_its_accounts() {
    let world = world();
    let accounts = ["a/one", "b/two"];
    let documents = accounts.map(|id| document("Account", id, &files("1Gi")));
    assert!(world.pass(&read(&documents.concat())).is_synced());
    for loses_volumes in [false, true] {
        if loses_volumes {
            world.broker.lose_claims();
        }
        for account in accounts {
            assert_eq!(world.storage_refusal(account, &files("1Gi")), None);
            assert_eq!(world.held_limits(account).jetstream.disk_storage, 1024 * MI);
        }
    }
    assert_eq!(world.storage_refusal("a/one", &files("512Mi")), None);
    assert!(world.storage_refusal("c/three", &files("1Mi")).is_some());
    assert_eq!(world.storage_refusal("c/three", ""), None);
}

#[test]
fn a_lower_limit_does_not_free_what_is_still_stored() {
    let world = World::new();
    world.broker.set_capacity(100, 0);
    assert_eq!(world.storage_refusal("a/one", &files("100")), None);
    // Every account of the fake broker stores five bytes.
    assert_eq!(world.storage_refusal("a/one", &files("1")), None);
    assert!(world.storage_refusal("b/two", &files("96")).is_some());
    assert_eq!(world.storage_refusal("b/two", &files("95")), None);
}

#[test]
fn a_broker_that_is_down_delays_only_an_increase_that_needs_its_space() {
    let world = world();
    for (size, fits) in [("101Mi", false), ("100Mi", true)] {
        let mut cluster = cluster("a/one", &files(size));
        cluster.brokers = 3;
        let outcome = world.reserve(&cluster);
        assert_eq!(outcome.is_synced(), fits, "{size}");
        assert_eq!(outcome.retry, !fits, "{size}");
    }
}

#[test]
fn only_what_a_namespace_quota_grants_is_reserved() {
    let world = world();
    let cluster = with_quota(cluster("a/one", &files("1Gi")), "30Mi");
    assert_eq!(reason(&world.reserve(&cluster)), "QuotaExceeded");
    assert_eq!(world.held_limits("a/one").jetstream.disk_storage, 30 * MI);
    assert_eq!(world.storage_refusal("b/two", &files("70Mi")), None);
}

#[test]
fn an_unknown_capacity_delays_only_the_increase() {
    let world = world();
    assert_eq!(world.storage_refusal("a/one", &files("10Mi")), None);
    world.broker.set_capacity(0, 0);
    let spec = files("20Mi") + ", revokeIssuedBefore: '2027-01-01T00:00:00Z'";
    assert!(world.reserve(&cluster("a/one", &spec)).retry);
    assert_eq!(world.held_limits("a/one").jetstream.disk_storage, 10 * MI);
    assert!(world.served("a/one").is_revoked("any", 1));
}

#[test]
fn withdrawals_are_published_while_another_account_grows() {
    for size in ["20Mi", "1Gi"] {
        let world = world();
        assert_eq!(world.storage_refusal("a/one", &files("10Mi")), None);
        let withdrawals = "revokeIssuedBefore: '2027-01-01T00:00:00Z', limits: {connections: 7}";
        let cluster = cluster("a/one", &format!("{}, {withdrawals}", files(size)));
        assert!(world.reserve_out_of_turn(&cluster).is_none(), "{size}");
        assert!(world.served("a/one").is_revoked("any", 1), "{size}");
        let limits = world.held_limits("a/one");
        assert_eq!((limits.jetstream.disk_storage, limits.conn), (10 * MI, 7));
    }
}

#[test]
fn an_account_at_its_namespace_quota_needs_no_reservation() {
    let world = world();
    let cluster = with_quota(cluster("a/one", &files("1Gi")), "30Mi");
    world.reserve(&cluster);
    let outcome = world
        .reserve_out_of_turn(&cluster)
        .expect("it does not wait");
    assert_eq!(reason(&outcome), "QuotaExceeded");
}

#[test]
fn the_requests_of_a_resync_grow_linearly_with_the_refused_accounts() {
    let requests = |count: usize| {
        let world = world();
        let resync = || {
            world.clock.fetch_add(60, Ordering::Relaxed);
            for index in 0..count {
                let account = format!("a/number{index}");
                assert!(world.storage_refusal(&account, &files("1Gi")).is_some());
            }
            world.broker.requests()
        };
        resync();
        resync()
    };
    assert!(requests(16) <= 4 * requests(4));
}

#[test]
fn a_refused_account_gets_the_space_that_another_has_given_up() {
    let world = world();
    assert_eq!(world.storage_refusal("a/one", &files("60Mi")), None);
    assert!(world.storage_refusal("b/two", &files("60Mi")).is_some());
    assert_eq!(world.storage_refusal("a/one", &files("40Mi")), None);
    world.clock.fetch_add(30, Ordering::Relaxed);
    assert_eq!(world.storage_refusal("b/two", &files("60Mi")), None);
}

#[test]
fn a_refused_increase_stays_within_a_lowered_quota() {
    for loses_volumes in [false, true] {
        let world = world();
        assert_eq!(world.storage_refusal("a/one", &files("60Mi")), None);
        if loses_volumes {
            world.broker.lose_claims();
        }
        let spec = "jetstreamLimits: {fileStore: 60Mi, memoryStore: 21Mi}";
        let outcome = world.reserve(&with_quota(cluster("a/one", spec), "30Mi"));
        assert_eq!(reason(&outcome), "StorageNotReserved");
        let limits = world.held_limits("a/one").jetstream;
        assert_eq!((limits.disk_storage, limits.mem_storage), (30 * MI, 0));
    }
}
