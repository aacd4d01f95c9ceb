//! A stream that an old release wrote in several epochs, its mirror and source, and a mirror with a gap.

use async_nats::{Client, HeaderMap, jetstream};
use serde_json::{Value, json};

use super::content::{create_stream, holds, publish};
use super::{move_leader, try_api};
use crate::until;

/// Each leads `HISTORY` for one message.
const LEADERS: [&str; 3] = ["n0", "n1", "n2"];
const COPIES: [&str; 2] = ["HISTORY_MIRROR", "HISTORY_SOURCED"];
/// Of the atomic batch that causes the gap.
const BATCH_MESSAGES: u64 = 3;

/// The identity and the epochs of `HISTORY`, requested as a mirror does.
async fn lineage(client: &Client) -> Vec<String> {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Stream-Identity", "");
    headers.insert("Weir-Position", "0");
    let body = json!({"stream_name": "HISTORY", "config": {"durable_name": "probe", "ack_policy": "explicit"}});
    until("the origin reports its epochs", async || {
        let subject = "$JS.API.CONSUMER.CREATE.HISTORY.probe";
        let response = client
            .request_with_headers(subject, headers.clone(), body.to_string().into())
            .await;
        let response = response.map_err(|error| error.to_string())?;
        let lineage = response
            .headers
            .as_ref()
            .and_then(|it| it.get("Weir-Lineage"));
        let words = lineage.map(|it| it.as_str().split(' ').map(str::to_owned).collect());
        words.ok_or(format!("{response:?}"))
    })
    .await
}

/// `TRIMMED` keeps one message, so its mirror can read only the last of a batch.
async fn overrun_mirror(client: &Client) {
    for number in 1..=BATCH_MESSAGES {
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Batch-Id", "overrun");
        headers.insert("Nats-Batch-Sequence", number.to_string());
        if number == BATCH_MESSAGES {
            headers.insert("Nats-Batch-Commit", "1");
        }
        let response = client.request_with_headers("trimmed", headers, "batched".into());
        response.await.expect("the stream responds");
    }
}

async fn has_gap(client: &Client) {
    let expected =
        json!({"first_seq": 2, "last_seq": BATCH_MESSAGES, "missing": BATCH_MESSAGES - 1});
    until("the mirror reports its gap", async || {
        let info = try_api(client, "STREAM.INFO.TRIMMED_MIRROR", &Value::Null).await?;
        (info["mirror"]["gap"] == expected)
            .then_some(())
            .ok_or(info.to_string())
    })
    .await;
}

/// Needs the brokers in [`LEADERS`].
pub async fn write(client: &Client) {
    for config in [
        json!({"name": "HISTORY", "subjects": ["history"]}),
        json!({"name": COPIES[0], "mirror": {"name": "HISTORY"}}),
        json!({"name": COPIES[1], "sources": [{"name": "HISTORY"}]}),
        json!({"name": "LINEAGE", "subjects": ["lineage"]}),
        json!({"name": "TRIMMED", "subjects": ["trimmed"], "max_msgs": 1, "allow_atomic": true}),
        json!({"name": "TRIMMED_MIRROR", "mirror": {"name": "TRIMMED"}}),
    ] {
        create_stream(client, config, LEADERS.len()).await;
    }
    for (leader, messages) in LEADERS.into_iter().zip(1..) {
        move_leader(client, "HISTORY", leader).await;
        publish(client, "history", &[], leader).await;
        for copy in COPIES {
            holds(client, copy, messages).await;
        }
    }
    // No info shows the epochs, so they are kept in a message for `resume`.
    let lineage = lineage(client).await;
    assert!(lineage.len() > LEADERS.len(), "{lineage:?}");
    publish(client, "lineage", &[], lineage.join(" ")).await;

    publish(client, "trimmed", &[], "first").await;
    holds(client, "TRIMMED_MIRROR", 1).await;
    overrun_mirror(client).await;
    holds(client, "TRIMMED_MIRROR", 2).await;
    has_gap(client).await;
}

/// The origin still has its epochs and the mirror its gap, and each copy takes the next message once.
pub async fn resume(client: &Client) {
    let context = jetstream::new(client.clone());
    let stream = context.get_stream_no_info("LINEAGE").await.expect("a name");
    let recorded = stream.get_raw_message(1).await.expect("the lineage");
    let recorded = std::str::from_utf8(&recorded.payload).expect("text");
    let found = lineage(client).await.join(" ");
    assert!(found.starts_with(recorded), "{recorded} became {found}");

    publish(client, "history", &[], "more").await;
    for copy in COPIES {
        holds(client, copy, LEADERS.len() as u64 + 1).await;
    }
    publish(client, "trimmed", &[], "more").await;
    holds(client, "TRIMMED_MIRROR", 3).await;
    has_gap(client).await;
}
