//! Policy resources.

use serde_json::{Value, json};

use super::*;

const DEAD_LETTERS: &str = "consumers: '*', deadLetter: {stream: FAILED}";

/// An Account that allows all namespaces, and Policies that all name the policy `jobs`.
fn resources(policies: &[(&str, &str)]) -> ResourceSet {
    let account = "allowedNamespaces: ['*'], jetstreamLimits: {fileStore: 1Gi}";
    let mut text = document("Account", "shop/a", account);
    for (id, fields) in policies {
        let spec = format!(
            "accountRef: {{name: a, namespace: shop}}, name: jobs, streams: 'JOBS*', {fields}"
        );
        text += &document("Policy", id, &spec);
    }
    read(&text)
}

fn stored(world: &World) -> Value {
    world
        .broker
        .policies
        .lock()
        .get("jobs")
        .cloned()
        .unwrap_or_default()
}

/// Reconciles `after`, and deletes the resources that only `before` has.
fn replace(world: &World, before: &ResourceSet, mut after: ResourceSet) -> Report {
    for removed in after.removed_since(before, Timestamp::UNIX_EPOCH) {
        after.insert(removed);
    }
    world.pass(&after)
}

#[test]
fn a_policy_follows_its_resource() {
    let world = World::new();
    let first = resources(&[("shop/p", DEAD_LETTERS)]);
    assert!(world.pass(&first).is_synced());
    let expected = json!({
        "name": "jobs", "streams": "JOBS*", "consumers": "*", "owner": "Policy/shop/p@here",
        "settings": {"weir.dev/dead-letter-stream": "FAILED"},
    });
    assert_eq!(stored(&world), expected);
    assert_eq!(actions(&world.pass(&first)), []);

    let second = resources(&[(
        "shop/p",
        "denyPurge: true, archive: {after: 1d}, rateLimits: {messages: 5}",
    )]);
    assert_eq!(
        actions(&world.pass(&second)),
        [(Kind::Policy, Action::Updated)]
    );
    let settings = json!({
        "weir.dev/deny-purge": "true", "weir.archive.after": "1d", "weir.dev/max-messages-per-second": "5",
    });
    assert_eq!(stored(&world)["settings"], settings);

    let report = replace(&world, &second, resources(&[]));
    assert_eq!(actions(&report), [(Kind::Policy, Action::Deleted)]);
    assert!(stored(&world).is_null());
}

#[test]
fn a_policy_of_another_namespace_changes_nothing_and_can_be_deleted() {
    let world = World::new();
    let guest = resources(&[("guest/p", DEAD_LETTERS)]);
    assert_eq!(reason(only(&world.pass(&guest), Kind::Policy)), "Invalid");
    assert!(stored(&world).is_null());
    assert!(only(&replace(&world, &guest, resources(&[])), Kind::Policy).is_gone);
}

#[test]
fn an_unmanaged_policy_is_adopted_only_if_it_is_identical() {
    for (target, expected) in [("FAILED", "Adopted"), ("OTHER", "Conflict")] {
        let world = World::new();
        let settings = json!({"weir.dev/dead-letter-stream": target});
        let policy =
            json!({"name": "jobs", "streams": "JOBS*", "consumers": "*", "settings": settings});
        world
            .broker
            .policies
            .lock()
            .insert("jobs".to_owned(), policy);
        let report = world.pass(&resources(&[("shop/p", DEAD_LETTERS)]));
        assert_eq!(reason(only(&report, Kind::Policy)), expected);
        assert_eq!(stored(&world)["settings"], settings);
    }
}

#[test]
fn a_renamed_resource_takes_the_policy_over_without_a_gap() {
    let world = World::new();
    let old = resources(&[("shop/old", DEAD_LETTERS)]);
    world.pass(&old);
    let report = replace(&world, &old, resources(&[("shop/new", DEAD_LETTERS)]));
    assert_eq!(actions(&report), [(Kind::Policy, Action::Adopted)]);
    assert_eq!(stored(&world)["owner"], "Policy/shop/new@here");
}

