//! Credentials that must stop working. Every pass follows a restart.

use super::*;

const NARROW: &str = "permissions: {publish: {deny: ['>']}}";

fn account(spec: &str) -> String {
    document("Account", "a/shop", spec)
}

fn user(spec: &str) -> String {
    document(
        "User",
        "a/web",
        &format!("accountRef: {{name: shop}}, {spec}"),
    )
}

fn both(spec: &str) -> ResourceSet {
    read(&(account("") + &user(spec)))
}

/// `remaining` and the User, which is being deleted.
fn deleting(mut remaining: ResourceSet, spec: &str) -> ResourceSet {
    for user in remaining.removed_since(&read(&user(spec)), Timestamp::UNIX_EPOCH) {
        remaining.insert(user);
    }
    remaining
}

fn issued(spec: &str) -> (World, UserClaims) {
    let world = World::new();
    assert!(world.pass(&both(spec)).is_synced());
    let token = world.token("a/web");
    assert!(world.accepts(&token));
    (world, token)
}

impl World {
    fn step(&mut self, set: &ResourceSet) -> Report {
        self.restart();
        self.pass(set)
    }

    pub(super) fn lose(&self, folder: &str) {
        std::fs::remove_dir_all(self.folder.path().join(folder)).expect("it was there");
    }

    pub(super) fn wait(&self, seconds: i64) {
        self.clock.fetch_add(seconds, Ordering::Relaxed);
    }

    #[track_caller]
    fn assert_replaced(&self, old: &UserClaims) {
        assert!(!self.accepts(old), "the old token works");
        assert!(
            self.accepts(&self.token("a/web")),
            "the new token is revoked"
        );
    }
}

#[test]
fn deletion_revokes_whatever_else_is_gone() {
    let losses: [&[&str]; 4] = [
        &[],
        &["accounts"],
        &["accounts", "users"],
        &["accounts", "ledgers"],
    ];
    for lost in losses {
        for remaining in [read(&account("")), ResourceSet::default()] {
            let (mut world, old) = issued("");
            lost.iter().for_each(|folder| world.lose(folder));
            let report = world.step(&deleting(remaining, ""));
            assert!(only(&report, Kind::User).is_gone, "{lost:?}: {report:?}");
            assert!(!world.accepts(&old), "{lost:?}");
        }
    }
}

#[test]
fn a_user_that_vanishes_is_revoked_and_applying_it_again_revives_nothing() {
    for has_ledger in [true, false] {
        let (mut world, old) = issued("");
        if !has_ledger {
            world.lose("ledgers");
            world.restart();
            let users = world.store.users().expect("a list");
            block_on(world.reconciler.adopt(&users)).expect("adopted");
        }
        world.step(&ResourceSet::default());
        assert!(!world.accepts(&old));
        world.broker.lose_claims();
        assert!(world.step(&both("")).is_synced());
        world.assert_replaced(&old);
        assert_ne!(world.token("a/web").subject, old.subject);
    }
}

#[test]
fn rotation_revokes_after_the_overlap() {
    let key = KeyPair::from_entropy(identity::nkey::Kind::User, [200; 32]).public_key();
    let own_key = format!("authMethod: NKey, publicKey: {key}");
    for (spec, overlap_s) in [
        ("", 120),
        ("rotationOverlap: 1h", 3600),
        ("authMethod: Bearer", 120),
        (&own_key, 120),
    ] {
        let (mut world, old) = issued(spec);
        world.lose("users");
        world.step(&both(spec));
        world.wait(overlap_s - 1);
        let report = world.step(&both(spec));
        let left = only(&report, Kind::User).overlap_left(world.reconciler.environment.now());
        assert_eq!(left, Some(Duration::from_secs(1)));
        let overdue = only(&report, Kind::User).overlap_left(Timestamp::MAX);
        assert_eq!(overdue, Some(Duration::ZERO));
        assert!(world.accepts(&old), "{spec}");
        world.wait(1);
        assert_eq!(actions(&world.step(&both(spec))), []);
        world.assert_replaced(&old);
    }
}

#[test]
fn deletion_narrowing_and_a_shorter_overlap_end_the_overlap() {
    for next in [
        deleting(read(&account("")), ""),
        both(NARROW),
        both("rotationOverlap: 0s"),
    ] {
        for is_rotated_first in [true, false] {
            let (mut world, old) = issued("");
            world.lose("users");
            if is_rotated_first {
                world.step(&both(""));
            }
            world.step(&next);
            assert!(!world.accepts(&old), "{next:?}");
        }
    }
}

