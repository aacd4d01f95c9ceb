//! Tests of whole passes against an in-memory broker.

mod broker;
mod causes;
mod grants;
mod keys;
mod passwords;
mod policies;
mod replicas;
mod reservation;
mod revocation;
mod scheduling;
mod settings;
mod tenancy;
mod tokens;
mod vanished;

use std::sync::atomic::{AtomicI64, AtomicU8, Ordering};

use api::status::{CONFLICT, RECONCILING, STALLED};
use futures::executor::block_on;
use k8s_openapi::jiff::Timestamp;

use super::*;
use crate::keys::{Directory, Entry, Secret};
use crate::report::{Action, Status};
use broker::FakeBroker;
use identity::jwt::UserClaims;
use identity::nkey::KeyPair;

const ORDERS: &str = include_str!("../../../../examples/orders.yaml");

/// A reconciler with everything it needs, in a folder of its own.
struct World {
    broker: Arc<FakeBroker>,
    store: Arc<Directory>,
    clock: Arc<AtomicI64>,
    reconciler: Reconciler,
    folder: tempfile::TempDir,
}

impl World {
    fn new() -> World {
        let folder = tempfile::tempdir().expect("a folder");
        let store = Arc::new(Directory::new(folder.path()));
        let clock = Arc::new(AtomicI64::new(1_800_000_000));
        let counter = AtomicU8::new(1);
        let time = Arc::clone(&clock);
        let environment = Environment::new(
            move || Timestamp::from_second(time.load(Ordering::Relaxed)).expect("a time"),
            move || [counter.fetch_add(1, Ordering::Relaxed); 32],
        );
        let roots = block_on(Roots::load(&*store, &environment)).expect("roots");
        let broker = Arc::new(FakeBroker::new(&roots.operator.public_key()));
        let reconciler = Reconciler::new(
            Arc::clone(&broker) as Arc<dyn Broker>,
            Arc::clone(&store) as Arc<dyn KeyStore>,
            environment,
            roots,
            OwnerId::new("here"),
        );
        World {
            broker,
            store,
            clock,
            reconciler,
            folder,
        }
    }

    /// Drops all in-memory state.
    fn restart(&mut self) {
        self.reconciler = Reconciler::new(
            Arc::clone(&self.broker) as Arc<dyn Broker>,
            Arc::clone(&self.store) as Arc<dyn KeyStore>,
            self.reconciler.environment.clone(),
            self.reconciler.roots.clone(),
            OwnerId::new("here"),
        );
    }

    /// The token that was issued to a User, by `namespace/name`.
    fn token(&self, user: &str) -> UserClaims {
        let read = |ending| {
            std::fs::read_to_string(self.folder.path().join(format!("users/{user}.{ending}")))
        };
        let token = match read("creds") {
            Ok(creds) => identity::Creds::parse(&creds).expect("credentials").jwt,
            Err(_) => read("jwt").expect("a token"),
        };
        UserClaims::decode(token.trim()).expect("claims")
    }

    fn accepts(&self, token: &UserClaims) -> bool {
        let account = self.broker.claims(&token.issuer);
        !account.is_revoked(&token.subject, token.issued_at_s)
    }

    fn pass(&self, set: &ResourceSet) -> Report {
        block_on(self.reconciler.reconcile(set))
    }
}

fn read(yaml: &str) -> ResourceSet {
    let found = api::parse_documents(yaml).unwrap_or_else(|problems| panic!("{problems:?}"));
    found.into_iter().map(|found| found.value).collect()
}

/// A resource, by `namespace/name`.
fn document(kind: &str, id: &str, spec: &str) -> String {
    let (namespace, name) = id.split_once('/').expect("a namespace");
    format!(
        "---\napiVersion: weir.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}, namespace: {namespace}}}\nspec: {{{spec}}}\n"
    )
}

fn reason(outcome: &Outcome) -> &str {
    &outcome.sync().conditions[0].reason
}

fn shop() -> Resource {
    let orders = read(ORDERS);
    let account = orders
        .iter()
        .find(|resource| resource.kind() == Kind::Account);
    account.expect("an account").clone()
}

fn actions(report: &Report) -> Vec<(Kind, Action)> {
    report
        .changed()
        .map(|(id, action)| (id.kind, action))
        .collect()
}

