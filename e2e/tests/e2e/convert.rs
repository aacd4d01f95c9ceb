//! `weir convert`.

use std::process::Command;

use e2e::{free_up_port, weir};
use serde_json::{Value, json};

const VALUES: &str = include_str!("convert/values.yaml");
const NACK: &str = include_str!("convert/nack.yaml");
/// Part of every password in the input.
const PASSWORD: &str = "hunter2";

struct Converted {
    is_done: bool,
    text: String,
    notes: String,
    documents: Vec<Value>,
}

impl Converted {
    fn find(&self, kind: &str, name: &str) -> Option<&Value> {
        let mut documents = self.documents.iter();
        documents.find(|found| found["kind"] == kind && found["metadata"]["name"] == name)
    }

    fn spec(&self, kind: &str, name: &str) -> &Value {
        let found = self.find(kind, name);
        &found.unwrap_or_else(|| panic!("no {kind} {name}: {}{}", self.notes, self.text))["spec"]
    }

    /// The fields that are reported as not converted.
    fn lost(&self) -> Vec<&str> {
        let lines = self
            .notes
            .lines()
            .filter(|line| line.starts_with("not converted: "));
        let fields = lines.filter_map(|line| line.rsplit(": ").find(|part| is_path(part)));
        let mut fields: Vec<&str> = fields.collect();
        fields.sort_unstable();
        fields
    }
}

fn is_path(text: &str) -> bool {
    ["spec.", "config.", "container.", "promExporter"]
        .iter()
        .any(|start| text.starts_with(start))
}

/// Also checks that only Secrets have passwords.
fn convert(input: impl AsRef<[u8]>, flags: &[&str]) -> Converted {
    let mut command = Command::new(weir());
    command.args(["convert", "-"]).args(flags);
    let output = e2e::output_for(&mut command, input.as_ref());
    let [text, notes] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
    assert!(!notes.contains(PASSWORD), "{notes}");
    for document in text.split("---\n") {
        assert!(
            !document.contains(PASSWORD) || document.contains("stringData"),
            "{document}"
        );
    }
    let documents = text
        .split("---\n")
        .skip(1)
        .map(|text| serde_yaml::from_str(text).expect("YAML"));
    Converted {
        is_done: output.status.success(),
        documents: documents.collect(),
        text,
        notes,
    }
}

