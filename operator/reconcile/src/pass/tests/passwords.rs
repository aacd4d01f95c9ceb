//! Users with `authMethod: Password`, checked by the brokers' own authenticator. Every pass follows a restart.

use identity::authenticator::Rules;
use identity::jwt::AccountClaims;
use identity::{AccountLookup, Attempt, Authenticator, ConnectionKind, Login};

use super::*;
use crate::Password;

const PASSWORD: &str = "authMethod: Password";

type Cause = fn(&World);

fn resources(account: &str, user: &str) -> ResourceSet {
    let user = format!("accountRef: {{name: shop}}, {user}");
    read(&(document("Account", "a/shop", account) + &document("User", "a/web", &user)))
}

fn issued(user: &str) -> (World, Password) {
    let mut world = World::new();
    world.apply("", user);
    let password = world.password();
    assert!(world.login(&password).is_some());
    (world, password)
}

impl AccountLookup for FakeBroker {
    fn accounts(&self) -> Vec<Arc<AccountClaims>> {
        let keys = self.account_keys();
        keys.iter().map(|key| Arc::new(self.claims(key))).collect()
    }

    fn account(&self, key: &str) -> Option<Arc<AccountClaims>> {
        Some(Arc::new(self.claims(key)))
    }
}

impl World {
    #[track_caller]
    fn apply(&mut self, account: &str, user: &str) -> Report {
        self.restart();
        let report = self.pass(&resources(account, user));
        assert!(report.is_synced(), "{report:?}");
        report
    }

    fn password(&self) -> Password {
        let creds = std::fs::read_to_string(self.folder.path().join("users/a/web.creds"));
        Password::of(&creds.expect("credentials")).expect("a password")
    }

    fn login(&self, password: &Password) -> Option<Login> {
        let authenticator = Authenticator::new(Rules {
            trusted_keys: vec![self.reconciler.roots.operator_key()],
            ..Rules::default()
        });
        let options = wire::ConnectOptions {
            user: password.username.clone(),
            pass: password.password.expose().to_owned(),
            ..Default::default()
        };
        let attempt = Attempt {
            options: &options,
            nonce: b"",
            kind: ConnectionKind::Mqtt,
            peer: None,
            certificate_names: &[],
            certificate_subject: None,
            comparisons: None,
            now_s: self.clock.load(Ordering::Relaxed),
        };
        authenticator.authenticate(&attempt, &*self.broker).ok()
    }

    #[track_caller]
    fn assert_new_password(&self, old: &Password) {
        assert!(self.login(old).is_none(), "the old password works");
        assert!(
            self.login(&self.password()).is_some(),
            "the new one does not"
        );
        let listed = self.broker.claims(&old.username).body.password_users;
        assert_eq!(listed.len(), 1);
    }
}

#[test]
fn a_password_is_short_and_outlives_everything_but_its_revocation() {
    let (mut world, password) = issued(PASSWORD);
    assert_eq!(
        (password.username.len(), password.password.expose().len()),
        (56, 58)
    );
    assert_eq!(actions(&world.apply("", PASSWORD)), []);
    world.lose("ledgers");
    assert_eq!(actions(&world.apply("", PASSWORD)), []);
    world.broker.lose_claims();
    world.apply("", PASSWORD);
    world.apply("signingKeys: {}", PASSWORD);
    assert!(
        world
            .login(&password)
            .is_some_and(|login| login.permissions.can_publish(b"b"))
    );

    let narrow = format!("{PASSWORD}, permissions: {{publish: {{allow: [a]}}}}");
    world.apply("signingKeys: {}", &narrow);
    let permissions = world.login(&password).expect("a login").permissions;
    assert!(permissions.can_publish(b"a") && !permissions.can_publish(b"b"));
    assert_eq!(world.password(), password);
}

#[test]
fn a_rotated_password_works_until_the_overlap_ends() {
    let expiring = format!("{PASSWORD}, expiresAfter: 3h");
    let rotations: [(&str, &str, Cause); 3] = [
        (PASSWORD, PASSWORD, |world| world.lose("users")),
        (PASSWORD, &expiring, |_| {}),
        (&expiring, &expiring, |world| world.wait(2 * 3600)),
    ];
    for (before, after, cause) in rotations {
        let (mut world, old) = issued(before);
        cause(&world);
        world.apply("", after);
        world.wait(119);
        world.apply("", after);
        assert!(world.login(&old).is_some() && world.login(&world.password()).is_some());
        world.wait(1);
        world.apply("", after);
        world.assert_new_password(&old);
    }
}

#[test]
fn a_change_does_not_prolong_a_password() {
    let spec = format!("{PASSWORD}, expiresAfter: 3h");
    let (mut world, password) = issued(&spec);
    world.wait(3600);
    world.apply(
        "signingKeys: {}",
        &format!("{spec}, limits: {{subscriptions: 5}}"),
    );
    assert_eq!(world.password(), password);
    world.wait(2 * 3600 + 1);
    assert!(world.login(&password).is_none());
}

#[test]
fn a_revoked_password_never_comes_back() {
    let (mut world, old) = issued(PASSWORD);
    world.wait(10);
    world.apply("revokeIssuedBefore: '2027-01-15T08:00:05Z'", PASSWORD);
    world.assert_new_password(&old);

    for method in ["", "authMethod: Bearer"] {
        let (mut world, old) = issued(PASSWORD);
        let key = world.token("a/web").subject;
        world.apply("", method);
        assert!(world.login(&old).is_none(), "{method}");
        let between = world.token("a/web");
        assert_ne!(between.subject, key);
        world.apply("", PASSWORD);
        assert!(!world.accepts(&between));
        world.assert_new_password(&old);
    }
}

#[test]
fn deletion_follows_its_policy() {
    for (policy, is_retained) in [("Delete", false), ("Retain", true)] {
        let (mut world, password) = issued(&format!("{PASSWORD}, deletionPolicy: {policy}"));
        for _ in 0..2 {
            world.restart();
            world.pass(&read(&document("Account", "a/shop", "")));
            assert_eq!(world.login(&password).is_some(), is_retained);
        }
    }
}
