//! The brokers end in the same state for any order of creating, changing, renaming and deleting resources, with stale
//! watches, and with the operator killed at any request. `TOPOLOGY_FIRST` sets the first seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use kube::client::Body;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{Rng, SeedableRng};

use super::brokers::Brokers;
use super::*;

const SEEDS: u64 = 48;
const ROUNDS_MAX: usize = 20;
const MESSAGES: u64 = 5;
const KINDS: [&str; 5] = ["Account", "User", "Stream", "KVBucket", "Consumer"];

/// Kind and name.
type Name = (&'static str, &'static str);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Delete(Name),
    /// Creates the second resource, and then prunes the first.
    Rename(Name, &'static str),
    /// Sets the description.
    Change(Name),
    Create(Name),
    /// Deletes the Account's Secret, as the deletion of the namespace does.
    DeleteSecret,
}

const ACCOUNT: Name = ("Account", "app");
/// Each asset with its name on the brokers, and whether its policy is `Delete`.
const ASSETS: [(Name, &str, bool); 7] = [
    (("Stream", "dropped"), "dropped", true),
    (("Stream", "kept"), "kept", false),
    (("KVBucket", "settings"), "KV_settings", true),
    (("Consumer", "of-dropped"), "dropped.of-dropped", false),
    (("Consumer", "worker"), "kept.worker", true),
    (("Consumer", "auditor"), "kept.auditor", false),
    (("Stream", "late"), "late", true),
];
const LATE: Name = ASSETS[6].0;

fn path((kind, name): Name) -> String {
    format!(
        "/apis/weir.dev/v1alpha1/namespaces/shop/{}s/{name}",
        kind.to_lowercase()
    )
}

fn policy(deletes: bool) -> &'static str {
    if deletes { "Delete" } else { "Retain" }
}

fn spec(resource: Name) -> Value {
    let account = json!({"name": ACCOUNT.1});
    let Some((_, address, deletes)) = ASSETS.iter().find(|it| it.0 == resource) else {
        return json!({"accountRef": account});
    };
    let mut spec = match (resource.0, address.split_once('.')) {
        (_, Some((stream, name))) => json!({"streamRef": {"name": stream}, "name": name}),
        ("KVBucket", _) => json!({"accountRef": account, "bucket": resource.1}),
        _ => json!({"accountRef": account, "name": address, "subjects": [address]}),
    };
    spec["deletionPolicy"] = policy(*deletes).into();
    spec
}

#[derive(Default)]
struct Writers {
    accounts: Writer<DeserializeGuard<Account>>,
    users: Writer<DeserializeGuard<User>>,
    streams: Writer<DeserializeGuard<Stream>>,
    buckets: Writer<DeserializeGuard<KVBucket>>,
    consumers: Writer<DeserializeGuard<Consumer>>,
}

struct Run {
    random: StdRng,
    kubernetes: Kubernetes,
    brokers: Arc<Brokers>,
    writers: Writers,
    topology: Option<Arc<Topology>>,
    kills: u32,
}

impl Run {
    fn create(&self, name: Name, spec: Value) {
        let metadata = json!({"name": name.1, "namespace": "shop", "generation": 1, "uid": name.1, "resourceVersion": "new"});
        self.kubernetes.put(&path(name), json!({"apiVersion": api::API_VERSION, "kind": name.0, "metadata": metadata, "spec": spec}));
    }

    fn edit(&mut self, name: Name, change: impl FnOnce(&mut Value)) {
        let mut object = self.kubernetes.get(&path(name)).unwrap();
        change(&mut object);
        let metadata = &mut object["metadata"];
        metadata["generation"] = (metadata["generation"].as_i64().unwrap() + 1).into();
        metadata["resourceVersion"] = self.random.random::<u64>().to_string().into();
        self.kubernetes.put(&path(name), object);
    }

