//! Random commits, drains and losses of pods against a model of the StatefulSet controller and the brokers. Commits are valid or
//! refused, and applied at once, postponed, or left to a user. `CLUSTER_FIRST` sets the first seed.

mod upgrades;

use api::cluster::FollowOperator;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use settings::Options;
use settings::options::{LoginProof, SyncInterval};

use super::*;
use crate::cluster::config_files::Slot;

const BROKERS: [&str; 2] = ["main-0", "main-1"];
const ROUNDS_MAX: usize = 20;
const STEPS: usize = 30;
const REVISION: &str = "controller-revision-hash";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Field {
    Tls,
    WebSocket,
    Mqtt,
    SyncInterval,
    PodAnnotation,
    Limit,
    Login,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    NoSecret,
    NoCertManager,
    Override,
    Unparsable,
    RefusedByKubernetes,
    NameTaken,
    OtherKeys,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Restarts {
    #[default]
    Now,
    Later,
    Manual,
}

const FIELDS: [Field; 7] = [
    Field::Tls,
    Field::WebSocket,
    Field::Mqtt,
    Field::SyncInterval,
    Field::PodAnnotation,
    Field::Limit,
    Field::Login,
];
const FAULTS: [Fault; 7] = [
    Fault::NoSecret,
    Fault::NoCertManager,
    Fault::Override,
    Fault::Unparsable,
    Fault::RefusedByKubernetes,
    Fault::NameTaken,
    Fault::OtherKeys,
];

#[derive(Clone, Debug, Default)]
struct Commit {
    fields: BTreeSet<Field>,
    fault: Option<Fault>,
    restarts: Restarts,
    follow: Option<FollowOperator>,
    keeps_rollback: bool,
}

impl Commit {
    fn new(fields: &[Field], restarts: Restarts) -> Commit {
        Commit {
            fields: fields.iter().copied().collect(),
            restarts,
            ..Commit::default()
        }
    }

    fn spec(&self) -> Value {
        let mut spec =
            json!({"replicas": BROKERS.len(), "listeners": {"client": {"plaintext": true}}});
        for field in &self.fields {
            match field {
                Field::Tls => spec["listeners"]["client"] = json!({"tls": {"managed": true}}),
                Field::WebSocket => spec["listeners"]["websocket"] = json!({}),
                Field::Mqtt => spec["listeners"]["mqtt"] = json!({"tls": {"managed": true}}),
                Field::SyncInterval => spec["jetstream"]["syncInterval"] = "30s".into(),
                Field::PodAnnotation => spec["podTemplate"] = json!({"annotations": {"a": "b"}}),
                Field::Limit => spec["limits"] = json!({"maxConnections": 99}),
                Field::Login => {
                    let token = json!({"name": "cipher", "key": "key"});
                    spec["logins"] =
                        json!([{"tokenSecretRef": token, "userRef": {"name": "device"}}]);
                }
            }
        }
        match self.restarts {
            Restarts::Now => {}
            Restarts::Later => {
                spec["update"]["maintenanceWindows"] = json!([{"start": "00:00", "duration": "1s"}])
            }
            Restarts::Manual => spec["update"]["strategy"] = "Manual".into(),
        }
        if let Some(follow) = self.follow {
            spec["update"]["followOperator"] = json!(follow);
        }
        if self.keeps_rollback {
            spec["update"]["keepRollback"] = true.into();
        }
        match self.fault {
            None => {}
            Some(Fault::NoSecret) => {
                spec["jetstream"]["encryption"] = json!({"secretName": "typo"})
            }
            Some(Fault::NoCertManager) => {
                spec["listeners"]["leafnode"] = json!({"tls": {"issuerRef": {"name": "a"}}})
            }
            Some(Fault::Override) => spec["configOverrides"] = json!({"server_name": "a"}),
            Some(Fault::Unparsable) => spec["scaleDown"] = json!({"timeout": "300000d"}),
            Some(Fault::RefusedByKubernetes) => {
                spec["networkPolicy"] =
                    json!({"clientsFrom": [{"ipBlock": {"cidr": crate::kubernetes::INVALID}}]});
            }
            Some(Fault::NameTaken) => spec["pools"] = json!([{"name": "taken", "replicas": 1}]),
            Some(Fault::OtherKeys) => spec["keysFrom"] = json!({"secretName": "other-keys"}),
        }
        spec
    }
}

struct World {
    kubernetes: Kubernetes,
    context: Arc<Context>,
    commit: Commit,
    /// The options of each running broker.
    loaded: BTreeMap<&'static str, Options>,
    starts: usize,
    /// The operator was upgraded, and that is not approved yet.
    awaits_approval: bool,
}

fn pod_path(broker: &str) -> String {
    format!("/api/v1/namespaces/shop/pods/{broker}")
}

impl World {
    async fn new(commit: Commit) -> World {
        let (kubernetes, context) = Release::all()[0].restore();
        kubernetes.remove(CONFIG);
        edit(&kubernetes, CLUSTER, |it| it["status"] = Value::Null);
        let foreign = json!({"metadata": {"name": "main-taken", "namespace": "shop"}});
        kubernetes.put(&format!("{STATEFUL_SET}-taken"), foreign);
        let keys = crate::secrets::Secrets::new(kubernetes.client(), "shop", "other");
        reconcile::Roots::load(&keys, &context.environment)
            .await
            .unwrap();
        let mut world = World {
            kubernetes,
            context: Arc::new(context),
            commit: commit.clone(),
            loaded: BTreeMap::new(),
            starts: 0,
            awaits_approval: false,
        };
        world.apply(commit).await;
        world
    }

    async fn reconcile(&self) {
        let cluster = serde_json::from_value(self.kubernetes.get(CLUSTER).unwrap()).unwrap();
        let reconciled = Box::pin(reconcile(Arc::new(cluster), Arc::clone(&self.context))).await;
        reconciled.unwrap();
    }

    async fn apply(&mut self, commit: Commit) {
        edit(&self.kubernetes, CLUSTER, |it| {
            it["spec"] = commit.spec();
            it["metadata"]["generation"] =
                (it["metadata"]["generation"].as_i64().unwrap() + 1).into();
        });
        self.commit = commit;
        self.settle().await;
    }

    /// Runs until the operator writes nothing.
    async fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            self.reconcile().await;
            let has_started = self.run_pods();
            if self.kubernetes.writes().is_empty() && !has_started {
                return;
            }
        }
        panic!("{:?} does not settle", self.commit);
    }

    fn template(&self) -> Value {
        self.kubernetes.get(STATEFUL_SET).unwrap()["spec"]["template"].take()
    }

    fn revision(&self, broker: &str) -> String {
        let pod = self.kubernetes.get(&pod_path(broker)).unwrap();
        pod["metadata"]["labels"][REVISION]
            .as_str()
            .unwrap()
            .to_owned()
    }

    /// Creates the missing pods, and has all other brokers reload. Returns whether it created one.
    fn run_pods(&mut self) -> bool {
        let template = self.template();
        let revision = difference::hash(&template);
        edit(&self.kubernetes, STATEFUL_SET, |it| {
            it["metadata"]["generation"] = 1.into();
            it["status"] =
                json!({"replicas": 0, "observedGeneration": 1, "updateRevision": revision});
        });
        let before = self.starts;
        for broker in BROKERS {
            if self.kubernetes.get(&pod_path(broker)).is_none() {
                self.starts += 1;
                let mut pod = template.clone();
                pod["metadata"]["name"] = broker.into();
                pod["metadata"]["uid"] = format!("pod-{}", self.starts).into();
                pod["metadata"]["labels"][REVISION] = revision.as_str().into();
                pod["spec"]["nodeName"] = format!("n{}", self.starts).into();
                pod["status"] = json!({"conditions": [{"type": "Ready", "status": "True"}]});
                self.kubernetes.put(&pod_path(broker), pod);
                self.loaded.remove(broker);
            }
            let options = self.read_files(broker);
            if let Some(running) = self.loaded.insert(broker, options.clone()) {
                // This also shows that a crash would apply nothing that needs a restart.
                running
                    .reload_into(&options)
                    .unwrap_or_else(|error| panic!("{:?}: {error}", self.commit));
            }
        }
        self.starts > before
    }

    /// Reads the configuration that a pod mounts, and checks that its certificates exist.
    fn read_files(&self, broker: &str) -> Options {
        let pod: Pod =
            serde_json::from_value(self.kubernetes.get(&pod_path(broker)).unwrap()).unwrap();
        let pod = pod.spec.unwrap();
        let entries = entries(&self.kubernetes);
        for secret in pod
            .volumes
            .iter()
            .flatten()
            .filter_map(|it| it.secret.as_ref())
        {
            for item in secret.items.iter().flatten() {
                let entry = format!("{}/{}", secret.secret_name.as_ref().unwrap(), item.key);
                assert!(
                    entries.contains_key(&entry),
                    "{:?} loses {entry}",
                    self.commit
                );
            }
        }
        let text = &entries[&format!("main-config/{}", Slot::of(&pod).file(broker))];
        for path in [names::CLIENT_TLS_PATH, names::MQTT_TLS_PATH] {
            let mut mounts = pod.containers[0].volume_mounts.iter().flatten();
            assert!(!text.contains(path) || mounts.any(|it| it.mount_path == path));
        }
        overrides::read(text).unwrap()
    }

    /// The fields that a broker runs with.
    fn runs(&self, broker: &str) -> BTreeSet<Field> {
        let options = &self.loaded[broker];
        let pod = self.kubernetes.get(&pod_path(broker)).unwrap();
        let has = |field: &Field| match field {
            Field::Tls => options.tls.is_some(),
            Field::WebSocket => options.websocket.port.is_some(),
            Field::Mqtt => options.mqtt.port.is_some(),
            Field::SyncInterval => {
                matches!(options.jetstream.sync_interval, SyncInterval::Every(_))
            }
            Field::PodAnnotation => pod["metadata"]["annotations"]["a"] == "b",
            Field::Limit => options.limits.max_connections.to_string() == "99",
            Field::Login => options
                .logins
                .iter()
                .any(|it| matches!(it.proof, LoginProof::Token(_))),
        };
        FIELDS.into_iter().filter(has).collect()
    }

    fn status(&self) -> Value {
        self.kubernetes.get(CLUSTER).unwrap()["status"].take()
    }

    /// The status and the reason of a condition.
    fn condition(&self, type_: &str) -> String {
        let status: ClusterStatus = serde_json::from_value(self.status()).unwrap();
        let found = status
            .conditions
            .iter()
            .find(|it| it.type_ == type_)
            .unwrap();
        format!("{} {}", found.status, found.reason)
    }

    fn is_held(&self) -> bool {
        self.commit.fault.is_some()
            || self.commit.restarts == Restarts::Later
            || self.awaits_approval
    }

    /// A random drain or commit.
    async fn step_and_check(&mut self, random: &mut StdRng) {
        if random.random_bool(0.3) {
            let lost = [&BROKERS[..1], &BROKERS[1..], &BROKERS[..]];
            self.drain_and_check(lost.choose(random).unwrap()).await;
            return;
        }
        let mut commit = self.commit.clone();
        let changed = BTreeSet::from([0; 2].map(|_| *FIELDS.choose(random).unwrap()));
        commit.fields = &commit.fields ^ &changed;
        commit.fault = FAULTS
            .choose(random)
            .copied()
            .filter(|_| random.random_bool(0.3));
        if random.random_bool(0.3) {
            commit.restarts = *[Restarts::Now, Restarts::Later, Restarts::Manual]
                .choose(random)
                .unwrap();
        }
        commit.keeps_rollback ^= random.random_bool(0.3);
        self.commit_and_check(commit).await;
    }

    async fn commit_and_check(&mut self, commit: Commit) {
        let starts = self.starts;
        let mut known = BROKERS.map(|it| self.revision(it)).to_vec();
        known.push(difference::hash(&self.template()));
        self.apply(commit).await;
        if self.is_held() {
            assert!(
                known.contains(&difference::hash(&self.template())),
                "{:?}",
                self.commit
            );
        }
        if self.is_held() || self.commit.restarts == Restarts::Manual {
            assert_eq!(self.starts, starts, "{:?}", self.commit);
        } else {
            assert_eq!(
                BROKERS.map(|it| self.runs(it)),
                BROKERS.map(|_| self.commit.fields.clone())
            );
        }
        self.check();
    }

    /// The operator sees that the pod is gone before it is replaced.
    async fn drain_and_check(&mut self, brokers: &[&'static str]) {
        let revision = difference::hash(&self.template());
        let current = brokers.iter().filter(|it| self.revision(it) == revision);
        let before: Vec<_> = current.map(|it| (*it, self.runs(it))).collect();
        for broker in brokers {
            self.kubernetes.remove(&pod_path(broker));
        }
        self.reconcile().await;
        self.settle().await;
        assert_eq!(
            difference::hash(&self.template()),
            revision,
            "{:?}",
            self.commit
        );
        if self.is_held() {
            for (broker, fields) in before {
                assert_eq!(self.runs(broker), fields, "{:?}", self.commit);
            }
        } else {
            for broker in brokers {
                assert_eq!(self.runs(broker), self.commit.fields);
            }
        }
        self.check();
    }

    fn check(&self) {
        let commit = &self.commit;
        let status = self.status();
        let running = BROKERS.map(|it| self.runs(it));
        for (fields, member) in running.iter().zip(status["members"].as_array().unwrap()) {
            assert_eq!(
                fields.contains(&Field::Login),
                commit.fields.contains(&Field::Login),
                "{commit:?}"
            );
            let waiting = status["update"]["waiting"].as_array();
            let is_waiting = waiting.is_some_and(|it| it.contains(&member["name"]));
            assert!(
                *fields == commit.fields || is_waiting || commit.fault.is_some(),
                "{commit:?}"
            );
        }
        assert_eq!(
            self.condition("Stalled").starts_with("True"),
            commit.fault.is_some(),
            "{commit:?}"
        );
        assert!(
            commit.fault.is_none() || status["appliedGeneration"] != status["observedGeneration"]
        );
        for options in self.loaded.values().filter(|_| commit.fault.is_none()) {
            let pin = commit.keeps_rollback.then_some(floor::FLOOR);
            assert_eq!(options.jetstream.max_feature_level, pin, "{commit:?}");
        }
        // Users' Secrets are made from this view.
        let object = serde_json::from_value(self.kubernetes.get(CLUSTER).unwrap()).unwrap();
        let has_mqtt = crate::topology::clusters::ClusterView::of(&object)
            .mqtt_url()
            .is_some();
        assert!(
            running
                .iter()
                .any(|it| it.contains(&Field::Mqtt) == has_mqtt),
            "{commit:?}"
        );
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-models"]
async fn brokers_run_an_applied_spec_with_current_credentials() {
    let first: u64 = std::env::var("CLUSTER_FIRST").map_or(1, |it| it.parse().unwrap());
    for seed in first..first + 6 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(Commit::default()).await;
        for step in 0..STEPS {
            println!("seed {seed}, step {step}, after {:?}", world.commit);
            world.step_and_check(&mut random).await;
        }
    }
}

#[tokio::test]
async fn a_refused_spec_stops_neither_withdrawals_nor_observation() {
    let valid = Commit::new(&[Field::Login], Restarts::Now);
    let mut world = World::new(valid.clone()).await;
    for fault in FAULTS {
        let mut commit = Commit::new(&[Field::WebSocket], Restarts::Now);
        commit.fault = Some(fault);
        world.commit_and_check(commit).await;
        assert_eq!(world.runs("main-0"), BTreeSet::new(), "{fault:?}");
        edit(&world.kubernetes, &pod_path("main-0"), |it| {
            it["status"] = json!({})
        });
        world.reconcile().await;
        assert_eq!(world.status()["servers"], "1/2", "{fault:?}");
        world.drain_and_check(&BROKERS[..1]).await;
        world.commit_and_check(valid.clone()).await;
    }
}

#[tokio::test]
async fn a_postponed_change_waits_through_drains_but_a_reload_does_not() {
    let mut world = World::new(Commit::new(&[Field::Login], Restarts::Later)).await;
    let reloadable = Commit::new(
        &[Field::PodAnnotation, Field::Limit, Field::Login],
        Restarts::Later,
    );
    world.commit_and_check(reloadable).await;
    let commit = Commit::new(
        &[Field::Tls, Field::Mqtt, Field::PodAnnotation],
        Restarts::Later,
    );
    world.commit_and_check(commit.clone()).await;
    world.drain_and_check(&BROKERS).await;
    assert_eq!(world.runs("main-0"), [Field::Limit].into());
    assert_eq!(world.condition("Upgrading"), "True WaitingForWindow");
    world
        .commit_and_check(Commit {
            restarts: Restarts::Now,
            ..commit.clone()
        })
        .await;
    assert_eq!(world.runs("main-1"), commit.fields);
}

#[tokio::test]
async fn a_deleted_pod_gets_the_change_and_the_others_keep_current_credentials() {
    let mut world = World::new(Commit::new(&[Field::Login, Field::Mqtt], Restarts::Manual)).await;
    world
        .commit_and_check(Commit::new(&[Field::Login, Field::Tls], Restarts::Manual))
        .await;
    world.drain_and_check(&BROKERS[..1]).await;
    world
        .commit_and_check(Commit::new(&[Field::Tls], Restarts::Manual))
        .await;
    assert_eq!(
        BROKERS.map(|it| world.runs(it)),
        [[Field::Tls].into(), [Field::Mqtt].into()]
    );
}

#[tokio::test]
async fn a_change_that_waits_for_a_user_survives_the_loss_of_all_pods() {
    let mut world = World::new(Commit::new(&[], Restarts::Manual)).await;
    world
        .commit_and_check(Commit::new(&[Field::WebSocket], Restarts::Manual))
        .await;
    world.drain_and_check(&BROKERS).await;
}

#[tokio::test]
async fn a_broker_that_keeps_crashing_gets_the_correction_outside_the_window() {
    let mut world = World::new(Commit::new(&[Field::Login], Restarts::Later)).await;
    let commit = Commit::new(&[Field::SyncInterval], Restarts::Later);
    world.commit_and_check(commit.clone()).await;
    let broker = json!({"name": "broker", "restartCount": 3, "state": {"waiting": {"reason": "CrashLoopBackOff"}}});
    edit(&world.kubernetes, &pod_path("main-1"), |it| {
        it["status"] = json!({"containerStatuses": [broker]})
    });
    world.settle().await;
    assert_eq!(
        BROKERS.map(|it| world.runs(it)),
        [BTreeSet::new(), commit.fields]
    );
}

#[tokio::test]
async fn an_upgraded_operator_keeps_the_pods_and_the_text_until_the_window() {
    let mut world = World::new(Commit::new(&[Field::Login], Restarts::Later)).await;
    // An earlier release stored no record, and rendered both differently.
    let mut config: Secret = serde_json::from_value(world.kubernetes.get(CONFIG).unwrap()).unwrap();
    let files = config.data.as_mut().unwrap();
    files.remove("applied.json").unwrap();
    for text in files.values_mut() {
        let earlier = String::from_utf8_lossy(&text.0)
            .replace("jetstream {\n", "jetstream {\n  sync_interval: 9s\n");
        text.0 = earlier.into_bytes();
    }
    world.kubernetes.put(CONFIG, json!(config));
    edit(&world.kubernetes, STATEFUL_SET, |it| {
        it["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] = 45.into();
    });
    for broker in BROKERS {
        world.kubernetes.remove(&pod_path(broker));
    }
    world.run_pods();
    world
        .commit_and_check(Commit::new(&[], Restarts::Later))
        .await;
    world.drain_and_check(&BROKERS).await;
    assert_eq!(world.runs("main-0"), [Field::SyncInterval].into());
    assert_eq!(
        world.template()["spec"]["terminationGracePeriodSeconds"],
        45
    );
    world.commit_and_check(Commit::default()).await;
}

#[tokio::test]
async fn what_admission_lets_through_is_checked_against_the_applied_spec() {
    let mut world = World::new(Commit::default()).await;
    let encrypted = json!({"replicas": 2, "jetstream": {"encryption": {"secretName": "cipher"}}});
    edit(&world.kubernetes, CLUSTER, |it| {
        it["spec"] = encrypted.clone()
    });
    world.settle().await;
    let with = |field: &str, value: Value| {
        let mut spec = encrypted.clone();
        spec[field] = value;
        spec
    };
    for spec in [
        with("jetstream", json!({})),
        with("storage", json!({"size": "1Gi"})),
        with("bootstrap", json!({"restoreRef": {"name": "a"}})),
    ] {
        edit(&world.kubernetes, CLUSTER, |it| it["spec"] = spec);
        world.settle().await;
        assert_eq!(world.condition("Stalled"), "True InvalidSpec");
    }
    edit(&world.kubernetes, CLUSTER, |it| it["spec"] = encrypted);
    world
        .kubernetes
        .remove("/api/v1/namespaces/shop/secrets/cipher");
    world.kubernetes.remove(&pod_path("main-0"));
    world.reconcile().await;
    world.settle().await;
    assert_eq!(world.condition("Stalled"), "True SecretNotFound");
    assert!(world.loaded["main-0"].jetstream.encryption_key.is_some());
}

#[tokio::test]
async fn brokers_are_observed_although_no_spec_can_be_run() {
    let world = World::new(Commit::default()).await;
    world
        .kubernetes
        .remove("/api/v1/namespaces/shop/secrets/main-keys");
    world.kubernetes.remove(&pod_path("main-0"));
    world.reconcile().await;
    assert_eq!(world.condition("Stalled"), "True KeysLost");
    assert_eq!(world.condition("Available"), "False TooFewServers");
    assert_eq!(world.status()["servers"], "1/2");
    world.kubernetes.writes();
    world.reconcile().await;
    assert_eq!(world.kubernetes.writes(), [""; 0]);
}

#[tokio::test]
async fn a_name_that_no_secret_can_have_stops_no_withdrawal() {
    let mut world = World::new(Commit::new(&[Field::Login], Restarts::Now)).await;
    let token = json!({"name": "hub/creds", "key": "key"});
    edit(&world.kubernetes, CLUSTER, |it| {
        it["spec"]["logins"][0]["tokenSecretRef"] = token;
    });
    world.settle().await;
    assert_eq!(world.runs("main-0"), BTreeSet::new());
}

#[tokio::test]
async fn a_refused_commit_does_not_change_the_brokers_that_streams_count_on() {
    let mut world = World::new(Commit::default()).await;
    edit(&world.kubernetes, CLUSTER, |it| {
        it["spec"] = json!({"replicas": 1, "configOverrides": {"server_name": "a"}});
        it["metadata"]["generation"] = 99.into();
    });
    world.settle().await;
    let object = serde_json::from_value(world.kubernetes.get(CLUSTER).unwrap()).unwrap();
    let view = crate::topology::clusters::ClusterView::of(&object);
    assert_eq!(usize::from(view.brokers.count), BROKERS.len());
}

#[tokio::test]
async fn a_leaving_broker_does_not_count_while_a_commit_is_refused() {
    let world = World::new(Commit::default()).await;
    let refused = json!({"replicas": 5, "configOverrides": {"server_name": "a"}});
    for (generation, spec) in [(98, json!({"replicas": 1})), (99, refused)] {
        edit(&world.kubernetes, CLUSTER, |it| {
            it["spec"] = spec;
            it["metadata"]["generation"] = generation.into();
        });
        world.reconcile().await;
        let object = serde_json::from_value(world.kubernetes.get(CLUSTER).unwrap()).unwrap();
        let view = crate::topology::clusters::ClusterView::of(&object);
        assert_eq!(view.brokers.count, 1, "{generation}");
    }
}

#[tokio::test]
async fn a_listener_whose_removal_waits_keeps_its_peers() {
    for restarts in [Restarts::Later, Restarts::Manual] {
        let mut world = World::new(Commit::new(&[Field::Mqtt], restarts)).await;
        let peers = json!([{"ipBlock": {"cidr": "10.1.0.0/16"}}]);
        edit(&world.kubernetes, CLUSTER, |it| {
            it["spec"]["networkPolicy"]["mqttFrom"] = peers.clone();
        });
        world.settle().await;
        world.commit_and_check(Commit::new(&[], restarts)).await;
        let path = "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies/main";
        let policy = world.kubernetes.get(path).unwrap();
        assert_eq!(policy["spec"]["ingress"][3]["from"], peers, "{restarts:?}");
    }
}

#[test]
fn a_refused_commit_changes_only_the_secrets_of_a_remote() {
    let spec = |secret: &str, denied: &[&str]| {
        let remote = json!({
            "name": "hub", "accountRef": {"name": "a"}, "urls": ["tls://hub.example:7422"],
            "credentialsSecretName": secret, "denyExports": denied
        });
        json!({"leafnodeRemotes": [remote]})
    };
    let record = json!({
        "generation": 1, "spec": spec("old", &["secret.>"]), "image": "", "templates": {}, "secrets": {}
    });
    let last: crate::cluster::last_applied::LastApplied = serde_json::from_value(record).unwrap();
    let kept = last.while_refused(&serde_json::from_value(spec("new", &[">.bad"])).unwrap());
    assert_eq!(
        kept,
        serde_json::from_value(spec("new", &["secret.>"])).unwrap()
    );
}
