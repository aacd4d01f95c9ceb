use bridge_spec::{LastError, Phase, Report};

use super::*;
use crate::ResourceSet;

const ACCOUNT: &str =
    "apiVersion: weir.dev/v1alpha1\nkind: Account\nmetadata: {name: shop}\nspec: {}\n";

fn bridge(namespace: &str, more: &str) -> Bridge {
    let text = format!(
        "apiVersion: weir.dev/v1alpha1\nkind: Bridge\nmetadata: {{name: out, namespace: {namespace}}}\nspec:\n  \
         accountRef: {{name: shop, namespace: default}}\n  source: {{nats: {{subjects: [a]}}}}\n  \
         sink: {{kafka: {{brokers: [a.kafka.svc, 'b.kafka.svc:9093'], topic: t}}}}\n  {more}\n"
    );
    let mut manifest = api::parse_manifest(text.as_bytes()).expect("it is valid");
    manifest.bridges.remove(0).value
}

#[test]
fn an_account_must_exist_and_allow_the_namespace() {
    let accounts = api::parse_documents(ACCOUNT).expect("it is valid");
    let set: ResourceSet = accounts.into_iter().map(|it| it.value).collect();
    let reason = |set: &ResourceSet, namespace| admit(set, &bridge(namespace, "")).err();
    let reason = |set, namespace| reason(set, namespace).map(|health| health.reason);
    assert_eq!(reason(&set, "default"), None);
    assert_eq!(reason(&set, "other"), Some(api::Reason::ReferenceNotUsable));
    let empty = ResourceSet::default();
    assert_eq!(
        reason(&empty, "default"),
        Some(api::Reason::AccountNotFound)
    );
}

#[test]
fn every_destination_must_be_allowed_and_the_image_must_enforce_that() {
    let restricted = |more: &str, patterns: &[&str]| {
        let allowed_destinations = Some(patterns.iter().map(|it| (*it).to_owned()).collect());
        let policy = BridgePolicy {
            allowed_destinations,
        };
        restrict(&bridge("default", more), &policy).map_err(|health| health.reason)
    };
    let argument = "--allow-destination=*.kafka.svc".to_owned();
    assert_eq!(restricted("", &["*.kafka.svc"]), Ok(vec![argument]));
    for patterns in [&["*.kafka.svc:9092"][..], &["a.kafka.svc"], &[]] {
        assert_eq!(
            restricted("", patterns),
            Err(api::Reason::DestinationNotAllowed)
        );
    }
    assert_eq!(
        restricted("image: mine", &["*"]),
        Err(api::Reason::ImageNotAllowed)
    );
    let open = restrict(&bridge("default", "image: mine"), &BridgePolicy::default());
    assert_eq!(open, Ok(Vec::new()));
}

#[test]
fn every_image_is_given_the_payload_limit() {
    let limited = "{limits: {maxPayload: 8Ki}}";
    for (spec, more, expected) in [
        ("{}", "", None),
        (limited, "", Some("8192")),
        (limited, "image: mine", Some("8192")),
    ] {
        let accounts = api::parse_documents(&ACCOUNT.replace("{}", spec)).expect("it is valid");
        let set: ResourceSet = accounts.into_iter().map(|it| it.value).collect();
        let bridge = bridge("default", more);
        let account = account_of(&set, &bridge).expect("it exists");
        let expected = expected.map(|bytes| ("WEIR_BRIDGE_MAX_PAYLOAD", bytes.to_owned()));
        assert_eq!(payload_limit(&account), expected);
    }
}

#[test]
fn a_report_is_bounded_and_keeps_no_control_characters() {
    let text = format!("a\n\u{1b}[2J{}", "é".repeat(100_000));
    let reading = Reading::from(Report {
        phase: Phase::Retrying,
        position: Some(text.clone()),
        lag: Some(u64::MAX),
        last_error: Some(LastError {
            reason: text.clone(),
            message: text.clone(),
            time: text,
        }),
        ..Report::default()
    });
    let error = reading.last_error.expect("it is kept");
    let position = reading.position.expect("it is kept");
    for text in [position, error.message, reading.health.message] {
        assert!(text.starts_with("a  [2J") && text.chars().count() == 1024);
    }
    assert_eq!(
        (reading.health.reason, error.time),
        (api::Reason::BridgeError, None)
    );
    assert_eq!(reading.lag, u64::try_from(i64::MAX).ok());
}
