//! Conditions explain why a resource cannot work, and whether it needs a user's action.

use api::status::READY;

use super::*;

const SHOP: &str = "accountRef: {name: shop}";

fn account(spec: &str) -> String {
    document(
        "Account",
        "a/shop",
        &format!("jetstreamLimits: {{fileStore: 1Gi}}, {spec}"),
    )
}

fn named<'a>(report: &'a Report, name: &str) -> &'a Outcome {
    let mut outcomes = report.outcomes.iter();
    outcomes
        .find(|outcome| outcome.id.name == name)
        .expect("an outcome")
}

fn assert_waits(outcome: &Outcome, expected: &str) {
    assert_eq!(reason(outcome), expected, "{outcome:?}");
    let sync = outcome.sync();
    assert!(
        sync.is_true(RECONCILING) && !sync.is_true(STALLED) && !sync.is_true(READY),
        "{outcome:?}"
    );
}

#[test]
fn a_dotted_stream_name_is_explained() {
    let stream = document("Stream", "a/my.dotted", SHOP);
    let consumer = document("Consumer", "a/reader", "streamRef: {name: my.dotted}");
    let report = World::new().pass(&read(&[account(""), stream, consumer].concat()));
    for name in ["my.dotted", "reader"] {
        let error = named(&report, name).error.as_ref().expect("an error");
        assert!(error.contains("set a name without dots"), "{error}");
    }
}

#[test]
fn an_import_waits_for_its_export() {
    let world = World::new();
    let importer = account("imports: [{accountRef: {name: bank}, subject: pay.settled}]");
    let pass = |exports: &str| {
        let bank = document("Account", "a/bank", &format!("exports: [{exports}]"));
        world.pass(&read(&format!("{bank}{importer}")))
    };
    for exports in ["", "{subject: pay.settled, type: Service}"] {
        let report = pass(exports);
        assert_waits(named(&report, "shop"), "ExportNotFound");
        let error = named(&report, "shop").error.as_ref().expect("an error");
        assert!(
            error.contains("Account/a/bank has no export of type Stream"),
            "{error}"
        );
    }
    assert!(pass("{subject: 'pay.*'}").is_synced());
}

#[test]
fn a_mirror_waits_for_its_origin() {
    let world = World::new();
    let mirror = account("")
        + &document(
            "Stream",
            "a/mirror",
            &format!("{SHOP}, mirror: {{name: main}}"),
        );
    assert_waits(
        named(&world.pass(&read(&mirror)), "mirror"),
        "OriginNotFound",
    );
    assert!(world.broker.has("mirror"));
    assert!(
        world
            .pass(&read(&(mirror + &document("Stream", "a/main", SHOP))))
            .is_synced()
    );
}

#[test]
fn a_consumer_waits_for_its_stream_and_takes_its_account() {
    let world = World::new();
    let consumer = document("Consumer", "a/reader", "streamRef: {name: orders}");
    assert_waits(
        named(&world.pass(&read(&consumer)), "reader"),
        "ReferenceNotUsable",
    );
    let report = world.pass(&read(
        &[account(""), document("Stream", "a/orders", SHOP), consumer].concat(),
    ));
    assert!(
        report.is_synced() && world.broker.has("orders.reader"),
        "{report:?}"
    );
    let Status::Stream(status) = &named(&report, "orders").status else {
        panic!("it is a Stream");
    };
    assert_eq!(status.stream.as_deref(), Some("orders"));
}

#[test]
fn deleting_an_account_with_retained_messages_needs_approval() {
    let delete = |stream_policy: &str, messages: usize| {
        let world = World::new();
        let stream = document(
            "Stream",
            "a/orders",
            &format!("{SHOP}, deletionPolicy: {stream_policy}"),
        );
        let set = read(&(account("deletionPolicy: Delete") + &stream));
        assert!(world.pass(&set).is_synced());
        world.broker.messages.store(messages, Ordering::Relaxed);
        let removed = ResourceSet::default().removed_since(&set, Timestamp::UNIX_EPOCH);
        let account = removed.into_iter().next().expect("the Account");
        let outcome = block_on(world.reconciler.reconcile_one(&set, &account));
        (world, account, outcome)
    };
    assert_eq!(reason(&delete("Retain", 0).2), "StillUsed");
    assert_eq!(reason(&delete("Delete", 5).2), "ApprovalNeeded");
    let (world, mut account, held) = delete("Retain", 5);
    assert_eq!(reason(&held), "ApprovalNeeded");
    // The approval is also needed once the Stream resource is gone.
    let again = |account: &Resource| {
        block_on(
            world
                .reconciler
                .reconcile_one(&ResourceSet::default(), account),
        )
    };
    assert_eq!(again(&account).error, held.error);
    let change = held
        .error
        .as_ref()
        .and_then(|error| error.rsplit(' ').next())
        .expect("an id");
    account.metadata_mut().annotations =
        Some([(api::APPROVE_ANNOTATION.to_owned(), change.to_owned())].into());
    assert!(again(&account).is_gone);
}

#[test]
fn an_account_is_not_gone_while_a_broker_that_responds_still_has_it() {
    let world = World::new();
    let set = read(&account("deletionPolicy: Delete"));
    assert!(world.pass(&set).is_synced());
    let remaining = ResourceSet::default();
    let removed = remaining.removed_since(&set, Timestamp::UNIX_EPOCH);
    let deleted = removed.into_iter().next().expect("the Account");
    let delete = || block_on(world.reconciler.reconcile_one(&remaining, &deleted));
    world.broker.drops_updates.store(true, Ordering::Relaxed);
    let held = delete();
    assert!(!held.is_gone);
    assert_eq!(reason(&held), "BrokerNotReady");
    world.broker.drops_updates.store(false, Ordering::Relaxed);
    assert!(delete().is_gone);
}
