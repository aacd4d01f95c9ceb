mod kubectl;

use std::collections::HashSet;
use std::path::Path;

use super::*;
use crate::{Duration, Quantity, crds};

const ACCOUNT: &str = "apiVersion: weir.dev/v1alpha1\nkind: Account\nmetadata: {name: shop}\n";

/// A document of one kind with these lines of spec.
fn document(kind: &str, spec: &str) -> String {
    let spec = spec.trim_matches('\n').replace('\n', "\n  ");
    format!("apiVersion: weir.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: a}}\nspec:\n  {spec}\n")
}

fn stream(spec: &str) -> String {
    document("Stream", &format!("accountRef: {{name: shop}}\n{spec}"))
}

fn consumer(spec: &str) -> String {
    document(
        "Consumer",
        &format!("accountRef: {{name: shop}}\nstreamName: S\n{spec}"),
    )
}

fn read_one(yaml: &str) -> Resource {
    let mut resources = parse_documents(yaml).unwrap_or_else(|problems| panic!("{problems:?}"));
    assert_eq!(resources.len(), 1);
    resources.remove(0).value
}

/// The file is refused for this one reason, at this line.
fn refused(yaml: &str, line: usize, field: &str, message: &str) {
    let problems = parse_documents(yaml).expect_err(yaml);
    let problem = &problems[0];
    let shown = format!("{problem}");
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert_eq!(
        (problem.position.line, problem.field.as_str()),
        (line, field),
        "{shown}"
    );
    assert!(problem.message.contains(message), "{shown}");
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn examples_are_valid_and_can_be_applied_together() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples");
    let mut found = HashSet::new();
    let files = [folder.join("bridges"), folder].map(std::fs::read_dir);
    let files = files
        .into_iter()
        .flat_map(|files| files.expect("there are examples"));
    let paths = files.map(|file| file.expect("it can be listed").path());
    for path in paths.filter(|path| path.is_file()) {
        let text = std::fs::read_to_string(&path).expect("it can be read");
        let manifest = parse_manifest(text.as_bytes());
        let manifest =
            manifest.unwrap_or_else(|problems| panic!("{}: {problems:?}", path.display()));
        // Their kinds are skipped with a note; the Kubernetes suite applies them.
        let is_backup = path.ends_with("backup.yaml") || path.ends_with("restore.yaml");
        assert_eq!(
            manifest.notes.len(),
            usize::from(is_backup),
            "{}",
            path.display()
        );
        let resources = manifest
            .resources
            .iter()
            .map(|found| found.value.id().to_string());
        let clusters = manifest
            .clusters
            .into_iter()
            .filter_map(|found| found.value.metadata.name);
        for title in resources.chain(clusters) {
            assert!(found.insert(title.clone()), "{title} is there twice");
        }
    }
    assert!(!found.is_empty());
}

#[test]
fn what_an_example_says_is_understood() {
    let orders = include_str!("../../../../examples/orders.yaml");
    let resources = parse_documents(orders).unwrap_or_else(|problems| panic!("{problems:?}"));
    let ids: Vec<String> = resources
        .iter()
        .map(|found| found.value.id().to_string())
        .collect();
    assert_eq!(ids.len(), 6);
    assert_eq!(ids[0], "Account/default/shop");
    let line = orders
        .lines()
        .position(|line| line.starts_with("apiVersion"));
    assert_eq!(Some(resources[0].position.line - 1), line);
    let stream = resources.iter().find_map(|found| match &found.value {
        Resource::Stream(stream) => Some(stream),
        _ => None,
    });
    let stream = stream.expect("a stream");
    let limits = stream.spec.limits.clone().unwrap_or_default();
    assert_eq!(stream.stream_name(), "ORDERS");
    assert_eq!(limits.max_age, Some(Duration::from_secs(7 * 86_400)));
    assert_eq!(limits.max_bytes, Some(Quantity::from_bytes(256 << 20)));
}

