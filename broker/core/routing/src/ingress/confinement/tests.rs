use identity::{PermissionRules, SubjectRules};
use serde_json::{Value, json};

use super::*;

const CREATE: &str = "$JS.API.CONSUMER.CREATE.KV_b";
const GETS: [&str; 2] = ["$JS.API.DIRECT.GET.KV_b", "$JS.API.STREAM.MSG.GET.KV_b"];

/// A user who reads these keys of the bucket `b`, writes `own.*`, and works on the consumer `granted`.
fn user(read: &str, deny: &[&str]) -> Permissions {
    let list = |subjects: &[&str]| Vec::from_iter(subjects.iter().map(|it| (*it).to_owned()));
    let publish = list(&[
        "$JS.API.STREAM.INFO.KV_b",
        "$JS.API.CONSUMER.INFO.KV_b.granted",
        "$JS.API.CONSUMER.INFO.KV_b.*",
        "$JS.API.CONSUMER.DELETE.KV_b.*",
        "$JS.ACK.KV_b.granted.>",
        "$KV.b.own.*",
        "both.*",
        "write.*",
        CREATE,
        &format!("{CREATE}.*"),
        &format!("{CREATE}.*.$KV.b.{read}"),
        &format!("$JS.API.DIRECT.GET.KV_b.$KV.b.{read}"),
    ]);
    let subscribe = list(&["_INBOX.>", "_INBOX_user.me.>", "both.*", "read.*", "$KV.>"]);
    let rules = PermissionRules {
        publish: SubjectRules {
            allow: Some(publish),
            deny: list(deny),
        },
        subscribe: SubjectRules {
            allow: Some(subscribe),
            deny: Vec::new(),
        },
        is_confined: true,
        ..PermissionRules::default()
    };
    Permissions::new(rules)
}

/// The same user as grants derive it: no allow entry has a request that names its keys in the payload.
fn key_reader(read: &str, deny: &[&str]) -> Permissions {
    let mut rules = user(read, deny).rules().unwrap().clone();
    let unfiltered = [CREATE.to_owned(), format!("{CREATE}.*")];
    let allow = rules.publish.allow.as_mut().unwrap();
    allow.retain(|entry| !unfiltered.contains(entry));
    Permissions::new(rules)
}

fn is_admitted(permissions: &Permissions, subject: &str, payload: &str) -> bool {
    let envelope = envelope(subject, payload);
    let is_allowed =
        permissions.can_publish(envelope.subject) || has_allowed_equivalent(permissions, envelope);
    is_allowed && check_parts(permissions, envelope).is_ok()
}

fn envelope<'a>(subject: &'a str, payload: &'a str) -> Envelope<'a> {
    Envelope {
        subject: subject.as_bytes(),
        reply: Some(b"_INBOX.a.1"),
        shown: None,
        headers: b"",
        payload: Some(payload.as_bytes()),
    }
}

fn outcome(envelope: Envelope<'_>) -> Result<Reach, Breach> {
    check_parts(&user("own.*", &[]), envelope)
}

/// The request for an ordinary watcher, with these fields changed.
fn watcher(changes: Value) -> String {
    let mut config = json!({
        "deliver_subject": "_INBOX.a",
        "filter_subject": "$KV.b.own.*",
        "deliver_policy": "last_per_subject",
        "ack_policy": "none",
        "flow_control": true,
        "idle_heartbeat": 5_000_000_000_u64,
        "inactive_threshold": 300_000_000_000_u64,
        "metadata": {"_nats.level": "5"},
    });
    for (name, value) in changes.as_object().unwrap() {
        config[name] = value.clone();
    }
    json!({"stream_name": "KV_b", "config": config}).to_string()
}

#[test]
fn a_reply_subject_is_the_users_own() {
    for (reply, is_own) in [
        ("_INBOX.a", true),
        ("_INBOX.a.id.10.ok.1.0.$FI", true),
        ("_INBOX_user.me.a.1", true),
        ("both.a", true),
        ("_INBOX_user.other.a.1", false),
        ("_INBOX_weir.a", false),
        ("_INBOX.*", false),
        ("read.a", false),
        ("write.a", false),
        ("$KV.b.own.a", false),
        ("$KV.b.other", false),
        ("$JS.ACK.KV_b.other.1.1.1.1.0", false),
        ("$SYS.REQ.USER.INFO", false),
    ] {
        for (subject, payload) in [
            ("$KV.b.own.a", "value"),
            ("$JS.ACK.KV_b.granted.1.1.1.1.0", "+NXT"),
            ("$JS.API.DIRECT.GET.KV_b.$KV.b.own.a", ""),
        ] {
            let envelope = Envelope {
                reply: Some(reply.as_bytes()),
                ..envelope(subject, payload)
            };
            let expected = is_own.then_some(Reach::Named).ok_or(Breach::Reply);
            assert_eq!(outcome(envelope), expected, "{subject} {reply}");
        }
    }
}

