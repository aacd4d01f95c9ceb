//! Keys of accounts and users, and the claims that are published for them.

use super::*;

#[test]
fn claims_are_pushed_only_when_their_content_changes() {
    let world = World::new();
    let mut set = ResourceSet::from_iter([shop()]);
    world.pass(&set);
    world.clock.fetch_add(1000, Ordering::Relaxed);
    assert_eq!(actions(&world.pass(&set)), []);
    assert_eq!(world.broker.pushes(), 1);
    let Resource::Account(mut account) = shop() else {
        panic!("an account");
    };
    account.spec.display_name = Some("Another shop".to_owned());
    set.insert(Resource::Account(account));
    let report = world.pass(&set);
    assert_eq!(actions(&report), [(Kind::Account, Action::Updated)]);
    assert_eq!(only(&report, Kind::Account).diff()[0].field, "claims.name");
    world.broker.lose_claims();
    assert_eq!(
        actions(&world.pass(&set)),
        [(Kind::Account, Action::Created)]
    );
}

#[test]
fn a_deleted_account_returns_in_one_pass_whatever_the_time_of_its_deletion() {
    for skew_s in [-3600, -1, 0, 1, 3600] {
        let world = World::new();
        let set = read(ORDERS);
        world.pass(&set);
        let account = world.broker.account_keys().remove(0);
        let deleted_at_s = world.clock.load(Ordering::Relaxed) + skew_s;
        world.broker.delete_at(&account, deleted_at_s);
        let report = world.pass(&set);
        assert_eq!(
            actions(&report),
            [(Kind::Account, Action::Created)],
            "{skew_s}"
        );
        assert!(world.broker.claims(&account).issued_at_s > deleted_at_s);
    }
}

#[test]
fn deleted_users_are_revoked() {
    let world = World::new();
    let set = read(ORDERS);
    world.pass(&set);
    let entry = Entry::UserCreds {
        namespace: "default".to_owned(),
        name: "web".to_owned(),
    };
    let creds = block_on(world.store.load(&entry))
        .expect("it loads")
        .expect("credentials");
    let key = identity::Creds::parse(creds.expose())
        .expect("credentials")
        .key
        .public_key();
    let left: ResourceSet = set
        .iter()
        .filter(|found| found.id().name != "web")
        .cloned()
        .collect();
    let mut deleting = left.clone();
    let now = world.reconciler.environment().now();
    left.removed_since(&set, now)
        .into_iter()
        .for_each(|gone| deleting.insert(gone));
    let report = world.pass(&deleting);
    assert!(report.is_synced(), "{report:?}");
    assert!(report.outcomes.iter().any(|outcome| outcome.is_gone));
    assert_eq!(block_on(world.store.load(&entry)).expect("it loads"), None);
    assert!(world.broker.is_revoked(&key));
    world.clock.fetch_add(1000, Ordering::Relaxed);
    assert_eq!(actions(&world.pass(&left)), [], "the revocation stays");
    assert!(world.broker.is_revoked(&key));
}

#[test]
fn a_revocation_is_dropped_when_its_credentials_have_expired() {
    let world = World::new();
    let guest = "apiVersion: weir.dev/v1alpha1\nkind: User\nmetadata: {name: guest}\n\
                 spec: {accountRef: {name: shop}, expiresAfter: 1h}\n";
    let mut set = read(guest);
    set.insert(shop());
    let report = world.pass(&set);
    let Status::User(status) = &only(&report, Kind::User).status else {
        panic!("a user");
    };
    let key = status.public_key.clone().expect("a key");
    let left = ResourceSet::from_iter([shop()]);
    let now = world.reconciler.environment().now();
    for gone in left.removed_since(&set, now) {
        set.insert(gone);
    }
    world.pass(&set);
    world.pass(&left);
    assert!(world.broker.is_revoked(&key));
    world.clock.fetch_add(3 * 3600, Ordering::Relaxed);
    world.pass(&left);
    assert!(!world.broker.is_revoked(&key));
}

