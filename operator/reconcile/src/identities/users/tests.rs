use identity::nkey::{KeyPair, Kind};

use super::*;
use crate::dereference::{AccountPlace, AckCeilings, Place, References};
use crate::identities::signing::Ring;
use crate::validate::{Validated, validate};

const NOW_S: i64 = 1_800_000_000;

fn user(spec: &str) -> ValidatedUser {
    let yaml = format!(
        "apiVersion: weir.dev/v1alpha1\nkind: User\nmetadata: {{name: web}}\nspec:\n  \
         accountRef: {{name: shop}}\n  {}\n",
        spec.replace('\n', "\n  ")
    );
    let mut found = api::parse_documents(&yaml).unwrap_or_else(|problems| panic!("{problems:?}"));
    let resource = found.remove(0).value;
    let references = References {
        place: Place::Account(AccountPlace {
            id: resource.id(),
            key: Entry::OperatorSeed,
            public_key: None,
        }),
        stream: None,
        exporters: Vec::new(),
        user_keys: Default::default(),
        max_ack_pending: AckCeilings::default(),
    };
    match validate(&resource, references) {
        Ok(Validated::User(user)) => user,
        other => panic!("{other:?}"),
    }
}

fn key(number: u8) -> KeyPair {
    KeyPair::from_entropy(Kind::Account, [number; 32])
}

/// An account whose own key signs.
fn account(number: u8) -> UserSigner {
    UserSigner {
        account: key(number).public_key(),
        key: key(number),
        others: Ring::default(),
    }
}

/// Credentials that were issued at this time.
fn issued(desired: &ValidatedUser, at_s: i64) -> Credentials {
    issued_by(&account(1), desired, at_s)
}

fn issued_by(signer: &UserSigner, desired: &ValidatedUser, at_s: i64) -> Credentials {
    let key = KeyPair::from_entropy(Kind::User, [9; 32]);
    let claims = claims_of(desired, signer, &key.public_key(), at_s);
    let jwt = claims.encode(&signer.key, at_s).expect("it encodes");
    let key = (desired.proof == Proof::Key).then_some(key);
    Credentials { jwt, key }
}

#[test]
fn credentials_are_kept_while_they_are_right() {
    let plain = user("permissions: {publish: {allow: [a]}}");
    let validity_at = |desired: &ValidatedUser, kept: &Credentials, now_s: i64| {
        check_validity(desired, &account(1), kept, now_s)
    };
    let kept = issued(&plain, NOW_S);
    assert_eq!(
        validity_at(&plain, &kept, NOW_S + 1_000_000),
        Validity::Valid
    );
    let other_account = check_validity(&plain, &account(2), &kept, NOW_S);
    assert_eq!(other_account, Validity::Issue(Action::Corrected));
    let changed = user("permissions: {publish: {allow: [a, b]}}");
    assert_eq!(
        validity_at(&changed, &kept, NOW_S),
        Validity::Issue(Action::Updated)
    );
}

#[test]
fn a_bare_token_suits_only_methods_that_need_no_seed() {
    let desired = user("authMethod: Bearer");
    let bearer = issued(&desired, NOW_S);
    let claims = bearer.claims().expect("claims");
    assert!(claims.body.limits.bearer_token);
    let validity = |desired: &ValidatedUser, kept: &Credentials| {
        check_validity(desired, &account(1), kept, NOW_S)
    };
    assert_eq!(validity(&desired, &bearer), Validity::Valid);
    let key = bearer.user().expect("a key");
    let own = user(&format!("authMethod: NKey\npublicKey: {key}"));
    let updated = Validity::Issue(Action::Updated);
    assert_eq!(validity(&own, &bearer), updated);
    assert_eq!(validity(&own, &issued(&own, NOW_S)), Validity::Valid);
    assert_eq!(validity(&user("authMethod: JWT"), &bearer), updated);
    let other = KeyPair::from_entropy(Kind::User, [8; 32]).public_key();
    let other = user(&format!("authMethod: NKey\npublicKey: {other}"));
    assert_eq!(validity(&other, &issued(&own, NOW_S)), updated);
}

#[test]
fn credentials_follow_the_key_that_signs() {
    let desired = user("permissions: {publish: {allow: [a]}}");
    let own = issued(&desired, NOW_S);
    let signs = |number: u8| UserSigner {
        key: key(number),
        others: Ring::of([(key(2), 0), (key(3), 1)]),
        ..account(1)
    };
    let validity =
        |signer: &UserSigner, kept: &Credentials| check_validity(&desired, signer, kept, NOW_S);
    let renewed = Validity::Issue(Action::Renewed);
    assert_eq!(validity(&signs(2), &own), renewed);
    let first = issued_by(&signs(2), &desired, NOW_S);
    let claims = UserClaims::decode(&first.jwt).expect("claims");
    assert_eq!(claims.body.issuer_account, key(1).public_key());
    assert_eq!(validity(&signs(2), &first), Validity::Valid);
    assert_eq!(validity(&signs(3), &first), renewed);
    let foreign = issued(&desired, NOW_S);
    let foreign_signer = UserSigner {
        account: key(7).public_key(),
        ..signs(3)
    };
    let corrected = Validity::Issue(Action::Corrected);
    assert_eq!(validity(&foreign_signer, &foreign), corrected);
}

#[test]
fn credentials_are_renewed_before_they_expire() {
    let check = |spec: &str, second: i64, expected: Validity| {
        let desired = user(spec);
        let kept = issued(&desired, NOW_S);
        let found = check_validity(&desired, &account(1), &kept, NOW_S + second);
        assert_eq!(found, expected, "{spec} after {second}");
    };
    check("expiresAfter: 90m", 3599, Validity::Valid);
    check("expiresAfter: 90m", 3600, Validity::Issue(Action::Renewed));
    check(
        "expiresAfter: 90m\nrotateBefore: 10m",
        4799,
        Validity::Valid,
    );
    check(
        "expiresAfter: 90m\nrotateBefore: 10m",
        4800,
        Validity::Issue(Action::Renewed),
    );
    check(
        "expiresAfter: 90m",
        99_999,
        Validity::Issue(Action::Renewed),
    );
}

#[test]
fn a_changed_lifetime_is_applied() {
    let check = |before: &str, after: &str| {
        let kept = issued(&user(before), NOW_S);
        let found = check_validity(&user(after), &account(1), &kept, NOW_S);
        assert_eq!(
            found,
            Validity::Issue(Action::Updated),
            "{before} to {after}"
        );
    };
    check("deletionPolicy: Delete", "expiresAfter: 1h");
    check("expiresAfter: 1h", "deletionPolicy: Delete");
    check("expiresAfter: 2h", "expiresAfter: 1h");
}