#[test]
fn defaults_are_filled_in() {
    let Resource::Consumer(consumer) = read_one(&consumer("")) else {
        panic!("a consumer");
    };
    assert_eq!(
        consumer.spec.ack.policy,
        crate::consumer::AckPolicy::Explicit
    );
    assert_eq!(consumer.consumer_name(), "a");
    let Resource::Stream(stream) = read_one(&stream("")) else {
        panic!("a stream");
    };
    assert_eq!(
        (stream.spec.replicas, stream.spec.acknowledge_publishes),
        (None, true)
    );
    assert_eq!(stream.stream_name(), "a");
}

#[test]
fn files_may_have_comments_and_empty_documents() {
    let yaml = format!("# a file\n---\n---\n# one\n{ACCOUNT}spec: {{}}\n---\n");
    let resources = parse_documents(&yaml).expect("a valid file");
    assert_eq!(resources.len(), 1);
    assert_eq!(resources[0].position.line, 5);
    assert!(parse_documents("").expect("an empty file").is_empty());
}

#[test]
fn faults_of_form_are_placed() {
    refused("a: [", 1, "", "unclosed bracket");
    refused(
        &format!("{ACCOUNT}spec: {{}}\n---\na: b: c\n"),
        6,
        "",
        "mapping values are not allowed",
    );
    refused("- a", 1, "", "kind: List");
    refused("a", 1, "", "starts with apiVersion");
    refused("replicas: 3", 1, "", "not a manifest");
    refused("kind: Stream", 1, "apiVersion", "is required");
    let kind = ACCOUNT.replace("Account", "Acount");
    refused(&kind, 2, "kind", "did you mean \"Account\"?");
    refused(ACCOUNT, 1, "spec", "is required");
    let name = ACCOUNT.replace("shop", "My_Shop");
    refused(
        &format!("{name}spec: {{}}"),
        3,
        "metadata.name",
        "lowercase letters",
    );
}

#[test]
fn unknown_fields_are_refused_with_a_hint() {
    refused(
        &stream("limits: {maxage: 7d}"),
        6,
        "spec.limits.maxage",
        "did you mean \"maxAge\"?",
    );
    refused(
        &stream("subject: [a]"),
        6,
        "spec.subject",
        "did you mean \"subjects\"?",
    );
    refused(
        &format!("{ACCOUNT}spec: {{}}\nspecs: 1\n"),
        5,
        "specs",
        "did you mean \"spec\"?",
    );
    let metadata = ACCOUNT.replace("name: shop", "name: shop, label: {}");
    refused(
        &format!("{metadata}spec: {{}}"),
        3,
        "metadata.label",
        "did you mean \"labels\"?",
    );
}

#[test]
fn values_that_do_not_fit_are_refused() {
    let field = |spec: &str, field: &str, message: &str| {
        refused(&stream(spec), 6, &format!("spec.{field}"), message);
    };
    field("replicas: three", "replicas", "not an integer");
    field("replicas: 1.5", "replicas", "not an integer");
    field("replicas: 9", "replicas", "maximum of 5");
    field("replicas: 0", "replicas", "minimum of 1");
    field("limits: {maxAge: 7}", "limits.maxAge", "unit");
    field("limits: {maxAge: 7 days}", "limits.maxAge", "such as 7d");
    field(
        "limits: {maxBytes: 1GB}",
        "limits.maxBytes",
        "such as 1000, 256Mi",
    );
    field(
        "limits: {maxBytes: -1}",
        "limits.maxBytes",
        "remove the field",
    );
    field(
        "limits: {maxMessages: 0}",
        "limits.maxMessages",
        "minimum of 1",
    );
    field("subjects: [a, ~]", "subjects[1]", "empty list item");
    field("compression: true", "compression", "none, s2");
    field("maxAge: 1h", "maxAge", "did you mean spec.limits.maxAge?");
    field("sealed: 1", "sealed", "true or false");
    field("subjects: a", "subjects", "a list");
    field("subjects: [a, 'b c']", "subjects[1]", "pattern");
    field(
        "retention: workQueue",
        "retention",
        "did you mean \"Workqueue\"?",
    );
    field("name: a.b", "name", "pattern");
    field("metadata: {a: 1}", "metadata.a", "quotes");
    let time = consumer("pauseUntil: tomorrow");
    refused(&time, 7, "spec.pauseUntil", "2030-01-31T12:00:00Z");
    // The pattern allows what does not fit into 64 bits.
    refused(&stream("limits: {maxAge: 999999d}"), 1, "", "too long");
}

