use serde_json::{Value, json};

use super::*;

const PREFIX: &str = "_INBOX_user._web";

fn derive(grants: Value, targets: Value) -> Subjects {
    let grants: Grants = serde_json::from_value(grants).expect("grants");
    let targets: Targets = serde_json::from_value(targets).expect("targets");
    subjects(&grants, &targets, PREFIX)
}

/// Checks subjects, which are separated by white space.
#[track_caller]
fn check(list: &BTreeSet<String>, allowed: &str, refused: &str) {
    let list = Vec::from_iter(list.iter().cloned());
    for subject in allowed.split_whitespace() {
        assert!(is_within(subject, &list), "{subject} is refused");
    }
    for subject in refused.split_whitespace() {
        assert!(!is_within(subject, &list), "{subject} is allowed");
    }
}

#[test]
fn grants_that_resolve_to_nothing_allow_only_inboxes() {
    for grants in [
        json!({}),
        json!({"streams": [{"name": "A"}, {"name": "B", "subjects": ["b"]}]}),
    ] {
        let derived = derive(grants, json!({}));
        assert_eq!(Vec::from_iter(derived.publish), ["_INBOX_user._web.>"]);
        assert_eq!(
            Vec::from_iter(derived.subscribe),
            ["_INBOX.>", "_INBOX_user._web.>"]
        );
    }
}

#[test]
fn a_publisher_gets_only_subjects_that_its_stream_captures() {
    let derived = derive(
        json!({"streams": [{"name": "A"}, {"name": "B", "subjects": ["b.web.>", "c"]}]}),
        json!({"streams": {"A": ["a.>", "x"], "B": ["b.>"], "C": ["c"]}}),
    );
    check(
        &derived.publish,
        "a.1 x b.web.1",
        "b.app.1 c $JS.API.STREAM.INFO.A",
    );
}

#[test]
fn no_stream_or_consumer_brings_a_reserved_subject() {
    let reserved = "> *.> *.API.> $JS.API.> $JS.ACK.a $KV.b.> $O.b.> $SYS.> _R_.a _GR_.a";
    let reserved = reserved.split(' ').chain(identity::inboxes::all());
    let consumers = json!([{"stream": "A", "name": "c"}]);
    let expected = derive(json!({ "consumers": consumers }), json!({}));
    for subject in reserved {
        for (listed, captured) in [(Value::Null, subject), (json!([subject]), ">")] {
            let derived = derive(
                json!({"streams": [{"name": "A", "subjects": listed}], "consumers": consumers}),
                json!({"streams": {"A": [captured]}, "consumers": {"A.c": subject}}),
            );
            assert_eq!(derived, expected, "{subject}");
        }
    }
}

#[test]
fn a_worker_reaches_only_its_consumer() {
    let derived = derive(
        json!({"consumers": [{"stream": "1", "name": "2"}, {"stream": "S", "name": "push"}]}),
        json!({"consumers": {"1.2": "", "S.push": "to.push", "S.other": "to.other"}}),
    );
    check(
        &derived.publish,
        "$JS.API.CONSUMER.INFO.1.2 $JS.API.CONSUMER.MSG.NEXT.1.2 $JS.FC.S.push.token
         $JS.ACK.1.2.1.7.7.99.0 $JS.ACK._.hash.1.2.1.7.7.99.0 $JS.ACK._.hash.1.2.1.7.7.99.0.token",
        "$JS.API.CONSUMER.MSG.NEXT.S.other $JS.API.CONSUMER.CREATE.1.2 $JS.API.CONSUMER.DELETE.1.2
         $JS.API.CONSUMER.RELEASE.1.2 $JS.API.STREAM.MSG.GET.1 $JS.API.DIRECT.GET.1 $JS.FC.S.other.token
         $JS.ACK.S.other.1.2.7.99.0 $JS.ACK.1.2.S.other.1.7.7.99.0 to.push",
    );
    check(&derived.subscribe, "to.push", "to.other");
    assert!(!derived.subscribe.contains(""));
}

#[test]
fn requests_that_hide_their_keys_need_the_whole_bucket() {
    let bucket = |read: &[&str], write: &[&str]| {
        let grant = json!({"name": "b", "read": read, "write": write});
        derive(json!({ "buckets": [grant] }), json!({})).publish
    };
    let gets = "$JS.API.DIRECT.GET.KV_b $JS.API.STREAM.MSG.GET.KV_b";
    let watches = "$JS.API.CONSUMER.CREATE.KV_b $JS.API.CONSUMER.CREATE.KV_b.name";
    let some = bucket(&["r.>"], &["w.*"]);
    check(
        &some,
        "$KV.b.w.1 $JS.API.DIRECT.GET.KV_b.$KV.b.w.1 $JS.API.DIRECT.GET.KV_b.$KV.b.r.1
         $JS.API.CONSUMER.CREATE.KV_b.name.$KV.b.r.>",
        "$KV.b.r.1 $JS.API.DIRECT.GET.KV_b.$KV.b.x $JS.API.CONSUMER.CREATE.KV_b.name.$KV.b.>
         $JS.API.CONSUMER.CREATE.KV_b.name.$KV.b.w.1",
    );
    check(&some, "", &format!("{gets} {watches}"));
    check(&bucket(&[], &[">"]), gets, watches);
    check(
        &bucket(&[">"], &[]),
        &format!("{gets} {watches}"),
        "$KV.b.key $JS.API.STREAM.PURGE.KV_b $JS.API.STREAM.DELETE.KV_b $JS.API.DIRECT.GET.KV_c",
    );
}