#[test]
fn a_header_acts_only_on_the_users_own_subjects() {
    let expected_subject = "Nats-Expected-Last-Subject-Sequence-Subject";
    for (name, allowed, refused) in [
        ("Nats-Rollup", "SUB", "All"),
        ("Nats-Schedule-Rollup", "sub", "all"),
        ("Nats-Schedule-Target", "$KV.b.own.b", "$KV.b.other"),
        ("Nats-Schedule-Source", "", "$KV.b.other"),
        ("Nats-Scheduler", "$KV.b.own.b", "$KV.b.other"),
        (expected_subject, "$KV.b.own.*", "$KV.b.own.>"),
        ("Weir-Dead-Letter-Subject", "write.a", "read.a"),
        ("Nats-Trace-Dest", "trace disabled", "both.a"),
    ] {
        for values in [[allowed, allowed], [allowed, refused], [refused, allowed]] {
            let [first, second] = values;
            let block = format!(
                "NATS/1.0\r\nKV-Operation: PURGE\r\nNats-TTL: 5\r\n{name}: {first}\r\n{name}:{second}\r\n\r\n"
            );
            let envelope = Envelope {
                headers: block.as_bytes(),
                ..envelope("$KV.b.own.a", "")
            };
            let expected = values.contains(&refused).then_some(Breach::Header(name));
            assert_eq!(outcome(envelope).err(), expected, "{block}");
        }
    }
}

#[test]
fn a_consumer_is_a_watcher() {
    let refused = |changes: Value| outcome(envelope(CREATE, &watcher(changes))).err();
    assert_eq!(refused(json!({})), None);
    assert_eq!(refused(json!({"a_later_field": 1})), None);
    assert_eq!(refused(json!({"durable_name": null})), None);
    for subject in ["both.a", "read.a", "$KV.c.a", "_INBOX_user.other.a"] {
        let breach = refused(json!({"deliver_subject": subject}));
        assert_eq!(breach, Some(Breach::DeliverSubject), "{subject}");
    }
    for (name, value) in [
        ("durable_name", json!("d")),
        ("inactive_threshold", json!(INACTIVE_THRESHOLD_NS_MAX + 1)),
        ("inactive_threshold", json!(-1)),
        ("pause_until", json!("2100-01-01T00:00:00Z")),
        ("ack_policy", json!("explicit")),
        ("direct", json!(true)),
        ("sourcing", json!(true)),
        ("metadata", json!({"weir.dev/dead-letter-stream": "D"})),
    ] {
        assert_eq!(refused(json!({name: value})), Some(Breach::Setting(name)));
    }
}

#[test]
fn a_user_manages_the_durable_consumers_that_its_permissions_allow() {
    let mut rules = user("own.*", &[]).rules().unwrap().clone();
    let allow = rules.publish.allow.as_mut().unwrap();
    allow.push("$JS.API.CONSUMER.DURABLE.CREATE.KV_b.d".to_owned());
    let permissions = Permissions::new(rules);
    let create = |name: &str, mut changes: Value| {
        changes["durable_name"] = json!(name);
        changes["ack_policy"] = json!("explicit");
        let subject = format!("{CREATE}.{name}");
        check_parts(&permissions, envelope(&subject, &watcher(changes)))
    };
    assert_eq!(create("d", json!({"name": "d"})), Ok(Reach::Named));
    let dead_letters = json!({"metadata": {"weir.dev/dead-letter-stream": "D"}});
    for (name, changes, breach) in [
        ("e", json!({}), Breach::Setting("durable_name")),
        ("d", json!({"name": "e"}), Breach::Setting("durable_name")),
        ("d", json!({"deliver_subject": "a"}), Breach::DeliverSubject),
        ("d", json!({"filter_subject": ">"}), Breach::Filter),
        ("d", dead_letters, Breach::Setting("metadata")),
    ] {
        assert_eq!(create(name, changes), Err(breach));
    }
    for call in ["INFO", "DELETE"] {
        for (name, reach) in [("d", Reach::Named), ("e", Reach::OwnConsumers)] {
            let subject = format!("$JS.API.CONSUMER.{call}.KV_b.{name}");
            assert_eq!(check_parts(&permissions, envelope(&subject, "")), Ok(reach));
        }
    }
}