#[test]
fn retry_delays_become_go_durations() {
    let world = World::new();
    world.pass(&resources(&[(
        "shop/p",
        "consumers: '*', retry: {min: 1s, max: 1d}",
    )]));
    let settings = json!({"weir.dev/retry-min": "1s", "weir.dev/retry-max": "24h0m0s"});
    assert_eq!(stored(&world)["settings"], settings);
}

/// Gives the broker a stream `JOBS`, whose consumer `c` follows the policy `jobs`.
fn show_consumer(world: &World, mut metadata: Value, dead_letters: u64) {
    metadata["weir.dev/policy"] = "jobs".into();
    let info = json!({"name": "c", "config": {"metadata": metadata}, "dead_letter": {"pending": dead_letters}});
    world.broker.restore("JOBS", json!({"name": "JOBS"}));
    *world.broker.listed_consumers.lock() = vec![info];
}

fn incomplete(report: &Report, kind: Kind) -> Option<String> {
    crate::status::policy::reported(Some(only(report, kind).sync()))
}

#[test]
fn a_policy_reports_where_it_is_not_in_effect() {
    let world = World::new();
    let set = resources(&[("shop/p", DEAD_LETTERS)]);
    world.pass(&set);
    show_consumer(&world, json!({"weir.dev/policy-error": "key: cause"}), 0);
    let report = world.pass(&set);
    assert!(report.is_synced());
    assert_eq!(
        incomplete(&report, Kind::Policy).as_deref(),
        Some("not fully in effect on consumer c of stream JOBS: key: cause")
    );

    show_consumer(&world, json!({}), 0);
    world.clock.fetch_add(60, Ordering::Relaxed);
    assert_eq!(incomplete(&world.pass(&set), Kind::Policy), None);
}

#[test]
fn streams_and_consumers_report_a_policy_that_is_not_in_effect() {
    let world = World::new();
    let set = read(
        &(document("Account", "shop/a", "jetstreamLimits: {fileStore: 1Gi}")
            + &document("Stream", "shop/s", "accountRef: {name: a}, name: S")
            + &document("Consumer", "shop/c", "streamRef: {name: s}, name: c")),
    );
    let before = world.pass(&set);
    for (kind, name) in [(Kind::Stream, "S"), (Kind::Consumer, "S.c")] {
        assert_eq!(incomplete(&before, kind), None);
        let mut metadata = world.broker.config(name)["metadata"].clone();
        metadata["weir.dev/policy"] = "jobs".into();
        metadata["weir.dev/policy-error"] = "key: cause".into();
        world.broker.meddle(name, "metadata", metadata);
        let report = world.pass(&set);
        assert!(report.is_synced(), "{report:?}");
        assert_eq!(
            incomplete(&report, kind).as_deref(),
            Some("policy jobs is not fully in effect: key: cause")
        );
    }
}

#[test]
fn a_change_that_strands_dead_letters_needs_approval() {
    let before = resources(&[("shop/p", DEAD_LETTERS)]);
    for (fields, strands) in [
        (Some("consumers: '*'"), true),
        (Some("consumers: other, deadLetter: {stream: FAILED}"), true),
        (Some("consumers: 'c*', deadLetter: {stream: FAILED}"), false),
        (Some("consumers: '*', deadLetter: {stream: OTHER}"), false),
        (None, true),
    ] {
        for waiting in [0, 3] {
            let world = World::new();
            world.pass(&before);
            let original = stored(&world);
            show_consumer(&world, json!({}), waiting);
            let mut after = resources(fields.map(|it| ("shop/p", it)).as_slice());
            for removed in after.removed_since(&before, Timestamp::UNIX_EPOCH) {
                after.insert(removed);
            }
            let report = world.pass(&after);
            let outcome = only(&report, Kind::Policy);
            if strands && waiting > 0 {
                assert_eq!(reason(outcome), "ApprovalNeeded", "{fields:?}");
                assert_eq!(stored(&world), original);
                let error = outcome.error.as_ref().expect("a message");
                let change = error.rsplit(' ').next().expect("an id");
                let mut approved = after.get(&outcome.id).expect("it exists").clone();
                approved.metadata_mut().annotations =
                    Some([(api::APPROVE_ANNOTATION.to_owned(), change.to_owned())].into());
                after.insert(approved);
                world.pass(&after);
            }
            assert_ne!(stored(&world), original, "{fields:?}");
        }
    }
}