#[test]
fn without_a_ledger_the_replaced_key_comes_from_the_status() {
    let (mut world, old) = issued("");
    world.lose("users");
    world.lose("ledgers");
    let with_status = |mut resource: Resource| {
        if let Resource::User(user) = &mut resource {
            user.status.get_or_insert_default().public_key = Some(old.subject.clone());
        }
        resource
    };
    world.step(
        &both("rotationOverlap: 0s")
            .iter()
            .cloned()
            .map(with_status)
            .collect(),
    );
    world.assert_replaced(&old);
}

#[test]
fn narrowing_revokes_at_once_and_widening_does_not() {
    for (wide, narrow) in [
        (
            "permissions: {publish: {allow: ['a.>']}}",
            "permissions: {publish: {allow: [a.b]}}",
        ),
        (
            "permissions: {subscribe: {deny: [a.b]}}",
            "permissions: {subscribe: {deny: ['a.*']}}",
        ),
        ("", "limits: {subscriptions: 5}"),
        ("", "limits: {allowedNetworks: [10.0.0.0/8]}"),
    ] {
        let (mut world, first) = issued(narrow);
        world.step(&both(wide));
        assert_eq!(actions(&world.step(&both(wide))), []);
        assert!(world.accepts(&first), "{wide}");
        let widened = world.token("a/web");
        world.step(&both(narrow));
        world.assert_replaced(&widened);
        world.step(&both(wide));
        world.assert_replaced(&widened);
    }
}

#[test]
fn narrowing_revokes_even_if_nothing_can_be_issued() {
    let invalid = both(&format!("{NARROW}, expiresAfter: 1s"));
    for next in [both(NARROW), read(&user(NARROW)), invalid] {
        let (mut world, old) = issued("");
        world.lose("accounts");
        assert!(!world.step(&next).is_synced());
        assert!(!world.accepts(&old));
    }
}

#[test]
fn a_shorter_lifetime_retires_the_longer_token() {
    let (mut world, old) = issued("");
    world.step(&both("expiresAfter: 1h"));
    assert!(world.accepts(&old));
    world.wait(120);
    world.step(&both("expiresAfter: 1h"));
    world.assert_replaced(&old);
    world.wait(86400);
    world.step(&both("expiresAfter: 1h"));
    world.assert_replaced(&old);
}

#[test]
fn a_user_that_moves_loses_its_former_account() {
    let (mut world, old) = issued("");
    let moved =
        account("") + &document("Account", "a/depot", "") + &user("").replace("shop", "depot");
    assert!(world.step(&read(&moved)).is_synced());
    world.assert_replaced(&old);
}

#[test]
fn an_undelivered_revocation_is_reported_and_retried() {
    for is_reachable in [true, false] {
        for next in [deleting(read(&account("")), ""), both(NARROW)] {
            let (mut world, old) = issued("");
            let signed_s = world.broker.claims(&old.issuer).issued_at_s;
            world.broker.set_reachable(is_reachable);
            world.broker.drops_updates.store(true, Ordering::Relaxed);
            for _ in 0..2 {
                let report = world.step(&next);
                assert_eq!(reason(only(&report, Kind::User)), "RevocationPending");
                assert!(report.unenforced[0].contains(&old.issuer));
            }
            world.broker.set_reachable(true);
            world.broker.drops_updates.store(false, Ordering::Relaxed);
            assert!(world.step(&both("")).is_synced());
            world.assert_replaced(&old);
            assert!(world.broker.claims(&old.issuer).issued_at_s > signed_s);
        }
    }
}

#[test]
fn retained_credentials_work_until_the_account_revokes_them() {
    let retain = "deletionPolicy: Retain";
    let (mut world, old) = issued(retain);
    world.step(&deleting(read(&account("")), retain));
    let soon = Timestamp::from_second(old.issued_at_s + 10).expect("a time");
    let set = read(&(account(&format!("revokeIssuedBefore: '{soon}'")) + &user("")));
    world.step(&set);
    assert!(world.accepts(&old));
    world.wait(10);
    world.step(&set);
    world.assert_replaced(&old);
}
