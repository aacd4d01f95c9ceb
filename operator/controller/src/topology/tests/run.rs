//! Runs the operator against a fake API server and fake brokers, with stale watches and kills.

use std::sync::atomic::Ordering;

use kube::client::Body;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::brokers::Brokers;
use super::*;

const ROUNDS_MAX: usize = 20;
const KINDS: [&str; 6] = [
    "Account",
    "User",
    "Stream",
    "KVBucket",
    "ObjectStore",
    "Consumer",
];

/// Kind and name. Outside the Cluster's namespace `shop`, the name is `NAMESPACE/NAME`.
pub type Name = (&'static str, &'static str);

fn split(name: &str) -> (&str, &str) {
    name.split_once('/').unwrap_or(("shop", name))
}

pub fn path((kind, name): (&str, &str)) -> String {
    let (namespace, name) = split(name);
    format!(
        "/apis/weir.dev/v1/namespaces/{namespace}/{}s/{name}",
        kind.to_lowercase()
    )
}

fn name_of(object: &Value) -> String {
    ["namespace", "name"]
        .map(|field| object["metadata"][field].as_str().unwrap())
        .join("/")
}

#[derive(Default)]
struct Writers {
    accounts: Writer<DeserializeGuard<Account>>,
    users: Writer<DeserializeGuard<User>>,
    streams: Writer<DeserializeGuard<Stream>>,
    buckets: Writer<DeserializeGuard<KVBucket>>,
    stores: Writer<DeserializeGuard<ObjectStore>>,
    consumers: Writer<DeserializeGuard<Consumer>>,
}

pub struct Run {
    pub random: StdRng,
    pub kubernetes: Kubernetes,
    pub brokers: Arc<Brokers>,
    writers: Writers,
    /// Bridges are only watched, not reconciled.
    pub bridges: Writer<DeserializeGuard<api::Bridge>>,
    topology: Option<Arc<Topology>>,
    pub kills: u32,
    /// The time of creations and deletions.
    pub now: &'static str,
    /// This field and the following ones take effect when the operator starts.
    pub has_cluster: bool,
    pub cluster_metadata: Value,
    pub unreadable: Option<&'static str>,
}

impl Run {
    pub async fn new(seed: u64) -> Run {
        let kubernetes = Kubernetes::default();
        let keys = crate::secrets::Secrets::new(kubernetes.client(), "shop", "main");
        reconcile::Roots::load(&keys, &reconcile::Environment::system())
            .await
            .unwrap();
        Run {
            random: StdRng::seed_from_u64(seed),
            kubernetes,
            brokers: Arc::default(),
            writers: Writers::default(),
            bridges: Writer::default(),
            topology: None,
            kills: 0,
            has_cluster: true,
            cluster_metadata: json!({"name": "main", "namespace": "shop"}),
            unreadable: None,
            now: "2020-01-01T00:00:00Z",
        }
    }

    pub fn restart_operator(&mut self) {
        self.topology = None;
    }

    pub fn create(&mut self, name: Name, spec: Value) {
        let ((namespace, short), uid) = (split(name.1), self.random.random::<u64>().to_string());
        let metadata = json!({"name": short, "namespace": namespace, "generation": 1, "uid": uid, "resourceVersion": "new", "creationTimestamp": self.now});
        self.kubernetes.put(&path(name), json!({"apiVersion": api::API_VERSION, "kind": name.0, "metadata": metadata, "spec": spec}));
    }

    pub fn edit(&mut self, name: Name, change: impl FnOnce(&mut Value)) {
        let mut object = self.kubernetes.get(&path(name)).unwrap();
        change(&mut object);
        let metadata = &mut object["metadata"];
        metadata["generation"] = (metadata["generation"].as_i64().unwrap() + 1).into();
        metadata["resourceVersion"] = self.random.random::<u64>().to_string().into();
        self.kubernetes.put(&path(name), object);
    }

    pub fn delete(&mut self, name: Name) {
        let now = self.now;
        self.edit(name, |it| it["metadata"]["deletionTimestamp"] = now.into());
    }

