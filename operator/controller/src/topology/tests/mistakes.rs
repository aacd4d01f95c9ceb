//! Reverting a mistaken commit brings back a tenant's messages, consumer positions and access, and a bystander notices nothing.

use identity::jwt::{AccountClaims, UserClaims};
use rand::seq::{IndexedRandom, SliceRandom};

use super::run::{Name, Run, path};
use super::*;

const SEEDS: u64 = 4;
const MESSAGES: u64 = 5;

const ACCOUNT: Name = ("Account", "team/app");
const USER: Name = ("User", "team/app");
const EVENTS: Name = ("Stream", "team/log");
const WORKER: Name = ("Consumer", "team/worker");
const BUCKET: Name = ("KVBucket", "team/settings");
const TENANT: [Name; 6] = [
    ACCOUNT,
    USER,
    EVENTS,
    WORKER,
    BUCKET,
    ("ObjectStore", "team/files"),
];
const BYSTANDER: Name = ("User", "bystander");

fn spec((kind, _): Name) -> Value {
    let account = json!({"name": "app"});
    match kind {
        "Account" => {
            json!({"clusterRef": {"name": "main", "namespace": "shop"}, "jetstreamLimits": {"fileStore": "1Gi"}, "signingKeys": {}})
        }
        "Stream" => json!({"accountRef": account, "name": "EVENTS", "subjects": ["events.>"]}),
        "Consumer" => json!({"streamRef": {"name": "log"}, "filterSubjects": ["events.paid"]}),
        "KVBucket" => json!({"accountRef": account, "bucket": "settings", "history": MESSAGES}),
        _ => json!({"accountRef": account}),
    }
}

struct Model {
    run: Run,
    /// The tenant's account key, and the names of its assets on the brokers.
    key: String,
    assets: Vec<String>,
}

fn seeds() -> std::ops::Range<u64> {
    let first = std::env::var("TOPOLOGY_FIRST").map_or(1, |it| it.parse().unwrap());
    first..first + SEEDS
}

impl Model {
    async fn new(seed: u64) -> Model {
        let mut run = Run::new(seed).await;
        for name in TENANT.into_iter().chain([("Account", "app"), BYSTANDER]) {
            run.create(name, spec(name));
        }
        run.settle().await;
        let account = run.kubernetes.get(&path(ACCOUNT)).unwrap();
        let key = account["status"]["publicKey"].as_str().unwrap().to_owned();
        let mut assets = Vec::new();
        for (name, asset) in run.brokers.state.lock().assets.get_mut(&key).unwrap() {
            asset.messages = MESSAGES;
            assets.push(name.clone());
        }
        assert_eq!(assets.len(), 4);
        Model { run, key, assets }
    }

    fn reason(&self, name: Name) -> String {
        ready(&self.run.kubernetes, &path(name)).0
    }

    /// The assets that have lost messages.
    fn lost(&self) -> Vec<&str> {
        let state = self.run.brokers.state.lock();
        let messages = |name: &str| Some(state.assets.get(&self.key)?.get(name)?.messages);
        self.assets
            .iter()
            .map(String::as_str)
            .filter(|name| messages(name) != Some(MESSAGES))
            .collect()
    }

    fn credentials(&self, namespace: &str, name: &str) -> UserClaims {
        let secret = self
            .run
            .kubernetes
            .get(&format!("/api/v1/namespaces/{namespace}/secrets/{name}"))
            .unwrap();
        let file: k8s_openapi::ByteString =
            serde_json::from_value(secret["data"]["user.creds"].clone()).unwrap();
        let creds = identity::Creds::parse(&String::from_utf8(file.0).unwrap()).unwrap();
        UserClaims::decode(&creds.jwt).unwrap()
    }

    fn claims(&self, key: &str) -> AccountClaims {
        AccountClaims::decode(&self.run.brokers.state.lock().claims[key]).unwrap()
    }

    fn admits(&self, user: &UserClaims) -> bool {
        let account = self.claims(&user.body.issuer_account);
        account
            .body
            .signing_keys
            .contains(&identity::jwt::SigningKey::Plain(user.issuer.clone()))
            && !account.is_revoked(&user.subject, user.issued_at_s)
    }