fn only(report: &Report, kind: Kind) -> &Outcome {
    let mut fitting = report
        .outcomes
        .iter()
        .filter(|outcome| outcome.id.kind == kind);
    fitting.next().expect("an outcome")
}

#[test]
fn a_second_pass_changes_nothing() {
    let world = World::new();
    let set = read(ORDERS);
    let first = world.pass(&set);
    assert!(first.is_synced(), "{first:?}");
    assert_eq!(first.changed().count(), 6);
    assert!(first.changed().all(|(_, action)| action == Action::Created));
    let second = world.pass(&set);
    assert!(second.is_synced(), "{second:?}");
    assert_eq!(actions(&second), []);
}

#[test]
fn drift_is_reported_and_corrected() {
    let world = World::new();
    let set = read(ORDERS);
    world.pass(&set);
    world.broker.meddle("ORDERS", "max_age", 5.into());
    let report = world.pass(&set);
    assert_eq!(actions(&report), [(Kind::Stream, Action::Corrected)]);
    let stream = only(&report, Kind::Stream);
    assert_eq!(stream.diff()[0].field, "limits.maxAge");
    assert!(stream.sync().is_true(api::status::DRIFTED));
    let report = world.pass(&set);
    assert!(
        !only(&report, Kind::Stream)
            .sync()
            .is_true(api::status::DRIFTED)
    );
}

#[test]
fn an_unreachable_broker_is_retried() {
    let world = World::new();
    world.broker.set_reachable(false);
    let set = read(ORDERS);
    let report = world.pass(&set);
    assert!(report.needs_retry());
    let stream = only(&report, Kind::Stream);
    assert!(stream.sync().is_true(RECONCILING) && !stream.sync().is_true(STALLED));
    world.broker.set_reachable(true);
    assert!(world.pass(&set).is_synced());
    // Credentials need no broker any more.
    world.broker.set_reachable(false);
    assert!(only(&world.pass(&set), Kind::User).is_synced());
}

#[test]
fn one_stream_has_one_resource() {
    let world = World::new();
    let twin = "---\napiVersion: weir.dev/v1alpha1\nkind: Stream\nmetadata: {name: zwilling}\n\
                spec: {accountRef: {name: shop}, name: ORDERS}\n";
    let report = world.pass(&read(&format!("{ORDERS}{twin}")));
    let conflicts: Vec<&str> = report
        .outcomes
        .iter()
        .filter(|outcome| outcome.sync().is_true(CONFLICT))
        .map(|outcome| outcome.id.name.as_str())
        .collect();
    assert_eq!(conflicts, ["zwilling"]);
}

#[test]
fn installations_that_share_servers_leave_each_others_streams_alone() {
    let broker = Arc::new(FakeBroker::new(""));
    let installation = |name: &str| {
        let broker = Arc::clone(&broker) as Arc<dyn Broker>;
        let (environment, owner) = (Environment::system(), OwnerId::new(name));
        External::new(
            broker,
            Caller::Anonymous,
            environment,
            owner,
            Duration::ZERO,
        )
    };
    let stream = |max_age: &str| {
        read(&format!(
            "apiVersion: weir.dev/v1alpha1\nkind: Stream\nmetadata: {{name: orders}}\nspec: {{connection: {{servers: ['nats://a']}}, \
             limits: {{maxAge: {max_age}}}, adoptionPolicy: Always, deletionPolicy: Delete}}\n"
        ))
    };
    let reconcile = |installation: &External, set: &ResourceSet| {
        let resource = set.iter().next().expect("a stream");
        block_on(installation.reconcile_one(set, resource))
    };
    let (first, second) = (installation("1"), installation("2"));
    assert_eq!(
        reconcile(&first, &stream("1d")).action,
        Some(Action::Created)
    );
    let refused = reconcile(&second, &stream("2d"));
    assert!(refused.sync().is_true(CONFLICT), "{refused:?}");
    assert_eq!(refused.action, None);
    // The second installation changed nothing that the first would have to correct.
    assert_eq!(reconcile(&first, &stream("1d")).action, None);
}

