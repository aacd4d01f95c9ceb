use super::super::callout::{self, Answer, Callout, Delegation, Verdict};
use super::*;
use crate::jwt::{AuthorizationResponseClaims, ExternalAuthorization, OperatorLimits};
use crate::xkey::XKey;

/// A server with a service, and what the service would answer about a user.
struct World {
    rules: Rules,
    accounts: Accounts,
    options: ConnectOptions,
    issuer: KeyPair,
    user: UserClaims,
    signer: KeyPair,
    response: AuthorizationResponseClaims,
}

fn server() -> String {
    key(Kind::Server, 5).public_key()
}

fn asked() -> String {
    key(Kind::User, 6).public_key()
}

impl World {
    fn configured() -> World {
        let issuer = key(Kind::Account, 1);
        let mut own = user("own", password("own"));
        own.account = "B".to_owned();
        let callout = Callout {
            issuer: issuer.public_key(),
            account: "A".to_owned(),
            auth_users: vec!["auth".to_owned()],
            ..Callout::default()
        };
        let rules = Rules {
            users: vec![user("auth", password("auth")), own],
            callout: Some(callout),
            accounts: vec!["A".to_owned(), "B".to_owned()],
            ..Rules::default()
        };
        let mut world = World::with(rules, issuer);
        world.user.audience = "B".to_owned();
        world
    }

    /// The service's account is that of `issuer`, and the client presents a token of it.
    fn operator() -> World {
        let operator = key(Kind::Operator, 1);
        let rules = Rules {
            operators: vec![OperatorClaims::new(&operator.public_key())],
            ..Rules::default()
        };
        let mut world = World::with(rules, key(Kind::Account, 1));
        let account = |number| {
            let mut account = AccountClaims::new(&key(Kind::Account, number).public_key());
            account.issuer = operator.public_key();
            account.body.limits = OperatorLimits::unlimited();
            account
        };
        let mut service = account(1);
        service.body.authorization = ExternalAuthorization {
            auth_users: vec![key(Kind::User, 7).public_key()],
            allowed_accounts: vec![account(2).subject],
            xkey: String::new(),
        };
        let mut place = account(2);
        place.body.signing_keys = vec![SigningKey::Plain(key(Kind::Account, 4).public_key())];
        let places = [service, place, account(3)];
        world.accounts = Accounts(places.into_iter().map(Arc::new).collect());
        let mut sentinel = UserClaims::new(&key(Kind::User, 8).public_key());
        sentinel.body.limits = UserLimits::unlimited();
        sentinel.body.limits.bearer_token = true;
        world.options.jwt = sentinel.encode(&world.issuer, NOW_S).expect("it encodes");
        world.signer = key(Kind::Account, 2);
        world
    }

    fn with(rules: Rules, issuer: KeyPair) -> World {
        let mut response = AuthorizationResponseClaims::new(&asked());
        response.audience = server();
        let mut user = UserClaims::new(&asked());
        user.body.limits = UserLimits::unlimited();
        World {
            rules,
            accounts: Accounts::default(),
            options: ConnectOptions::default(),
            signer: issuer.clone(),
            issuer,
            user,
            response,
        }
    }

    fn decide(&self) -> Verdict {
        Authenticator::new(self.rules.clone()).decide(&attempt(&self.options), &self.accounts)
    }

    fn delegation(&self) -> Delegation {
        match self.decide() {
            Verdict::Delegated(delegation) => delegation,
            Verdict::Decided(login) => panic!("nobody is asked: {login:?}"),
        }
    }

    fn answer(&self) -> Vec<u8> {
        let mut response = self.response.clone();
        if response.body.error.is_empty() {
            response.body.jwt = self.user.encode(&self.signer, NOW_S).expect("it encodes");
        }
        response
            .encode(&self.issuer, NOW_S)
            .expect("it encodes")
            .into_bytes()
    }

    fn accept(&self, bytes: &[u8]) -> Result<Login, AuthError> {
        let answer = Answer {
            bytes,
            user: &asked(),
            server: &server(),
            xkey: &server_xkey(),
        };
        let authenticator = Authenticator::new(self.rules.clone());
        let delegation = self.delegation();
        authenticator.accept(
            &delegation,
            &answer,
            &attempt(&self.options),
            &self.accounts,
        )
    }

    fn reason(&self) -> String {
        let error = self.login().expect_err("refused");
        self.delegation().reason(&error, &attempt(&self.options))
    }

    fn login(&self) -> Result<Login, AuthError> {
        self.accept(&self.answer())
    }
}

fn server_xkey() -> XKey {
    XKey::from_entropy([1; 32])
}