#[test]
fn rules_are_judged_as_api_servers_do() {
    let of_stream = |spec: &str, message: &str| {
        let problems = parse_documents(&stream(spec)).expect_err(spec);
        assert!(
            problems
                .iter()
                .any(|problem| problem.message.contains(message)),
            "{problems:?}"
        );
    };
    for (kind, also) in [
        ("Stream", ""),
        ("KVBucket", ""),
        ("ObjectStore", ""),
        ("Consumer", "streamName: S"),
    ] {
        let nowhere = document(kind, &format!("description: d\n{also}"));
        refused(&nowhere, 4, "spec", "set exactly one of accountRef");
        let twice =
            format!("accountRef: {{name: a}}\nconnection: {{servers: ['nats://a:4222']}}\n{also}");
        refused(&document(kind, &twice), 4, "spec", "exactly one");
    }
    of_stream("discard: {perSubject: true}", "discard.policy: new");
    of_stream(
        "mirror: {name: A}\nsubjects: [a]",
        "cannot be combined with subjects or sources",
    );
    of_stream(
        "sources: [{name: A, startSequence: 1, startTime: '2030-01-01T00:00:00Z'}]",
        "startSequence and startTime are mutually exclusive",
    );
    of_stream("persistMode: async\nreplicas: 3", "requires replicas: 1");
    of_stream("allow: {schedules: true}", "requires allow.rollup");
    of_stream(
        "discard: {perSubject: true, policy: new}",
        "limits.maxMessagesPerSubject",
    );
    of_stream(
        "denyPurge: true\nallow: {rollup: true}",
        "denyPurge are mutually exclusive",
    );
    of_stream("subjectDeleteMarkerTTL: 1m", "allow.messageTTL");
    of_stream("metadata: {weir.dev/owner: me}", "choose another key");
    let of_consumer = |spec: &str, message: &str| {
        let problems = parse_documents(&consumer(spec)).expect_err(spec);
        assert!(
            problems
                .iter()
                .any(|problem| problem.message.contains(message)),
            "{problems:?}"
        );
    };
    of_consumer("streamRef: {name: s}", "exactly one of streamRef");
    of_consumer("type: Push", "push.subject");
    of_consumer("push: {subject: a}", "type: Pull does not allow push");
    of_consumer(
        "type: Push\npush: {subject: a, flowControl: true}",
        "push.heartbeat",
    );
    of_consumer("deliver: {startSequence: 5}", "byStartSequence");
    of_consumer("deliver: {policy: byStartTime}", "startTime");
    of_consumer(
        "ack: {wait: 1s, backoff: [1s]}",
        "ack.wait are mutually exclusive",
    );
    of_consumer("ack: {maxDeliver: 1, backoff: [1s, 2s]}", "ack.maxDeliver");
    of_consumer("ack: {policy: none, wait: 1s}", "ack.policy: none");
    of_consumer("ack: {policy: flowControl}", "type: Push");
    of_consumer(
        "type: Push\npush: {subject: a}\nack: {policy: flowControl, maxDeliver: 2}",
        "does not allow wait, maxDeliver",
    );
    of_stream(
        "sources: [{name: A, filterSubject: a, consumer: {name: c, deliverSubject: d}}]",
        "consumer cannot be combined",
    );
    let user = document("User", "accountRef: {name: shop}\nrotateBefore: 1h");
    refused(&user, 4, "spec", "rotateBefore requires expiresAfter");
    let user = document(
        "User",
        "accountRef: {name: shop}\npermissions: {publish: {}}",
    );
    refused(&user, 6, "spec.permissions.publish", "omit the whole block");
    let of_user = |spec: &str, message: &str| {
        let yaml = document("User", &format!("accountRef: {{name: shop}}\n{spec}"));
        let problems = parse_documents(&yaml).expect_err(spec);
        assert!(problems[0].message.contains(message), "{problems:?}");
    };
    let key = format!("U{}", "A".repeat(55));
    of_user("authMethod: NKey", "must be set together");
    of_user(&format!("publicKey: {key}"), "must be set together");
    of_user(
        "authMethod: Token",
        "is not one of JWT, NKey, Bearer, Password",
    );
    of_user("limits: {timeZone: Europe/Berlin}", "allowedTimes");
    of_user(
        "limits: {allowedTimes: [{start: '8', end: '9'}]}",
        "pattern",
    );
    of_user("secretTemplate: {labels: {weir.dev/a: b}}", "another key");
    let extra = |key: &str, from: &str| {
        format!("secretTemplate: {{extraKeys: [{{key: {key}, from: {from}}}]}}")
    };
    of_user(&extra("url", "url"), "are reserved");
    of_user(&extra("a", "user.jwt"), "user.creds with authMethod: JWT");
    let bearer = format!("authMethod: Bearer\n{}", extra("a", "user.creds"));
    of_user(&bearer, "user.creds with authMethod: JWT");
    let tiers = "jetstreamLimits: {fileStore: 1Gi}\njetstreamTiers: {R3: {fileStore: 1Gi}}";
    let tiers = document("Account", tiers);
    refused(&tiers, 4, "spec", "jetstreamLimits are mutually exclusive");
    let tier = document("Account", "jetstreamTiers: {R7: {fileStore: 1Gi}}");
    refused(&tier, 5, "spec.jetstreamTiers", "R1 to R5");
    let import = document("Account", "imports: [{subject: a}]");
    refused(&import, 5, "spec.imports[0]", "exactly one of accountRef");
    let export = document("Account", "exports: [{subject: a, responseType: Stream}]");
    refused(&export, 5, "spec.exports[0]", "type: Service; set it");
    let account = document("Account", "jetstreamLimits: {streams: 5}");
    refused(&account, 5, "spec.jetstreamLimits", "fileStore: 1Gi");
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn what_servers_can_not_change_is_refused() {
    let change = |old: &str, new: &str, message: &str| {
        let failures = read_one(new).check_rules(Some(&read_one(old)));
        match message {
            "" => assert_eq!(failures, []),
            message => assert!(failures[0].message.contains(message), "{failures:?}"),
        }
    };
    let of_stream = |old: &str, new: &str, message| change(&stream(old), &stream(new), message);
    of_stream("", "replicas: 3\nlimits: {maxAge: 1d}", "");
    of_stream("retention: limits", "retention: interest", "");
    of_stream(
        "retention: limits",
        "retention: workqueue",
        "move the messages",
    );
    of_stream("storage: file", "storage: memory", "storage is immutable");
    of_stream("name: A", "name: B", "cannot be renamed");
    of_stream("name: A", "", "cannot be renamed");
    of_stream("denyDelete: true", "", "denyDelete cannot be disabled");
    of_stream(
        "allow: {messageTTL: true}",
        "",
        "messageTTL cannot be disabled",
    );
    of_stream("sealed: true", "sealed: false", "sealed cannot be disabled");
    of_stream("", "firstSequence: 9", "firstSequence is immutable");
    of_stream("", "mirror: {name: A}", "mirror cannot be added or changed");
    of_stream("mirror: {name: A}", "mirror: {name: B}", "only removed");
    of_stream("mirror: {name: A}", "", "");
    of_stream("", "persistMode: async", "persistMode is immutable");
    of_stream("", "allow: {counters: true}", "counters is immutable");
    of_stream("", "allow: {direct: true}", "");
    of_stream("", "domain: hub", "domain is immutable");
    change(
        &stream(""),
        &document("Stream", "accountRef: {name: other}"),
        "accountRef is immutable",
    );
    let of_consumer =
        |old: &str, new: &str, message| change(&consumer(old), &consumer(new), message);
    of_consumer("", "ack: {wait: 1m}\nfilterSubjects: [a]", "");
    of_consumer(
        "ack: {policy: explicit}",
        "ack: {policy: all}",
        "ack.policy is immutable",
    );
    of_consumer("", "deliver: {policy: new}", "deliver is immutable");
    of_consumer("", "priority: {policy: overflow, groups: [a]}", "");
    of_consumer("", "pull: {maxBatch: 5}", "");
    of_consumer("", "pull: {maxWaiting: 5}", "pull.maxWaiting is immutable");
    of_consumer("", "pull: {maxWaiting: 512}", "");
    of_consumer("", "type: Push\npush: {subject: a}", "type is immutable");
    of_consumer("", "memoryStorage: true", "memoryStorage is immutable");
    let bucket = |spec: &str| document("KVBucket", &format!("accountRef: {{name: shop}}\n{spec}"));
    change(&bucket("history: 1"), &bucket("history: 9"), "");
    change(
        &bucket("bucket: a"),
        &bucket("bucket: b"),
        "bucket is immutable",
    );
    change(&bucket("limitMarkerTTL: 1m"), &bucket(""), "not removed");
    change(&bucket("mirror: {bucket: a}"), &bucket(""), "");
    change(&bucket(""), &bucket("mirror: {bucket: a}"), "only removed");
    let store = |spec: &str| {
        document(
            "ObjectStore",
            &format!("accountRef: {{name: shop}}\n{spec}"),
        )
    };
    change(
        &store("bucket: a"),
        &store("bucket: b"),
        "bucket is immutable",
    );
    change(&store("ttl: 1d"), &store("ttl: 2d"), "");
    let user = |spec: &str| document("User", &format!("accountRef: {{name: shop}}\n{spec}"));
    let typed = user("secretTemplate: {type: a/b}");
    change(&user(""), &typed, "Secret's type is immutable");
    change(
        &typed,
        &user("authMethod: Bearer"),
        "Secret's type is immutable",
    );
    let renamed = user("secretTemplate: {type: a/b, name: other}");
    change(&user(""), &renamed, "");
    change(
        &typed,
        &user("secretTemplate: {type: a/b, labels: {a: b}}"),
        "",
    );
}

#[test]
fn every_pattern_of_a_schema_compiles() {
    fn check(schema: &Value, seen: &mut usize) {
        if let Some(pattern) = schema["pattern"].as_str() {
            *seen += 1;
            assert!(regex::Regex::new(pattern).is_ok(), "{pattern}");
        }
        match schema {
            Value::Object(fields) => fields.values().for_each(|field| check(field, seen)),
            Value::Array(items) => items.iter().for_each(|item| check(item, seen)),
            _ => {}
        }
    }
    let mut seen = 0;
    for definition in crds::definitions() {
        check(&crds::schema(definition), &mut seen);
    }
    assert!(seen > 20);
}

proptest::proptest! {
    #[test]
    fn no_file_panics(yaml in "[-a-z:{}\\[\\] \n\r\té<%,.#'\"&*!|>0-9]*") {
        let _ = parse_documents(&yaml);
    }
}

#[test]
fn the_examples_of_bridges_are_valid_and_so_are_their_users() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/bridges");
    let files = std::fs::read_dir(folder).expect("the examples are there");
    let mut count = 0;
    for file in files {
        let bytes = std::fs::read(file.expect("a file").path()).expect("it is readable");
        let manifest = crate::parse_manifest(&bytes).expect("it is valid");
        assert_eq!((manifest.notes, manifest.secrets.len()), (Vec::new(), 1));
        for bridge in manifest.bridges {
            let user = serde_json::json!(bridge.value.user());
            crate::parse_document(user).expect("the API server would accept it");
            let same = bridge.value.validate_cel_update(&bridge.value);
            assert!(same.is_ok(), "{same:?}");
            count += 1;
        }
    }
    assert_eq!(count, 11);
}

#[test]
fn a_user_does_not_become_unrestricted_by_losing_its_last_grant() {
    let user = |spec: &str| document("User", &format!("accountRef: {{name: shop}}\n{spec}"));
    refused(&user("grants:"), 6, "spec.grants", "grants: {}");
    let old = read_one(&user("grants: {streams: [{name: ORDERS}]}"));
    for (spec, is_accepted) in [
        ("grants: {}", true),
        ("", false),
        ("permissions: {publish: {allow: [a]}}", false),
        (
            "permissions: {publish: {deny: [a]}, subscribe: {allow: [a]}}",
            false,
        ),
        (
            "permissions: {publish: {allow: ['>']}, subscribe: {allow: ['>']}}",
            true,
        ),
    ] {
        let failures = read_one(&user(spec)).check_rules(Some(&old));
        assert_eq!(failures.is_empty(), is_accepted, "{spec}: {failures:?}");
    }
}
