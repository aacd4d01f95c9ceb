//! A super-cluster of an old release: three brokers in one region, a standalone server in another, and a stream that has moved.

use std::path::Path;

use async_nats::Client;
use serde_json::{Value, json};

use super::content::{self, acknowledge, create_consumer, create_stream, holds, publish, pull};
use super::{api, try_api};
use crate::{Cluster, Setup, free_port, until};

/// The name that [`Cluster::setups`] gives a cluster.
const HOME: &str = "e2e";
const AWAY: &str = "away";
/// The number of the standalone server, which comes after the brokers of the cluster.
pub const AWAY_SERVER: usize = 3;

pub fn setups(dir: &Path) -> Vec<Setup> {
    let mut setups = Cluster::setups(AWAY_SERVER, dir);
    setups.push(Setup::alone(AWAY, dir));
    let ports: Vec<u16> = setups.iter().map(|_| free_port()).collect();
    let urls: Vec<_> = ports
        .iter()
        .map(|port| format!("nats://127.0.0.1:{port}"))
        .collect();
    let (home, away) = urls.split_at(AWAY_SERVER);
    let remotes = format!("{{name: {HOME}, urls: {home:?}}}, {{name: {AWAY}, urls: {away:?}}}");
    for (setup, port) in setups.iter_mut().zip(ports) {
        let name = if setup.routes.is_some() { HOME } else { AWAY };
        setup.extra = format!(
            "gateway {{ name: {name}, listen: \"127.0.0.1:{port}\", gateways: [{remotes}] }}\n"
        );
    }
    setups
}

fn placed(stream: &str, cluster: &str) -> Value {
    json!({"name": stream, "subjects": [stream.to_lowercase()], "placement": {"cluster": cluster},
        "duplicate_window": content::FIFTY_YEARS_NS})
}

async fn relocate(client: &Client, stream: &str, cluster: &str) {
    let update = format!("STREAM.UPDATE.{stream}");
    api(client, &update, placed(stream, cluster)).await;
    until(&format!("{stream} is in {cluster}"), async || {
        let info = try_api(client, &format!("STREAM.INFO.{stream}"), &Value::Null).await?;
        let has_moved = info["cluster"]["name"] == cluster;
        has_moved.then_some(()).ok_or(info.to_string())
    })
    .await;
}

/// Waits for a refusal with this text. The stream must never be created.
async fn is_refused(client: &Client, config: Value, text: &str) {
    let call = format!("STREAM.CREATE.{}", config["name"].as_str().expect("a name"));
    until(&format!("{call} is refused with {text:?}"), async || {
        let error = try_api(client, &call, &config).await.expect_err(&call);
        error.contains(text).then_some(()).ok_or(error)
    })
    .await;
}

async fn consume(client: &Client, payload: &str) {
    let message = pull(client, "MOVED.reader").await;
    assert_eq!(message.payload, payload);
    acknowledge(client, message, "+ACK").await;
}

/// `home` is a client of the three brokers.
pub async fn write(home: &Client) {
    create_stream(home, placed("LOGS", AWAY), 1).await;
    publish(home, "logs", &[], "first").await;
    content::write(home, AWAY_SERVER).await;
    let mirror =
        json!({"name": "REPLICA", "mirror": {"name": "ORIGIN"}, "placement": {"cluster": AWAY}});
    create_stream(home, mirror, 1).await;
    holds(home, "REPLICA", 3).await;

    create_stream(home, placed("MOVED", HOME), 1).await;
    create_consumer(home, "MOVED", "reader", json!({})).await;
    for id in ["1", "2", "3"] {
        publish(home, "moved", &[("Nats-Msg-Id", id)], id).await;
    }
    consume(home, "1").await;
    relocate(home, "MOVED", AWAY).await;
}

/// While the standalone server is down, the cluster knows of its streams only from its own store.
pub async fn names_stay_taken(home: &Client) {
    for stream in ["LOGS", "MOVED"] {
        is_refused(home, placed(stream, HOME), "unreachable").await;
    }
    let overlapping = json!({"name": "OTHER", "subjects": ["logs"]});
    is_refused(home, overlapping, "subjects overlap").await;
}

/// Uses each region's streams from the other, and moves a stream in both directions.
pub async fn resume(home: &Client, away: &Client) {
    assert_eq!(publish(home, "logs", &[], "more").await["seq"], 2);
    content::resume(away).await;
    holds(home, "REPLICA", 4).await;
    let overlapping = json!({"name": "OTHER", "subjects": ["jobs"]});
    is_refused(away, overlapping, "subjects overlap").await;
    create_stream(away, placed("NEW", HOME), AWAY_SERVER).await;
    for (cluster, id) in [(HOME, "2"), (AWAY, "3")] {
        relocate(home, "MOVED", cluster).await;
        let ack = publish(away, "moved", &[("Nats-Msg-Id", id)], id).await;
        assert_eq!(ack["duplicate"], true, "{ack}");
        consume(away, id).await;
    }
}
