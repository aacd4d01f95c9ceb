use super::*;
use crate::jwt::ServiceLatency;
use crate::nkey::KeyPair;

fn key(kind: Kind, number: u8) -> KeyPair {
    KeyPair::from_entropy(kind, [number; 32])
}

fn account() -> AccountClaims {
    let mut claims = AccountClaims::new(&key(Kind::Account, 1).public_key());
    claims.body.limits = OperatorLimits::unlimited();
    claims
}

fn export(kind: ExportKind, subject: &str) -> Export {
    Export {
        r#type: kind,
        subject: subject.to_owned(),
        ..Export::default()
    }
}

fn import(kind: ExportKind, subject: &str, local: &str) -> Import {
    Import {
        r#type: kind,
        subject: subject.to_owned(),
        local_subject: local.to_owned(),
        account: key(Kind::Account, 2).public_key(),
        ..Import::default()
    }
}

/// Expects as many faults, the first of them with this text.
fn check(change: impl FnOnce(&mut AccountClaims), count: usize, text: &str) {
    let mut claims = account();
    change(&mut claims);
    let faults = claims.faults();
    assert_eq!(faults.len(), count, "{faults:?}");
    assert!(faults.iter().any(|fault| fault.contains(text)) || count == 0);
}

#[test]
fn accounts_share_no_more_than_the_operator_allows() {
    let two = || {
        vec![
            export(ExportKind::Stream, "a.*"),
            export(ExportKind::Service, "b"),
        ]
    };
    check(|claims| claims.body.exports = two(), 0, "");
    let limited = |claims: &mut AccountClaims, exports, wildcards| {
        claims.body.exports = two();
        claims.body.limits.exports = exports;
        claims.body.limits.wildcards = wildcards;
    };
    check(|claims| limited(claims, 2, true), 0, "");
    check(|claims| limited(claims, 1, true), 1, "more exports");
    check(|claims| limited(claims, 2, false), 1, "wildcard exports");
    check(|claims| limited(claims, NO_LIMIT, false), 0, "");
    let importing = |claims: &mut AccountClaims| {
        claims.body.imports = vec![import(ExportKind::Stream, "a", "")];
        claims.body.limits.imports = 0;
    };
    check(importing, 1, "more imports");
}

#[test]
fn exports_and_imports_have_to_make_sense() {
    let exports = |exports: &[Export]| {
        let exports = exports.to_vec();
        move |claims: &mut AccountClaims| claims.body.exports = exports
    };
    let (stream, service) = (ExportKind::Stream, ExportKind::Service);
    check(
        exports(&[export(stream, "a.>"), export(service, "a.b")]),
        0,
        "",
    );
    check(
        exports(&[export(stream, "a.>"), export(stream, "a.b")]),
        1,
        "another export",
    );
    let mut slow = export(stream, "a");
    slow.service_latency = Some(ServiceLatency::default());
    check(exports(&[slow]), 2, "service-only options");
    let mut own = export(service, "a.*.b");
    own.account_token_position = 2;
    check(exports(std::slice::from_ref(&own)), 0, "");
    own.account_token_position = 3;
    check(exports(&[own]), 1, "not a '*' wildcard");

    let imports = |imports: &[Import]| {
        let imports = imports.to_vec();
        move |claims: &mut AccountClaims| claims.body.imports = imports
    };
    check(imports(&[import(service, "a.*", "b.$1")]), 0, "");
    check(
        imports(&[import(service, "a.*", "b.$2")]),
        1,
        "not a valid mapping",
    );
    check(
        imports(&[import(service, "a.>", "b.c")]),
        1,
        "not a valid mapping",
    );
    let two = [import(service, "a.*", "b.$1"), import(service, "c", "b.c")];
    check(imports(&two), 1, "overlapping");
    let mut activated = import(stream, "a", "");
    activated.token = "x".to_owned();
    check(imports(&[activated]), 1, "activation");
}