    /// Removes the deleted objects that have no finalizer, and returns the others.
    pub fn objects(&self) -> Vec<Value> {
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
                self.kubernetes
                    .remove(&path((it["kind"].as_str().unwrap(), &name_of(it))));
            }
            !is_gone
        });
        all
    }

    fn refresh_watches(&mut self) {
        fn fill<K: Topological>(writer: &mut Writer<DeserializeGuard<K>>, all: &[Value]) {
            writer.apply_watcher_event(&Event::Init);
            for object in all.iter().filter(|it| it["kind"] == K::KIND.as_str()) {
                let object = serde_json::from_value(object.clone()).unwrap();
                writer.apply_watcher_event(&Event::InitApply(object));
            }
            writer.apply_watcher_event(&Event::InitDone);
        }
        let mut all = self.objects();
        all.retain(|it| it["metadata"]["namespace"].as_str() != self.unreadable);
        let writers = &mut self.writers;
        fill(&mut writers.accounts, &all);
        fill(&mut writers.users, &all);
        fill(&mut writers.streams, &all);
        fill(&mut writers.buckets, &all);
        fill(&mut writers.stores, &all);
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
        let mut clusters = Writer::new(ClusterView::resource());
        if self.has_cluster {
            let cluster = json!({
                "metadata": self.cluster_metadata,
                "spec": {"replicas": 3, "allowedNamespaces": ["*"]},
                "status": {"endpoints": {"client": "nats://main.shop.svc:4222"}},
            });
            clusters.apply_watcher_event(&Event::Apply(serde_json::from_value(cluster).unwrap()));
        }
        let world = World {
            accounts: vec![self.writers.accounts.as_reader()],
            users: vec![self.writers.users.as_reader()],
            streams: vec![self.writers.streams.as_reader()],
            kv_buckets: vec![self.writers.buckets.as_reader()],
            object_stores: vec![self.writers.stores.as_reader()],
            consumers: vec![self.writers.consumers.as_reader()],
            bridges: vec![self.bridges.as_reader()],
            clusters: vec![clusters.as_reader()],
            ..World::default()
        };
        if let Some(namespace) = self.unreadable {
            for kind in KINDS {
                world
                    .coverage
                    .set(namespace, kind, coverage::State::Unreadable);
            }
        }
        let mut topology = Topology::new(Arc::new(context), world);
        topology.sites.fake_broker = Some(self.brokers.clone());
        Arc::new(topology)
    }

    /// Reconciles an object as the watches have it. The operator is killed after `requests`, unless that is negative.
    async fn reconcile(&mut self, object: &Value, requests: i64) {
        async fn of<K: Topological>(topology: &Arc<Topology>, stores: &[Guarded<K>], name: &str) {
            let (namespace, name) = split(name);
            if let Some(object) = stores[0].get(&reflector::ObjectRef::new(name).within(namespace))
            {
                object::reconcile(Arc::clone(topology), object).await.ok();
            }
        }
        let topology = self
            .topology
            .take()
            .unwrap_or_else(|| self.start_operator());
        let (world, name) = (&topology.world, &name_of(object));
        let reconciliation = async {
            match object["kind"].as_str().unwrap() {
                "Account" => of(&topology, &world.accounts, name).await,
                "User" => of(&topology, &world.users, name).await,
                "Stream" => of(&topology, &world.streams, name).await,
                "KVBucket" => of(&topology, &world.kv_buckets, name).await,
                "ObjectStore" => of(&topology, &world.object_stores, name).await,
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
            () = tokio::time::sleep(Duration::from_secs(300)) => panic!("the reconciliation of {name} hangs"),
        }
    }

    pub async fn reconcile_once(&mut self, name: Name) {
        self.refresh_watches();
        self.reconcile(&self.kubernetes.get(&path(name)).unwrap(), -1)
            .await;
    }

    /// Converges, and then withdraws the access that no resource justifies.
    pub async fn settle(&mut self) {
        self.converge().await;
        let topology = self.topology.clone().unwrap();
        if let Some(cluster) = topology.world.cluster("shop", "main") {
            enforcement::enforce(&topology, cluster).await;
        }
    }

    pub async fn work_unreliably(&mut self) {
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

    pub async fn converge(&mut self) {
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
}
