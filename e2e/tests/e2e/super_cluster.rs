//! JetStream across gateways, and across a leafnode that shares the system account.

mod frozen;
mod leaves;
mod operator_mode;
mod policies;
mod regions;
mod tags;

use std::time::Duration;

use e2e::{Broker, Ledger, Setup, free_port, read_stream, until};
use serde_json::{Value, json};

use regions::{Client, Regions};

const EAST: usize = 0;
const WEST: usize = 1;
const SOUTH: usize = 2;
const NEAR: Duration = Duration::from_millis(10);
const FAR: Duration = Duration::from_millis(150);
/// Time between two messages of a load.
const PACE: Duration = Duration::from_millis(20);
const NOTHING: &Value = &Value::Null;

fn stream(name: &str, cluster: &str) -> Value {
    json!({"name": name, "subjects": [name.to_lowercase()], "placement": {"cluster": cluster}})
}

fn with(mut config: Value, field: &str, value: impl Into<Value>) -> Value {
    config[field] = value.into();
    config
}

#[tokio::test]
async fn streams_share_one_namespace_and_are_used_from_any_cluster() {
    let regions = Regions::start(&[3, 1], NEAR).await;
    let (east, west) = (regions.client(EAST).await, regions.client(WEST).await);
    let orders = with(stream("ORDERS", "east"), "num_replicas", 3);
    assert_eq!(west.create(&orders).await["cluster"]["name"], "east");
    assert_eq!(
        west.create(&stream("LOGS", "")).await["cluster"]["name"],
        "west"
    );
    assert_eq!(
        east.create(&stream("LOGS", "")).await["cluster"]["name"],
        "west"
    );

    let other = with(stream("LOGS", "east"), "max_msgs", 1);
    east.is_refused("STREAM.CREATE.LOGS", &other, "already in use")
        .await;
    let overlapping = with(stream("OTHER", ""), "subjects", json!(["logs"]));
    east.is_refused("STREAM.CREATE.OTHER", &overlapping, "subjects overlap")
        .await;
    let grown = with(orders, "subjects", json!(["orders", "logs"]));
    west.is_refused("STREAM.UPDATE.ORDERS", &grown, "subjects overlap")
        .await;
    west.is_refused("STREAM.CREATE.X", &stream("X", "moon"), "no suitable peers")
        .await;
    east.is_refused("STREAM.INFO.X", NOTHING, "stream not found")
        .await;

    let ledger = Ledger::default();
    ledger.publish_all(&west.js, "orders", 20).await;
    ledger.check(&read_stream(&west.js, "ORDERS").await);
    west.create_consumer("ORDERS", "C").await;
    assert_eq!(west.consume("ORDERS", "C").await, 1);
    assert_eq!(east.consume("ORDERS", "C").await, 2);
    for client in [&east, &west] {
        client
            .answers("STREAM.NAMES", "/streams", json!(["LOGS", "ORDERS"]))
            .await;
        client
            .answers("STREAM.LIST", "/streams/0/cluster/name", "west")
            .await;
        client
            .answers("STREAM.LIST", "/streams/1/state/messages", 20)
            .await;
        until("the account counts both clusters", async || {
            let info = client.succeeds("INFO", NOTHING).await;
            (info["streams"] == 2 && info["storage"] != 0)
                .then_some(())
                .ok_or(info)
        })
        .await;
    }

    east.delete("LOGS").await;
    let again = east.create(&stream("LOGS", "")).await;
    assert_eq!(again["cluster"]["name"], "east");
}

#[tokio::test]
async fn a_standalone_server_with_a_gateway_refuses_a_cluster_it_has_not_met() {
    let regions = Regions::start_cut(&[1, 1], NEAR, &[WEST]).await;
    let east = regions.client(EAST).await;
    let (away, unknown) = (
        stream("S", "west"),
        "\"west\" is not in this JetStream system",
    );
    east.is_refused("STREAM.CREATE.S", &away, unknown).await;
    east.create(&stream("S", "east")).await;
    east.is_refused("STREAM.UPDATE.S", &away, unknown).await;
}

