//! The rules that a cluster and its accounts impose on other namespaces: admission, imports and quotas.

use api::cluster::NamespaceQuota;
use identity::jwt::AccountClaims;
use serde_json::{Value, json};

use super::*;

/// Resources on a cluster with rules.
#[derive(Default)]
struct Rules {
    set: ResourceSet,
    barred: &'static str,
    quota: Option<NamespaceQuota>,
    shares_accounts: bool,
}

impl Lookup for Rules {
    fn find(&self, id: &ResourceId) -> Option<Resource> {
        self.set.find(id)
    }

    fn shares_accounts(&self) -> bool {
        self.shares_accounts
    }

    fn admits(&self, namespace: &str) -> bool {
        namespace != self.barred
    }

    fn quota(&self, _namespace: &str) -> Option<NamespaceQuota> {
        self.quota.clone()
    }
}

impl World {
    pub(super) fn served(&self, account: &str) -> AccountClaims {
        let seed =
            std::fs::read_to_string(self.folder.path().join(format!("accounts/{account}.nk")));
        let key = KeyPair::from_seed(seed.expect("a seed").trim()).expect("a key");
        self.broker.claims(&key.public_key())
    }

    fn enforce(&self, rules: &Rules) {
        assert_eq!(block_on(self.reconciler.enforce(rules)), Ok(Vec::new()));
    }

    /// Reconciles one Account under a quota; all others count as retained.
    fn fits(&self, quota: &Value, account: &str, spec: &str) -> bool {
        let rules = capped(quota, &document("Account", account, spec));
        let account = rules.set.iter().next().expect("an account");
        let outcome = block_on(self.reconciler.reconcile_one(&rules, account));
        assert!(
            outcome.is_synced() || reason(&outcome) == "QuotaExceeded",
            "{outcome:?}"
        );
        outcome.is_synced()
    }

    fn file_store(&self, account: &str) -> i64 {
        self.served(account).body.limits.jetstream.disk_storage
    }
}

fn capped(quota: &Value, documents: &str) -> Rules {
    Rules {
        set: read(documents),
        quota: serde_json::from_value(quota.clone()).expect("a quota"),
        ..Rules::default()
    }
}

fn files(bytes: u64) -> String {
    format!("jetstreamLimits: {{fileStore: {bytes}}}")
}

#[test]
fn accounts_of_another_region_are_left_to_it() {
    let mut world = World::new();
    world.pass(&read(ORDERS));
    // The other region has the same keys and the account's JWT, but neither its resources nor its ledger.
    std::fs::remove_dir_all(world.folder.path().join("ledgers")).expect("there are ledgers");
    world.restart();
    let before = world.served("default/shop");
    let mut rules = Rules {
        barred: "default",
        shares_accounts: true,
        ..Rules::default()
    };
    world.enforce(&rules);
    assert_eq!(world.served("default/shop").body, before.body);
    rules.shares_accounts = false;
    world.enforce(&rules);
    assert_ne!(world.served("default/shop").body, before.body);
}

#[test]
fn a_namespace_that_the_cluster_drops_is_suspended() {
    let world = World::new();
    let rules = Rules {
        set: read(ORDERS),
        barred: "default",
        ..Rules::default()
    };
    world.pass(&rules.set);
    let old = world.token("default/web");
    world.enforce(&rules);
    assert!(
        world
            .served("default/shop")
            .is_revoked("self-signed", i64::MAX)
    );
    assert!(world.pass(&rules.set).is_synced());
    assert!(!world.accepts(&old) && world.accepts(&world.token("default/web")));
}

#[test]
fn a_namespace_that_the_account_drops_loses_its_credentials() {
    let world = World::new();
    let guest = document("User", "b/guest", "accountRef: {name: shop, namespace: a}");
    let pass = |spec| world.pass(&read(&(document("Account", "a/shop", spec) + &guest)));
    pass("allowedNamespaces: [b]");
    let old = world.token("b/guest");
    pass("");
    assert!(!world.accepts(&old));
    pass("allowedNamespaces: [b]");
    assert!(!world.accepts(&old) && world.accepts(&world.token("b/guest")));
}

#[test]
fn imports_by_name_and_by_key_follow_the_same_rules() {
    let world = World::new();
    world.pass(&read(
        &(document("Account", "a/pay", "") + &document("Account", "b/audit", "")),
    ));
    let key = |account| format!("accountKey: {}", world.served(account).subject);
    let named = format!("importers: [{{{}}}]", key("b/audit"));
    for from in [
        key("a/pay").as_str(),
        "accountRef: {name: pay, namespace: a}",
    ] {
        let importer = document(
            "Account",
            "b/audit",
            &format!("imports: [{{{from}, subject: pay.settled}}]"),
        );
        for (namespaces, importers, is_allowed) in [
            ("b", "", true),
            ("", "", false),
            (
                "",
                "importers: [{accountRef: {name: audit, namespace: b}}]",
                true,
            ),
            ("b", "importers: [{accountRef: {name: audit}}]", false),
            ("", &named, true),
            ("b", "importers: []", false),
            ("", "importers: [{fromNamespace: b}]", true),
        ] {
            let spec = format!(
                "allowedNamespaces: [{namespaces}], exports: [{{subject: 'pay.>', {importers}}}]"
            );
            let report = world.pass(&read(&(document("Account", "a/pay", &spec) + &importer)));
            let imports = !world.served("b/audit").body.imports.is_empty();
            assert_eq!(
                (report.is_synced(), imports),
                (is_allowed, is_allowed),
                "{from} {spec}"
            );
        }
    }
}

