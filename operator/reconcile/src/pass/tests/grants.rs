//! Users with grants: their credentials follow their streams and consumers, and nothing else.

use serde_json::json;

use super::*;

const PUBLISHER: &str = "grants: {streams: [{name: orders}]}";
const IN_SHOP: &str = "accountRef: {name: shop}";

fn account() -> String {
    document("Account", "a/shop", "jetstreamLimits: {fileStore: 1Gi}")
}

fn asset(kind: &str, name: &str, spec: &str) -> String {
    document(kind, &format!("a/{name}"), &format!("{IN_SHOP}, {spec}"))
}

fn orders(subjects: &str) -> String {
    asset("Stream", "orders", &format!("subjects: [{subjects}]"))
}

fn push(subject: &str) -> String {
    let spec = format!("streamName: orders, type: Push, push: {{subject: {subject}}}");
    asset("Consumer", "shipping", &spec)
}

fn resources(user: &str, assets: &str) -> ResourceSet {
    read(&(account() + &asset("User", "web", user) + assets))
}

fn issued(user: &str, assets: &str) -> (World, UserClaims) {
    let world = World::new();
    let report = world.pass(&resources(user, assets));
    assert!(report.is_synced(), "{report:?}");
    let token = world.token("a/web");
    (world, token)
}

fn user_error(report: &Report) -> &str {
    only(report, Kind::User).error.as_deref().unwrap_or("")
}

impl World {
    /// The ordinary subjects that the User's latest credentials may publish to. They must be valid.
    #[track_caller]
    fn published(&self) -> Vec<String> {
        let token = self.token("a/web");
        assert!(self.accepts(&token) && token.body.limits.confined);
        let mut allowed = token.body.limits.publish.allow;
        assert!(!allowed.is_empty(), "everything is allowed");
        allowed.retain(|subject| !subject.starts_with(['$', '_']));
        allowed
    }

    fn has_credentials(&self) -> bool {
        self.folder.path().join("users/a/web.creds").exists()
    }
}

#[test]
fn the_first_credentials_work_in_whatever_order_resources_arrive() {
    let user = "grants: {streams: [{name: orders}], consumers: [{stream: orders, name: shipping}], \
                buckets: [{name: settings, read: ['>']}]}";
    let documents = [
        asset("User", "web", user),
        orders("orders.>"),
        push("to.shipping"),
        asset("KVBucket", "settings", ""),
    ];
    let orders_of_four = (0..256).map(|n: usize| [n % 4, n / 4 % 4, n / 16 % 4, n / 64]);
    for order in orders_of_four.filter(|order| (0..4).all(|index| order.contains(&index))) {
        let world = World::new();
        let mut applied = account();
        for index in order {
            assert!(!world.has_credentials(), "{order:?}");
            applied += &documents[index];
            world.pass(&read(&applied));
        }
        assert_eq!(world.published(), ["orders.>"]);
        let subscribed = world.token("a/web").body.limits.subscribe.allow;
        assert!(subscribed.contains(&"to.shipping".to_owned()));
        let report = world.pass(&read(&applied));
        assert!(report.is_synced() && report.changed().count() == 0);
    }
}

#[test]
fn a_grant_that_does_not_resolve_is_reported() {
    for (grant, subjects, part) in [
        ("streams: [{name: typo}]", "a", "stream typo does not exist"),
        (
            "streams: [{name: orders, subjects: [b]}]",
            "a",
            "b does not lie within",
        ),
        ("streams: [{name: orders}]", "'*.a'", "matches reserved"),
        (
            "consumers: [{stream: orders, name: typo}]",
            "a",
            "consumer typo of stream orders does not exist",
        ),
        (
            "buckets: [{name: typo, read: [a]}]",
            "a",
            "bucket typo does not exist",
        ),
    ] {
        let (world, old) = issued("grants: {}", &orders(subjects));
        let user = format!("grants: {{{grant}}}");
        let report = world.pass(&resources(&user, &orders(subjects)));
        assert_eq!(reason(only(&report, Kind::User)), "GrantNotResolved");
        assert!(user_error(&report).contains(part), "{report:?}");
        assert!(world.published().is_empty() && world.accepts(&old));
    }
}

#[test]
fn invalid_grants_get_no_credentials() {
    let long_keys = Vec::from_iter((0..256).map(|n| format!("key{n:0200}"))).join(", ");
    for (grant, part) in [
        ("streams: [{name: a, subjects: ['$JS.API.>']}]", "reserved"),
        ("streams: [{name: a, subjects: ['a.>.b']}]", "not a valid"),
        ("buckets: [{name: a}]", "neither read nor write"),
        ("buckets: [{name: a, write: ['>.b']}]", "not a valid"),
        (
            &*format!("buckets: [{{name: a, read: [{long_keys}]}}]"),
            "the limit is",
        ),
    ] {
        let world = World::new();
        let report = world.pass(&resources(&format!("grants: {{{grant}}}"), ""));
        assert_eq!(reason(only(&report, Kind::User)), "Invalid");
        assert!(user_error(&report).contains(part), "{report:?}");
        assert!(!world.has_credentials());
    }
}