#[tokio::test]
async fn clusters_that_create_the_same_stream_at_once_get_one() {
    let regions = Regions::start(&[1, 1, 1], NEAR).await;
    let clients = futures::future::join_all((0..3).map(|region| regions.client(region))).await;
    for name in ["A", "B", "C"] {
        let config = stream(name, "");
        let infos = futures::future::join_all(clients.iter().map(|it| it.create(&config))).await;
        assert!(
            infos
                .iter()
                .all(|info| info["cluster"] == infos[0]["cluster"]),
            "{infos:?}"
        );
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_lost_region_costs_no_acknowledged_message() {
    let mut regions = Regions::start(&[1, 1, 3], FAR).await;
    let clients = futures::future::join_all((0..3).map(|region| regions.client(region))).await;
    let (east, west, south) = (&clients[EAST], &clients[WEST], &clients[SOUTH]);
    east.create(&stream("E", "")).await;
    east.create(&with(stream("S", "south"), "num_replicas", 3))
        .await;
    let (in_east, in_south) = (Ledger::default(), Ledger::default());
    let loads = [
        in_east.steady_load(west.js.clone(), "e", PACE),
        in_south.steady_load(west.js.clone(), "s", PACE),
    ];
    in_south.grows(50).await;

    regions.cut(SOUTH);
    in_south.publish_all(&south.js, "s", 20).await;
    south.create_consumer("S", "LOCAL").await;
    assert_eq!(south.consume("S", "LOCAL").await, 1);
    south
        .is_refused(
            "STREAM.CREATE.NEW",
            &stream("NEW", ""),
            "need 2 of 3 clusters",
        )
        .await;

    regions.kill(SOUTH).await;
    in_east.grows(50).await;
    assert_eq!(
        west.create(&stream("NEW", "")).await["cluster"]["name"],
        "west"
    );
    east.is_refused(
        "STREAM.CREATE.S",
        &stream("S", ""),
        "\"south\" is unreachable",
    )
    .await;
    let overlapping = with(stream("T", ""), "subjects", json!(["s"]));
    east.is_refused("STREAM.CREATE.T", &overlapping, "subjects overlap")
        .await;
    east.answers("STREAM.LIST", "/missing", json!(["S"])).await;

    regions.heal();
    regions.restart(SOUTH).await;
    in_south.grows(50).await;
    for load in loads {
        load.end().await;
    }
    in_east.check(&read_stream(&east.js, "E").await);
    in_south.check(&read_stream(&south.js, "S").await);
}

#[tokio::test]
async fn a_name_stays_taken_across_restarts_until_its_cluster_is_removed() {
    let mut regions = Regions::start(&[1, 1], NEAR).await;
    let east = regions.client(EAST).await;
    east.create(&stream("S", "west")).await;
    east.answers("STREAM.NAMES", "/streams", json!(["S"])).await;
    let removal = json!({"cluster": "west"});
    let system = Client::new(
        regions.brokers[EAST][0]
            .as_ref()
            .unwrap()
            .system_client()
            .await,
    );
    system
        .is_refused("META.CLUSTER.REMOVE", &removal, "still connected")
        .await;
    regions.kill(WEST).await;
    regions.kill(EAST).await;
    regions.restart(EAST).await;
    let east = regions.client(EAST).await;
    east.is_refused("STREAM.CREATE.S", &stream("S", ""), "unreachable")
        .await;
    system
        .succeeds_once("META.CLUSTER.REMOVE", &removal, "is not another member")
        .await;
    east.create(&stream("S", "")).await;
}

#[tokio::test]
async fn the_younger_of_two_streams_that_meet_is_suspended_with_its_data() {
    let regions = Regions::start_cut(&[1, 1], NEAR, &[WEST]).await;
    let (east, west) = (regions.client(EAST).await, regions.client(WEST).await);
    let younger = with(stream("YOUNG", ""), "subjects", json!(["old"]));
    east.create(&stream("OLD", "")).await;
    west.create(&younger).await;
    let ledger = Ledger::default();
    ledger.publish_all(&west.js, "old", 3).await;
    regions.heal();
    regions.logs(WEST, &["stream suspended", "OLD"]).await;
    west.is_refused("CONSUMER.NAMES.YOUNG", NOTHING, "older stream \"OLD\"")
        .await;
    Ledger::default().publish_all(&west.js, "old", 5).await;
    east.shows("OLD", "/state/messages", 5).await;
    assert_eq!(west.info("YOUNG").await["state"]["messages"], 3);

    west.succeeds("STREAM.UPDATE.YOUNG", &stream("YOUNG", ""))
        .await;
    ledger.publish_all(&east.js, "young", 1).await;
    east.shows("YOUNG", "/state/messages", 4).await;
}

#[tokio::test]
async fn a_mirror_in_the_own_cluster_answers_direct_gets() {
    let regions = Regions::start(&[1, 1], NEAR).await;
    let (east, west) = (regions.client(EAST).await, regions.client(WEST).await);
    east.create(&with(stream("S", ""), "allow_direct", true))
        .await;
    Ledger::default().publish_all(&east.js, "s", 5).await;
    let answered_by = async |client: &Client, stream: &str| {
        until("the nearest copy answers", async || {
            let get = client
                .nats
                .request("$JS.API.DIRECT.GET.S", r#"{"seq":5}"#.into())
                .await;
            let headers = get.ok().and_then(|message| message.headers);
            let name = headers.and_then(|it| Some(it.get("Nats-Stream")?.to_string()));
            (name.as_deref() == Some(stream)).then_some(()).ok_or(name)
        })
        .await
    };
    answered_by(&west, "S").await;
    let mirror = west
        .create(&json!({"name": "M", "mirror": {"name": "S"}}))
        .await;
    assert_eq!(mirror["config"]["mirror_direct"], true);
    answered_by(&west, "M").await;
    answered_by(&east, "S").await;
    regions.cut(EAST);
    answered_by(&west, "M").await;
}

#[tokio::test]
async fn a_work_queue_keeps_messages_for_a_source_in_another_cluster() {
    let regions = Regions::start(&[1, 1], NEAR).await;
    let (east, west) = (regions.client(EAST).await, regions.client(WEST).await);
    east.create(&with(stream("Q", ""), "retention", "interest"))
        .await;
    west.create(&json!({"name": "ALL", "sources": [{"name": "Q"}]}))
        .await;
    east.shows("Q", "/state/consumer_count", 1).await;
    regions.cut(WEST);
    Ledger::default().publish_all(&east.js, "q", 5).await;
    east.succeeds(
        "STREAM.UPDATE.Q",
        &with(stream("Q", ""), "retention", "interest"),
    )
    .await;
    regions.heal();
    west.shows("ALL", "/state/messages", 5).await;
    west.delete("ALL").await;
    east.shows("Q", "/state/consumer_count", 0).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_stream_moves_under_load_with_its_consumers() {
    let regions = Regions::start(&[3, 3], NEAR).await;
    let (east, west) = (regions.client(EAST).await, regions.client(WEST).await);
    let placed = |cluster| with(stream("S", cluster), "num_replicas", 3);
    let created = east.create(&placed("east")).await["created"].clone();
    let ledger = Ledger::default();
    ledger.publish_all(&east.js, "s", 500).await;
    east.create_consumer("S", "C").await;
    assert_eq!(east.consume("S", "C").await, 1);
    east.is_refused("STREAM.UPDATE.S", &stream("S", "west"), "move and scale")
        .await;

    let load = ledger.steady_load(east.js.clone(), "s", PACE);
    for (cluster, next) in [("west", 2), ("east", 3)] {
        east.succeeds("STREAM.UPDATE.S", &placed(cluster)).await;
        for client in [&east, &west] {
            client.shows("S", "/cluster/name", cluster).await;
        }
        ledger.grows(20).await;
        assert_eq!(east.consume("S", "C").await, next);
    }
    load.end().await;
    ledger.check(&read_stream(&west.js, "S").await);
    assert_eq!(west.info("S").await["created"], created);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_move_survives_crashes_of_both_clusters_and_can_be_cancelled() {
    let mut regions = Regions::start(&[1, 1], FAR).await;
    let east = regions.client(EAST).await;
    east.create(&stream("S", "east")).await;
    let ledger = Ledger::default();
    ledger.publish_all(&east.js, "s", 500).await;
    let load = ledger.steady_load(east.js.clone(), "s", PACE);
    let to_west = async || east.succeeds("STREAM.UPDATE.S", &stream("S", "west")).await;

    regions.stall_copy(to_west()).await;
    regions.kill(WEST).await;
    regions.release();
    east.is_refused("STREAM.DELETE.S", NOTHING, "move already in progress")
        .await;
    east.succeeds("STREAM.UPDATE.S", &stream("S", "east")).await;
    ledger.grows(20).await;
    regions.restart(WEST).await;

    regions.stall_copy(to_west()).await;
    for region in [EAST, WEST] {
        regions.kill(region).await;
        regions.restart(region).await;
    }
    regions.release();
    regions.logs(EAST, &["stream move completed"]).await;
    east.shows("S", "/cluster/name", "west").await;
    ledger.grows(20).await;
    load.end().await;
    ledger.check(&read_stream(&regions.client(WEST).await.js, "S").await);
}

#[tokio::test]
async fn a_leafnode_that_shares_the_system_account_extends_its_hub() {
    let (files, port) = (tempfile::tempdir().unwrap(), free_port());
    let setup = |name: &str, extra: String| Setup {
        extra,
        ..Setup::alone(name, files.path())
    };
    let remotes = format!("{{url: \"nats://127.0.0.1:{port}\"}}");
    let system = format!("{{url: \"nats://sys:sys@127.0.0.1:{port}\", account: \"$SYS\"}}");
    let hub = Broker::start(setup(
        "hub",
        format!("leafnodes {{ listen: \"127.0.0.1:{port}\" }}"),
    ))
    .await;
    let edge = Broker::start(setup(
        "edge",
        format!("leafnodes {{ remotes: [{remotes}, {system}] }}"),
    ))
    .await;
    let apart = Broker::start(setup(
        "apart",
        format!("leafnodes {{ remotes: [{remotes}] }}"),
    ))
    .await;
    for broker in [&hub, &edge] {
        broker.logs("joined the JetStream super-cluster").await;
    }
    let (at_hub, at_edge) = (
        Client::new(hub.client().await),
        Client::new(edge.client().await),
    );
    assert_eq!(
        at_hub.create(&stream("E", "edge")).await["cluster"]["name"],
        "edge"
    );
    assert_eq!(
        at_edge.create(&stream("H", "hub")).await["cluster"]["name"],
        "hub"
    );
    Ledger::default().publish_all(&at_hub.js, "e", 2).await;
    at_hub.create_consumer("E", "C").await;
    assert_eq!(at_hub.consume("E", "C").await, 1);
    let at_apart = Client::new(apart.client().await);
    at_apart
        .is_refused("STREAM.INFO.H", NOTHING, "stream not found")
        .await;

    let hub = hub.kill().await;
    at_edge.create_consumer("E", "OFFLINE").await;
    assert_eq!(at_edge.consume("E", "C").await, 2);
    at_edge
        .is_refused("STREAM.CREATE.X", &stream("X", ""), "need 1 of 1 clusters")
        .await;
    edge.kill().await;
    let hub = Broker::start(hub).await;
    Client::new(hub.client().await)
        .create(&stream("X", ""))
        .await;
}
