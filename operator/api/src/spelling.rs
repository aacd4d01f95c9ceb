//! Second spellings, with which all kinds can be written in one style. Serde's `alias` reads them; the schemas get
//! them here.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    JSONSchemaProps, ValidationRule,
};
use schemars::Schema;
use serde_json::Value;

/// Kind, field of its `spec.limits`, and the name that a Cluster has for the same limit.
const LIMITS: [(&str, &str, &str); 3] = [
    ("Account", "connections", "maxConnections"),
    ("Account", "subscriptions", "maxSubscriptions"),
    ("User", "subscriptions", "maxSubscriptions"),
];

/// Adds the PascalCase form of each value to the schema of an enum that uses the NATS API's spelling.
pub(crate) fn also_pascal_case(schema: &mut Schema) {
    // Variants with a doc comment are listed one by one.
    let variants = schema.remove("oneOf").unwrap_or_default();
    let variants = variants.as_array().into_iter().flatten();
    let mut values: Vec<String> = Vec::new();
    for variant in variants.chain([schema.as_value()]) {
        let listed = variant["enum"].as_array().into_iter().flatten();
        let names = listed.chain([&variant["const"]]).filter_map(Value::as_str);
        values.extend(names.map(str::to_owned));
    }
    let others: Vec<String> = values.iter().map(|value| pascal_case(value)).collect();
    values.extend(others);
    schema.insert("type".to_owned(), "string".into());
    schema.insert("enum".to_owned(), values.into());
}

/// From `lastPerSubject` or `MQTT_WS`.
pub(crate) fn pascal_case(value: &str) -> String {
    let value = match value.starts_with(char::is_uppercase) {
        true => value.to_lowercase(),
        false => value.to_owned(),
    };
    let capitalized = |word: &str| {
        let mut letters = word.chars();
        let first = letters.next().map(|first| first.to_ascii_uppercase());
        first.into_iter().chain(letters).collect::<String>()
    };
    value.split('_').map(capitalized).collect()
}

/// Adds the second names of limits to the schema of a kind.
pub(crate) fn add_limit_aliases(kind: &str, root: &mut JSONSchemaProps) -> Option<()> {
    let spec = root.properties.as_mut()?.get_mut("spec")?;
    let limits = spec.properties.as_mut()?.get_mut("limits")?;
    for (_, name, alias) in LIMITS.into_iter().filter(|(of, ..)| *of == kind) {
        let fields = limits.properties.as_mut()?;
        let field = fields.get(name)?.clone();
        fields.get_mut(name)?.description = Some(format!("Former name of `{alias}`."));
        fields.insert(alias.to_owned(), field);
        let rules = limits.x_kubernetes_validations.get_or_insert_default();
        rules.push(ValidationRule {
            rule: format!("!has(self.{name}) || !has(self.{alias})"),
            message: Some(format!(
                "{name} and {alias} are the same limit; set only one"
            )),
            ..ValidationRule::default()
        });
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use crate::{Cluster, Resource, parse_documents};

    fn document(kind: &str, name: &str, spec: &str) -> String {
        format!(
            "{{apiVersion: weir.dev/v1alpha1, kind: {kind}, metadata: {{name: {name}}}, spec: {{{spec}}}}}"
        )
    }

    fn read(kind: &str, name: &str, spec: &str) -> Option<Resource> {
        let found = parse_documents(&document(kind, name, spec)).ok()?;
        Some(found.into_iter().next()?.value)
    }

    fn of_account(kind: &str, spec: &str) -> Option<Resource> {
        read(kind, "a", &format!("accountRef: {{name: shop}}, {spec}"))
    }

    #[test]
    fn both_spellings_mean_the_same() {
        for (kind, first, second) in [
            (
                "Stream",
                "retention: workqueue, storage: memory, compression: s2, discard: {policy: new}",
                "retention: Workqueue, storage: Memory, compression: S2, discard: {policy: New}",
            ),
            ("Stream", "persistMode: async", "persistMode: Async"),
            (
                "Consumer",
                "streamName: S, replayPolicy: original, ack: {policy: none}, deliver: {policy: byStartSequence, startSequence: 2}",
                "streamName: S, replayPolicy: Original, ack: {policy: None}, deliver: {policy: ByStartSequence, startSequence: 2}",
            ),
            (
                "Consumer",
                "streamName: S, priority: {policy: pinnedClient, groups: [g], pinnedTTL: 5s}",
                "streamName: S, priority: {policy: PinnedClient, groups: [g], pinnedTTL: 5s}",
            ),
            (
                "User",
                "limits: {subscriptions: 5, allowedConnectionTypes: [WEBSOCKET, MQTT_WS]}",
                "limits: {maxSubscriptions: 5, allowedConnectionTypes: [Websocket, MqttWs]}",
            ),
        ] {
            let first = of_account(kind, first).expect(first);
            assert_eq!(of_account(kind, second), Some(first), "{second}");
        }
        let account = |limits: &str| read("Account", "a", &format!("limits: {{{limits}}}"));
        let first = account("connections: 2").expect("an Account");
        assert_eq!(account("maxConnections: 2"), Some(first));
        assert_eq!(account("connections: 2, maxConnections: 3"), None);
        for kind in ["KVBucket", "ObjectStore"] {
            assert!(of_account(kind, "limits: {maxBytes: 1Mi}").is_some());
            assert_eq!(
                of_account(kind, "limits: {maxBytes: 1Mi}, maxBytes: 2Mi"),
                None
            );
        }
    }

    #[test]
    fn a_cluster_takes_integer_sizes_and_both_forms_of_pull_secrets() {
        let text = |spec: &str| document("Cluster", "main", spec);
        let valid = text("limits: {maxPayload: 8388608}, imagePullSecrets: [a, {name: b}]");
        assert!(parse_documents(&valid).is_ok());
        let cluster: Cluster = serde_yaml::from_str(&valid).expect("a Cluster");
        assert_eq!(cluster.spec.image_pull_secrets, ["a", "b"]);
        for invalid in [
            "limits: {maxPayload: 8388608, maxPending: 1Mi}",
            "imagePullSecrets: [{nam: b}]",
        ] {
            assert!(parse_documents(&text(invalid)).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_name_can_be_added_only_where_the_default_is_unusable() {
        for (kind, rest, field) in [
            ("Stream", "", "name"),
            ("Consumer", "streamName: S,", "name"),
            ("KVBucket", "", "bucket"),
            ("ObjectStore", "", "bucket"),
        ] {
            let may_add = |name: &str| {
                let spec = format!("accountRef: {{name: shop}}, {rest}");
                let old = read(kind, name, &spec).expect(kind);
                let new = read(kind, name, &format!("{spec} {field}: plain")).expect(kind);
                new.check_rules(Some(&old)).is_empty()
            };
            assert!(may_add("my.dotted") && !may_add("usable"), "{kind}");
        }
    }
}
