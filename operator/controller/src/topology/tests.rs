//! Reconciliations against an in-memory API server. Their NATS servers are either unreachable or those of `brokers`.

mod any_order;
mod brokers;
mod mistakes;
mod ownership;
mod released;
mod renames;
mod revocation;
mod run;
mod secret;

use api::{Resource, SyncStatus};
use kube::api::DynamicObject;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{self, store::Writer};
use kube::runtime::watcher::Event;
use serde_json::{Value, json};

use super::clusters::ClusterView;
use super::object::{self, Error};
use super::writing;
use super::*;
use crate::finalizer::FINALIZER;
use crate::kubernetes::Kubernetes;

const STREAM: &str = "/apis/weir.dev/v1/namespaces/shop/streams/orders";
const USER: &str = "/apis/weir.dev/v1/namespaces/shop/users/web";

/// A connection to a port on which nothing listens.
const NOWHERE: &str = "connection: {servers: ['nats://127.0.0.1:1']}";

pub(super) fn document(kind: &str, name: &str, spec: &str) -> Value {
    let spec = spec.trim_end().replace('\n', "\n  ");
    let yaml = format!(
        "apiVersion: weir.dev/v1\nkind: {kind}\n\
         metadata: {{name: {name}, namespace: shop, generation: 1, uid: u, resourceVersion: '1'}}\n\
         spec:\n  {spec}\n"
    );
    let mut found = api::parse_documents(&yaml).unwrap_or_else(|problems| panic!("{problems:?}"));
    let object = match found.remove(0).value {
        Resource::Stream(stream) => serde_json::to_value(stream),
        Resource::User(user) => serde_json::to_value(user),
        Resource::Account(account) => serde_json::to_value(account),
        other => panic!("{other:?}"),
    };
    object.expect("plain data")
}