#[test]
fn a_stream_that_outlived_its_resource_is_unowned() {
    let world = World::new();
    world.pass(&read(ORDERS));
    let renamed = ORDERS.replace("  name: orders\n", "  name: renamed\n");
    let report = world.pass(&read(&renamed));
    assert!(report.is_synced(), "{report:?}");
    let stream = only(&report, Kind::Stream);
    assert_eq!(
        (stream.id.name.as_str(), stream.action),
        ("renamed", Some(Action::Adopted))
    );
    assert_eq!(actions(&world.pass(&read(&renamed))), []);
}

#[test]
fn a_consumer_of_a_failed_stream_is_not_retried() {
    let world = World::new();
    let observed = "  name: ORDERS\n  managementPolicy: Observe";
    let set = read(&ORDERS.replace("  name: ORDERS", observed));
    let report = world.pass(&set);
    assert!(!report.is_synced() && !report.needs_retry(), "{report:?}");
    let consumer = only(&report, Kind::Consumer).error.as_deref();
    assert_eq!(consumer, Some("stream ORDERS does not exist yet"));
}

#[test]
fn references_must_lead_somewhere() {
    let world = World::new();
    let set = read(ORDERS)
        .iter()
        .filter(|found| found.kind() != Kind::Account)
        .cloned()
        .collect();
    let report = world.pass(&set);
    assert!(!report.is_synced() && !report.needs_retry());
    let error = only(&report, Kind::Stream)
        .error
        .clone()
        .unwrap_or_default();
    assert!(
        error.contains("Account/default/shop does not exist"),
        "{error}"
    );
}

#[test]
fn other_namespaces_need_permission() {
    let world = World::new();
    let guest = "apiVersion: weir.dev/v1alpha1\nkind: User\n\
                 metadata: {name: guest, namespace: other}\n\
                 spec: {accountRef: {name: shop, namespace: default}}\n";
    let mut set = read(guest);
    set.insert(shop());
    let refused = world.pass(&set);
    let error = only(&refused, Kind::User).error.clone().unwrap_or_default();
    assert!(error.contains("allowedNamespaces"), "{error}");
    let Resource::Account(mut account) = shop() else {
        panic!("an account");
    };
    account.spec.allowed_namespaces = vec!["other".to_owned()];
    set.insert(Resource::Account(account));
    assert!(world.pass(&set).is_synced());
}

#[test]
fn the_deletion_of_a_refused_stream_is_reported_as_skipped() {
    let stream = serde_json::json!({
        "apiVersion": "weir.dev/v1alpha1", "kind": "Stream",
        "metadata": {"name": "guest", "namespace": "other", "deletionTimestamp": "2030-01-01T00:00:00Z"},
        "spec": {"accountRef": {"name": "shop", "namespace": "default"}, "deletionPolicy": "Delete"},
    });
    let stream = Resource::Stream(serde_json::from_value(stream).expect("a Stream"));
    let report = World::new().pass(&ResourceSet::from_iter([shop(), stream]));
    let error = only(&report, Kind::Stream)
        .error
        .clone()
        .unwrap_or_default();
    assert!(only(&report, Kind::Stream).is_gone);
    assert!(error.starts_with("nothing was deleted"), "{error}");
}

#[test]
fn accounts_report_their_approximate_usage() {
    let world = World::new();
    let set = read(ORDERS);
    world.pass(&set);
    let report = world.pass(&set);
    let Status::Account(status) = &only(&report, Kind::Account).status else {
        panic!("an account");
    };
    let usage = status.usage.clone().expect("usage");
    assert_eq!((usage.connections, usage.subscriptions), (Some(2), Some(5)));
    assert_eq!(usage.streams, Some(2));
    assert_eq!(usage.file_store, Some(api::Quantity::from_bytes(1 << 20)));
}

#[test]
fn deletion_follows_the_policies() {
    let world = World::new();
    let retained = read(ORDERS);
    let deleted =
        read(&ORDERS.replace("  name: ORDERS", "  name: ORDERS\n  deletionPolicy: Delete"));
    let delete = |set: &ResourceSet| {
        let now = world.reconciler.environment().now();
        let gone: ResourceSet = ResourceSet::default()
            .removed_since(set, now)
            .into_iter()
            .collect();
        world.pass(&gone)
    };
    world.pass(&retained);
    let report = delete(&retained);
    assert!(
        report.outcomes.iter().all(|outcome| outcome.is_gone),
        "{report:?}"
    );
    assert!(world.broker.has("ORDERS"));
    world.pass(&deleted);
    assert!(delete(&deleted).is_synced());
    assert!(!world.broker.has("ORDERS"));
    assert!(world.broker.has("KV_settings"));
}