fn is_service_error(login: Result<Login, AuthError>) -> bool {
    matches!(login, Err(AuthError::Service(_)))
}

#[test]
fn a_service_lets_users_in() {
    let mut world = World::configured();
    let login = world.login().expect("a login");
    assert_eq!((login.account.as_str(), login.user), ("B", asked()));
    assert!(login.callout.is_some() && login.permissions.can_publish(callout::SUBJECT.as_bytes()));
    world.user.name = "Ann".to_owned();
    world.user.audience = "A".to_owned();
    world.user.expires_at_s = Some(NOW_S + 5);
    world.user.body.limits.subs = 2;
    world.user.body.limits.payload = 10;
    let login = world.login().expect("a login");
    assert_eq!((login.account.as_str(), login.user.as_str()), ("A", "Ann"));
    assert_eq!(login.expires_at_s, Some(NOW_S + 5));
    assert_eq!(login.name_tag, "Ann");
    assert_eq!(
        (login.limits.max_subscriptions, login.limits.max_payload),
        (Some(2), Some(10))
    );
    world.user.body.limits = UserLimits::default();
    assert_eq!(
        world.login().expect("a login").limits,
        crate::Limits::default()
    );
    // Nobody asks the service but the server.
    assert!(!login.permissions.can_publish(callout::SUBJECT.as_bytes()));
    assert!(login.permissions.can_publish(b"other"));
}

#[test]
fn who_is_asked_about() {
    let mut world = World::configured();
    let decided = |world: &World| matches!(world.decide(), Verdict::Decided(_));
    for (name, pass, is_decided) in [
        ("auth", "auth", true),
        ("auth", "wrong", true),
        ("own", "own", false),
        ("own", "wrong", false),
        ("eve", "", false),
    ] {
        world.options = options(name, pass);
        assert_eq!(decided(&world), is_decided, "{name} {pass}");
    }
    let callout = world.rules.callout.as_mut().expect("a service");
    callout.allowed_accounts = vec!["C".to_owned()];
    world.options = options("own", "own");
    assert!(decided(&world));
    world.options.account = "A".to_owned();
    assert!(decided(&world));
}

#[test]
fn answers_that_are_no_good() {
    let refuse = |change: fn(&mut World)| {
        let mut world = World::configured();
        change(&mut world);
        world.login().expect_err("refused")
    };
    let other = || key(Kind::User, 9).public_key();
    let changes: [fn(&mut World); 13] = [
        |world| world.user.body.limits.publish.deny = vec!["a ".to_owned()],
        |world| world.user.body.limits.subscribe.deny = vec!["a\r\n".to_owned()],
        |world| world.user.body.limits.subscribe.deny = vec!["a.>.b".to_owned()],
        |world| world.user.body.limits.src = vec!["nowhere".to_owned()],
        |world| world.user.subject = key(Kind::User, 9).public_key(),
        |world| world.response.subject = key(Kind::User, 9).public_key(),
        |world| world.response.audience = key(Kind::Server, 9).public_key(),
        |world| world.response.audience = "A".to_owned(),
        |world| world.response.expires_at_s = Some(NOW_S - 1),
        |world| world.response.body.error = "no".to_owned(),
        |world| world.response.body.issuer_account = "A".to_owned(),
        |world| world.user.body.issuer_account = key(Kind::Account, 1).public_key(),
        |world| world.user.expires_at_s = Some(NOW_S - 1),
    ];
    for (at, change) in changes.into_iter().enumerate() {
        assert!(
            matches!(refuse(change), AuthError::Service(_)),
            "change {at}"
        );
    }
    let nowhere = |world: &mut World| world.user.audience = "C".to_owned();
    assert!(matches!(refuse(nowhere), AuthError::UnknownAccount(_)));
    let proxied = |world: &mut World| world.user.body.limits.proxy_required = true;
    assert_eq!(refuse(proxied), AuthError::ProxyRequired);
    let world = World::configured();
    for bytes in [
        &b""[..],
        b"eyJ",
        b"\xff",
        world.user.subject.as_bytes(),
        other().as_bytes(),
    ] {
        assert!(is_service_error(world.accept(bytes)));
    }
}

#[test]
fn sealed_answers_need_no_other_proof() {
    let mut world = World::configured();
    let service = XKey::from_entropy([2; 32]);
    let callout = world.rules.callout.as_mut().expect("a service");
    callout.xkey = Some(service.public_key());
    let seal = |key: &XKey, answer: &[u8]| {
        key.seal(answer, &server_xkey().public_key(), [0; 24])
            .expect("sealed")
    };
    world.issuer = key(Kind::Account, 9);
    assert!(world.accept(&seal(&service, &world.answer())).is_ok());
    assert_eq!(world.reason(), "Auth callout signing key is unknown");
    let stranger = seal(&XKey::from_entropy([4; 32]), &world.answer());
    assert!(is_service_error(world.accept(&stranger)));
}