    async fn set_policy(&mut self, name: Name, policy: &str) {
        self.run
            .edit(name, |it| it["spec"]["deletionPolicy"] = policy.into());
        self.run.settle().await;
    }

    /// Creates an Account whose `keySecretRef` names a copy of the seed that the Cluster keeps.
    fn create_with_seed(&mut self, name: Name) {
        let (namespace, _) = name.1.split_once('/').unwrap();
        let ledger = format!(
            "/api/v1/namespaces/shop/secrets/main-ledger-{}",
            self.key.to_lowercase()
        );
        let ledger = self.run.kubernetes.get(&ledger).unwrap();
        self.run.kubernetes.put(
            &format!("/api/v1/namespaces/{namespace}/secrets/seed"),
            json!({"metadata": {"name": "seed", "namespace": namespace}, "data": {"seed": ledger["data"]["account.nk"]}}),
        );
        let mut account = spec(name);
        account["keySecretRef"] = json!({"name": "seed", "key": "seed"});
        self.run.create(name, account);
    }

    async fn approve(&mut self, name: Name) {
        let (_, message) = ready(&self.run.kubernetes, &path(name));
        self.run.edit(name, |it| {
            it["metadata"]["annotations"][api::APPROVE_ANNOTATION] =
                message.rsplit(' ').next().into()
        });
        self.run.settle().await;
    }

    async fn prune(&mut self, names: &[Name]) {
        let mut names = names.to_vec();
        names.shuffle(&mut self.run.random);
        for name in names {
            self.run.delete(name);
            self.run.work_unreliably().await;
        }
        self.run.settle().await;
    }

    /// Creates the tenant's missing resources with new UIDs, and checks that everything is back.
    async fn revert(&mut self, mistake: &str) {
        let mut names = TENANT;
        names.shuffle(&mut self.run.random);
        for name in names {
            if self.run.kubernetes.get(&path(name)).is_none() {
                self.run.create(name, spec(name));
                self.run.work_unreliably().await;
            }
        }
        self.run.settle().await;
        assert!(
            self.lost().is_empty(),
            "{mistake}: {:?} lost messages",
            self.lost()
        );
        for object in self.run.objects() {
            let ready = &object["status"]["conditions"][0];
            assert_eq!(
                ready["status"], "True",
                "{mistake}: {}: {ready}",
                object["kind"]
            );
        }
        let user = self.credentials("team", "app");
        assert!(
            user.body.issuer_account == self.key && self.admits(&user),
            "{mistake}"
        );
    }
}