    fn delete(&mut self, name: Name) {
        self.edit(name, |it| {
            it["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z".into()
        });
    }

    /// Removes the deleted objects that have no finalizer, and returns the others.
    fn objects(&self) -> Vec<Value> {
        let mut all = Vec::from_iter(
            KINDS
                .iter()
                .flat_map(|kind| self.kubernetes.all(&format!("{}s", kind.to_lowercase()))),
        );
        all.retain(|it| {
            let metadata = &it["metadata"];
            let is_gone =
                metadata["deletionTimestamp"].is_string() && metadata["finalizers"][0].is_null();
            if is_gone {
                let (kind, name) = (
                    it["kind"].as_str().unwrap().to_lowercase(),
                    metadata["name"].as_str().unwrap(),
                );
                self.kubernetes.remove(&format!(
                    "/apis/weir.dev/v1alpha1/namespaces/shop/{kind}s/{name}"
                ));
            }
            !is_gone
        });
        all
    }

    fn refresh_watches(&mut self) {
        fn fill<K: Topological>(writer: &mut Writer<DeserializeGuard<K>>, all: &[Value]) {
            writer.apply_watcher_event(&Event::Init);
            for object in all.iter().filter(|it| it["kind"] == K::KIND.as_str()) {
                let object = DeserializeGuard(Ok(serde_json::from_value(object.clone()).unwrap()));
                writer.apply_watcher_event(&Event::InitApply(object));
            }
            writer.apply_watcher_event(&Event::InitDone);
        }
        let (all, writers) = (self.objects(), &mut self.writers);
        fill(&mut writers.accounts, &all);
        fill(&mut writers.users, &all);
        fill(&mut writers.streams, &all);
        fill(&mut writers.buckets, &all);
        fill(&mut writers.consumers, &all);
    }

    fn start_operator(&mut self) -> Arc<Topology> {
        self.refresh_watches();
        let (client, fuse) = (self.kubernetes.client(), Arc::clone(&self.brokers.fuse));
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let (client, fuse) = (client.clone(), Arc::clone(&fuse));
            async move {
                fuse.pass().await;
                client.send(request).await
            }
        });
        let mut context = self.kubernetes.context();
        context.client = kube::Client::new(service, "shop");
        let world = World {
            accounts: vec![self.writers.accounts.as_reader()],
            users: vec![self.writers.users.as_reader()],
            streams: vec![self.writers.streams.as_reader()],
            kv_buckets: vec![self.writers.buckets.as_reader()],
            consumers: vec![self.writers.consumers.as_reader()],
            clusters: clusters(&[("main", json!({}))]),
            ..World::default()
        };
        let mut topology = Topology::new(Arc::new(context), world);
        topology.sites.fake_broker = Some(self.brokers.clone());
        Arc::new(topology)
    }

    /// Reconciles an object as the watches have it. The operator is killed after `requests`, unless that is negative.
    async fn reconcile(&mut self, object: &Value, requests: i64) {
        async fn of<K: Topological>(topology: &Arc<Topology>, stores: &[Guarded<K>], name: &str) {
            if let Some(object) = stores[0].get(&reflector::ObjectRef::new(name).within("shop")) {
                object::reconcile(Arc::clone(topology), object).await.ok();
            }
        }
        let topology = self
            .topology
            .take()
            .unwrap_or_else(|| self.start_operator());
        let (world, name) = (
            &topology.world,
            object["metadata"]["name"].as_str().unwrap(),
        );
        let reconciliation = async {
            match object["kind"].as_str().unwrap() {
                "Account" => of(&topology, &world.accounts, name).await,
                "User" => of(&topology, &world.users, name).await,
                "Stream" => of(&topology, &world.streams, name).await,
                "KVBucket" => of(&topology, &world.kv_buckets, name).await,
                _ => of(&topology, &world.consumers, name).await,
            }
        };
        self.brokers
            .fuse
            .requests_left
            .store(requests, Ordering::Relaxed);
        tokio::select! {
            () = Box::pin(reconciliation) => self.topology = Some(Arc::clone(&topology)),
            () = self.brokers.fuse.blown.notified() => self.kills += 1,
        }
    }

    async fn work_unreliably(&mut self) {
        for _ in 0..self.random.random_range(0..6) {
            if self.random.random_bool(0.7) {
                self.refresh_watches();
            }
            let requests = self.random.random_range(-12..10);
            if let Some(object) = self.objects().choose(&mut self.random) {
                self.reconcile(object, requests).await;
            }
        }
    }

    async fn converge(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let mut objects = self.objects();
            objects.shuffle(&mut self.random);
            self.kubernetes.writes();
            for object in &objects {
                self.refresh_watches();
                self.reconcile(object, -1).await;
            }
            if self.kubernetes.writes().is_empty() {
                return;
            }
        }
        panic!("it does not converge: {:#?}", self.objects());
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::Delete(name) => self.delete(name),
            Step::Create(name) => self.create(name, spec(name)),
            Step::Change(name) => {
                self.edit(name, |it| it["spec"]["description"] = "changed".into())
            }
            Step::Rename(old, new) => {
                self.create((old.0, new), spec(old));
                self.work_unreliably().await;
                self.delete(old);
            }
            Step::DeleteSecret => self
                .kubernetes
                .remove("/api/v1/namespaces/shop/secrets/app-account"),
        }
        self.work_unreliably().await;
    }

    /// The messages and the description of each stream and consumer.
    fn assets(&self) -> BTreeMap<String, (u64, bool)> {
        let state = self.brokers.state.lock();
        let all = state.assets.values().flatten();
        all.map(|(name, it)| {
            (
                name.clone(),
                (it.messages, it.config["description"] == "changed"),
            )
        })
        .collect()
    }
}

/// Steps whose result does not depend on their order. Steps that need the Account are not combined with its deletion.
fn steps(random: &mut StdRng) -> Vec<Step> {
    let deletes_account = random.random_bool(0.5);
    let mut steps = match deletes_account {
        true => vec![Step::Delete(ACCOUNT), Step::DeleteSecret],
        false => vec![Step::Create(LATE), Step::Delete(("User", "app"))],
    };
    steps.truncate(random.random_range(1..=2));
    let mut orphaned = Vec::new();
    for (name, address, _) in &ASSETS[..6] {
        let is_orphaned =
            deletes_account || orphaned.iter().any(|stream| address.starts_with(stream));
        let step = match random.random_range(0..4) {
            0 => continue,
            1 if !is_orphaned => Step::Change(*name),
            2 if !is_orphaned => Step::Rename(*name, format!("new-{}", name.1).leak()),
            _ => Step::Delete(*name),
        };
        if step != Step::Change(*name) {
            orphaned.push(*address);
        }
        steps.push(step);
    }
    steps.shuffle(random);
    steps
}