#[test]
fn activations_are_for_one_account_and_its_subjects() {
    let exporter = key(Kind::Account, 2);
    let activated = |importer: &str, subject: &str| {
        let mut activation = ActivationClaims::new(importer);
        activation.body.import_subject = subject.to_owned();
        activation.body.kind = ExportKind::Stream;
        let token = activation.encode(&exporter, 1).expect("it encodes");
        move |claims: &mut AccountClaims| {
            claims.body.imports = vec![import(ExportKind::Stream, "a.b", "")];
            claims.body.imports[0].token = token;
        }
    };
    let own = account().subject;
    check(activated(&own, "a.>"), 0, "");
    check(activated(&own, "c"), 1, "activation");
    let other = key(Kind::Account, 3).public_key();
    check(activated(&other, "a.>"), 1, "activation");
}

#[test]
fn the_rest_of_an_account() {
    let mapped = |weights: [u8; 2]| {
        move |claims: &mut AccountClaims| {
            let to = weights.map(|weight| WeightedMapping {
                subject: "b".to_owned(),
                weight,
                ..WeightedMapping::default()
            });
            claims.body.mappings.insert("a".to_owned(), to.to_vec());
        }
    };
    check(mapped([40, 60]), 0, "");
    check(mapped([50, 60]), 2, "exceed");
    let denied = |claims: &mut AccountClaims| {
        claims.body.default_permissions.publish.deny = vec!["a queue".to_owned()];
        claims.body.default_permissions.subscribe.deny = vec!["a queue".to_owned()];
    };
    check(denied, 1, "in permissions");
    let anybody = |claims: &mut AccountClaims| {
        claims.body.authorization.allowed_accounts = vec!["*".to_owned()];
    };
    check(anybody, 1, "no users");
    check(
        |claims| claims.body.cluster_traffic = "x".to_owned(),
        1,
        "traffic",
    );
}

#[test]
fn users() {
    let mut user = UserClaims::new(&key(Kind::User, 1).public_key());
    user.body.limits.src = vec!["10.0.0.0/8".to_owned(), "::1/128".to_owned()];
    user.body.limits.subscribe.allow = vec!["a queue".to_owned()];
    assert_eq!(user.faults(), [""; 0]);
    user.body.limits.src.push("10.0.0.0/33".to_owned());
    user.body.limits.publish.allow = vec!["a..b".to_owned()];
    assert_eq!(user.faults().len(), 2);
}

#[test]
fn whitespace_is_refused_wherever_it_could_reach_the_wire() {
    use serde_json::json;
    for text in ["ab", "a b", "a\tb", "a\rb", "a\nb"] {
        let latency = json!({"sampling": 1, "results": text});
        for body in [
            json!({"exports": [{"subject": text}]}),
            json!({"exports": [{"subject": "a", "type": "service", "service_latency": latency}]}),
            json!({"imports": [{"subject": text, "account": "A"}]}),
            json!({"imports": [{"subject": "a", "account": text}]}),
            json!({"imports": [{"subject": "a", "account": "A", "to": text}]}),
            json!({"imports": [{"subject": "a", "account": "A", "local_subject": text}]}),
            json!({"mappings": {text: [{"subject": "a"}]}}),
            json!({"mappings": {"a": [{"subject": text}]}}),
            json!({"trace": {"dest": text}}),
            json!({"default_permissions": {"pub": {"deny": [text]}}}),
        ] {
            let mut claims = account();
            claims.body = serde_json::from_value(body.clone()).expect("an account");
            claims.body.limits = OperatorLimits::unlimited();
            assert_eq!(claims.faults().is_empty(), text == "ab", "{body}");
        }
    }
}

#[test]
fn repeated_and_invalid_mapping_destinations_fail_only_a_push() {
    let check = |destinations: [(&str, &str); 2]| {
        let mut claims = account();
        let destinations = destinations.map(|(subject, cluster)| WeightedMapping {
            subject: subject.to_owned(),
            weight: 50,
            cluster: cluster.to_owned(),
        });
        claims
            .body
            .mappings
            .insert("a.*".to_owned(), destinations.into());
        assert_eq!(claims.faults(), [""; 0]);
        claims.check_mappings(|subject| Ok(subject.to_owned()))
    };
    assert_eq!(check([("b.$1", "east"), ("b.$1", "west")]), Ok(()));
    assert_eq!(
        check([("b", ""), ("b", "")]).unwrap_err(),
        r#"mapping "a.*": duplicate entry for "b""#
    );
    assert!(check([("b", ""), ("b.$2", "")]).is_err());
}