/// Wrong values for each field below a schema, by path. Lists of objects are left out.
fn wrong_values(schema: &Value, path: &[String]) -> Vec<(Vec<String>, Value)> {
    if let Some(fields) = schema["properties"].as_object() {
        return fields
            .iter()
            .flat_map(|(name, field)| {
                wrong_values(field, &[path, std::slice::from_ref(name)].concat())
            })
            .collect();
    }
    let values = match schema["type"].as_str() {
        _ if schema["enum"].is_array() => schema["enum"].as_array().unwrap().clone(),
        Some("boolean") => vec![json!(schema["default"] != true)],
        Some("string") if schema["format"] == "date-time" => vec![json!("2020-01-01T00:00:00Z")],
        // This is valid as a name, a subject and a duration.
        Some("string") => vec![json!("5m")],
        Some("array") if schema["items"]["type"] == "string" => vec![json!(["5m"])],
        Some("array" | "object") => Vec::new(),
        _ => vec![json!(2)],
    };
    values
        .into_iter()
        .map(|value| (path.to_vec(), value))
        .collect()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/full test-models"]
async fn a_wrong_value_in_any_field() {
    /// Servers cannot take these back. They remove no message.
    const ONE_WAY: [&str; 6] = [
        "sealed",
        "denyDelete",
        "denyPurge",
        "messageTTL",
        "schedules",
        "limitMarkerTTL",
    ];
    let mut model = Model::new(seeds().start).await;
    for name in TENANT {
        let kind = api::Kind::ALL
            .into_iter()
            .find(|it| it.as_str() == name.0)
            .unwrap();
        let schema = json!(api::crds::definition(kind).spec.versions[0].schema);
        for (fields, value) in wrong_values(&schema["openAPIV3Schema"]["properties"]["spec"], &[]) {
            // A connection would lead to servers outside the model.
            if fields[0] == "connection" || fields.iter().any(|it| ONE_WAY.contains(&it.as_str())) {
                continue;
            }
            let mut wrong = spec(name);
            *fields
                .iter()
                .fold(&mut wrong, |parent, field| &mut parent[field]) = value;
            for spec in [wrong.clone(), spec(name)] {
                model.run.edit(name, |it| it["spec"] = spec);
                model.run.reconcile_once(name).await;
            }
            assert!(
                model.lost().is_empty(),
                "{wrong}: {:?} lost messages",
                model.lost()
            );
        }
        model.revert(name.0).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/full test-models"]
async fn a_missing_file() {
    for seed in seeds() {
        let mut model = Model::new(seed).await;
        let count = 1 + seed as usize % TENANT.len();
        let missing = Vec::from_iter(TENANT.sample(&mut model.run.random, count).copied());
        model.prune(&missing).await;
        model.revert(&format!("seed {seed}")).await;
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/full test-models"]
async fn a_move_that_prunes_the_namespace() {
    for seed in seeds() {
        let mut model = Model::new(seed).await;
        let former = model.credentials("team", "app");
        model
            .run
            .kubernetes
            .remove_below("/api/v1/namespaces/team/");
        model.prune(&TENANT).await;
        model
            .run
            .kubernetes
            .remove_below("/api/v1/namespaces/team/");
        let moved = [
            ("Account", "other/app"),
            ("User", "other/app"),
            ("Stream", "other/log"),
        ];
        for name in moved {
            model.run.create(name, spec(name));
        }
        model.run.settle().await;
        assert_ne!(
            model.credentials("other", "app").body.issuer_account,
            model.key
        );
        model.prune(&moved).await;
        model.revert(&format!("seed {seed}")).await;
        assert!(!model.admits(&former));
    }
}

#[tokio::test(start_paused = true)]
async fn the_cluster_is_deleted_first() {
    for seed in seeds() {
        let mut model = Model::new(seed).await;
        model.set_policy(ACCOUNT, "Delete").await;
        model.run.has_cluster = false;
        model.run.restart_operator();
        model.prune(&TENANT).await;
        if seed % 2 == 0 {
            // The seed must survive also without the Cluster's copy.
            model
                .run
                .kubernetes
                .remove_below("/api/v1/namespaces/shop/secrets/main-ledger-");
        }
        model.run.has_cluster = true;
        model.run.restart_operator();
        model.revert(&format!("seed {seed}")).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_namespace() {
    let mut model = Model::new(seeds().start).await;
    let (tenant, bystander) = (
        model.credentials("team", "app"),
        model.credentials("shop", "bystander"),
    );
    model.run.unreadable = Some("team");
    model.run.restart_operator();
    model.prune(&[BYSTANDER]).await;
    assert!(model.admits(&tenant) && !model.admits(&bystander));
    model.run.unreadable = None;
    model.run.restart_operator();
    model.revert("unreadable").await;
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: .ci/full test-models"]
async fn a_replacement_that_is_not_usable() {
    for (name, field, value) in [
        ("team/new", "ttl", json!("1ms")),
        ("team/new", "ttl", json!("300000d")),
        ("team/new", "managementPolicy", json!("Observe")),
        (
            "other/new",
            "accountRef",
            json!({"name": "app", "namespace": "team"}),
        ),
    ] {
        let mut model = Model::new(seeds().start).await;
        model.set_policy(BUCKET, "Delete").await;
        let (new, mut wrong) = (("KVBucket", name), spec(BUCKET));
        wrong[field] = value;
        model.run.create(new, wrong);
        model.prune(&[BUCKET]).await;
        assert!(
            model.lost().is_empty(),
            "{field}: the bucket lost its values"
        );
        assert_eq!(model.reason(BUCKET), "StillUsed");
        if field == "accountRef" {
            model.approve(BUCKET).await;
            assert_eq!(model.lost(), ["KV_settings"]);
            continue;
        }
        model.run.edit(new, |it| it["spec"] = spec(BUCKET));
        model.run.settle().await;
        model.prune(&[new]).await;
        model.revert(field).await;
    }
}

#[tokio::test(start_paused = true)]
async fn delete_waits_for_live_references_and_then_needs_no_approval() {
    let mut model = Model::new(seeds().start).await;
    for name in TENANT {
        model.set_policy(name, "Delete").await;
    }
    model.prune(&[ACCOUNT]).await;
    model.prune(&[EVENTS]).await;
    assert!(model.lost().is_empty());
    model
        .run
        .edit(BUCKET, |it| it["spec"]["ttl"] = "1ms".into());
    model.prune(&TENANT[3..]).await;
    assert_eq!(
        (model.lost().len(), &*model.reason(ACCOUNT)),
        (4, "StillUsed")
    );
    model.prune(&[USER]).await;
    assert_eq!(model.run.objects().len(), 2);
    let ledger = format!(
        "/api/v1/namespaces/shop/secrets/main-ledger-{}",
        model.key.to_lowercase()
    );
    assert!(model.run.kubernetes.get(&ledger).unwrap()["data"]["account.nk"].is_null());
}

#[tokio::test(start_paused = true)]
async fn delete_if_empty_needs_approval_only_for_messages() {
    let mut model = Model::new(seeds().start).await;
    let empty = ("ObjectStore", "team/empty");
    model.run.create(empty, spec(empty));
    for name in [empty, BUCKET, WORKER, EVENTS] {
        model.set_policy(name, "DeleteIfEmpty").await;
        model.prune(&[name]).await;
        if name != empty {
            assert_eq!(model.reason(name), "ApprovalNeeded");
            model.approve(name).await;
        }
    }
    assert_eq!(
        Vec::from_iter(model.run.brokers.state.lock().assets[&model.key].keys()),
        ["OBJ_files"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_missing_exporter_blocks_only_its_import() {
    let mut model = Model::new(seeds().start).await;
    model.run.edit(ACCOUNT, |it| {
        it["spec"]["imports"] = json!([{"subject": "a", "accountRef": {"name": "gone"}}]);
        it["spec"]["displayName"] = "changed".into();
    });
    model.run.settle().await;
    assert_eq!(model.reason(ACCOUNT), "ReferenceNotUsable");
    assert_eq!(model.claims(&model.key).name, "changed");
}

#[tokio::test(start_paused = true)]
async fn a_consumer_follows_a_renamed_stream_but_moves_to_no_other() {
    let mut model = Model::new(seeds().start).await;
    model.run.create(
        ("Stream", "team/other"),
        json!({"accountRef": {"name": "app"}}),
    );
    model.run.create(("Stream", "team/renamed"), spec(EVENTS));
    model.prune(&[EVENTS]).await;
    for (stream, reason) in [("other", "ChangeNotPossible"), ("renamed", "Synced")] {
        model
            .run
            .edit(WORKER, |it| it["spec"]["streamRef"]["name"] = stream.into());
        model.run.settle().await;
        assert_eq!(model.reason(WORKER), reason);
    }
    assert!(model.lost().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_cannot_be_read_can_still_be_locked_out() {
    let mut model = Model::new(seeds().start).await;
    model.run.edit(ACCOUNT, |it| {
        it["spec"]["allowedNamespaces"] = json!(["other"])
    });
    model.run.create(
        ("User", "other/guest"),
        json!({"accountRef": {"name": "app", "namespace": "team"}}),
    );
    model.run.settle().await;
    let (owner, guest) = (
        model.credentials("team", "app"),
        model.credentials("other", "guest"),
    );
    model.run.unreadable = Some("other");
    model.run.restart_operator();
    model.run.settle().await;
    assert!(model.admits(&guest));
    model.run.edit(ACCOUNT, |it| it["spec"] = spec(ACCOUNT));
    model.run.settle().await;
    assert!(model.admits(&owner) && !model.admits(&guest));
}

#[tokio::test(start_paused = true)]
async fn a_user_that_is_recreated_in_an_unreadable_account_loses_its_former_access() {
    let mut model = Model::new(seeds().start).await;
    let former = model.credentials("team", "app");
    model.run.create(
        USER,
        json!({"accountRef": {"name": "app", "namespace": "other"}}),
    );
    model.run.unreadable = Some("other");
    model.run.restart_operator();
    model.run.settle().await;
    assert!(!model.admits(&former));
}

#[tokio::test(start_paused = true)]
async fn delete_waits_for_mirrors_sources_and_dead_letters() {
    for (kind, mut link, waits) in [
        ("Stream", json!({"mirror": {"name": "KV_settings"}}), true),
        (
            "Stream",
            json!({"sources": [{"name": "KV_settings"}]}),
            true,
        ),
        (
            "Stream",
            json!({"sources": [{"name": "KV_settings", "domain": "hub"}]}),
            false,
        ),
        (
            "KVBucket",
            json!({"sources": [{"bucket": "settings"}]}),
            true,
        ),
        (
            "Consumer",
            json!({"streamName": "EVENTS", "deadLetter": {"stream": "KV_settings"}}),
            true,
        ),
    ] {
        let mut model = Model::new(seeds().start).await;
        model.set_policy(BUCKET, "Delete").await;
        let linked = (kind, "team/linked");
        link["accountRef"] = json!({"name": "app"});
        model.run.create(linked, link.clone());
        model.prune(&[BUCKET]).await;
        assert_eq!(model.lost().is_empty(), waits, "{link}");
        model.prune(&[linked]).await;
        assert_eq!(model.lost(), ["KV_settings"], "{link}");
    }
}

#[tokio::test(start_paused = true)]
async fn restored_keys_include_no_withdrawn_signing_key() {
    const SECRET: &str = "/api/v1/namespaces/team/secrets/app-account";
    let mut model = Model::new(seeds().start).await;
    let signers = model.claims(&model.key).body.signing_keys;
    model.run.kubernetes.remove(SECRET);
    model.run.settle().await;
    assert_eq!(model.claims(&model.key).body.signing_keys, signers);

    let mut secret = model.run.kubernetes.get(SECRET).unwrap();
    secret["data"].as_object_mut().unwrap().remove("signing.nk");
    model.run.kubernetes.put(SECRET, secret);
    model
        .run
        .edit(ACCOUNT, |it| it["spec"]["signingKeys"] = Value::Null);
    model.run.settle().await;
    model.run.kubernetes.remove(SECRET);
    model.run.settle().await;
    assert!(model.run.kubernetes.get(SECRET).is_some());
    assert!(model.claims(&model.key).body.signing_keys.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_waiting_deletion_of_an_account_revokes_its_users_and_can_be_reverted() {
    let mut model = Model::new(seeds().start).await;
    let former = model.credentials("team", "app");
    model.set_policy(ACCOUNT, "Delete").await;
    model.prune(&[ACCOUNT]).await;
    assert!(!model.admits(&former) && !model.admits(&model.credentials("team", "app")));
    assert!(model.admits(&model.credentials("shop", "bystander")));
    model.set_policy(ACCOUNT, "Retain").await;
    model.revert("a deleted Account").await;
}

#[tokio::test(start_paused = true)]
async fn renaming_an_account_with_its_seed_revokes_nothing() {
    let mut model = Model::new(seeds().start).await;
    let user = model.credentials("team", "app");
    model.set_policy(ACCOUNT, "Delete").await;
    model.create_with_seed(("Account", "team/renamed"));
    model.run.delete(ACCOUNT);
    model.run.reconcile_once(USER).await;
    assert!(model.admits(&user));
}

#[tokio::test(start_paused = true)]
async fn delete_waits_for_a_bridge_that_never_ran() {
    let bridge = |namespace: &str, paused: &Value| {
        let source = json!({"stream": {"name": "KV_settings"}});
        let spec =
            json!({"accountRef": {"name": "app"}, "paused": paused, "source": source, "sink": {}});
        let object = json!({"metadata": {"name": "out", "namespace": namespace}, "spec": spec});
        serde_json::from_value(object).unwrap()
    };
    for (paused, cause) in [
        (json!(true), "still refers"),
        (json!("unparsable"), "cannot be read"),
    ] {
        let mut model = Model::new(seeds().start).await;
        model.set_policy(BUCKET, "Delete").await;
        // The bystander's bridge uses a stream of another account.
        for namespace in ["team", "shop"] {
            let created = Event::Apply(bridge(namespace, &paused));
            model.run.bridges.apply_watcher_event(&created);
        }
        model.prune(&[BUCKET]).await;
        let (_, message) = ready(&model.run.kubernetes, &path(BUCKET));
        assert!(
            message.contains(&format!("Bridge/team/out {cause}")),
            "{message}"
        );
        let deleted = Event::Delete(bridge("team", &paused));
        model.run.bridges.apply_watcher_event(&deleted);
        model.run.settle().await;
        assert_eq!(model.lost(), ["KV_settings"]);
    }
}

#[tokio::test(start_paused = true)]
async fn streams_that_source_each_other_are_deleted_together() {
    for seed in seeds() {
        let mut model = Model::new(seed).await;
        let (east, west) = (("Stream", "team/east"), ("Stream", "team/west"));
        for (name, source) in [(east, "west"), (west, "east")] {
            model.run.create(name, json!({"accountRef": {"name": "app"}, "deletionPolicy": "Delete", "sources": [{"name": source}]}));
        }
        model.run.settle().await;
        assert_eq!(model.run.brokers.state.lock().assets[&model.key].len(), 6);
        model.prune(&[east, west]).await;
        assert_eq!(model.run.brokers.state.lock().assets[&model.key].len(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_user_keeps_access_only_if_a_restore_may_still_create_it() {
    let (older, newer) = ("2000-01-01T00:00:00Z", "3000-01-01T00:00:00Z");
    for (cluster, has_secret, is_spared) in [
        (newer, true, true),
        (newer, false, false),
        (older, true, false),
    ] {
        let mut model = Model::new(seeds().start).await;
        let (user, run) = (model.credentials("team", "app"), &mut model.run);
        run.kubernetes.remove(&path(USER));
        if !has_secret {
            run.kubernetes.remove("/api/v1/namespaces/team/secrets/app");
        }
        run.cluster_metadata["creationTimestamp"] = cluster.into();
        run.restart_operator();
        run.settle().await;
        model.revert("a restore").await;
        assert_eq!(model.admits(&user), is_spared, "{cluster} {has_secret}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_key_is_reported() {
    let mut model = Model::new(seeds().start).await;
    model
        .run
        .kubernetes
        .remove("/api/v1/namespaces/team/secrets/app-account");
    model.run.reconcile_once(ACCOUNT).await;
    assert_eq!(model.reason(ACCOUNT), "KeyRestored");
    model.revert("a deleted seed").await;
}

#[tokio::test(start_paused = true)]
async fn a_moved_account_returns_only_with_the_approval_of_the_cluster() {
    let mut model = Model::new(seeds().start).await;
    let moved = ("Account", "other/app");
    model.create_with_seed(moved);
    model.prune(&TENANT).await;
    model.prune(&[moved]).await;
    let kubernetes = model.run.kubernetes.clone();
    for namespace in ["team", "other"] {
        kubernetes.remove_below(&format!("/api/v1/namespaces/{namespace}/"));
    }
    let approval = |action: &str| {
        let (reason, message) = ready(&kubernetes, &path(ACCOUNT));
        assert_eq!(reason, "KeyMoved");
        let name = message.split(['=', ';']).find(|it| it.starts_with(action));
        json!({api::APPROVE_ANNOTATION: name.unwrap()})
    };

    // The namespace itself can only choose an empty account.
    model.run.create(ACCOUNT, spec(ACCOUNT));
    model.set_policy(ACCOUNT, "Delete").await;
    let outdated = approval("return-");
    for action in ["return-", "empty-"] {
        let given = approval(action);
        model
            .run
            .edit(ACCOUNT, |it| it["metadata"]["annotations"] = given);
        model.run.settle().await;
    }
    let empty = kubernetes.get(&path(ACCOUNT)).unwrap();
    assert_ne!(empty["status"]["publicKey"].as_str().unwrap(), model.key);
    model.prune(&[ACCOUNT]).await;

    model.run.cluster_metadata["annotations"] = outdated;
    model.run.restart_operator();
    model.run.create(ACCOUNT, spec(ACCOUNT));
    model.run.settle().await;
    model.run.cluster_metadata["annotations"] = approval("return-");
    model.run.restart_operator();
    model.revert("a move with the seed").await;
}

/// Prunes the tenant with its namespace, and sets the clock of the API server that many hours ahead.
async fn without_namespace(hours: i64) -> Model {
    use k8s_openapi::jiff::{SignedDuration, Timestamp};

    let mut model = Model::new(seeds().start).await;
    model.prune(&TENANT).await;
    let run = &mut model.run;
    run.kubernetes.remove_below("/api/v1/namespaces/team/");
    let later = Timestamp::now() + SignedDuration::from_hours(hours);
    run.now = later.to_string().leak();
    model
}

/// The annotation that an Account asks the Cluster's owner for.
fn reclaiming_approval(model: &Model) -> Value {
    let (reason, message) = ready(&model.run.kubernetes, &path(ACCOUNT));
    assert_eq!(reason, "KeyRetained");
    let mut words = message.split(['=', ';']);
    json!({api::APPROVE_ANNOTATION: words.find(|it| it.starts_with("return-")).unwrap()})
}

#[tokio::test(start_paused = true)]
async fn a_namespace_that_returns_within_a_day_needs_no_approval() {
    let mut model = without_namespace(23).await;
    model.revert("a pruned namespace").await;
}

#[tokio::test(start_paused = true)]
async fn a_later_user_of_the_name_gets_the_account_only_from_the_owner_of_the_cluster() {
    let mut model = without_namespace(25).await;
    for name in [ACCOUNT, USER] {
        model.run.create(name, spec(name));
    }
    model.run.settle().await;
    let approval = reclaiming_approval(&model);
    let own = approval.clone();
    model
        .run
        .edit(ACCOUNT, |it| it["metadata"]["annotations"] = own);
    model.run.settle().await;
    assert_eq!(model.reason(ACCOUNT), "KeyRetained");
    for secret in ["app", "app-account"] {
        let secret = format!("/api/v1/namespaces/team/secrets/{secret}");
        assert_eq!(model.run.kubernetes.get(&secret), None);
    }

    model.run.cluster_metadata["annotations"] = approval;
    model.run.restart_operator();
    model.revert("a late revert").await;
}

#[tokio::test(start_paused = true)]
async fn a_later_user_of_the_name_cannot_delete_the_account() {
    let mut model = without_namespace(25).await;
    model.run.create(ACCOUNT, spec(ACCOUNT));
    model.set_policy(ACCOUNT, "Delete").await;
    model.prune(&[ACCOUNT]).await;
    assert_eq!(model.reason(ACCOUNT), "KeyRetained");
    let outdated = reclaiming_approval(&model);
    model.set_policy(ACCOUNT, "Retain").await;
    assert_eq!(model.run.kubernetes.get(&path(ACCOUNT)), None);
    assert!(model.lost().is_empty());

    model.run.cluster_metadata["annotations"] = outdated;
    model.run.restart_operator();
    model.run.create(ACCOUNT, spec(ACCOUNT));
    model.run.settle().await;
    assert_eq!(model.reason(ACCOUNT), "KeyRetained");
}
