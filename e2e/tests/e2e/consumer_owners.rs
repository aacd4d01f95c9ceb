//! A request that names an owner, as those of a confined user do, reaches only that owner's consumers.

use e2e::raw::Client;
use e2e::{Broker, Setup};
use serde_json::{Value, json};

const NOT_FOUND: u64 = 10014;
const ALREADY_EXISTS: u64 = 10148;

async fn request(client: &Client, owner: &str, verb: &str, name: &str) -> Value {
    let config = json!({"name": name, "inactive_threshold": 60_000_000_000_u64});
    let body = match verb {
        "CREATE" => json!({"stream_name": "S", "config": config}).to_string(),
        _ => String::new(),
    };
    let subject = format!("$JS.API.CONSUMER.{verb}.S.{name}");
    let headers = format!("NATS/1.0\r\nWeir-Consumer-Owner: {owner}\r\n\r\n");
    client.request(&subject, &headers, &body).await.json()
}

#[tokio::test]
async fn an_owner_reaches_only_the_consumers_that_it_created() {
    let files = tempfile::tempdir().unwrap();
    let broker = Broker::start(Setup::alone("one", files.path())).await;
    let client = Client::connect(broker.setup.client_port, "").await;
    client.create_stream(json!({"name": "S"})).await;
    client.create_consumer("S", "durable").await;
    let created = request(&client, "bob", "CREATE", "watcher").await;
    assert_eq!(created["name"], "watcher", "{created}");
    assert!(!created.to_string().contains("bob"), "{created}");

    for name in ["durable", "watcher"] {
        for (verb, code) in [
            ("CREATE", ALREADY_EXISTS),
            ("INFO", NOT_FOUND),
            ("DELETE", NOT_FOUND),
        ] {
            let response = request(&client, "ann", verb, name).await;
            assert_eq!(response["error"]["err_code"], code, "{verb} {name}");
        }
        let call = format!("CONSUMER.INFO.S.{name}");
        client.api(&call, Value::Null).await;
    }
    for verb in ["CREATE", "INFO", "DELETE"] {
        let response = request(&client, "bob", verb, "watcher").await;
        assert!(response["error"].is_null(), "{verb}: {response}");
    }
}