#[test]
fn operators_accounts_delegate() {
    let mut world = World::operator();
    let place = key(Kind::Account, 2).public_key();
    let login = world.login().expect("a login");
    assert_eq!(
        (&login.account, login.issuer.as_deref()),
        (&place, Some(place.as_str()))
    );
    // A signing key signs, too, and counts as the issuer.
    world.signer = key(Kind::Account, 4);
    world.user.body.issuer_account.clone_from(&place);
    let login = world.login().expect("a login");
    assert_eq!(login.issuer, Some(key(Kind::Account, 4).public_key()));
    // An account that the service may not choose.
    world.signer = key(Kind::Account, 3);
    world.user.body.issuer_account = String::new();
    assert!(world.reason().contains("not permitted as valid account"));
    // Not a key of the account.
    world.user.body.issuer_account = place;
    assert!(matches!(world.login(), Err(AuthError::UnknownSigner(_))));
    world.options.jwt = String::new();
    assert!(matches!(
        world.decide(),
        Verdict::Decided(Err(AuthError::NoToken))
    ));
}

#[test]
fn logins_end_with_what_they_rest_on() {
    let mut world = World::operator();
    let login = world.login().expect("a login");
    world.signer = key(Kind::Account, 4);
    world.user.body.issuer_account.clone_from(&login.account);
    let by_signing_key = world.login().expect("a login");
    let keeps = |world: &World, login: &Login| {
        let grant = login.callout.as_ref().expect("a grant");
        Authenticator::new(world.rules.clone()).verify_grant(
            grant,
            &attempt(&world.options),
            &world.accounts,
        )
    };
    assert!(keeps(&world, &login).is_ok());
    let mut account = (*world.accounts.0[1]).clone();
    account.expires_at_s = Some(NOW_S + 9);
    account.body.signing_keys.clear();
    account.body.default_permissions.publish.deny = vec!["a".to_owned()];
    world.accounts.0[1] = Arc::new(account.clone());
    let kept = keeps(&world, &login).expect("it stands");
    assert_eq!(kept.account_expires_at_s, Some(NOW_S + 9));
    assert!(login.permissions.can_publish(b"a") && !kept.permissions.can_publish(b"a"));
    assert!(matches!(
        keeps(&world, &by_signing_key),
        Err(AuthError::UnknownSigner(_))
    ));
    account.body.revocations.0.insert(asked(), NOW_S);
    world.accounts.0[1] = Arc::new(account);
    assert!(matches!(
        keeps(&world, &login),
        Err(AuthError::UserRevoked { .. })
    ));
    world.accounts.0.remove(1);
    assert!(matches!(
        keeps(&world, &login),
        Err(AuthError::UnknownAccount(_))
    ));
}

#[test]
fn the_service_only_sees_verified_users() {
    let is_delegated = |signer: u8, change: fn(&mut UserLimits, &mut AccountClaims)| {
        let mut world = World::operator();
        let mut user = UserClaims::decode(&world.options.jwt).expect("it decodes");
        user.body.issuer_account = world.issuer.public_key();
        change(
            &mut user.body.limits,
            Arc::make_mut(&mut world.accounts.0[0]),
        );
        world.options.jwt = user
            .encode(&key(Kind::Account, signer), NOW_S)
            .expect("it encodes");
        match world.decide() {
            Verdict::Delegated(_) => true,
            Verdict::Decided(Err(_)) => false,
            Verdict::Decided(Ok(_)) => panic!("the service was bypassed"),
        }
    };
    assert!(is_delegated(1, |_, _| {}));
    assert!(!is_delegated(9, |_, _| {}));
    let changes: [fn(&mut UserLimits, &mut AccountClaims); 5] = [
        |user, _| user.bearer_token = false,
        |user, _| user.src = vec!["10.0.0.0/8".to_owned()],
        |user, _| user.allowed_connection_types = vec!["MQTT".to_owned()],
        |_, account| account.body.limits.disallow_bearer = true,
        |_, account| account.body.revocations.0 = [("*".to_owned(), NOW_S)].into(),
    ];
    for (at, change) in changes.into_iter().enumerate() {
        assert!(!is_delegated(1, change), "change {at}");
    }
}

#[test]
fn the_service_cannot_place_users_in_an_expired_account() {
    let mut world = World::operator();
    Arc::make_mut(&mut world.accounts.0[1]).expires_at_s = Some(NOW_S);
    assert!(matches!(world.login(), Err(AuthError::AccountTime(_))));
}