#[test]
fn many_streams_are_compared_with_one_list() {
    let mut world = World::new();
    let lists = Duration::from_secs(15);
    world.reconciler = world.reconciler.with_lists(lists);
    let stream = |number: usize| {
        format!(
            "---\napiVersion: weir.dev/v1alpha1\nkind: Stream\nmetadata: {{name: s{number}}}\n\
             spec: {{accountRef: {{name: shop}}}}\n"
        )
    };
    let streams: String = (0..40).map(stream).collect();
    let mut set = read(&streams);
    set.insert(shop());
    world.pass(&set);
    world.clock.fetch_add(1000, Ordering::Relaxed);
    world.broker.requests();
    let report = world.pass(&set);
    assert!(report.is_synced() && report.changed().count() == 0);
    // The requests are: the account's claims and usage, some streams one by one, pages of two until one is not full, and the
    // enforcement's list and claims.
    assert_eq!(world.broker.requests(), 3 + 15 + 21 + 2);
    world.broker.meddle("s39", "max_age", 5.into());
    world.clock.fetch_add(1000, Ordering::Relaxed);
    let report = world.pass(&set);
    assert_eq!(actions(&report), [(Kind::Stream, Action::Corrected)]);
    // A stream that was changed in the meantime is not read from the listing.
    assert_eq!(actions(&world.pass(&set)), []);
}

#[test]
fn an_unchanged_state_gives_the_same_report() {
    let world = World::new();
    let set = read(ORDERS);
    world.pass(&set);
    world.pass(&set);
    world.clock.fetch_add(1000, Ordering::Relaxed);
    let settled = world.pass(&set);
    world.clock.fetch_add(1000, Ordering::Relaxed);
    assert_eq!(world.pass(&set), settled);
}

#[test]
fn consumers_are_where_their_stream_is() {
    let world = World::new();
    let mut set = read(ORDERS);
    let elsewhere = "apiVersion: weir.dev/v1alpha1\nkind: Consumer\nmetadata: {name: far}\n\
                     spec: {connection: {servers: ['nats://a:4222']}, streamRef: {name: orders}}\n";
    let far = read(elsewhere);
    far.iter().for_each(|found| set.insert(found.clone()));
    let report = world.pass(&set);
    let id = far.iter().next().expect("one").id();
    let error = report.get(&id).and_then(|found| found.error.clone());
    let error = error.unwrap_or_default();
    assert!(error.contains("has a different accountRef"), "{error}");
}

#[test]
fn accounts_use_what_others_export() {
    let world = World::new();
    let set = read(
        "apiVersion: weir.dev/v1alpha1\nkind: Account\nmetadata: {name: a}\n\
         spec:\n  imports: [{accountRef: {name: b}, subject: orders.>, localSubject: theirs.>}]\n\
         ---\napiVersion: weir.dev/v1alpha1\nkind: Account\nmetadata: {name: b}\n\
         spec:\n  exports: [{subject: orders.>}]\n  \
         mappings: [{subject: old, destinations: [{subject: new}]}]\n",
    );
    // The exporter's key is generated later.
    assert!(world.pass(&set).needs_retry());
    let report = world.pass(&set);
    assert!(report.is_synced(), "{report:?}");
    let key = |name: &str| {
        let outcome = report.outcomes.iter().find(|found| found.id.name == name);
        let Some(Status::Account(status)) = outcome.map(|found| &found.status) else {
            panic!("an account");
        };
        status.public_key.clone().expect("a key")
    };
    let importer = world.broker.claims(&key("a"));
    let import = &importer.body.imports[0];
    assert_eq!(
        (&import.account, &*import.local_subject),
        (&key("b"), "theirs.>")
    );
    let exporter = world.broker.claims(&key("b"));
    assert_eq!(exporter.body.exports[0].subject, "orders.>");
    assert_eq!(exporter.body.mappings["old"][0].subject, "new");
    assert_eq!(actions(&world.pass(&set)), []);
}