/// The state that the policies require, regardless of the order.
fn expected(steps: &[Step]) -> BTreeMap<String, (u64, bool)> {
    let is_deleted = |address: &str| {
        ASSETS
            .iter()
            .any(|it| it.1 == address && it.2 && steps.contains(&Step::Delete(it.0)))
    };
    let remaining = ASSETS.iter().filter(|(name, address, _)| {
        let exists = *name != LATE || steps.contains(&Step::Create(LATE));
        exists && !is_deleted(address) && !is_deleted(address.split('.').next().unwrap())
    });
    let state = |name: Name| {
        (
            if name == LATE { 0 } else { MESSAGES },
            steps.contains(&Step::Change(name)),
        )
    };
    remaining
        .map(|(name, address, _)| (address.to_string(), state(*name)))
        .collect()
}

/// Returns how often the operator was killed.
async fn check(seed: u64) -> u32 {
    let kubernetes = Kubernetes::default();
    let keys = crate::secrets::Secrets::new(kubernetes.client(), "shop", "main");
    reconcile::Roots::load(&keys, &reconcile::Environment::system())
        .await
        .unwrap();
    let mut run = Run {
        random: StdRng::seed_from_u64(seed),
        kubernetes,
        brokers: Arc::default(),
        writers: Writers::default(),
        topology: None,
        kills: 0,
    };
    let account_deletes = run.random.random_bool(0.5);
    let mut resources = Vec::from_iter(
        ASSETS[..6]
            .iter()
            .map(|it| it.0)
            .chain([ACCOUNT, ("User", "app")]),
    );
    resources.shuffle(&mut run.random);
    for name in resources {
        let account = json!({"jetstreamLimits": {"fileStore": "1Gi"}, "deletionPolicy": policy(account_deletes)});
        run.create(name, if name == ACCOUNT { account } else { spec(name) });
        run.work_unreliably().await;
    }
    run.converge().await;
    for asset in run
        .brokers
        .state
        .lock()
        .assets
        .values_mut()
        .flat_map(BTreeMap::values_mut)
    {
        asset.messages = MESSAGES;
    }

    let steps = steps(&mut run.random);
    for step in &steps {
        run.take(*step).await;
    }
    run.converge().await;
    let context = format!("seed {seed}: {steps:?}");
    assert_eq!(run.assets(), expected(&steps), "{context}");

    if !steps.contains(&Step::Delete(ACCOUNT)) {
        let account = run.kubernetes.get(&path(ACCOUNT)).unwrap();
        let listed = account["status"]["unmanaged"]["items"]
            .as_array()
            .into_iter()
            .flatten();
        let listed =
            BTreeSet::from_iter(listed.map(|it| it["formerOwner"].as_str().unwrap().to_owned()));
        let is_left = |name: Name, address: &str| {
            steps.contains(&Step::Delete(name)) && run.assets().contains_key(address)
        };
        // A listed stream represents its consumers too.
        let left = ASSETS.iter().filter(|(name, address, _)| {
            is_left(*name, address)
                && !(name.0 == "Consumer"
                    && address.starts_with("kept")
                    && is_left(ASSETS[1].0, "kept"))
        });
        assert_eq!(
            listed,
            left.map(|((kind, name), ..)| format!("{kind}/shop/{name}"))
                .collect(),
            "{context}"
        );
    } else if account_deletes {
        // The stream `kept` has messages.
        let (reason, message) = ready(&run.kubernetes, &path(ACCOUNT));
        assert_eq!(reason, "ApprovalNeeded", "{context}");
        let approval = message.rsplit(' ').next().unwrap();
        run.edit(ACCOUNT, |it| {
            it["metadata"]["annotations"][api::APPROVE_ANNOTATION] = approval.into()
        });
        run.work_unreliably().await;
        run.converge().await;
        assert!(
            run.assets().is_empty() && run.brokers.state.lock().claims.is_empty(),
            "{context}"
        );
    }
    let mut objects = run.objects();
    objects.retain(|it| it["metadata"]["deletionTimestamp"].is_string());
    assert!(
        objects.is_empty(),
        "{context}: deletions are stuck: {objects:#?}"
    );
    run.kills
}

#[tokio::test]
async fn the_brokers_end_in_the_state_that_the_policies_require() {
    let first = std::env::var("TOPOLOGY_FIRST").map_or(1, |it| it.parse().unwrap());
    let mut kills = 0;
    for seed in first..first + SEEDS {
        kills += check(seed).await;
    }
    assert!(u64::from(kills) > SEEDS, "{kills} kills");
}
