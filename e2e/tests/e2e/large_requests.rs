//! Requests with long lists. See `docs/reference/limits.md#input`.

use e2e::raw::Client;
use e2e::{Broker, Setup};
use serde_json::{Value, json};
use tempfile::TempDir;

const MIB: u64 = 1 << 20;

async fn start(files: &TempDir, memory_mib: u64) -> (Broker, Client) {
    let broker = Broker::start(Setup {
        extra: "accounts { A { jetstream: on, users: [{user: a, password: p}] } }\n".to_owned(),
        memory_bytes: Some(memory_mib * MIB),
        ..Setup::alone("broker", files.path())
    })
    .await;
    let client = Client::connect(broker.setup.client_port, "a").await;
    (broker, client)
}

async fn refusals(broker: &Broker) -> Option<u64> {
    let name = "weir_refusals_total{account=\"A\",reason=\"request_size\"}";
    broker.metric(name).await
}

/// `count` texts, in which `#` is replaced by their number.
fn numbered(form: &str, count: usize) -> Vec<String> {
    Vec::from_iter((0..count).map(|it| form.replace('#', &it.to_string())))
}

/// Sources in other domains, as those of a hub that collects from its leafnodes.
fn sources(count: usize) -> Value {
    let prefixes = numbered("$JS.edge#.API", count).into_iter();
    Value::from_iter(prefixes.map(|api| json!({"name": "O", "external": {"api": api}})))
}

fn metadata(count: usize) -> Value {
    Value::from_iter(
        numbered("key#", count)
            .into_iter()
            .map(|key| (key, "value")),
    )
}

/// Subjects that have `count` tokens together.
fn with_tokens(count: usize) -> Vec<String> {
    let mut subjects = numbered("t#.a.b.c.d.e.f.g.h.i", count / 10);
    subjects.extend(numbered("rest#", count % 10));
    subjects
}

/// A limit, and the fields of a request with that many entries.
type Limit = (usize, fn(usize) -> Value);

