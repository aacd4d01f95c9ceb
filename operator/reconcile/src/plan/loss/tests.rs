use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::config::{
    BUCKET_FIELDS, CONSUMER_FIELDS, Config, OBJECT_STORE_FIELDS, STREAM_FIELDS, compare,
};

/// The class of each path in `fields.txt`.
fn classes() -> BTreeMap<String, &'static str> {
    let lines = include_str!("fields.txt")
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut classes = BTreeMap::new();
    for line in lines {
        let mut words = line.split(' ');
        let (parent, class) = (words.next().unwrap(), words.next().unwrap());
        assert!(
            ["checked:", "policy:", "guarded:", "safe:"].contains(&class),
            "{line}"
        );
        classes.extend(words.map(|name| (format!("{parent}.{name}"), class)));
    }
    classes
}

#[test]
fn every_spec_field_is_classified() {
    fn visit(path: &str, schema: &Value, unused: &mut BTreeMap<String, &str>) {
        let element = schema.get("items").or(schema.get("additionalProperties"));
        match element.unwrap_or(schema)["properties"].as_object() {
            Some(_) if unused.remove(&format!("{path}.*")).is_some() => {}
            Some(fields) => fields
                .iter()
                .for_each(|(name, field)| visit(&format!("{path}.{name}"), field, unused)),
            None => assert!(
                unused.remove(path).is_some(),
                "can a change of {path} drop messages? Add it to fields.txt"
            ),
        }
    }
    let mut unused = classes();
    for definition in api::crds::definitions() {
        let schema = json!(definition.spec.versions[0].schema);
        visit(
            &definition.spec.names.kind,
            &schema["openAPIV3Schema"]["properties"]["spec"],
            &mut unused,
        );
    }
    assert!(unused.is_empty(), "no such fields: {unused:?}");
}

#[test]
fn exactly_the_checked_fields_have_a_rule() {
    let mut with_rule = BTreeSet::new();
    for (kind, fields) in [
        ("Stream", STREAM_FIELDS),
        ("KVBucket", BUCKET_FIELDS),
        ("ObjectStore", OBJECT_STORE_FIELDS),
        ("Consumer", CONSUMER_FIELDS),
    ] {
        let rule_of = if kind == "Consumer" {
            consumer_rule
        } else {
            stream_rule
        };
        // A name with spaces describes a setting that the spec has no field for.
        for field in fields
            .iter()
            .filter(|it| rule_of(it.api).is_some() && !it.shown.contains(' '))
        {
            let paths = match field.shown {
                "metadata" => vec!["deadLetter.stream"],
                "maxBytes" => vec!["maxBytes", "limits.maxBytes"],
                path => vec![path],
            };
            with_rule.extend(paths.iter().map(|path| format!("{kind}.{path}")));
        }
    }
    let checked = classes()
        .into_iter()
        .filter(|(_, class)| *class == "checked:");
    assert_eq!(with_rule, checked.map(|(path, _)| path).collect());
}

#[test]
fn a_consumer_changes_freely_unless_it_would_give_up_outstanding_messages() {
    let address = Address::Consumer {
        stream: "S".to_owned(),
        name: "c".to_owned(),
    };
    let busy = Contents {
        messages: 1_000_000,
        unacknowledged: 1000,
        dead_letters: 1,
        ..Contents::default()
    };
    let target = |stream: &str| json!({DEAD_LETTER_STREAM: stream});
    for (field, old, new, is_loss) in [
        (
            "filter_subjects",
            json!(["a.paid"]),
            json!(["a.payed"]),
            true,
        ),
        ("filter_subjects", json!([]), json!(["a.paid"]), true),
        (
            "filter_subjects",
            json!(["a.paid"]),
            json!(["b", "a.*"]),
            false,
        ),
        ("filter_subjects", json!(["a.paid"]), json!([]), false),
        ("max_deliver", json!(-1), json!(1), true),
        ("max_deliver", json!(1), json!(5), false),
        ("inactive_threshold", json!(0), json!(5), true),
        ("inactive_threshold", json!(5), json!(0), false),
        ("metadata", target("A"), json!({}), true),
        ("metadata", target("A"), target("B"), false),
        ("max_bytes", json!(-1), json!(1), false),
    ] {
        let config = |value: &Value| Config([(field.to_owned(), value.clone())].into());
        let differences = compare(&config(&new), &config(&old), CONSUMER_FIELDS);
        let loses = |contents| {
            matches!(
                find(&address, &differences, &contents, 0),
                Loss::Unrequested(_)
            )
        };
        assert_eq!(
            (loses(busy), loses(Contents::default())),
            (is_loss, false),
            "{field}: {old} to {new}"
        );
    }
}

#[test]
fn messages_that_an_interest_stream_keeps_after_max_deliver_are_outstanding() {
    for (retention, max_deliver, first_seq, expected) in [
        ("interest", 1, 1, 5),
        ("interest", 1, 6, 0),
        ("interest", -1, 1, 0),
        ("limits", 1, 1, 0),
    ] {
        let mut contents = Contents::default();
        let consumer = json!({"config": {"max_deliver": max_deliver}, "delivered": {"consumer_seq": 5, "stream_seq": 5}});
        let stream = json!({"config": {"retention": retention}, "state": {"messages": 5, "bytes": 9, "first_seq": first_seq}});
        contents.add_exhausted(
            &serde_json::from_value(consumer).unwrap(),
            &serde_json::from_value(stream).unwrap(),
        );
        assert_eq!(
            contents.messages, expected,
            "{retention} {max_deliver} {first_seq}"
        );
    }
}

#[test]
fn only_a_lower_history_needs_approval() {
    let contents = Contents {
        messages: 5000,
        subjects: 1000,
        ..Contents::default()
    };
    let config =
        |history: i64| Config([("max_msgs_per_subject".to_owned(), json!(history))].into());
    for (old, new, is_loss) in [(5, 8, false), (5, -1, false), (8, 5, true), (-1, 8, true)] {
        for fields in [STREAM_FIELDS, BUCKET_FIELDS] {
            let differences = compare(&config(new), &config(old), fields);
            let loss = find(&Address::Stream("S".to_owned()), &differences, &contents, 0);
            assert_eq!(
                matches!(loss, Loss::Unrequested(_)),
                is_loss,
                "{old} to {new}"
            );
        }
    }
}
