//! JetStream on both sides of a gateway between Weir and nats-server.

use e2e::raw::Client;
use e2e::until;
use serde_json::{Value, json};

use crate::Scenario;
use crate::gateways::gateway;
use crate::lab::{Kind, Lab, cluster};

pub fn scenarios() -> Vec<Scenario> {
    vec![Scenario::new("refused: mixed JetStream", two_systems).only([Kind::Weir, Kind::Nats])]
}

fn jetstream(lab: &Lab, own: &str) -> String {
    let store = lab.path(&format!("{own}.store"));
    format!(
        "jetstream {{ store_dir: {store:?} }}\n\
         accounts {{ A {{ jetstream: on, users: [{{user: a, password: p}}] }} }}\n"
    )
}

async fn two_systems(lab: &Lab) {
    // With both addresses nats-server expects four peers, and needs three for a quorum until it learns better.
    let weir = r#"{ name: east, urls: ["nats://<east1.gateway>", "nats://<east2.gateway>"] }"#;
    for own in ["east1", "east2"] {
        let block = gateway("east", own, &[("west", "west1.gateway")], "");
        lab.start(
            lab.a,
            own,
            &(block + &cluster("east", 2, own) + &jetstream(lab, own)),
        )
        .await;
    }
    for own in ["west1", "west2"] {
        let block = gateway("west", own, &[], &format!("gateways: [{weir}]"));
        lab.start(
            lab.b,
            own,
            &(block + &cluster("west", 2, own) + &jetstream(lab, own)),
        )
        .await;
    }
    let (east, west) = (lab.client("a@east1").await, lab.client("a@west1").await);
    for (client, own, name) in [(&east, "east1", "E"), (&west, "west1", "W")] {
        until(&format!("{own} has a meta leader"), async || {
            let jsz = lab.monitor(own, "jsz").await;
            let leader = jsz["meta_cluster"]["leader"].as_str().unwrap_or_default();
            // nats-server's followers name a leader before it has taken over, and it drops requests until then.
            let leads = !leader.is_empty()
                && (own == "east1"
                    || lab
                        .log(leader)
                        .contains("Self is new JetStream cluster metadata leader"));
            leads.then_some(()).ok_or(jsz)
        })
        .await;
        until(&format!("{name} is created"), async || {
            let response = create(client, name, "").await;
            response["error"].is_null().then_some(()).ok_or(response)
        })
        .await;
    }
    for (client, name) in [(&east, "E"), (&west, "W")] {
        assert_eq!(
            client.api("STREAM.NAMES", Value::Null).await["streams"],
            json!([name])
        );
    }
    let refusal = create(&east, "X", "west").await["error"].to_string();
    assert!(refusal.contains("only Weir clusters can join"), "{refusal}");
    until("Weir logs the mixing", async || {
        let log = lab.log("east1");
        log.contains("cannot form one system")
            .then_some(())
            .ok_or(log)
    })
    .await;
}

async fn create(client: &Client, name: &str, cluster: &str) -> Value {
    let config = json!({"name": name, "placement": {"cluster": cluster}});
    client
        .try_api(&format!("STREAM.CREATE.{name}"), config)
        .await
}
