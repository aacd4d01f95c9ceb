//! What a leak leaves to the other accounts, and to the rest of its own. A restart changes none of it.

use super::*;

/// The pool is half of this.
const LIMIT: u64 = 64 * MIB;

/// Creates a bucket that stays below one segment, so that its charge does not depend on checkpoints. It takes 6 MB.
async fn add_bucket(client: &Client, name: &str) {
    let subjects = [format!("{name}.>")];
    let config = json!({"name": name, "subjects": subjects, "max_msgs_per_subject": 1});
    client.create_stream(config).await;
    assert_eq!(add_keys_below(client, name, 20).await, None);
}

/// Adds keys one by one until one is refused.
async fn leak(client: &Client, round: u64) {
    let name = "k".repeat(3000);
    let mut count = 0;
    while stores(client, &format!("key.{round}.{count}.leak.{name}")).await {
        count += 1;
    }
}

async fn publish_with_id(client: &Client, subject: &str, id: &str) -> Value {
    let headers = format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n");
    client.request(subject, &headers, "").await.json()
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn the_turnover_of_a_large_account_goes_on_beside_a_leak_and_after_restarts() {
    let files = TempDir::new().unwrap();
    let (mut broker, mut large, mut growing) = start(&files, "jetstream: on", LIMIT).await;
    for name in ["first", "second", "third"] {
        add_bucket(&large, name).await;
    }
    let expiring = json!({"name": "EXPIRING", "subjects": ["expiring.>"], "max_age": 500_000_000});
    let ids = json!({"name": "IDS", "duplicate_window": 500_000_000});
    let jobs = json!({"name": "JOBS", "subjects": ["job.*"], "retention": "workqueue"});
    for config in [expiring, ids, jobs] {
        large.create_stream(config).await;
    }
    large.create_consumer("JOBS", "worker").await;
    growing.create_stream(bucket(1)).await;

    for round in 0..3 {
        // An idle stream has nothing to replace, so its traffic begins first.
        let turn = async |step: u64| {
            let id = format!("{round}-{step}");
            assert!(stores(&large, &format!("expiring.{id}")).await, "{id}");
            let ack = publish_with_id(&large, "IDS", &id).await;
            assert!(ack["error"].is_null(), "{id}: {ack}");
            assert!(stores(&large, &format!("job.{id}")).await, "{id}");
            let next = "$JS.API.CONSUMER.MSG.NEXT.JOBS.worker";
            let job = large.request(next, "", "1").await;
            let reply = std::str::from_utf8(&job.reply).unwrap();
            large.request(reply, "", "+ACK").await;
        };
        turn(0).await;
        let steady = async {
            for step in 1..=u64::MAX {
                turn(step).await;
            }
        };
        let others = async {
            leak(&growing, round).await;
            // From its own first refusal on, only turnover is admitted.
            let more = format!("second.more.{round}");
            assert!(add_keys_below(&large, &more, 100).await.is_some());
            for key in 0..20 {
                let filter = json!({"filter": format!("first.{}.{key}.>", round)});
                large.api("STREAM.PURGE.first", filter).await;
                leak(&growing, 100 + 20 * round + key).await;
                assert!(stores(&large, &format!("first.new.{round}.{key}")).await);
            }
        };
        tokio::select! {
            () = steady => {}
            () = others => {}
        }
        broker.stop().await;
        (broker, large, growing) = start(&files, "jetstream: on", LIMIT).await;
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn restarts_take_a_leak_no_further_than_the_threshold() {
    let files = TempDir::new().unwrap();
    let (mut broker, mut growing, mut neighbour) = start(&files, "jetstream: on", LIMIT).await;
    for name in ["first", "second", "third"] {
        add_bucket(&growing, name).await;
    }
    growing.create_stream(bucket(1)).await;
    neighbour.create_stream(bucket(1)).await;
    leak(&growing, 0).await;
    // A restart empties the caches, so the leak may take their place. It ends at the threshold all the same.
    let threshold = LIMIT / 2 / 6 * 5;
    for round in 1..=5 {
        broker.stop().await;
        (broker, growing, neighbour) = start(&files, "jetstream: on", LIMIT).await;
        leak(&growing, round).await;
        let bytes = state_bytes(&broker, "A").await;
        assert!(bytes < threshold + MIB / 4, "{round}: {bytes}");
    }
    leak(&neighbour, 0).await;
    assert!(state_bytes(&broker, "B").await > LIMIT / 2 / 12);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_leak_of_consumers_stops_neither_publishes_nor_readers_of_other_streams() {
    for limits in ["jetstream: on", "jetstream: on, limits { max_state: 16MB }"] {
        let files = TempDir::new().unwrap();
        let (broker, client, _) = start(&files, limits, LIMIT).await;
        add_bucket(&client, "other").await;
        client.create_stream(json!({"name": "S"})).await;
        for name in (0..).map(|number| format!("C{number}")) {
            let config = json!({"durable_name": name, "description": "d".repeat(3000)});
            let request = json!({"stream_name": "S", "config": config});
            let call = format!("CONSUMER.CREATE.S.{name}");
            let response = client.try_api(&call, request).await;
            if response["error"].is_object() {
                assert_eq!(response["error"]["err_code"], 10028, "{response}");
                break;
            }
        }
        let client = Client::connect(broker.setup.client_port, "a").await;
        assert_eq!(add_keys_below(&client, "other.more", 3).await, None);
        assert!(publish_with_id(&client, "S", "id").await["error"].is_null());
        client.create_consumer("other", "reader").await;
    }
}