#[test]
fn other_resources_and_mistakes_change_no_credentials() {
    let user = "grants: {streams: [{name: orders}], buckets: [{name: settings, read: ['>']}]}";
    let bucket = asset("KVBucket", "settings", "");
    let invalid = "subjects: [typo], duplicateWindow: 1ms";
    for assets in [
        orders("orders.>") + &asset("Consumer", "c", "streamName: KV_settings"),
        orders("orders.>") + &asset("Stream", "other", ""),
        asset("Stream", "orders", invalid),
        // The stream outlives its resource.
        String::new(),
    ] {
        let (mut world, old) = issued(user, &(orders("orders.>") + &bucket));
        for is_reachable in [true, false] {
            world.restart();
            world.broker.set_reachable(is_reachable);
            let report = world.pass(&resources(user, &(assets.clone() + &bucket)));
            let outcome = only(&report, Kind::User);
            assert!(outcome.is_synced() && outcome.action.is_none(), "{assets}");
        }
        assert!(world.accepts(&old), "{assets}");
    }
}

#[test]
fn a_stream_that_gains_a_subject_revokes_nothing_even_during_a_rotation() {
    let (mut world, old) = issued(PUBLISHER, &orders("a"));
    for (subjects, expected) in [("a, b", 2), ("a, b, c", 3)] {
        world.lose("users");
        world.restart();
        world.wait(1);
        let report = world.pass(&resources(PUBLISHER, &orders(subjects)));
        assert!(report.is_synced(), "{report:?}");
        assert_eq!(world.published().len(), expected);
        assert!(world.accepts(&old));
    }
}

#[test]
fn a_stream_that_loses_a_subject_revokes_and_keeps_the_password() {
    let user = format!("authMethod: Password, {PUBLISHER}");
    let (world, old) = issued(&user, &orders("a, b"));
    assert!(world.pass(&resources(&user, &orders("a"))).is_synced());
    assert!(!world.accepts(&old));
    assert_eq!(world.published(), ["a"]);
    let listed = world.broker.claims(&old.issuer).body.password_users;
    let expected = world.token("a/web").body.limits;
    assert_eq!(listed[&old.subject].limits, expected);
}

#[test]
fn a_withdrawal_needs_no_response_about_other_grants() {
    let both = "grants: {streams: [{name: orders}, {name: audit}]}";
    let assets = orders("a") + &asset("Stream", "audit", "");
    let (world, old) = issued(both, &assets);
    world.broker.lacks_leader.store(true, Ordering::Relaxed);
    let report = world.pass(&resources(PUBLISHER, &assets));
    assert!(only(&report, Kind::User).is_synced(), "{report:?}");
    assert!(!world.accepts(&old));
    assert_eq!(world.published(), ["a"]);
}

#[test]
fn a_missing_stream_keeps_its_publishers_only_while_it_is_declared_and_its_subjects_are_free() {
    let declared = asset("Stream", "orders", "managementPolicy: Observe");
    let neighbour = asset("Stream", "other", "subjects: [a]");
    for (assets, is_kept) in [
        (declared.clone(), true),
        (declared + &neighbour, false),
        (String::new(), false),
    ] {
        let (world, old) = issued(PUBLISHER, &orders("a"));
        world.broker.lose("orders");
        let report = world.pass(&resources(PUBLISHER, &assets));
        assert!(user_error(&report).contains("does not exist"), "{report:?}");
        assert_eq!(world.accepts(&old), is_kept, "{assets}");
        assert_eq!(world.published().is_empty(), !is_kept, "{assets}");
    }
}

#[test]
fn a_worker_loses_a_former_deliver_subject() {
    let user = "grants: {consumers: [{stream: orders, name: shipping}]}";
    let (world, old) = issued(user, &(orders("a") + &push("first")));
    world
        .broker
        .meddle("orders.shipping", "deliver_subject", json!("second"));
    assert!(world.pass(&resources(user, &orders("a"))).is_synced());
    assert!(!world.accepts(&old));
    let subscribed = world.token("a/web").body.limits.subscribe.allow;
    assert_eq!(subscribed, ["_INBOX.>", "_INBOX_user._web.>", "second"]);
}

#[test]
fn a_stream_with_too_many_subjects_is_reported_and_adds_none() {
    let (world, old) = issued(PUBLISHER, &orders("a"));
    let mut subjects = Vec::from_iter((0..1000).map(|n| format!("s{n:050}")));
    subjects.push("a".to_owned());
    world.broker.meddle("orders", "subjects", json!(subjects));
    let report = world.pass(&resources(PUBLISHER, ""));
    assert!(user_error(&report).contains("the limit is"), "{report:?}");
    assert!(world.accepts(&old));
    assert_eq!(world.published(), ["a"]);
}

#[test]
fn permissions_add_to_grants() {
    let user = format!("{PUBLISHER}, permissions: {{publish: {{allow: [b], deny: [a.secret]}}}}");
    let (world, token) = issued(&user, &orders("a.>"));
    assert_eq!(world.published(), ["a.>", "b"]);
    assert_eq!(token.body.limits.publish.deny, ["a.secret"]);
    assert_eq!(
        token.body.limits.subscribe.allow,
        ["_INBOX.>", "_INBOX_user._web.>"]
    );
}