#[test]
fn a_user_placed_in_another_services_account_cannot_read_its_logins() {
    let mut world = World::operator();
    Arc::make_mut(&mut world.accounts.0[1])
        .body
        .authorization
        .auth_users = vec![key(Kind::User, 9).public_key()];
    let permissions = world.login().expect("a login").permissions;
    for subject in [callout::SUBJECT, &format!("{}a.b", callout::INBOX_PREFIX)] {
        assert!(!permissions.can_publish(subject.as_bytes()));
        assert!(!permissions.can_subscribe(subject.as_bytes(), None));
    }
}

#[test]
fn refusals_have_the_reasons_of_nats_server() {
    let check = |change: fn(&mut World), expected: &str| {
        let mut world = World::configured();
        change(&mut world);
        assert!(world.reason().contains(expected), "{}", world.reason());
    };
    check(
        |it| it.issuer = key(Kind::Account, 9),
        "Auth callout signing key is unknown",
    );
    check(
        |it| it.signer = key(Kind::Account, 9),
        "Wrong issuer for auth callout response on account \"A\"",
    );
    check(
        |it| it.response.audience = key(Kind::Server, 9).public_key(),
        "is not for server",
    );
    check(
        |it| it.response.subject = key(Kind::User, 9).public_key(),
        "is not for expected user",
    );
    check(
        |it| it.response.expires_at_s = Some(1),
        "had validation errors: claim is expired",
    );
    check(
        |it| it.user.expires_at_s = Some(1),
        "Error validating user JWT: claim is expired",
    );
    check(
        |it| it.user.body.limits.proxy_required = true,
        "Proxy connection required",
    );
}

#[test]
fn a_reload_ends_a_grant_only_if_the_callouts_inputs_change() {
    let survives = |change: fn(&mut Rules)| {
        let mut world = World::configured();
        let grant = world.login().expect("a login").callout.expect("a grant");
        change(&mut world.rules);
        Authenticator::new(world.rules)
            .verify_grant(&grant, &attempt(&world.options), &world.accounts)
            .is_ok()
    };
    assert!(survives(|it| it.users.reverse()));
    assert!(survives(|it| it.accounts.push("C".to_owned())));
    assert!(survives(
        |it| it.users[1].permissions = Permissions::default().without_publishing_to("a")
    ));
    assert!(!survives(|it| it.users[1].proxy_required = true));
    assert!(!survives(|it| it.accounts.clear()));
    assert!(!survives(|it| it.leafnodes.users = it.users.clone()));
    assert!(!survives(|it| it.mqtt = Some(Default::default())));
    assert!(!survives(|it| it.callout = None));
    assert!(!survives(|it| it
        .callout
        .as_mut()
        .expect("a service")
        .server_tags
        .push("new".to_owned())));
}

#[test]
fn a_session_that_a_service_admits_ends_with_the_token_of_a_trusted_issuer() {
    use super::tokens;

    let mut world = World::configured();
    let trusting = tokens::rules();
    world.rules.users.extend(trusting.users);
    world.rules.token_issuers = trusting.token_issuers;
    let token = tokens::token(serde_json::json!({"exp": NOW_S + 10}));
    world.options = tokens::presenting(&token);
    let admitted = world.login().expect("a login");
    assert_eq!(admitted.ends_at_s(), Some(NOW_S + 10));

    let grant = admitted.callout.expect("a grant");
    let authenticator = Authenticator::new(world.rules.clone());
    let verify = || authenticator.verify_grant(&grant, &attempt(&world.options), &world.accounts);
    assert_eq!(verify().expect("a login").ends_at_s(), Some(NOW_S + 10));
    let other_keys = tokens::key_set(&[tokens::jwk(2)]);
    world.rules.token_issuers[0].keys.set(other_keys);
    assert_eq!(verify().err(), Some(AuthError::UnknownUser));
}

#[test]
fn an_identity_is_the_name_that_the_service_gives_or_else_a_hash_of_the_username() {
    let identity = |name: &str, username: &str, password: &str| {
        let mut world = World::configured();
        world.user.name = name.to_owned();
        world.options = options(username, password);
        world.login().expect("a login").identity()
    };
    assert_eq!(identity("ann", "anything", "a"), "user:ann");
    assert_eq!(identity("", "", ""), "");
    let unnamed = identity("", "ann", "old");
    assert!(unnamed.starts_with("username:") && !unnamed.contains("ann"));
    assert_eq!(unnamed, identity("", "ann", "new"));
    assert_ne!(unnamed, identity("", "bob", "old"));
}