fn deleted(mut object: Value) -> Value {
    object["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z".into();
    object["metadata"]["finalizers"] = json!([FINALIZER, "another.dev/finalizer"]);
    object
}

pub(super) fn stored<K: Topological>(objects: &[Value]) -> Vec<Guarded<K>> {
    let mut writer: Writer<DeserializeGuard<K>> = Writer::default();
    writer.apply_watcher_event(&Event::Init);
    for object in objects {
        let object = serde_json::from_value(object.clone()).expect("an object");
        writer.apply_watcher_event(&Event::InitApply(object));
    }
    writer.apply_watcher_event(&Event::InitDone);
    vec![writer.as_reader()]
}

/// Clusters of the namespace with these names and specs, made one after the other.
fn clusters(clusters: &[(&str, Value)]) -> Vec<reflector::Store<DynamicObject>> {
    let mut writer = Writer::new(ClusterView::resource());
    writer.apply_watcher_event(&Event::Init);
    for (number, (name, spec)) in clusters.iter().enumerate() {
        let created = format!("2030-01-0{}T00:00:00Z", number + 1);
        let metadata = json!({"name": name, "namespace": "shop", "creationTimestamp": created});
        let status = json!({"endpoints": {"client": format!("nats://{name}.shop.svc:4222")}});
        let object = json!({"metadata": metadata, "spec": spec, "status": status});
        let object = serde_json::from_value(object).expect("an object");
        writer.apply_watcher_event(&Event::InitApply(object));
    }
    writer.apply_watcher_event(&Event::InitDone);
    vec![writer.as_reader()]
}

fn topology(kubernetes: &Kubernetes, world: World) -> Arc<Topology> {
    Arc::new(Topology::new(Arc::new(kubernetes.context()), world))
}

/// Reconciles the object as the API server has it.
async fn reconcile<K: Topological>(
    topology: &Arc<Topology>,
    kubernetes: &Kubernetes,
    path: &str,
) -> Result<crate::workers::Action, Error> {
    let object = kubernetes.get(path).expect("it exists");
    let object = serde_json::from_value(object).expect("an object");
    object::reconcile::<K>(Arc::clone(topology), Arc::new(object)).await
}

fn ready(kubernetes: &Kubernetes, path: &str) -> (String, String) {
    let object = kubernetes.get(path).expect("it exists");
    let conditions = object["status"]["conditions"].as_array().cloned();
    let conditions = conditions.unwrap_or_default();
    let ready = conditions.iter().find(|found| found["type"] == "Ready");
    let text = |field: &str| {
        let found = ready.and_then(|ready| ready[field].as_str());
        found.unwrap_or_default().to_owned()
    };
    (text("reason"), text("message"))
}

#[tokio::test]
async fn an_unchanged_status_is_not_written_again() {
    let kubernetes = Kubernetes::default();
    kubernetes.put(STREAM, document("Stream", "orders", NOWHERE));
    let topology = topology(&kubernetes, World::default());
    for _ in 0..2 {
        let outcome = reconcile::<Stream>(&topology, &kubernetes, STREAM).await;
        assert!(matches!(outcome, Err(Error::NotYet(_))), "{outcome:?}");
    }
    assert_eq!(kubernetes.writes(), [format!("PATCH {STREAM}/status")]);
    assert_eq!(ready(&kubernetes, STREAM).0, "BrokerNotReachable");
}

#[tokio::test]
async fn references_that_lead_nowhere_wait_without_stalling() {
    let kubernetes = Kubernetes::default();
    let stream = document("Stream", "orders", "accountRef: {name: shop}");
    kubernetes.put(STREAM, stream);
    let lonely = topology(&kubernetes, World::default());
    reconcile::<Stream>(&lonely, &kubernetes, STREAM)
        .await
        .expect("nothing to try again");
    let (reason, message) = ready(&kubernetes, STREAM);
    assert_eq!(reason, "ReferenceNotUsable");
    let stream: Stream =
        serde_json::from_value(kubernetes.get(STREAM).expect("it is there")).expect("a Stream");
    let sync = stream.status.expect("a status").sync;
    assert!(sync.is_true(api::status::RECONCILING) && !sync.is_true(api::status::STALLED));
    assert!(
        message.contains("Account/shop/shop does not exist"),
        "{message}"
    );
    let world = World {
        accounts: stored::<Account>(&[document("Account", "shop", "displayName: Shop")]),
        ..World::default()
    };
    let topology = topology(&kubernetes, world);
    reconcile::<Stream>(&topology, &kubernetes, STREAM)
        .await
        .expect("nothing to try again");
    let (_, message) = ready(&kubernetes, STREAM);
    assert!(
        message.contains("namespace shop has no Cluster"),
        "{message}"
    );
}

#[tokio::test]
async fn only_resources_that_need_cleanup_get_a_finalizer() {
    let kubernetes = Kubernetes::default();
    let topology = topology(&kubernetes, World::default());
    let delete = format!("{NOWHERE}\ndeletionPolicy: Delete");
    kubernetes.put(STREAM, document("Stream", "orders", &delete));
    reconcile::<Stream>(&topology, &kubernetes, STREAM)
        .await
        .ok();
    let held = kubernetes.get(STREAM).expect("it exists");
    assert_eq!(held["metadata"]["finalizers"], json!([FINALIZER]));
    let mut retained = document("Stream", "orders", NOWHERE);
    retained["metadata"] = held["metadata"].clone();
    kubernetes.put(STREAM, retained);
    reconcile::<Stream>(&topology, &kubernetes, STREAM)
        .await
        .ok();
    let freed = kubernetes.get(STREAM).expect("it exists");
    assert_eq!(freed["metadata"]["finalizers"], json!([]));
}

#[tokio::test]
async fn a_deletion_waits_for_its_servers_and_has_a_way_out() {
    let kubernetes = Kubernetes::default();
    let topology = topology(&kubernetes, World::default());
    let delete = format!("{NOWHERE}\ndeletionPolicy: Delete");
    kubernetes.put(STREAM, deleted(document("Stream", "orders", &delete)));
    let error = reconcile::<Stream>(&topology, &kubernetes, STREAM)
        .await
        .expect_err("nobody listens");
    assert!(
        error
            .to_string()
            .contains("deletionPolicy is set to Retain"),
        "{error}"
    );
    kubernetes.writes();
    kubernetes.put(STREAM, deleted(document("Stream", "orders", NOWHERE)));
    reconcile::<Stream>(&topology, &kubernetes, STREAM)
        .await
        .expect("it is gone");
    assert_eq!(kubernetes.writes(), [format!("PATCH {STREAM}")]);
    let freed = kubernetes.get(STREAM).expect("it exists");
    assert_eq!(
        freed["metadata"]["finalizers"],
        json!(["another.dev/finalizer"])
    );
}

#[tokio::test]
async fn nothing_waits_for_brokers_that_are_gone_for_good() {
    let kubernetes = Kubernetes::default();
    let world = World {
        accounts: stored::<Account>(&[document("Account", "shop", "displayName: Shop")]),
        ..World::default()
    };
    let topology = topology(&kubernetes, world);
    let stream = "accountRef: {name: shop}\ndeletionPolicy: Delete";
    kubernetes.put(STREAM, deleted(document("Stream", "orders", stream)));
    reconcile::<Stream>(&topology, &kubernetes, STREAM)
        .await
        .expect("it is gone");
    let freed = kubernetes.get(STREAM).expect("it exists");
    assert_eq!(
        freed["metadata"]["finalizers"],
        json!(["another.dev/finalizer"])
    );
    // A User's credentials are removed with it.
    let user = document("User", "web", "accountRef: {name: shop}");
    secret::save(&kubernetes, &user, "creds")
        .await
        .expect("it is saved");
    kubernetes.put(USER, deleted(user));
    reconcile::<User>(&topology, &kubernetes, USER)
        .await
        .expect("it is gone");
    assert_eq!(kubernetes.get(secret::WEB), None);
}

#[tokio::test]
async fn a_deletion_waits_while_its_cluster_is_unknown() {
    let kubernetes = Kubernetes::default();
    let stream = "accountRef: {name: shop}\ndeletionPolicy: Delete";
    kubernetes.put(STREAM, deleted(document("Stream", "orders", stream)));
    let account = document("Account", "shop", "displayName: Shop");
    let mut unparsable = account.clone();
    unparsable["spec"]["displayName"] = 5.into();
    for (account, why) in [
        (account, "several Clusters"),
        (unparsable, "cannot be parsed"),
    ] {
        let world = World {
            accounts: stored::<Account>(&[account]),
            clusters: clusters(&[("a", json!({})), ("b", json!({}))]),
            ..World::default()
        };
        let topology = topology(&kubernetes, world);
        let error = reconcile::<Stream>(&topology, &kubernetes, STREAM)
            .await
            .expect_err("it waits");
        assert!(error.to_string().contains(why), "{error}");
    }
}

#[tokio::test]
async fn nothing_is_tried_during_hibernation() {
    let kubernetes = Kubernetes::default();
    let world = World {
        accounts: stored::<Account>(&[document("Account", "shop", "displayName: Shop")]),
        clusters: clusters(&[("a", json!({"hibernated": true}))]),
        ..World::default()
    };
    let topology = topology(&kubernetes, world);
    let stream = document(
        "Stream",
        "orders",
        "accountRef: {name: shop}\ndeletionPolicy: Delete",
    );
    for stream in [deleted(stream.clone()), stream] {
        kubernetes.put(STREAM, stream);
        reconcile::<Stream>(&topology, &kubernetes, STREAM)
            .await
            .expect("it is no error");
        assert_eq!(ready(&kubernetes, STREAM).0, "Hibernated");
    }
}

#[tokio::test]
async fn a_user_with_retained_credentials_is_deleted_during_hibernation() {
    let kubernetes = Kubernetes::default();
    let keys = crate::secrets::Secrets::new(kubernetes.client(), "shop", "a");
    let environment = reconcile::Environment::system();
    let made = reconcile::Roots::load(&keys, &environment).await;
    made.expect("keys");
    let world = World {
        accounts: stored::<Account>(&[document("Account", "shop", "displayName: Shop")]),
        clusters: clusters(&[("a", json!({"hibernated": true}))]),
        ..World::default()
    };
    let topology = topology(&kubernetes, world);
    let user = |policy: &str| {
        let spec = format!("accountRef: {{name: shop}}\ndeletionPolicy: {policy}");
        kubernetes.put(USER, deleted(document("User", "web", &spec)));
    };
    user("Delete");
    reconcile::<User>(&topology, &kubernetes, USER)
        .await
        .expect("it sleeps");
    assert_eq!(ready(&kubernetes, USER).0, "Hibernated");
    user("Retain");
    reconcile::<User>(&topology, &kubernetes, USER)
        .await
        .expect("it is gone");
    let freed = kubernetes.get(USER).expect("it exists");
    assert_eq!(
        freed["metadata"]["finalizers"],
        json!(["another.dev/finalizer"])
    );
}

#[test]
fn an_account_stays_on_its_cluster_when_there_are_more() {
    let world = World {
        clusters: clusters(&[("b", json!({})), ("a", json!({}))]),
        ..World::default()
    };
    let account = |status: Value| -> Account {
        let mut account = document("Account", "shop", "displayName: Shop");
        account["status"] = status;
        serde_json::from_value(account).expect("an account")
    };
    let pinned = |id: &str| world.cluster_of(&account(json!({"publicKey": "A", "cluster": id})));
    assert_eq!(pinned("shop/a").map(|found| found.name).as_deref(), Ok("a"));
    assert!(matches!(
        pinned("shop/gone"),
        Err(world::NoCluster::NotFound { .. })
    ));
    for unrecorded in [json!({}), json!({"publicKey": "A"})] {
        let found = world.cluster_of(&account(unrecorded));
        assert!(matches!(found, Err(world::NoCluster::Several { .. })));
    }
}

#[test]
fn clusters_take_accounts_of_the_namespaces_that_they_name() {
    let chosen = |spec: Value| {
        let world = World {
            clusters: clusters(&[("a", spec)]),
            ..World::default()
        };
        let spec = "clusterRef: {name: a, namespace: shop}";
        let mut account = document("Account", "guest", spec);
        account["metadata"]["namespace"] = "elsewhere".into();
        let account = serde_json::from_value(account).expect("an account");
        let found = world.cluster_of(&account);
        found.map(|found| found.name).map_err(|no| no.to_string())
    };
    for allowed in ["elsewhere", "*"] {
        let found = chosen(json!({"allowedNamespaces": ["other", allowed]}));
        assert_eq!(found.as_deref(), Ok("a"));
    }
    for spec in [json!({}), json!({"allowedNamespaces": ["other"]})] {
        let refused = chosen(spec).expect_err("it is not allowed");
        assert!(refused.contains("allowedNamespaces"), "{refused}");
    }
}

#[tokio::test]
async fn a_deleted_account_waits_for_its_deleted_resources() {
    let stream = "accountRef: {name: shop}\ndeletionPolicy: Delete";
    let stays = document("Stream", "stays", stream);
    let leaves = deleted(document("Stream", "leaves", stream));
    let mut foreign = deleted(document(
        "Stream",
        "foreign",
        "accountRef: {name: shop, namespace: shop}",
    ));
    foreign["metadata"]["namespace"] = "other".into();
    let mut released = deleted(document("Stream", "released", stream));
    released["metadata"]["finalizers"] = json!(["example.com/other"]);
    let world = World {
        streams: stored::<Stream>(&[stays, leaves, foreign, released]),
        ..World::default()
    };
    let leaving = |name: &str| {
        let account = serde_json::from_value(document("Account", name, "{}")).unwrap();
        Vec::from_iter(world.leaving(&account).into_iter().map(|it| it.name))
    };
    assert_eq!(leaving("shop"), ["leaves"]);
    assert!(leaving("other").is_empty());
}

#[tokio::test]
async fn every_kubernetes_cluster_has_a_mark_of_its_own() {
    let mark_in = async |id: &str| {
        let kubernetes = Kubernetes::default();
        let namespace = json!({"metadata": {"name": "kube-system", "uid": id}});
        kubernetes.put("/api/v1/namespaces/kube-system", namespace);
        let mut context = kubernetes.context();
        context.installation = None;
        let topology = Topology::new(Arc::new(context), World::default());
        let stream: Stream =
            serde_json::from_value(document("Stream", "orders", NOWHERE)).expect("a stream");
        let owner = topology.owner().await.expect("it has an id");
        owner.mark(&stream.into_resource().id()).to_string()
    };
    assert_eq!(mark_in("1").await, "Stream/shop/orders@1");
    assert_eq!(mark_in("2").await, "Stream/shop/orders@2");
}

#[test]
fn only_resources_of_watched_namespaces_count_as_gone() {
    use reconcile::Lookup;
    let stream = document("Stream", "orders", NOWHERE);
    let mut unparsable = document("Stream", "odd", NOWHERE);
    unparsable["spec"]["replicas"] = "many".into();
    let world = World {
        streams: stored::<Stream>(&[stream, unparsable]),
        namespaces: vec!["shop".to_owned()],
        ..World::default()
    };
    let is_gone = |namespace: &str, name: &str| {
        world.is_gone(&ResourceId {
            kind: api::Kind::Stream,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        })
    };
    assert!(is_gone("shop", "other"));
    assert!(!is_gone("shop", "orders") && !is_gone("shop", "odd"));
    assert!(!is_gone("elsewhere", "other"));
}

#[test]
fn counters_and_confirmations_are_written_at_a_bounded_rate() {
    let status = |reason: &str, messages: u64| {
        json!({
            "observedGeneration": 1, "messages": messages,
            "conditions": [{"type": "Ready", "reason": reason, "status": "True"}],
        })
    };
    let (few, many) = (
        writing::counter_interval(250, 5),
        writing::counter_interval(10_000, 5),
    );
    assert_eq!((few.as_secs(), many.as_secs()), (50, 2000));
    let never = writing::counter_interval(1, 0);
    let with = |mut status: Value, field: &str| {
        status[field] = json!(["x"]);
        status
    };
    let synced = status("Synced", 1);
    for (old, new, age_s, interval, is_due) in [
        (&synced, &synced, 9000, few, false),
        (&synced, &status("Synced", 2), 5, few, false),
        (&synced, &status("Synced", 2), 60, few, true),
        (&synced, &status("Synced", 2), 60, many, false),
        (&synced, &status("Synced", 2), 2000, many, true),
        (&synced, &status("Synced", 2), 9000, never, false),
        (&status("Created", 1), &synced, 5, few, false),
        (&status("Created", 1), &synced, 60, few, true),
        (&status("Created", 1), &synced, 9000, many, false),
        (&status("Created", 0), &synced, 9000, many, true),
        (
            &status("Created", 1),
            &with(synced.clone(), "leader"),
            0,
            many,
            true,
        ),
        (
            &with(status("Corrected", 1), "diff"),
            &synced,
            60,
            many,
            true,
        ),
        (&synced, &status("Conflict", 1), 0, never, true),
        (&status("NoLeader", 1), &synced, 0, never, true),
        (&Value::Null, &synced, 0, never, true),
    ] {
        let age = std::time::Duration::from_secs(age_s);
        assert_eq!(
            writing::is_due(old, new, age, interval),
            is_due,
            "{old} {new} {age_s}"
        );
    }
}

#[test]
fn an_event_is_emitted_once() {
    let stream = document("Stream", "orders", NOWHERE);
    let stream: Stream = serde_json::from_value(stream).expect("a stream");
    let resource = stream.into_resource();
    let environment = reconcile::Environment::system();
    let obstacle = reconcile::Obstacle::Stalled {
        reason: api::Reason::Invalid,
        message: "wrong".to_owned(),
    };
    let outcome = reconcile::blocked_outcome(&resource, obstacle, &environment);
    let event = writing::event(None, &outcome).expect("news");
    assert_eq!((event.1.as_str(), event.2.as_str()), ("Invalid", "wrong"));
    assert!(writing::event(Some(outcome.sync()), &outcome).is_none());
    assert!(writing::event(Some(&SyncStatus::default()), &outcome).is_some());
}

#[test]
fn a_move_is_reported_when_it_begins_waits_and_ends() {
    let status = |servers: &[&str]| json!({"moving": {"servers": servers, "reason": "no room"}});
    let (still, moving) = (json!({}), status(&["a-3"]));
    let blocked = json!({"moving": {"reason": "no room"}});
    let reason = |old: &Value, new: &Value| writing::moved(old, new).map(|event| event.1.as_str());
    assert_eq!(reason(&still, &still), None);
    assert_eq!(reason(&still, &moving), Some("Moving"));
    assert_eq!(reason(&moving, &moving), None);
    assert_eq!(reason(&moving, &blocked), Some("MoveBlocked"));
    assert_eq!(reason(&moving, &still), Some("Moved"));
    assert_eq!(reason(&Value::Null, &blocked), Some("MoveBlocked"));
}
