use super::*;

const NAMED: &str = r#"name: corp, issuer: "https://id.example", audience: weir"#;

fn issuers(fields: &str) -> String {
    format!("token_issuers: [{{ {fields} }}]\n")
}

#[test]
fn keys_are_discovered_unless_a_source_is_given() {
    let source = |more: &str| {
        let options = ok(&issuers(&format!("{NAMED}, {more}")));
        options.token_issuers[0].keys.source.clone()
    };
    let discovery = KeySource::Discovery("https://id.example".into());
    assert_eq!(source("ca_file: ca.pem"), discovery);
    assert_eq!(source("jwks_file: k"), KeySource::File("k".into()));
    assert_eq!(source("jwks: '{}'"), KeySource::Inline("{}".into()));
}

#[test]
fn incomplete_and_contradictory_issuers_are_refused() {
    for (fields, problem) in [
        ("name: a, issuer: b".to_owned(), "requires name, issuer and"),
        (format!("{NAMED}, jwks: a, jwks_file: b"), "at most one of"),
        (format!("{NAMED}, max_session_age: '0s'"), "at least 1s"),
        (format!("{NAMED}, ca_file: missing"), "can not read missing"),
        (format!("{NAMED} }}, {{ {NAMED}"), "repeats"),
        ("name: a, issuer: b, audience: c".to_owned(), "https URL"),
    ] {
        check_errors(&issuers(&fields), &[problem]);
    }
}

#[test]
fn keys_come_over_https_or_from_loopback() {
    for (url, is_allowed) in [
        ("https://id.example:8443/keys?a=b", true),
        ("http://localhost/keys", true),
        ("http://127.0.0.1:5556/keys", true),
        ("http://[::1]:5556", true),
        ("http://id.example/keys", false),
        ("http://localhost.example/keys", false),
        ("http://localhost:80@id.example/keys", false),
        ("https://ann:secret@id.example", false),
        ("https:///keys", false),
        ("id.example", false),
    ] {
        assert_eq!(is_key_url(url), is_allowed, "{url}");
    }
}

#[test]
fn a_token_user_needs_a_known_issuer_a_claim_and_no_other_credential() {
    let user =
        |fields: &str| issuers(NAMED) + &format!("authorization {{ users: [{{ {fields} }}] }}\n");
    let valid = "user: web, token: {issuer: corp, claims: {sub: a}}";
    assert!(ok(&user(valid)).validate().is_ok());
    check_errors(&user(&valid.replace("sub: a", "")), &["at least one claim"]);
    check_errors(&user(&valid.replace("sub: a", "sub: 1")), &["a string"]);
    check_errors(&user(&format!("{valid}, password: p")), &["password"]);
    for (text, problem) in [
        (user(&valid.replace("corp", "other")), "token_issuers"),
        (user(valid) + "no_auth_user: web", "no_auth_user"),
    ] {
        let problems = ok(&text).validate().expect_err(problem).to_string();
        assert!(problems.contains(problem), "{problems}");
    }
}
