use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::{URL_SAFE, URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use super::*;
use crate::authenticator::callout::Callout;
use crate::token::{Error, Issuer, KeySet, KeySetError, Selector, SharedKeys, TOKEN_BYTES_MAX};

const ISSUER: &str = "https://id.example";
/// A 2048-bit key with the exponent 65537, and a token of `web` that OpenSSL signed with it.
const RSA_MODULUS: &str = "\
    rzE74nieiAAxTEeYKHUU7402rIBtYe1CRzDEEga7AlVnQya_Chxcw0HVn0Q7AjAEQIJ5NUEcpxPyEVLxj-cCP87IkBn9-SSjZzWh\
    xUbvNEgPM9onqzZvYIW6zy6E1_NOqLLU3Hj_FZ2OyUbYuEhkGGHLsFoZ0p_WS5sWtvRUoEJYzgUOZo6uwb6N2Rfu67SD4J9Ebn13\
    FryP-591tkI8cjLMR2vIjD2WK-6ydsSzKaXp85vJVcwl2HeuQgju15F6Y9giVl37ciy-_rXXwreKts0INOFLGzS9FAJZJuuZRohu\
    3lvcApvJu7jt3P0lGRpUMXecjSVy1jvh4SdRsTFfnQ";
const RSA_TOKEN: &str = "\
    eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUiLCJhdWQiOiJ3ZWlyIiwic3ViIjoid2ViIiwiZXhwIjo\
    xODAwMDAwNjAwfQ.NDpwWDi9_v7CmLbD9gN1hX0Q-sCuxiTwJY81xUuKIss0HzJn0iuG4aVPuIiVrTrcVo7UWoiVoxD0gh44G3Yn\
    rvvfFJbMbF-t937fHSXz41K7CgOchqzrNWa16sg1EKRMxB5Vwi4KZeRet7XwtqhpF3UhJ77X8mTMq59QheeGaBw7T25z_tpHsEYC\
    uXSMiIkYQYomDfTO10jXRpgbNYVHljg2WadcNK-HsBWqZbx8F_f8wwUScvlxOPHN9oIjb9L8QzuH7nOMJ6x5qWCknFWBa_jSD_tt\
    eRMn2SWP2Iqi4LCikKphiJYL6oUDKbtG5ET1_CMvlb2MshhF50JzzzejxA";

/// Nkeys are Ed25519 keys, so they sign with `EdDSA`.
pub(super) fn jwk(number: u8) -> Value {
    let public = key(Kind::User, number).public_key();
    let raw = data_encoding::BASE32_NOPAD.decode(public.as_bytes());
    let x = URL_SAFE_NO_PAD.encode(&raw.expect("an nkey")[1..33]);
    json!({"kty": "OKP", "crv": "Ed25519", "x": x, "kid": number.to_string()})
}

pub(super) fn key_set(keys: &[Value]) -> KeySet {
    KeySet::parse(json!({"keys": keys}).to_string().as_bytes()).expect("a key set")
}

fn with(mut base: Value, changes: &Value) -> Value {
    for (name, value) in changes.as_object().into_iter().flatten() {
        base[name] = value.clone();
    }
    base
}

fn signed(signer: u8, header: &Value, claims: &Value) -> String {
    let valid =
        json!({"iss": ISSUER, "aud": "weir", "sub": "web", "iat": NOW_S, "exp": NOW_S + 600});
    let parts = [
        with(json!({"alg": "EdDSA", "kid": "1"}), header),
        with(valid, claims),
    ];
    let message = parts
        .map(|it| URL_SAFE_NO_PAD.encode(it.to_string()))
        .join(".");
    let signature = key(Kind::User, signer).sign(message.as_bytes());
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

pub(super) fn token(claims: Value) -> String {
    signed(1, &Value::Null, &claims)
}

pub(super) fn presenting(token: &str) -> ConnectOptions {
    ConnectOptions {
        auth_token: token.to_owned(),
        ..ConnectOptions::default()
    }
}

fn issuer(name: &str, audience: &str) -> Issuer {
    let keys = SharedKeys::default();
    keys.set(key_set(&[jwk(1)]));
    Issuer {
        name: name.to_owned(),
        issuer: ISSUER.to_owned(),
        audience: audience.to_owned(),
        keys,
        max_lifetime_s: 3600,
        max_session_s: None,
    }
}

fn selector(issuer: &str, claim: &str, value: &str) -> Selector {
    Selector {
        issuer: issuer.to_owned(),
        claims: vec![(claim.to_owned(), value.to_owned())],
    }
}

pub(super) fn rules() -> Rules {
    Rules {
        token_issuers: vec![issuer("corp", "weir")],
        users: vec![user("web", Secret::Token(selector("corp", "sub", "web")))],
        ..Rules::default()
    }
}

/// Verifies a connected client again, a day later.
fn again(rules: &Rules, accounts: &Accounts, login: &Login) -> Result<Login, AuthError> {
    let options = ConnectOptions::default();
    let attempt = Attempt {
        now_s: NOW_S + 86_400,
        ..attempt(&options)
    };
    let grant = login.token.as_ref().expect("a grant");
    match Authenticator::new(rules.clone()).decide_again(grant, &attempt, accounts) {
        Verdict::Decided(login) => login,
        Verdict::Delegated(_) => panic!("there is no service"),
    }
}

#[test]
fn each_fault_of_a_token_has_its_reason() {
    let header = |header: Value| signed(1, &header, &Value::Null);
    let algorithm = |name: &str| (header(json!({"alg": name})), Error::Algorithm(name.into()));
    let lifetime = Error::Lifetime {
        lifetime_s: 7800,
        max_s: 3600,
    };
    let unknown_key = Error::UnknownKey {
        issuer: "corp".into(),
        key_id: "2".into(),
    };
    let signature = Error::Signature {
        issuer: "corp".into(),
    };
    let key_algorithm = Error::KeyAlgorithm {
        issuer: "corp".into(),
        algorithm: "RS256".into(),
    };
    let long = token(json!({"padding": "x".repeat(TOKEN_BYTES_MAX)}));
    for (token, reason) in [
        (signed(2, &Value::Null, &Value::Null), signature.clone()),
        (
            signed(2, &json!({"kid": null, "jwk": jwk(2)}), &Value::Null),
            signature.clone(),
        ),
        (signed(2, &json!({"kid": "2"}), &Value::Null), unknown_key),
        algorithm("none"),
        algorithm("HS256"),
        (header(json!({"alg": "RS256"})), key_algorithm),
        (header(json!({"crit": ["b64"]})), Error::CriticalHeader),
        (
            token(json!({"iss": "other"})),
            Error::UnknownIssuer("other".into()),
        ),
        (
            token(json!({"iss": [ISSUER]})),
            Error::UnknownIssuer(String::new()),
        ),
        (
            token(json!({"aud": ["a"]})),
            Error::WrongAudience("[\"a\"]".into()),
        ),
        (
            token(json!({"aud": null})),
            Error::WrongAudience("null".into()),
        ),
        (token(json!({"exp": NOW_S})), Error::Expired(0)),
        (token(json!({"exp": null})), Error::NoExpiry),
        (token(json!({"exp": "never"})), Error::Malformed),
        (token(json!({"nbf": NOW_S + 61})), Error::NotYetValid(61)),
        (token(json!({"iat": NOW_S + 61})), Error::NotYetValid(61)),
        (token(json!({"iat": NOW_S - 7200})), lifetime),
        (token(json!({"sub": "Web"})), Error::NoUser("Web".into())),
        (token(json!({"aud": ["weir", 7]})), Error::Malformed),
        (token(Value::Null) + ".more", Error::Malformed),
        ("eyJ.a.b".to_owned(), Error::Malformed),
        (long.clone(), Error::TooLong(long.len())),
    ] {
        let refusal = login(&rules(), presenting(&token)).err();
        assert_eq!(refusal, Some(AuthError::Token(reason)));
    }
    for token in [
        token(Value::Null) + "\n",
        header(json!({"kid": null})),
        token(json!({"aud": ["a", "weir"], "nbf": NOW_S + 60, "iat": null})),
    ] {
        let login = login(&rules(), presenting(&token)).expect("a login");
        assert_eq!(login.user, "web");
    }
}

#[test]
fn unknown_header_fields_of_any_type_are_ignored() {
    for value in [
        json!(["a"]),
        json!(1),
        json!({"a": "b"}),
        json!(true),
        Value::Null,
    ] {
        let token = signed(1, &json!({"extra": value}), &Value::Null);
        assert_eq!(login(&rules(), presenting(&token)).err(), None, "{value}");
    }
}

#[test]
fn only_a_refusal_that_new_keys_could_reverse_asks_for_a_refresh() {
    let header = |signer: u8, header: Value| signed(signer, &header, &Value::Null);
    for (token, outdated) in [
        (header(2, json!({"kid": "2"})), Some("corp")),
        (header(2, json!({"kid": "1"})), Some("corp")),
        (header(2, json!({"kid": null})), Some("corp")),
        (RSA_TOKEN.to_owned(), Some("corp")),
        (header(1, json!({"alg": "HS256"})), None),
        (header(1, json!({"alg": "none"})), None),
        (token(json!({"exp": NOW_S})), None),
        (token(json!({"sub": "other"})), None),
    ] {
        let refusal = login(&rules(), presenting(&token)).expect_err("a refusal");
        assert_eq!(refusal.outdated_issuer(), outdated, "{refusal}");
    }
}

#[test]
fn claims_match_exactly() {
    let claims = json!({"groups": ["a", "b"], "on": true, "id": 7, "realm": {"Role": "x"}});
    for (claim, value, is_match) in [
        ("groups", "b", true),
        ("groups", "a,b", false),
        ("on", "true", true),
        ("id", "7", true),
        ("/realm/Role", "x", true),
        ("/realm/role", "x", false),
        ("sub", "we", false),
        ("sub", "*", false),
        ("absent", "null", false),
    ] {
        let mut rules = rules();
        rules.users[0].secret = Secret::Token(selector("corp", claim, value));
        let login = login(&rules, presenting(&token(claims.clone())));
        assert_eq!(login.is_ok(), is_match, "{claim}: {value}");
    }
}

#[test]
fn only_signing_keys_of_supported_kinds_are_used() {
    let secret = json!({"kty": "oct", "k": "c2VjcmV0"});
    let changed = [
        json!({"use": "enc"}),
        json!({"key_ops": ["encrypt"]}),
        json!({"alg": "HS256"}),
        json!({"crv": "Ed448"}),
    ];
    let mut keys = Vec::from(changed.map(|change| with(jwk(1), &change)));
    keys.push(secret);
    assert_eq!(key_set(&keys).usable(), Err(KeySetError::Empty));
    keys.push(jwk(1));
    assert_eq!(key_set(&keys).usable(), Ok(1));
    assert!(KeySet::parse(b"<html>").is_err());
}

#[test]
fn rsa_parameters_may_have_leading_zeros_and_padding() {
    let modulus = URL_SAFE_NO_PAD.decode(RSA_MODULUS).expect("base64");
    for encoding in [URL_SAFE_NO_PAD, URL_SAFE] {
        for prefix in [&[][..], &[0]] {
            let [n, e] =
                [&modulus[..], &[1, 0, 1]].map(|it| encoding.encode([prefix, it].concat()));
            let (rules, jwk) = (rules(), json!({"kty": "RSA", "n": n, "e": e}));
            rules.token_issuers[0].keys.set(key_set(&[jwk]));
            assert_eq!(login(&rules, presenting(RSA_TOKEN)).err(), None, "{n} {e}");
        }
    }
    let zero = json!({"kty": "RSA", "n": "AA", "e": "AQAB"});
    assert_eq!(key_set(&[zero]).usable(), Err(KeySetError::Empty));
}

#[test]
fn a_token_must_select_one_user_of_its_own_audience() {
    let mut rules = rules();
    rules.token_issuers.push(issuer("lab", "lab"));
    let rival = user("rival", Secret::Token(selector("lab", "sub", "web")));
    rules.users.push(rival);
    let name = |audience: Value| {
        let login = login(&rules, presenting(&token(json!({"aud": audience}))));
        login.map(|login| login.user)
    };
    assert_eq!(name(json!("weir")), Ok("web".to_owned()));
    assert_eq!(name(json!("lab")), Ok("rival".to_owned()));
    let ambiguous = Error::SeveralAudiences(r#"["weir","lab"]"#.into());
    assert_eq!(
        name(json!(["weir", "lab"])),
        Err(AuthError::Token(ambiguous))
    );
}

#[test]
fn a_token_user_has_no_other_way_in_and_passes_the_common_checks() {
    let mut rules = rules();
    assert!(login(&rules, options("web", "")).is_err());
    rules.no_auth_user = Some("web".to_owned());
    assert!(login(&rules, ConnectOptions::default()).is_err());
    rules.users[0].allowed_connections = vec![ConnectionKind::Mqtt];
    let refusal = login(&rules, presenting(&token(Value::Null))).err();
    let wrong_kind = AuthError::ConnectionKind(ConnectionKind::Standard);
    assert_eq!(refusal, Some(wrong_kind));
    rules.users.clear();
    assert!(login(&rules, ConnectOptions::default()).is_err());
}

#[test]
fn other_tokens_still_reach_a_shared_secret_and_the_callout() {
    let foreign = token(json!({"aud": "other"}));
    let mut rules = rules();
    rules.shared = Some(SharedSecret::Token(foreign.clone()));
    assert!(login(&rules, presenting(&foreign)).is_ok());

    rules.users.push(user("service", password("secret")));
    rules.callout = Some(Callout {
        auth_users: vec!["service".to_owned()],
        ..Callout::default()
    });
    // The name beside a token does not exempt the token's user.
    let named = ConnectOptions {
        user: "service".to_owned(),
        ..presenting(&token(Value::Null))
    };
    for options in [presenting(&token(json!({"iss": "other"}))), named] {
        let authenticator = Authenticator::new(rules.clone());
        let verdict = authenticator.decide(&attempt(&options), &Accounts::default());
        assert!(matches!(verdict, Verdict::Delegated(_)));
    }
}

#[test]
fn a_session_ends_with_its_user_or_issuer() {
    let (rules, none) = (rules(), Accounts::default());
    let admitted = login(&rules, presenting(&token(Value::Null))).expect("a login");
    assert!(again(&rules, &none, &admitted).is_ok());
    let changes: [fn(&mut Rules); 4] = [
        |rules| rules.users.clear(),
        |rules| rules.users[0].secret = Secret::Token(selector("corp", "sub", "other")),
        |rules| rules.token_issuers[0].audience.push('2'),
        |rules| rules.token_issuers.clear(),
    ];
    for change in changes {
        let mut changed = rules.clone();
        change(&mut changed);
        let refusal = again(&changed, &none, &admitted).err();
        assert_eq!(refusal, Some(AuthError::UnknownUser));
    }
}

#[test]
fn a_session_ends_exactly_when_a_usable_key_set_lacks_its_key() {
    // The signing key, the same under another id, another key under its id, and an unrelated key.
    let keys = [
        jwk(1),
        with(jwk(1), &json!({"kid": "renamed"})),
        with(jwk(2), &json!({"kid": "1"})),
        jwk(3),
    ];
    let subset = |members: usize| {
        let chosen = (0..keys.len()).filter(|index| (members >> *index) & 1 == 1);
        key_set(&Vec::from_iter(chosen.map(|index| keys[index].clone())))
    };
    let subsets: usize = 1 << keys.len();
    let is_kept = |members: usize| members == 0 || members & 0b11 != 0;
    let rules = rules();
    let admitted = login(&rules, presenting(&token(Value::Null))).expect("a login");
    for members in 0..subsets {
        rules.token_issuers[0].keys.set(subset(members));
        let refusal = again(&rules, &Accounts::default(), &admitted).err();
        let expected = (!is_kept(members)).then_some(AuthError::UnknownUser);
        assert_eq!(refusal, expected, "{members:04b}");
        // Whichever set came before, the change that ends the session is noticed.
        for earlier in (0..subsets).filter(|earlier| is_kept(*earlier)) {
            let is_noticed = subset(members).withdraws_more_than(&subset(earlier));
            assert!(
                is_kept(members) || is_noticed,
                "{earlier:04b} to {members:04b}"
            );
        }
        assert!(!subset(members).withdraws_more_than(&subset(members)));
    }
}

/// How long a session lasts whose token has this much time left. `number` makes the token unique.
fn session_length_s(rules: &Rules, remaining_s: i64, number: u8) -> i64 {
    let token = token(json!({"exp": NOW_S + remaining_s, "jti": number}));
    let admitted = login(rules, presenting(&token)).expect("a login");
    let later = again(rules, &Accounts::default(), &admitted).expect("a login");
    assert!(later.ends_with_session());
    assert_eq!(later.ends_at_s(), admitted.ends_at_s());
    admitted.ends_at_s().expect("an end") - NOW_S
}

#[test]
fn sessions_end_at_different_times_shortly_before_their_tokens_expire() {
    let mut rules = rules();
    for max_session_s in [None, Some(86_400), Some(i64::MAX)] {
        rules.token_issuers[0].max_session_s = max_session_s;
        for (remaining_s, shortest_s) in [(1, 1), (19, 19), (60, 57), (600, 570), (3600, 3540)] {
            let length_s = |number: u8| session_length_s(&rules, remaining_s, number);
            let lengths: BTreeSet<i64> = (0..32).map(length_s).collect();
            let allowed = shortest_s..=remaining_s;
            assert!(lengths.iter().all(|it| allowed.contains(it)), "{lengths:?}");
            assert_eq!(lengths.len() > 1, shortest_s < remaining_s, "{lengths:?}");
        }
    }
}

#[test]
fn sessions_end_at_different_times_within_their_maximum_age() {
    let mut rules = rules();
    rules.token_issuers[0].max_session_s = Some(500);
    let end = |number: u8| session_length_s(&rules, 600, number);
    let ends: Vec<i64> = (0..8).map(end).collect();
    assert!(ends.iter().all(|age_s| (400..=500).contains(age_s)));
    assert!(ends.iter().any(|age_s| *age_s != ends[0]));
}

#[test]
fn accounts_list_the_users_of_tokens_in_operator_mode() {
    let operator = key(Kind::Operator, 1);
    let rules = Rules {
        trusted_keys: vec![operator.public_key()],
        users: Vec::new(),
        ..rules()
    };
    let user_key = key(Kind::User, 5);
    let account = |number: u8, is_revoked: bool| {
        let mut account = AccountClaims::new(&key(Kind::Account, number).public_key());
        let listed = jwt::PasswordUser {
            token: Some(selector("corp", "appId", "A")),
            ..jwt::PasswordUser::default()
        };
        let body = &mut account.body;
        body.password_users.insert(user_key.public_key(), listed);
        body.revocations
            .0
            .extend(is_revoked.then(|| (user_key.public_key(), 0)));
        let jwt = account.encode(&operator, NOW_S).expect("it encodes");
        Arc::new(AccountClaims::decode(&jwt).expect("it decodes"))
    };
    let login = |options: &ConnectOptions, accounts: &Accounts| {
        Authenticator::new(rules.clone()).authenticate(&attempt(options), accounts)
    };
    let with_token = presenting(&token(json!({"appId": "A"})));
    let accounts = Accounts(vec![account(2, true), account(3, false)]);
    let admitted = login(&with_token, &accounts).expect("a login");
    assert_eq!(admitted.account, accounts.0[1].subject);
    assert!(login(&options(&admitted.account, &user_key.seed()), &accounts).is_err());

    let both = Accounts(vec![account(2, false), account(3, false)]);
    let refusal = login(&with_token, &both).err();
    assert!(matches!(
        refusal,
        Some(AuthError::Token(Error::Ambiguous { .. }))
    ));
    assert!(again(&rules, &both, &admitted).is_ok());
    let moved = Accounts(vec![account(2, false), account(3, true)]);
    let refusal = again(&rules, &moved, &admitted).err();
    assert_eq!(refusal, Some(AuthError::UnknownUser));
}

#[test]
fn the_subjects_that_share_a_user_have_identities_of_their_own() {
    let mut rules = rules();
    let fleet = Secret::Token(selector("corp", "group", "fleet"));
    rules.users.push(user("fleet", fleet));
    for issued_at_s in [NOW_S - 10, NOW_S] {
        for (subject, group, expected) in [
            ("web", "", "user:web"),
            ("a", "fleet", r#"subject:[null,"fleet","a"]"#),
            ("b", "fleet", r#"subject:[null,"fleet","b"]"#),
        ] {
            let token = token(json!({"sub": subject, "group": group, "iat": issued_at_s}));
            let login = login(&rules, presenting(&token)).expect("a login");
            assert_eq!(login.identity(), expected);
        }
    }
}