fn assert_too_large(response: &Value, limit: usize) {
    let error = &response["error"];
    assert_eq!(error["err_code"], 10052, "{limit}: {error}");
    let text = error["description"].as_str().unwrap();
    assert!(
        text.ends_with(&format!("maximum allowed is {limit}")),
        "{text}"
    );
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn each_list_of_a_stream_is_accepted_up_to_its_limit() {
    let limits: [Limit; 7] = [
        (
            25_000,
            |n| json!({"subjects": numbered("device.*.kind#", n)}),
        ),
        (10_000, |n| json!({"sources": sources(n)})),
        (10_000, |n| {
            let filters = numbered("device.#.>", n).into_iter();
            let transforms = Value::from_iter(filters.map(|it| json!({"src": it, "dest": it})));
            json!({"sources": [{"name": "O", "subject_transforms": transforms}]})
        }),
        (
            256,
            |n| json!({"placement": {"tags": numbered("!tag#", n)}}),
        ),
        (4096, |n| json!({"metadata": metadata(n)})),
        (4096, |n| json!({"subjects": [vec!["a"; n].join(".")]})),
        (200_000, |n| json!({"subjects": with_tokens(n)})),
    ];
    let files = TempDir::new().unwrap();
    let (broker, client) = start(&files, 256).await;
    for (limit, fields) in limits {
        let config = |count| {
            let mut config = fields(count);
            config["name"] = json!("S");
            config
        };
        let refused = client.try_api("STREAM.CREATE.S", config(limit + 1)).await;
        assert_too_large(&refused, limit);
        client.api("STREAM.CREATE.S", config(limit)).await;
        client.api("STREAM.UPDATE.S", config(limit)).await;
        let refused = client.try_api("STREAM.UPDATE.S", config(limit + 1)).await;
        assert_too_large(&refused, limit);
        client.api("STREAM.DELETE.S", Value::Null).await;
    }
    assert_eq!(refusals(&broker).await, Some(2 * limits.len() as u64));
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn each_list_of_a_consumer_is_accepted_up_to_its_limit() {
    let limits: [Limit; 6] = [
        (
            25_000,
            |n| json!({"filter_subjects": numbered("device.#.>", n)}),
        ),
        (10_000, |n| json!({"backoff": vec![1_000_000_000; n]})),
        (
            1024,
            |n| json!({"priority_policy": "overflow", "priority_groups": numbered("g#", n)}),
        ),
        (4096, |n| json!({"metadata": metadata(n)})),
        (4096, |n| json!({"filter_subject": vec!["a"; n].join(".")})),
        (100_000, |n| json!({"filter_subjects": with_tokens(n)})),
    ];
    let files = TempDir::new().unwrap();
    let (broker, client) = start(&files, 256).await;
    client.create_stream(json!({"name": "S"})).await;
    for (limit, fields) in limits {
        let create = async |count| {
            let mut config = fields(count);
            config["ack_policy"] = json!("explicit");
            config["durable_name"] = json!("C");
            let body = json!({"stream_name": "S", "config": config});
            client.try_api("CONSUMER.CREATE.S.C", body).await
        };
        assert_too_large(&create(limit + 1).await, limit);
        assert_eq!(create(limit).await["error"], Value::Null);
        client.api("CONSUMER.DELETE.S.C", Value::Null).await;
    }
    assert_eq!(refusals(&broker).await, Some(limits.len() as u64));
}

#[tokio::test]
async fn a_get_and_an_invalid_configuration_are_refused_for_their_lists() {
    let files = TempDir::new().unwrap();
    let (broker, client) = start(&files, 256).await;
    let config = json!({"name": "S", "subjects": ["key.*"], "allow_direct": true});
    client.create_stream(config).await;
    client.request("key.7", "", "value").await;
    let get = async |filters: Vec<String>| {
        let body = json!({"multi_last": filters}).to_string();
        client.request("$JS.API.DIRECT.GET.S", "", &body).await
    };
    get(numbered("key.#", 4096)).await;
    client
        .message("the value", |it| it.payload == "value")
        .await;
    for filters in [numbered("key.#", 4097), with_tokens(32_769)] {
        let headers = get(filters).await.headers;
        assert!(headers.starts_with(b"NATS/1.0 413"), "{headers:?}");
    }
    let body = format!(
        r#"{{"name":"X","sources":[{}{{}}]}}"#,
        "{},".repeat(340_000)
    );
    let response = client.request("$JS.API.STREAM.CREATE.X", "", &body).await;
    assert_eq!(response.json()["error"]["err_code"], 10025);
    assert_eq!(refusals(&broker).await, Some(3));
}

#[tokio::test]
async fn a_backup_beyond_a_limit_is_restored_and_the_stream_may_not_grow() {
    let files = TempDir::new().unwrap();
    let (broker, client) = start(&files, 256).await;
    client.create_stream(json!({"name": "S"})).await;
    client.request("S", "", "kept").await;
    client.send("SUB backup backup\r\n").await;
    let request = json!({"deliver_subject": "backup"});
    let state = client.api("STREAM.SNAPSHOT.S", request).await["state"].take();
    let is_chunk = |it: &e2e::raw::Message| it.subject == "backup";
    let mut chunks = Vec::new();
    e2e::until("the backup ends", async || {
        chunks = Vec::from_iter(client.messages().into_iter().filter(is_chunk));
        for chunk in chunks.iter().filter(|it| !it.reply.is_empty()) {
            client.publish(&chunk.reply, "", "", "").await;
        }
        let has_ended = chunks.last().is_some_and(|it| it.payload.is_empty());
        has_ended.then_some(()).ok_or("it has not")
    })
    .await;
    client.api("STREAM.DELETE.S", Value::Null).await;

    let config = |count| json!({"name": "S", "metadata": metadata(count)});
    let request = json!({"config": config(5000), "state": state});
    let begun = client.api("STREAM.RESTORE.S", request).await;
    let subject = begun["deliver_subject"].as_str().unwrap();
    let restorer = async_nats::ConnectOptions::with_user_and_password("a".into(), "p".into());
    let restorer = restorer.connect(broker.setup.url()).await.unwrap();
    for chunk in chunks {
        let sent = restorer.request(subject.to_owned(), chunk.payload);
        sent.await.unwrap();
    }

    let broker = Broker::start(broker.stop().await).await;
    let client = Client::connect(broker.setup.client_port, "a").await;
    let repeated = client.api("STREAM.CREATE.S", config(5000)).await;
    assert_eq!(repeated["state"]["messages"], 1);
    client.api("STREAM.UPDATE.S", config(4500)).await;
    assert_too_large(&client.try_api("STREAM.UPDATE.S", config(4600)).await, 4096);
    client.api("STREAM.DELETE.S", Value::Null).await;
}

#[tokio::test]
async fn sources_are_admitted_by_their_memory_even_if_created_at_once() {
    let files = TempDir::new().unwrap();
    let (_broker, client) = start(&files, 64).await;
    let create = async |name: &String| {
        let config = json!({"name": name, "sources": sources(2000)});
        let mut response = client
            .try_api(&format!("STREAM.CREATE.{name}"), config)
            .await;
        response["error"]["err_code"].take()
    };
    let names = numbered("S#", 6);
    let codes = futures::future::join_all(names.iter().map(create)).await;
    let refused = codes.iter().filter(|code| **code == 10028).count();
    let created = codes.iter().filter(|code| code.is_null()).count();
    assert!((1..=2).contains(&created), "{codes:?}");
    assert_eq!(created + refused, names.len(), "{codes:?}");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn pages_of_large_configurations_are_shorter_and_list_everything() {
    const COUNT: usize = 40;
    let files = TempDir::new().unwrap();
    let (_broker, client) = start(&files, 1024).await;
    let large = json!({"key": "v".repeat(120_000)});
    for name in numbered("S#", COUNT) {
        client
            .create_stream(json!({"name": name, "metadata": large}))
            .await;
        let config = json!({"durable_name": name, "metadata": large});
        let body = json!({"stream_name": "S0", "config": config});
        client
            .api(&format!("CONSUMER.CREATE.S0.{name}"), body)
            .await;
    }
    for (call, field) in [
        ("STREAM.LIST", "streams"),
        ("CONSUMER.LIST.S0", "consumers"),
    ] {
        let first = client.api(call, Value::Null).await;
        let listed = first[field].as_array().unwrap().len();
        assert!(listed < COUNT && first["limit"] == listed, "{listed}");
        let rest = client.api(call, json!({"offset": listed})).await;
        assert_eq!(listed + rest[field].as_array().unwrap().len(), COUNT);
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_whose_sources_exceed_a_lowered_limit_opens_and_can_be_reduced() {
    let files = TempDir::new().unwrap();
    let (broker, client) = start(&files, 256).await;
    let config = |count| json!({"name": "S", "sources": sources(count)});
    client.create_stream(config(10_000)).await;
    let mut setup = broker.stop().await;
    setup.memory_bytes = Some(64 * MIB);
    let broker = Broker::start(setup).await;
    broker.logs("so none of them runs").await;
    let client = Client::connect(broker.setup.client_port, "a").await;
    client.api("STREAM.UPDATE.S", config(10)).await;
    e2e::until("the sources run", async || {
        let info = client.api("STREAM.INFO.S", Value::Null).await;
        let count = info["sources"].as_array().map(Vec::len);
        (count == Some(10)).then_some(()).ok_or(count)
    })
    .await;
}
