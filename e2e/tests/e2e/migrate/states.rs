//! Streams in random states come back equal from `weir migrate` and from `weir backup`.

use async_nats::{Client, HeaderMap, Request};
use bytes::Bytes;
use serde_json::Value;
use sim::states::{self, Requester};

use super::Pair;

const STATES: u64 = 21;

struct Real(Client);

impl Requester for Real {
    async fn send(
        &mut self,
        subject: String,
        headers: Bytes,
        payload: String,
    ) -> Option<(Option<String>, Bytes)> {
        let mut map = HeaderMap::new();
        for (name, value) in String::from_utf8_lossy(&headers)
            .lines()
            .filter_map(|line| line.split_once(": "))
        {
            map.insert(name, value);
        }
        // A delivery has the subject of its message, so it needs an inbox of its own.
        let request = Request::new()
            .inbox(self.0.new_inbox())
            .payload(payload.into());
        let request = if map.is_empty() {
            request
        } else {
            request.headers(map)
        };
        let response = self.0.send_request(subject, request).await.ok()?;
        Some((
            response.reply.map(|reply| reply.to_string()),
            response.payload,
        ))
    }
}

async fn describe_all(client: &Client) -> Vec<Value> {
    let mut all = Vec::new();
    for seed in 0..STATES {
        all.push(states::describe(&mut Real(client.clone()), &format!("S{seed}")).await);
    }
    all
}

async fn in_random_states(pair: &Pair) -> Vec<Value> {
    let streams = (0..STATES).map(async |seed| {
        states::reach(&mut Real(pair.old.clone()), &format!("S{seed}"), 1, seed).await
    });
    futures::future::join_all(streams).await;
    describe_all(&pair.old).await
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn any_state_is_migrated_equal() {
    let modes = [true, false].map(async |is_offline| {
        let pair = Pair::start(true, 1).await;
        let before = in_random_states(&pair).await;
        pair.await_link().await;
        let flags = [
            "--cut-over",
            if is_offline {
                "--offline"
            } else {
                "--accept-repeats"
            },
        ];
        pair.migrate(&flags).await.unwrap();
        for (mut before, mut after) in before.into_iter().zip(describe_all(&pair.new).await) {
            for state in [&mut before, &mut after] {
                // A stream keeps the mark of the migration, and a live move restarts consumers.
                state["config"]["metadata"].take();
                for consumer in state["consumers"]
                    .as_array_mut()
                    .unwrap()
                    .iter_mut()
                    .filter(|_| !is_offline)
                {
                    *consumer = consumer["config"]["name"].take();
                }
            }
            assert_eq!(after, before, "offline: {is_offline}");
        }
    });
    futures::future::join_all(modes).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn any_state_is_backed_up_proved_and_restored_equal() {
    let pair = Pair::start(false, 1).await;
    let before = in_random_states(&pair).await;
    let repository = tempfile::tempdir().unwrap();
    let url = pair.source.setup.url();
    for command in [
        &["backup", "create", "-s", &url][..],
        &["backup", "verify", "--restore"],
        &["restore", "--replace", "-s", &url],
    ] {
        let output = tokio::process::Command::new(e2e::weir())
            .args(command)
            .arg(repository.path())
            .output()
            .await
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    for (before, after) in before.into_iter().zip(describe_all(&pair.old).await) {
        assert_eq!(after, before);
    }
}
