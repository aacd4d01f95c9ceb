//! Affinity and spread constraints.

use super::platform::{pod, validated};
use super::*;

const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

#[test]
fn by_default_brokers_prefer_different_nodes_and_require_nothing() {
    let spec = pod("{}", &found());
    let preferred = &spec["affinity"]["podAntiAffinity"][PREFERRED][0];
    assert_eq!(preferred["weight"], 100);
    assert_eq!(
        preferred["podAffinityTerm"]["topologyKey"],
        "kubernetes.io/hostname"
    );
    let text = spec.to_string();
    assert!(!text.contains(REQUIRED) && !text.contains("DoNotSchedule"));
}

#[test]
fn affinity_is_added_to_the_rule_that_separates_brokers() {
    let term = json!({"topologyKey": "rack", "labelSelector": {"matchLabels": {"app": "db"}}});
    let affinity =
        json!({"podAffinity": {REQUIRED: [term]}, "podAntiAffinity": {REQUIRED: [term]}});
    let given = json!({"podTemplate": {"onePerNode": true, "affinity": affinity}});
    let spec = pod(&given.to_string(), &found());
    assert_eq!(spec["affinity"]["podAffinity"], affinity["podAffinity"]);
    let required = &spec["affinity"]["podAntiAffinity"][REQUIRED];
    assert_eq!(required[0], term);
    assert_eq!(required[1]["topologyKey"], "kubernetes.io/hostname");
}

#[test]
fn a_constraint_selects_the_brokers_and_replaces_the_preference_for_its_key() {
    let spec = pod(
        "podTemplate:
           spreadOver: [zone, rack]
           topologySpreadConstraints: [{topologyKey: zone, maxSkew: 2, whenUnsatisfiable: DoNotSchedule}]",
        &found(),
    );
    let brokers = json!({"matchLabels": names::selector("shop")});
    let expected = json!([
        {"topologyKey": "zone", "maxSkew": 2, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": brokers},
        {"topologyKey": "rack", "maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": brokers},
    ]);
    assert_eq!(spec["topologySpreadConstraints"], expected);
}

#[test]
fn invalid_rules_are_refused_with_their_field() {
    for (template, expected) in [
        (
            "affinity: {podAfinity: {}}",
            "podTemplate.affinity.podAfinity: unknown field",
        ),
        (
            "topologySpreadConstraints: [{maxSkew: one}]",
            "podTemplate.topologySpreadConstraints[0]: ",
        ),
        (
            "nodeAffinity: {}, affinity: {nodeAffinity: {}}",
            "either nodeAffinity or",
        ),
    ] {
        let refused = validated(&format!("podTemplate: {{{template}}}"), &found());
        let message = refused.expect_err(template).to_string();
        assert!(message.contains(expected), "{message}");
    }
}