#[test]
fn a_user_that_gets_another_key_loses_the_one_before() {
    let world = World::new();
    let key =
        |number: u8| KeyPair::from_entropy(identity::nkey::Kind::User, [number; 32]).public_key();
    let observe = |method: &str| {
        let report = world.pass(&read(&format!(
            "{ORDERS}---\n\
            apiVersion: weir.dev/v1alpha1\nkind: User\nmetadata: {{name: own}}\n\
            spec: {{accountRef: {{name: shop}}, {method}}}\n"
        )));
        assert!(report.is_synced(), "{report:?}");
        let own = report.outcomes.iter().find(|found| found.id.name == "own");
        let Some(Status::User(status)) = own.map(|found| found.status.clone()) else {
            panic!("a user");
        };
        let place = status.credentials.expect("a file");
        let text = std::fs::read_to_string(&place).expect("it is there");
        (status.public_key.expect("a key"), place, text)
    };
    let (made, place, text) = observe("authMethod: JWT");
    assert!(place.ends_with("own.creds") && text.contains("SEED"));
    let own = |number: u8| observe(&format!("authMethod: NKey, publicKey: {}", key(number)));
    let (first, token, text) = own(201);
    assert!(token.ends_with("own.jwt") && !text.contains("SEED"));
    assert!(!std::fs::exists(place).expect("it is looked for"));
    assert_eq!(first, key(201));
    assert!(world.broker.is_revoked(&made));
    own(202);
    assert!(world.broker.is_revoked(&first));
    // The clock is frozen, so a token issued now would be revoked with the earlier ones.
    let (_, _, again) = own(201);
    let again = identity::jwt::UserClaims::decode(again.trim()).expect("claims");
    let now_s = world.clock.load(Ordering::Relaxed);
    assert!(again.issued_at_s > now_s, "{again:?}");
    let (bearer, _, _) = observe("authMethod: Bearer");
    let (same, _, _) = observe("authMethod: Bearer, limits: {subscriptions: 5}");
    assert_eq!(bearer, same);
}

#[test]
fn corrupt_keys_are_never_replaced() {
    let world = World::new();
    let entry = Entry::AccountSeed {
        namespace: "default".to_owned(),
        name: "shop".to_owned(),
    };
    block_on(world.store.save(&entry, &Secret::new("SA-rotten"))).expect("it is saved");
    let report = world.pass(&ResourceSet::from_iter([shop()]));
    let account = only(&report, Kind::Account);
    assert!(account.sync().is_true(STALLED), "{account:?}");
    let kept = block_on(world.store.load(&entry)).expect("it loads");
    assert_eq!(kept, Some(Secret::new("SA-rotten")));
}

#[test]
fn a_key_that_is_lost_is_no_reason_for_another_account() {
    let world = World::new();
    let entry = Entry::AccountSeed {
        namespace: "default".to_owned(),
        name: "shop".to_owned(),
    };
    let report = world.pass(&ResourceSet::from_iter([shop()]));
    let Status::Account(status) = only(&report, Kind::Account).status.clone() else {
        panic!("an account's status");
    };
    let Resource::Account(mut account) = shop() else {
        panic!("an account");
    };
    account.status = Some(status.clone());
    let set = ResourceSet::from_iter([Resource::Account(account)]);
    let seed = block_on(world.store.load(&entry)).expect("it loads");
    let other = KeyPair::from_entropy(identity::nkey::Kind::Account, [7; 32]);
    for lost in [None, Some(Secret::new(other.seed()))] {
        block_on(world.store.remove(&entry)).expect("it is removed");
        if let Some(other) = &lost {
            block_on(world.store.save(&entry, other)).expect("it is saved");
        }
        let report = world.pass(&set);
        let outcome = only(&report, Kind::Account);
        assert!(outcome.sync().is_true(STALLED), "{outcome:?}");
        let error = outcome.error.as_deref().unwrap_or_default();
        assert!(error.contains("restore it"), "{error}");
        let Status::Account(still) = &outcome.status else {
            panic!("an account's status");
        };
        assert_eq!(still.public_key, status.public_key);
        assert_eq!(block_on(world.store.load(&entry)).expect("it loads"), lost);
    }
    block_on(world.store.save(&entry, &seed.expect("a seed"))).expect("it is saved");
    assert!(world.pass(&set).is_synced());
    assert_eq!(world.broker.pushes(), 1);
}

