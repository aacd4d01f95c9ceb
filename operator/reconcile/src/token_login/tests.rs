use std::path::Path;

use settings::options::KeySource;

use super::*;

const DISCOVERY: &str = r#"{"issuer": "https://kubernetes.default.svc"}"#;

fn issuers(spec: Value) -> Issuers {
    Issuers {
        namespace: "infra".to_owned(),
        cluster: "main".to_owned(),
        spec: serde_json::from_value(spec).expect("a spec"),
        is_on_kubernetes: true,
    }
}

fn keys(ids: [&str; 2]) -> ServiceAccountKeys {
    let keys = ids.map(|id| json!({"kty": "RSA", "kid": id, "n": "AQAB", "e": "AQAB"}));
    ServiceAccountKeys::new(DISCOVERY, &json!({"keys": keys}).to_string()).expect("keys")
}

fn source<'a>(read_file: &'a dyn Fn(&Path) -> std::io::Result<String>) -> settings::Source<'a> {
    settings::Source {
        read_file,
        environment: &|_| None,
    }
}

fn oidc(name: &str, more: Value) -> Value {
    let mut entry = json!({"name": name, "issuer": "https://id.example", "audience": name});
    for (field, value) in more.as_object().into_iter().flatten() {
        entry[field] = value.clone();
    }
    entry
}

#[test]
fn brokers_read_the_usable_issuers() {
    let ca = rcgen::generate_simple_self_signed(["id.example".to_owned()]).expect("a certificate");
    let spec = json!({"serviceAccounts": {}, "oidc": [
        oidc("a", json!({"caBundle": ca.cert.pem(), "maxSessionAge": "1d", "audience": "\"$a\\"})),
        oidc("a", Value::Null),
        oidc("b", json!({"audience": "\"$a\\", "namespace": "shop"})),
        oidc("c", json!({"issuer": "http://id.example"})),
        oidc("d", json!({"caBundle": "none"})),
        oidc("e", json!({"audience": "\u{1}"})),
        oidc("f", json!({"audience": "weir.dev/infra/main"})),
        oidc("g", json!({"maxTokenLifetime": "0s"})),
    ]});
    let config = issuers(spec).config(Some(&keys(["1", "2"])), Some("/data"));
    assert_eq!(config.problems.len(), 7, "{:?}", config.problems);

    let text = |_: &Path| Ok(config.statement.clone());
    let options = settings::Options::read(Path::new("a"), &source(&text)).expect("it is valid");
    let [kubernetes, oidc] = options.token_issuers.as_slice() else {
        panic!("{:?}", options.token_issuers);
    };
    assert_eq!(kubernetes.audience, "weir.dev/infra/main");
    assert_eq!(kubernetes.max_token_lifetime.as_secs(), 3600);
    let reordered = keys(["2", "1"]).jwks;
    assert_eq!(kubernetes.keys.source, KeySource::Inline(reordered));
    assert_eq!(oidc.audience, "\"$a\\");
    assert_eq!(oidc.keys.ca, Some(ca.cert.pem()));
    assert_eq!(config.fields[&oidc.name], "tokenLogin.oidc[0]");
}

#[test]
fn keys_that_would_stop_a_broker_are_refused() {
    let p521 = r#"{"keys": [{"kty": "EC", "crv": "P-521", "x": "AA", "y": "AA"}]}"#;
    assert!(ServiceAccountKeys::new(DISCOVERY, p521).is_err());
    assert!(ServiceAccountKeys::new("{}", &keys(["1", "2"]).jwks).is_err());
}

#[test]
fn no_user_selects_the_tokens_of_another_namespace_or_cluster() {
    let spec = json!({"serviceAccounts": {}, "oidc": [oidc("corp", json!({"namespace": "shop"}))]});
    let main = issuers(spec);
    let other = Issuers {
        cluster: "west".to_owned(),
        ..main.clone()
    };
    for (login, is_open_to_lab) in [
        (
            json!({"authMethod": "ServiceAccount", "serviceAccountName": "web"}),
            true,
        ),
        (
            json!({"authMethod": "OIDC", "oidc": {"issuer": "corp", "claims": {"sub": "ann"}}}),
            false,
        ),
    ] {
        let mut user = login;
        user["accountRef"] = json!({"name": "shop", "namespace": "shop"});
        let user: UserSpec = serde_json::from_value(user).expect("a spec");
        let tokens =
            |issuers: &Issuers, namespace| issuers.tokens_of(namespace, &user).expect("tokens");
        let own = tokens(&main, "shop");
        assert!(own.audience.is_ok());
        assert_eq!(tokens(&main, "lab").audience.is_ok(), is_open_to_lab);
        assert_ne!(tokens(&main, "lab").selector, own.selector);
        assert_ne!(tokens(&other, "shop").selector, own.selector);
    }
}