#[test]
fn a_body_is_read_as_the_api_reads_it() {
    let own = r#""filter_subject": "$KV.b.own.a""#;
    for (fields, breach) in [
        (r#""DURABLE_Name": "d""#, Breach::Setting("durable_name")),
        (r#""deliver_subjec\u0074": "a""#, Breach::DeliverSubject),
        (r#""filter_subject": ">""#, Breach::Filter),
        (r#""Filter_Subjects": [">"]"#, Breach::Filter),
        (r#""filter_subjects": 1"#, Breach::Malformed),
    ] {
        let body = format!(r#"{{"config": {{{own}, {fields}}}}}"#);
        assert_eq!(outcome(envelope(CREATE, &body)), Err(breach), "{body}");
    }
}

/// Every pattern of up to two tokens.
fn patterns() -> Vec<String> {
    let last = ["a", "b", "*", ">"];
    let pairs = ["a", "b", "*"].map(|first| last.map(|last| format!("{first}.{last}")));
    let single = last.map(str::to_owned);
    Vec::from_iter(single.into_iter().chain(pairs.into_iter().flatten()))
}

/// Whether every key of up to three tokens that `requested` matches is also matched by `granted`.
fn stays_within(requested: &str, granted: &str) -> bool {
    let mut keys = vec!["a".to_owned(), "b".to_owned(), "c".to_owned()];
    for _ in 0..2 {
        let longer = |key: &String| ["a", "b", "c"].map(|token| format!("{key}.{token}"));
        let added = Vec::from_iter(keys.iter().flat_map(longer));
        keys.extend(added);
    }
    let matches = |pattern: &str, key: &str| subject::matches(pattern.as_bytes(), key.as_bytes());
    keys.iter()
        .all(|key| !matches(requested, key) || matches(granted, key))
}

#[test]
fn every_way_to_read_admits_exactly_the_granted_keys() {
    for granted in patterns() {
        let users = [user(&granted, &[]), key_reader(&granted, &[])];
        for requested in patterns() {
            let filter = format!("$KV.b.{requested}");
            let single = watcher(json!({"filter_subject": filter}));
            let filters = [format!("$KV.b.{granted}"), filter.clone()];
            let several = watcher(json!({"filter_subject": "", "filter_subjects": filters}));
            let listing = json!({"subjects_filter": filter}).to_string();
            let get = json!({"last_by_subj": filter}).to_string();
            for (subject, payload) in [
                (GETS[0].to_owned(), get.as_str()),
                (GETS[1].to_owned(), get.as_str()),
                (format!("{CREATE}.w.{filter}"), single.as_str()),
                (format!("{CREATE}.w"), single.as_str()),
                (format!("{CREATE}.w"), several.as_str()),
                (CREATE.to_owned(), single.as_str()),
                (CREATE.to_owned(), several.as_str()),
                ("$JS.API.STREAM.INFO.KV_b".to_owned(), listing.as_str()),
                (format!("$JS.API.DIRECT.GET.KV_b.{filter}"), ""),
            ] {
                let expected = stays_within(&requested, &granted);
                for permissions in &users {
                    let outcome = is_admitted(permissions, &subject, payload);
                    assert_eq!(outcome, expected, "{granted}: {subject} {payload}");
                }
            }
        }
    }
}

#[test]
fn a_get_has_an_equivalent_only_for_the_last_value_of_a_key() {
    let permissions = key_reader("own.*", &[]);
    let own = r#""last_by_subj": "$KV.b.own.a""#;
    for subject in GETS {
        let admits = |fields: &str| is_admitted(&permissions, subject, &format!("{{{fields}}}"));
        assert!(admits(&format!(r#"{own}, "no_hdr": true, "seq": 0"#)));
        assert!(!admits(""));
        for field in [
            r#""seq": 1"#,
            r#""SEQ": 1"#,
            r#""next_by_subj": "$KV.b.own.a""#,
            r#""multi_last": ["$KV.b.own.a"]"#,
            r#""batch": 2"#,
            r#""max_bytes": 1"#,
            r#""start_time": "2020-01-01T00:00:00Z""#,
            r#""up_to_seq": 1"#,
            r#""up_to_time": "2020-01-01T00:00:00Z""#,
            r#""last_by_subj": "$KV.b.other""#,
            r#""last_by_subj": """#,
            r#""a_later_field": 1"#,
        ] {
            assert!(!admits(field), "{subject} {field}");
            assert!(!admits(&format!("{own}, {field}")), "{subject} {field}");
        }
    }
}

#[test]
fn a_watch_has_an_equivalent_only_if_each_filter_has_one() {
    let permissions = key_reader("own.*", &[]);
    for changes in [
        json!({"filter_subject": ""}),
        json!({"filter_subject": "", "filter_subjects": [""]}),
        json!({"filter_subjects": ["$KV.b.other"]}),
        json!({"name": "hidden"}),
        json!({"deliver_subject": "read.a"}),
    ] {
        let body = watcher(changes);
        assert!(!is_admitted(&permissions, CREATE, &body), "{body}");
    }
}

#[test]
fn an_equivalent_needs_confinement_and_no_denial_of_either_form() {
    let get = r#"{"last_by_subj": "$KV.b.own.a"}"#;
    let watch = watcher(json!({}));
    let watched_key = "$JS.API.CONSUMER.CREATE.KV_b.*.$KV.b.own.a";
    let fetched_key = "$JS.API.DIRECT.GET.KV_b.$KV.b.own.a";
    let confined = key_reader("own.*", &[]);
    let unconfined = Permissions::new(PermissionRules {
        is_confined: false,
        ..confined.rules().unwrap().clone()
    });
    for (subject, payload, equivalent) in [
        (CREATE, watch.as_str(), watched_key),
        (GETS[0], get, fetched_key),
        (GETS[1], get, fetched_key),
    ] {
        assert!(is_admitted(&confined, subject, payload), "{subject}");
        assert!(!is_admitted(&unconfined, subject, payload), "{subject}");
        for denied in [subject, equivalent] {
            let permissions = key_reader("own.*", &[denied]);
            assert!(!is_admitted(&permissions, subject, payload), "{denied}");
        }
        for (own, other) in [("KV_b", "KV_c"), ("KV_b", "*"), ("$JS.", "$JS.hub.")] {
            let subject = subject.replace(own, other);
            assert!(!is_admitted(&confined, &subject, payload), "{subject}");
        }
    }
}

#[test]
fn only_a_reader_of_the_whole_bucket_needs_no_filter() {
    let secret = format!("{CREATE}.*.$KV.b.secret");
    for (permissions, expected) in [
        (user(">", &[]), Ok(Reach::OwnConsumers)),
        (user("own.>", &[]), Err(Breach::Filter)),
        (user(">", &[&secret]), Err(Breach::Filter)),
    ] {
        for filter in ["", ">", "$KV.b.>"] {
            let body = watcher(json!({"filter_subject": filter}));
            assert_eq!(check_parts(&permissions, envelope(CREATE, &body)), expected);
        }
    }
}

#[test]
fn a_request_reaches_what_the_permissions_name() {
    let own = Ok(Reach::OwnConsumers);
    let named = Ok(Reach::Named);
    let get = "DIRECT.GET.KV_b.$KV.b.own.a";
    for (call, payload, expected) in [
        ("CONSUMER.INFO.KV_b.granted", "", named),
        ("CONSUMER.INFO.KV_b.other", "", own),
        ("CONSUMER.DELETE.KV_b.granted", "", own),
        ("STREAM.INFO.KV_b", "", named),
        ("STREAM.INFO.KV_b", r#"{"offset": 0}"#, named),
        (get, "", named),
        (get, r#"{"multi_last": [">"]}"#, Err(Breach::GetBody)),
    ] {
        let subject = format!("$JS.API.{call}");
        assert_eq!(outcome(envelope(&subject, payload)), expected, "{call}");
    }
}

#[test]
fn a_request_that_cannot_be_checked_is_refused() {
    for subject in [
        CREATE,
        "$JS.API.CONSUMER.DELETE.KV_b.other",
        "$JS.API.STREAM.INFO.KV_b",
        "$JS.API.DIRECT.GET.KV_b.$KV.b.own.a",
        "$MQTT.store.a",
    ] {
        let envelope = Envelope {
            payload: None,
            ..envelope(subject, "")
        };
        assert_eq!(outcome(envelope), Err(Breach::Unchecked), "{subject}");
    }
}

#[test]
fn deleting_an_mqtt_session_needs_its_own_permission() {
    const DELETE: &str = "$JS.API.STREAM.SESSION.DELETE.$MQTT_state";
    let body = r#"{"client_id": "other"}"#;
    for (allowed, is_expected) in [
        ("$JS.API.STREAM.SESSIONS.>", false),
        ("$JS.API.STREAM.*.$MQTT_state", false),
        ("$JS.API.STREAM.MSG.>", false),
        ("$JS.API.CONSUMER.>", false),
        (DELETE, true),
    ] {
        let mut rules = user("own.*", &[]).rules().unwrap().clone();
        rules.publish.allow = Some(vec![allowed.to_owned()]);
        let is_allowed = is_admitted(&Permissions::new(rules), DELETE, body);
        assert_eq!(is_allowed, is_expected, "{allowed}");
    }
}