#[test]
fn nack_resources_keep_their_meaning_and_the_rest_is_listed() {
    let converted = convert(NACK, &[]);
    let account = json!({"name": "shop"});
    let orders = json!({
        "accountRef": account, "name": "ORDERS", "subjects": ["orders.>"], "storage": "file", "replicas": 3, "retention": "limits",
        "discard": {"policy": "old"}, "limits": {"maxAge": "168h", "maxBytes": "1Gi"}, "subjectDeleteMarkerTTL": "1m",
        "allow": {"direct": true, "messageTTL": true, "rollup": true}, "republish": {"source": "orders.>", "destination": "seen.orders.>"},
    });
    let audit = json!({
        "accountRef": account, "name": "AUDIT", "storage": "memory", "replicas": 1, "limits": {"maxBytes": "1000000"}, "managementPolicy": "CreateOnly",
        "sources": [{"name": "ORDERS", "startSequence": 1, "subjectTransforms": [{"source": "orders.>", "destination": "audit.>"}]}],
    });
    let shipping = json!({
        "accountRef": account, "streamName": "ORDERS", "name": "SHIPPING", "filterSubjects": ["orders.placed"], "sampleFrequency": 50,
        "deliver": {"policy": "byStartSequence", "startSequence": 5}, "ack": {"policy": "explicit", "maxDeliver": 5},
        "pull": {"maxBatch": 100}, "priority": {"policy": "pinnedClient", "groups": ["packers"], "pinnedTTL": "30s"},
    });
    let feed = json!({
        "accountRef": account, "streamName": "ORDERS", "name": "feed", "type": "Push", "ack": {"policy": "none"},
        "push": {"subject": "feed.orders", "flowControl": true, "heartbeat": "5s"},
    });
    let settings = json!({"accountRef": {"name": "default"}, "bucket": "settings", "replicas": 1, "history": 5, "limitMarkerTTL": "1m", "compression": "s2"});
    for (kind, name, expected) in [
        ("Stream", "orders", orders),
        ("Stream", "audit", audit),
        ("Consumer", "shipping", shipping),
        ("Consumer", "feed", feed),
        ("KVBucket", "settings", settings),
        (
            "ObjectStore",
            "invoices",
            json!({"accountRef": account, "bucket": "invoices", "replicas": 1, "ttl": "720h"}),
        ),
    ] {
        assert_eq!(*converted.spec(kind, name), expected);
    }
    let metadata = &converted.find("Stream", "orders").expect("it is there")["metadata"];
    assert_eq!(
        *metadata,
        json!({"name": "orders", "labels": {"team": "shop"}})
    );
    let lost = [
        "spec.ackWait",
        "spec.creds",
        "spec.futureField",
        "spec.maxDeliver",
        "spec.servers",
        "spec.servers, user",
    ];
    assert_eq!(converted.lost(), lost);

    let windows = format!("\u{feff}{}", NACK.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [windows.into_bytes(), utf16] {
        assert_eq!(convert(saved, &[]).text, converted.text);
    }
}

#[test]
fn scheduling_metadata_becomes_fields() {
    let consumer = |order_by: &str| {
        let metadata = json!({"weir.dev/order-by": order_by, "team": "shop"});
        let spec = json!({"streamName": "S", "ackPolicy": "explicit", "metadata": metadata});
        let document = json!({
            "apiVersion": "jetstream.nats.io/v1beta2", "kind": "Consumer", "metadata": {"name": "c"}, "spec": spec,
        });
        convert(document.to_string(), &[])
    };
    let converted = consumer("2,3");
    let spec = converted.spec("Consumer", "c");
    assert_eq!(spec["scheduling"], json!({"orderBy": {"tokens": [2, 3]}}));
    assert_eq!(spec["metadata"], json!({"team": "shop"}));
    let refused = consumer("second");
    let is_named = refused.notes.contains("order-by has an invalid value");
    assert!(!refused.is_done && is_named, "{}", refused.notes);
}

#[test]
fn kept_servers_get_their_logins_from_secrets() {
    let converted = convert(NACK, &["--keep-servers"]);
    let connection = |secret: &str, username: &str, password: &str| {
        json!({
            "servers": ["nats://nats.old.svc:4222"],
            "usernameSecretRef": {"name": secret, "key": username},
            "passwordSecretRef": {"name": secret, "key": password},
        })
    };
    assert_eq!(
        converted.spec("Stream", "orders")["connection"],
        connection("nack", "name", "pass")
    );
    let made = "settings-nats-login";
    assert_eq!(
        converted.spec("KVBucket", "settings")["connection"],
        connection(made, "username", "password")
    );
    let secret = converted.find("Secret", made).expect("a Secret");
    assert_eq!(
        secret["stringData"],
        json!({"username": "app", "password": "hunter2/url"})
    );
}

#[test]
fn chart_values_become_a_cluster_with_the_same_logins() {
    let converted = convert(VALUES, &[]);
    let login = |name: &str, secret: &str, key: &str| json!({"username": name, "passwordSecretRef": {"name": secret, "key": key}, "userRef": {"name": format!("shop-{name}")}});
    let cluster = json!({
        "replicas": 3, "storage": {"size": "20Gi", "className": "fast"}, "jetstream": {"memoryStore": "256Mi"}, "overcommitStorage": true,
        "listeners": {
            "client": {"noAdvertise": true, "plaintext": true}, "websocket": {"tls": {"secretName": "websocket-tls"}}, "leafnode": {"plaintext": true},
        },
        "limits": {"maxPayload": "2Mi", "writeDeadline": "5s"}, "configOverrides": {"ping_max": 3},
        "resources": {"requests": {"cpu": "0.5", "memory": "1Gi"}, "limits": {"memory": 0}}, "nodeSelector": {"ssd": "on"}, "podTemplate": {"onePerNode": true},
        "logins": [
            login("web", "main-logins", "web"), login("worker", "worker", "password"), login("batch", "main-logins", "batch"),
            {"anonymous": true, "userRef": {"name": "shop-guest"}},
        ],
    });
    assert_eq!(*converted.spec("Cluster", "main"), cluster);
    assert!(
        converted.text.contains(r#""on""#) || converted.text.contains("'on'"),
        "kubectl reads a bare on as true"
    );
    let secret = converted.find("Secret", "main-logins").expect("a Secret");
    assert_eq!(
        secret["stringData"],
        json!({"web": "hunter2-web", "batch": "hunter2-batch"})
    );
    let permissions =
        json!({"publish": {"allow": ["orders.>"]}, "subscribe": {"allow": ["_INBOX.>"]}});
    assert_eq!(
        converted.spec("User", "shop-web")["permissions"],
        permissions
    );
    assert_eq!(
        converted.find("User", "shop-odd"),
        None,
        "it would have had no restrictions"
    );
    assert_eq!(
        converted.spec("Account", "shop")["jetstreamLimits"],
        json!({"fileStore": "5Gi", "memoryStore": "768Mi"})
    );
    assert_eq!(
        converted.spec("Account", "data-lab")["imports"][0]["localSubject"],
        "shop.orders.>"
    );
    let lost = [
        "config.cluster.routeURLs",
        "config.jetstream.merge.max_outstanding_catchup",
        "config.leafnodes.merge.remotes",
        "config.merge.accounts.SHOP.users[3]",
        "config.merge.accounts.SYS",
        "container.env.GOMEMLIMIT",
        "promExporter",
    ];
    assert_eq!(converted.lost(), lost);
}

#[test]
fn only_listeners_that_certainly_had_no_tls_stay_plaintext() {
    let listeners = |config: &str| {
        let converted = convert(format!("config: {config}"), &[]);
        converted.spec("Cluster", "main")["listeners"].clone()
    };
    let all = "{websocket: {enabled: true}, mqtt: {enabled: true, tls: {enabled: false}}, leafnodes: {enabled: true}}";
    let plaintext = json!({"plaintext": true});
    assert_eq!(
        listeners(all),
        json!({"client": plaintext, "websocket": plaintext, "mqtt": plaintext, "leafnode": plaintext})
    );
    assert_eq!(
        listeners("{mqtt: {enabled: true, merge: {tls: {cert_file: a}}}}"),
        json!({"client": plaintext, "mqtt": {}})
    );
    for hidden in [
        "{merge: {tls: {cert_file: a}}}",
        "{merge: {$include: tls.conf}}",
        "{nats: {tls: {enabled: 'true'}}}",
        "{patch: [{op: add, path: /tls, value: {cert_file: a}}]}",
    ] {
        assert_eq!(listeners(hidden), Value::Null, "{hidden}");
    }
    let incomplete = helm_release("nats", &json!({"valuesFrom": [{"name": "tls"}]}));
    let converted = convert(incomplete.to_string(), &[]);
    assert_eq!(converted.spec("Cluster", "main")["listeners"], Value::Null);
    assert!(converted.notes.contains("listeners.client.plaintext"));
}

#[test]
fn only_a_monitoring_port_that_was_published_stays_open() {
    let published = "service: {ports: {monitor: {enabled: true}}}";
    for (values, expected) in [
        (published.to_owned(), json!({"monitorLogin": false})),
        ("promExporter: {enabled: true}".to_owned(), Value::Null),
        (
            format!("{published}\nconfig: {{monitor: {{tls: {{enabled: true}}}}}}"),
            Value::Null,
        ),
    ] {
        let converted = convert(&values, &[]);
        let policy = &converted.spec("Cluster", "main")["networkPolicy"];
        assert_eq!(*policy, expected, "{values}");
    }
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn only_servers_that_were_open_get_an_anonymous_login() {
    let logins = |config: &str| {
        convert(format!("nats: {{config: {config}}}"), &[]).spec("Cluster", "main")["logins"]
            .clone()
    };
    for open in [
        "{jetstream: {enabled: true}}",
        "{merge: {accounts: {$SYS: {users: [{user: a, password: b}]}}}}",
        "{merge: {system_account: S, accounts: {S: {users: [{user: a, password: b}]}}}}",
        "{merge: {accounts: {A: {}, B: {}}}}",
    ] {
        assert_eq!(logins(open)[0]["anonymous"], true, "{open}");
    }
    let token = logins("{merge: {authorization: {token: hunter2}}}");
    let expected = json!({"tokenSecretRef": {"name": "main-logins", "key": "token"}, "userRef": {"name": "default-token"}});
    assert_eq!(token, json!([expected]));
    for hidden in [
        "{merge: {$include: auth.conf}}",
        "{merge: {authorization: << $AUTH >>}}",
        "{merge: {accounts: {$SYS: {}, $include: more.conf}}}",
        "{merge: {accounts: {A: {}, $SYS: {users: [{user: a, password: b}]}}}}",
        "{merge: {authorization: {}, accounts: {$SYS: {users: [{user: a, password: b}]}}}}",
        "{resolver: {enabled: true}}",
        "{patch: [{op: add, path: /authorization, value: {token: hunter2}}]}",
    ] {
        assert_eq!(logins(hidden), Value::Null, "{hidden}");
        let notes = convert(format!("config: {hidden}"), &[]).notes;
        assert!(notes.contains("without credentials"), "{notes}");
    }
}

fn helm_release(name: &str, spec: &Value) -> Value {
    json!({"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease", "metadata": {"name": name, "namespace": "shop"}, "spec": spec})
}

fn application(helm: &Value) -> Value {
    let spec = json!({"destination": {"namespace": "shop"}, "sources": [{"chart": "nack"}, {"chart": "nats", "helm": helm}]});
    json!({"apiVersion": "argoproj.io/v1alpha1", "kind": "Application", "metadata": {"name": "bus"}, "spec": spec})
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn values_are_found_in_flux_and_argo_resources() {
    let values = json!({"config": {"cluster": {"enabled": true, "replicas": 5}}});
    let expected = convert(values.to_string(), &["-n", "shop"]).documents;
    let flux = |name, chart: &str, values: &Value| {
        helm_release(
            name,
            &json!({"chart": {"spec": {"chart": chart}}, "values": values}),
        )
    };
    let three = json!({"config": {"cluster": {"enabled": true, "replicas": 3}}});
    let five = json!([{"name": "config.cluster.replicas", "value": "5"}]);
    for resource in [
        flux("bus", "nats", &values),
        application(&json!({"values": values.to_string()})),
        application(&json!({"values": three.to_string(), "valuesObject": values})),
        application(&json!({"valuesObject": three, "parameters": five})),
    ] {
        let (before, after) = (
            flux("cache", "redis", &three),
            flux("second", "nats", &three),
        );
        let converted = convert(format!("{before}\n---\n{resource}\n---\n{after}"), &[]);
        assert_eq!(converted.documents, expected, "{}", converted.notes);
        assert!(converted.notes.contains("another release"));
    }
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn values_from_elsewhere_are_reported_and_open_no_cluster() {
    let flux = |chart: Value, values: Value| {
        helm_release("nats", &json!({"chart": {"spec": chart}, "values": values}))
    };
    let in_git = json!({"chart": "nats", "sourceRef": {"kind": "GitRepository"}});
    let closed = "without credentials";
    for (resource, field) in [
        (flux(Value::Null, json!({"config": {}})), closed),
        (flux(in_git, json!({"config": {}})), closed),
        (
            flux(
                json!({"chart": "platform"}),
                json!({"nats": {"config": {}}}),
            ),
            closed,
        ),
        (flux(json!({"chart": "nats"}), Value::Null), closed),
        (json!({"config": {}, "auth": {"enabled": true}}), closed),
        (
            helm_release("nats", &json!({"valuesFrom": [{"name": "auth"}]})),
            "spec.valuesFrom",
        ),
        (
            application(&json!({"values": "config: {}", "valueFiles": ["auth.yaml"]})),
            "helm.valueFiles",
        ),
        (
            application(&json!({"values": "a: [hunter2"})),
            "helm.values",
        ),
        (
            application(&json!({"parameters": [{"name": "a[0]", "value": "hunter2"}]})),
            "helm.parameters",
        ),
    ] {
        let converted = convert(resource.to_string(), &[]);
        assert_eq!(converted.spec("Cluster", "main")["logins"], Value::Null);
        assert!(converted.notes.contains(field), "{}", converted.notes);
    }
}

#[test]
fn a_stray_key_or_another_subchart_takes_one_line() {
    for (input, key) in [
        ("{config: {}, natsbox: {enabled: true}}", "natsbox"),
        ("{nats: {config: {}}, database: {a: 1, b: 2}}", "database"),
    ] {
        let converted = convert(input, &[]);
        assert!(converted.is_done, "{}", converted.notes);
        assert_eq!(converted.notes.matches(key).count(), 1);
    }
}

#[test]
fn bad_input_is_named_and_nothing_is_written() {
    let invalid = NACK.replace("168h", "1 week");
    let homeless = NACK.replace("  account: shop\n  bucket", "  bucket");
    let twice = format!("{NACK}---\n{}", NACK.replace("720h", "1h"));
    let cases: [(&str, &[&str], &str); 8] = [
        (&invalid, &[], "spec.limits.maxAge"),
        (&homeless, &["--keep-servers"], "--server"),
        (&twice, &[], "defined differently"),
        ("config: {nats: {tls: {enabled: true}}}", &[], "secretName"),
        ("nats: {jetstream: {enabled: true}}", &[], "before 1.0"),
        ("- a\n- b", &[], "neither a resource"),
        ("a: [", &[], "<stdin>:"),
        ("", &[], "nothing to convert"),
    ];
    for (input, flags, expected) in cases {
        let converted = convert(input, flags);
        assert!(
            !converted.is_done && converted.text.is_empty(),
            "{expected}"
        );
        assert!(converted.notes.contains(expected), "{}", converted.notes);
    }
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn the_output_is_reconciled() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let file = dir.path().join("weir.yaml");
    std::fs::write(&file, convert(format!("{VALUES}---\n{NACK}"), &[]).text)
        .expect("room for a file");
    let mut command = Command::new(weir());
    command.args([
        "up",
        "--once",
        "--timeout=300",
        "--port",
        &free_up_port().to_string(),
        "--data",
    ]);
    let output = command
        .arg(dir.path().join("data"))
        .arg(file)
        .output()
        .expect("weir can be started");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{said}");
    assert!(
        said.contains("created    Consumer/default/shipping"),
        "{said}"
    );
}