#[test]
fn deleting_either_resource_does_not_evade_the_rules_for_imports() {
    let world = World::new();
    let exporter = |spec| {
        document(
            "Account",
            "a/pay",
            &format!("exports: [{{subject: pay, {spec}}}]"),
        )
    };
    world.pass(&read(&exporter("")));
    let spec = format!(
        "imports: [{{accountKey: {}, subject: pay}}]",
        world.served("a/pay").subject
    );
    let importer = document("Account", "a/audit", &spec);
    let imports_after = |documents: &str| {
        world.pass(&read(documents));
        world.served("a/audit").body.imports.len()
    };
    assert_eq!(imports_after(&(exporter("") + &importer)), 1);
    assert_eq!(imports_after(&importer), 1);
    assert_eq!(imports_after(&exporter("importers: []")), 0);
    assert_eq!(imports_after(&importer), 0);
}

#[test]
fn a_quota_is_summed_over_a_namespaces_accounts() {
    let world = World::new();
    let quota = json!({"namespace": "*", "fileStore": 100});
    assert!(world.fits(&quota, "a/one", &files(60)));
    assert!(!world.fits(&quota, "a/two", &files(60)));
    assert!(world.fits(&quota, "b/one", &files(100)));
    assert!(!world.fits(&quota, "a/one", &files(1000)));
    assert_eq!(["a/one", "a/two"].map(|id| world.file_store(id)), [60, 40]);
    // Every account of the fake broker stores five bytes, which a lower limit does not free.
    assert!(world.fits(&quota, "a/one", &files(1)));
    assert!(!world.fits(&quota, "a/two", &files(96)));
    assert!(world.fits(&quota, "a/two", &files(95)));
}

#[test]
fn a_quota_caps_the_sum_of_rate_limits() {
    let world = World::new();
    let quota = json!({"namespace": "*", "rateLimits": {"messages": 100}});
    assert!(world.fits(&quota, "a/one", "rateLimits: {messages: 60, bytes: 1Ki}"));
    assert!(!world.fits(&quota, "a/two", &files(1)));
    assert!(!world.fits(&quota, "a/three", "rateLimits: {messages: 60}"));
    let rates = ["a/one", "a/two", "a/three"].map(|id| world.served(id).body.limits.rate_limits);
    assert_eq!(
        rates.map(|it| (it.messages, it.bytes)),
        [(60, 1024), (40, 0), (1, 0)]
    );
}

#[test]
fn omitted_limits_and_tiers_do_not_evade_a_quota() {
    let world = World::new();
    let quota = json!({"namespace": "*", "fileStore": 100, "streams": 4, "connections": 7});
    assert!(!world.fits(&quota, "a/one", "jetstreamTiers: {R3: {fileStore: 100}}"));
    let limits = world.served("a/one").body.limits;
    let tier = &limits.tiered_limits["R3"];
    assert_eq!((tier.disk_storage, tier.streams, limits.conn), (33, 4, 7));
    assert!(!world.fits(&quota, "a/two", &files(1)));
    let limits = world.served("a/two").body.limits;
    assert_eq!((limits.jetstream.is_enabled(), limits.conn), (false, 0));
}

#[test]
fn a_new_quota_lowers_the_limits_of_retained_accounts_first() {
    let world = World::new();
    let live = document("Account", "a/two", &files(80));
    world.pass(&read(&(document("Account", "a/one", &files(80)) + &live)));
    world.enforce(&capped(&json!({"namespace": "a", "fileStore": 100}), &live));
    assert_eq!(["a/one", "a/two"].map(|id| world.file_store(id)), [20, 80]);
}

#[test]
fn users_of_one_name_differ_by_their_namespace_through_every_reissue() {
    let world = World::new();
    for method in ["JWT", "Bearer", "Password"] {
        let spec = format!("accountRef: {{name: shop, namespace: a}}, authMethod: {method}");
        let account = document("Account", "a/shop", "allowedNamespaces: [b]");
        let users = ["a/web", "b/web"].map(|id| document("User", id, &spec));
        world.pass(&read(&(account + &users.concat())));
        for (id, namespace) in [("a/web", None), ("b/web", Some("b"))] {
            let token = world.token(id);
            assert_eq!(identity::jwt::namespace_of(&token.tags), namespace);
        }
    }
}
