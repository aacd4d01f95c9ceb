//! Account limits hold in the right tier, and as soon as a JWT is pushed.

use async_nats::{Client, ConnectOptions};
use e2e::{Broker, Cluster, Setup, until};
use futures::StreamExt;
use nkeys::KeyPair;
use serde_json::{Value, json};

use crate::link_config::credentials::{credentials, jwt};

/// Brokers in operator mode, with one tenant.
struct Deployment {
    brokers: Vec<Broker>,
    operator: KeyPair,
    system: KeyPair,
    tenant: KeyPair,
    client: Client,
}

fn account(operator: &KeyPair, key: &KeyPair, tiers: Value) -> String {
    let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1, "tiered_limits": tiers});
    jwt(operator, key, json!({"type": "account", "limits": limits}))
}

async fn connect(broker: &Broker, account: &KeyPair) -> Client {
    let options = ConnectOptions::with_credentials(&credentials(account)).unwrap();
    options.connect(broker.setup.url()).await.unwrap()
}

impl Deployment {
    async fn start(setups: Vec<Setup>, tiers: Value) -> Deployment {
        let operator = KeyPair::new_operator();
        let (system, tenant) = (KeyPair::new_account(), KeyPair::new_account());
        let mut brokers = Vec::new();
        for mut setup in setups {
            setup.extra += &format!(
                "\naccounts {{}}\noperator: {:?}\nsystem_account: {key}\nresolver {{ type: full, dir: {:?} }}\n\
                 resolver_preload {{ {key}: {:?}, {}: {:?} }}\n",
                jwt(&operator, &operator, json!({"type": "operator"})),
                setup.store_dir.with_extension("accounts"),
                account(&operator, &system, json!({})),
                tenant.public_key(),
                account(&operator, &tenant, tiers.clone()),
                key = system.public_key(),
            );
            brokers.push(Broker::start(setup).await);
        }
        for broker in &brokers {
            until("the broker is healthy", async || {
                let health = broker.setup.json("/healthz").await;
                (health["status"] == "ok").then_some(()).ok_or(health)
            })
            .await;
        }
        let client = connect(&brokers[0], &tenant).await;
        Deployment {
            brokers,
            operator,
            system,
            tenant,
            client,
        }
    }

    /// Returns once every broker has confirmed the tenant's new limits.
    async fn push(&self, tiers: Value) {
        let client = connect(&self.brokers[0], &self.system).await;
        let token = account(&self.operator, &self.tenant, tiers);
        let replies = client.subscribe("pushed").await.unwrap();
        client
            .publish_with_reply("$SYS.REQ.CLAIMS.UPDATE", "pushed", token.into())
            .await
            .unwrap();
        let confirmed = replies.take(self.brokers.len()).count();
        tokio::time::timeout(e2e::DEADLINE, confirmed)
            .await
            .unwrap();
    }

    /// The response, or its error code.
    async fn request(&self, subject: &str, body: impl ToString) -> Result<Value, u64> {
        let response = self
            .client
            .request(subject.to_owned(), body.to_string().into());
        let response: Value = serde_json::from_slice(&response.await.unwrap().payload).unwrap();
        response["error"]["err_code"]
            .as_u64()
            .map_or(Ok(response), Err)
    }

    async fn stream(&self, verb: &str, name: &str, mut config: Value) -> Result<Value, u64> {
        config["name"] = name.into();
        self.request(&format!("$JS.API.STREAM.{verb}.{name}"), config)
            .await
    }
}

#[tokio::test]
async fn streams_and_consumers_count_in_their_own_tier() {
    let files = tempfile::tempdir().unwrap();
    let tier = json!({"disk_storage": 1000, "streams": 1, "consumer": 1});
    let tiers = json!({"R1": tier, "R2": {"mem_storage": 1000}, "R3": tier});
    let it = Deployment::start(Cluster::setups(3, files.path()), tiers).await;
    let replicas = |count: u64| json!({"num_replicas": count});
    it.stream("CREATE", "ONE", replicas(1)).await.unwrap();
    it.stream("CREATE", "THREE", replicas(3)).await.unwrap();
    assert_eq!(it.stream("UPDATE", "ONE", replicas(2)).await, Err(10047));
    assert_eq!(it.stream("UPDATE", "ONE", replicas(3)).await, Err(10027));

    for (name, count, error) in [
        ("A", 3, None),
        ("B", 1, None),
        ("C", 3, Some(10026)),
        ("D", 1, Some(10026)),
    ] {
        let config = json!({"durable_name": name, "num_replicas": count});
        let body = json!({"stream_name": "THREE", "config": config});
        let subject = format!("$JS.API.CONSUMER.CREATE.THREE.{name}");
        assert_eq!(it.request(&subject, body).await.err(), error, "{name}");
    }

    it.push(json!({"R3": tier})).await;
    let info = it.request("$JS.API.INFO", "").await.unwrap();
    assert_eq!(info["tiers"]["R1"]["streams"], 1);
    assert_eq!(it.request("ONE", "x").await, Err(10120));
}

#[tokio::test]
async fn a_quota_beyond_a_standalone_server_holds_at_once_and_is_logged() {
    let files = tempfile::tempdir().unwrap();
    let mut setup = Setup::alone("solo", files.path());
    setup.set_jetstream_options("max_file_store: 8MB");
    let quota = |bytes: u64| json!({"R1": {"disk_storage": bytes, "disk_max_stream_bytes": 50}});
    let it = Deployment::start(vec![setup], quota(100)).await;
    for (bytes, error) in [(101, 10047), (51, 10122)] {
        assert_eq!(
            it.stream("CREATE", "S", json!({"max_bytes": bytes})).await,
            Err(error)
        );
    }
    it.stream("CREATE", "S", json!({})).await.unwrap();
    let message = "x".repeat(100);
    assert_eq!(it.request("S", &message).await, Err(10002));

    it.push(quota(64 << 20)).await;
    it.request("S", &message).await.unwrap();
    it.brokers[0].logs("storage is overcommitted").await;
}

#[tokio::test]
async fn an_account_that_loses_jetstream_stores_nothing_until_it_has_it_again() {
    let files = tempfile::tempdir().unwrap();
    let quota = json!({"R1": {"disk_storage": 1 << 20}});
    let mut it = Deployment::start(vec![Setup::alone("solo", files.path())], json!({})).await;
    it.push(quota.clone()).await;
    it.stream("CREATE", "S", json!({})).await.unwrap();
    it.request("S", "kept").await.unwrap();
    it.push(json!({})).await;
    assert_eq!(it.request("S", "refused").await, Err(10039));

    let setup = it.brokers.remove(0).stop().await;
    it.brokers.push(Broker::start(setup).await);
    it.client = connect(&it.brokers[0], &it.tenant).await;
    assert_eq!(it.request("S", "refused").await, Err(10039));
    it.push(quota).await;
    assert_eq!(it.request("S", "stored").await.unwrap()["seq"], 2);
}