#[test]
fn a_service_decides_about_an_account_as_soon_as_there_is_one() {
    let world = World::new();
    let authorization = format!(
        "\n  authorization: {{authUsers: [web], allowedAccounts: [other, {}]}}\n  displayName:",
        KeyPair::from_entropy(identity::nkey::Kind::Account, [9; 32]).public_key()
    );
    let other =
        "---\napiVersion: weir.dev/v1alpha1\nkind: Account\nmetadata: {name: other}\nspec: {}\n";
    let orders = ORDERS.replacen("\n  displayName:", &authorization, 1);
    let set = read(&format!("{orders}{other}"));
    let served = |report: &Report| {
        let shop = only_named(report, "shop");
        let Status::Account(account) = &shop.status else {
            panic!("an account's status");
        };
        let key = account.public_key.clone().expect("a key");
        (
            shop.is_synced(),
            world.broker.claims(&key).body.authorization,
        )
    };
    // Only the operator is admitted until the service can log in.
    let (is_synced, claims) = served(&world.pass(&set));
    assert!(!is_synced);
    assert_eq!(claims.auth_users.len(), 1);
    let (is_synced, claims) = served(&world.pass(&set));
    assert!(is_synced);
    assert_eq!(claims.auth_users.len(), 2);
    assert_eq!(claims.allowed_accounts.len(), 2);
    assert_eq!(actions(&world.pass(&set)), []);
}

#[test]
fn a_service_is_known_by_the_key_that_its_user_reports() {
    let world = World::new();
    let authorization = "\n  authorization: {authUsers: [web]}\n  displayName:";
    let orders = ORDERS.replacen("\n  displayName:", authorization, 1);
    let key = KeyPair::from_entropy(identity::nkey::Kind::User, [201; 32]).public_key();
    let with_status = |mut resource: Resource| {
        if let Resource::User(user) = &mut resource {
            let status = api::UserStatus {
                public_key: Some(key.clone()),
                ..api::UserStatus::default()
            };
            user.status = (user.metadata.name.as_deref() == Some("web")).then_some(status);
        }
        resource
    };
    let set: ResourceSet = read(&orders).iter().cloned().map(with_status).collect();
    let report = world.pass(&set);
    let Status::Account(account) = &only(&report, Kind::Account).status else {
        panic!("an account's status");
    };
    let claims = world
        .broker
        .claims(account.public_key.as_ref().expect("a key"));
    assert_eq!(claims.body.authorization.auth_users[1], key);
}

fn only_named<'a>(report: &'a Report, name: &str) -> &'a Outcome {
    let mut outcomes = report.outcomes.iter();
    let found = outcomes.find(|outcome| outcome.id.name == name);
    found.expect("an outcome")
}

#[test]
fn an_account_reports_mqtt_availability_and_is_ready_either_way() {
    let world = World::new();
    let condition = |spec: &str, replicas| {
        let mut set = read(&document("Account", "a/shop", spec));
        set.mqtt_replicas = replicas;
        let report = world.pass(&set);
        assert!(report.is_synced(), "{report:?}");
        let mut conditions = only(&report, Kind::Account).sync().conditions.iter();
        let found = conditions.find(|found| found.type_ == api::status::MQTT_AVAILABLE);
        found.map(|found| format!("{} {}", found.status, found.reason))
    };
    assert_eq!(condition("", None), None);
    assert_eq!(
        condition("", Some(3)).as_deref(),
        Some("False JetStreamDisabled")
    );
    let enabled = condition("jetstreamLimits: {fileStore: 1Gi}", Some(3));
    assert_eq!(enabled.as_deref(), Some("True LimitsSufficient"));
}

#[test]
fn no_stream_resource_manages_mqtt_sessions() {
    let stream = "accountRef: {name: shop}, name: $MQTT_state, adoptionPolicy: Always";
    let set = read(&(document("Account", "a/shop", "") + &document("Stream", "a/state", stream)));
    assert_eq!(
        reason(only(&World::new().pass(&set), Kind::Stream)),
        "Invalid"
    );
}