#[test]
fn an_account_that_servers_know_gets_no_other_key() {
    let world = World::new();
    let with = |policy: &str| {
        let policy = format!("  deletionPolicy: {policy}\n  displayName:");
        let set = read(&ORDERS.replacen("  displayName:", &policy, 1));
        let account = set.iter().find(|found| found.kind() == Kind::Account);
        ResourceSet::from_iter([account.expect("an account").clone()])
    };
    let kept = with("Retain");
    assert!(world.pass(&kept).is_synced());
    let entry = Entry::AccountSeed {
        namespace: "default".to_owned(),
        name: "shop".to_owned(),
    };
    block_on(world.store.remove(&entry)).expect("it is lost");
    // A restored or rewritten Account has no status that reports its key.
    let report = world.pass(&kept);
    let error = only(&report, Kind::Account).error.clone();
    assert!(
        error
            .as_ref()
            .is_some_and(|error| error.contains("restore it")),
        "{error:?}"
    );
    let given_up = with("Delete");
    let now = world.reconciler.environment().now();
    let gone = ResourceSet::default().removed_since(&given_up, now);
    assert!(world.pass(&gone.into_iter().collect()).is_synced());
    assert!(world.pass(&kept).is_synced());
}

#[test]
fn a_seed_that_is_given_is_used_and_stays() {
    let world = World::new();
    let Resource::Account(mut account) = shop() else {
        panic!("an account");
    };
    account.spec.key_secret_ref = Some(api::SecretKeyRef {
        name: "old".to_owned(),
        key: "seed".to_owned(),
    });
    account.spec.deletion_policy = api::DeletionPolicy::Delete;
    let mut set = ResourceSet::from_iter([Resource::Account(account)]);
    let report = world.pass(&set);
    assert!(report.needs_retry());
    let error = only(&report, Kind::Account)
        .error
        .clone()
        .unwrap_or_default();
    assert!(
        error.contains("given/default/old/seed does not exist"),
        "{error}"
    );
    let key = KeyPair::from_entropy(identity::nkey::Kind::Account, [7; 32]);
    let entry = Entry::Given {
        namespace: "default".to_owned(),
        name: "old".to_owned(),
        key: "seed".to_owned(),
    };
    block_on(world.store.save(&entry, &Secret::new(key.seed()))).expect("it is saved");
    let report = world.pass(&set);
    let Status::Account(status) = &only(&report, Kind::Account).status else {
        panic!("an account");
    };
    assert_eq!(status.public_key, Some(key.public_key()));
    set = ResourceSet::default()
        .removed_since(&set, world.reconciler.environment().now())
        .into_iter()
        .collect();
    assert!(world.pass(&set).is_synced());
    assert!(
        block_on(world.store.load(&entry))
            .expect("it loads")
            .is_some()
    );
}

#[test]
fn signing_keys_are_rotated() {
    const DAY_S: i64 = 86400;
    let world = World::new();
    let rotation = "\n  signingKeys: {rotation: {every: 30d, overlap: 1d}}\n  displayName:";
    let set = read(&ORDERS.replacen("\n  displayName:", rotation, 1));
    let observe = || {
        let report = world.pass(&set);
        assert!(report.is_synced(), "{report:?}");
        let Status::Account(account) = &only(&report, Kind::Account).status else {
            panic!("an account's status");
        };
        let own = account.public_key.clone().expect("a key");
        let signer = account.signing_key.clone().expect("a signing key");
        let accepted = world.broker.claims(&own).body.signing_keys.len();
        (report, signer, accepted)
    };
    let issuer = || {
        let entry = Entry::UserCreds {
            namespace: "default".to_owned(),
            name: "web".to_owned(),
        };
        let creds = block_on(world.store.load(&entry)).expect("it loads");
        let creds = identity::Creds::parse(creds.expect("it exists").expose()).expect("creds");
        identity::jwt::UserClaims::decode(&creds.jwt)
            .expect("claims")
            .issuer
    };
    let (_, first, accepted) = observe();
    assert_eq!((issuer(), accepted), (first.clone(), 1));
    assert_eq!(actions(&observe().0), []);

    world.clock.fetch_add(30 * DAY_S, Ordering::Relaxed);
    let (report, second, accepted) = observe();
    assert_ne!(first, second);
    assert_eq!((issuer(), accepted), (second.clone(), 2));
    let renewed = (Kind::User, Action::Renewed);
    let changed = [(Kind::Account, Action::Updated), renewed, renewed];
    assert_eq!(actions(&report), changed);

    world.clock.fetch_add(DAY_S, Ordering::Relaxed);
    let (report, last, accepted) = observe();
    assert_eq!((issuer(), last, accepted), (second.clone(), second, 1));
    assert_eq!(actions(&report), [(Kind::Account, Action::Updated)]);
}
