//! Mirrors and sources at the edge, whose origin on the hub is restored or goes back to a volume snapshot.

use std::ops::RangeInclusive;
use std::process::Command;

use async_nats::Client;
use e2e::upgrade::api;
use e2e::{Broker, Setup, read_stream, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Link, start_hub};

/// The origin `O` on the hub; its mirror `M` and the sourcing stream `S` on the edge.
struct Sites {
    hub: Broker,
    edge: Broker,
    edge_client: Client,
    link: Link,
    dir: TempDir,
}

impl Sites {
    async fn start(mut origin: Value) -> Sites {
        let dir = tempfile::tempdir().unwrap();
        let (hub, port) = start_hub(dir.path(), "domain: hub").await;
        let (link, mut setup) = (Link::to(port).await, Setup::alone("edge", dir.path()));
        link.attach(&mut setup, "");
        let edge = Broker::start(setup).await;
        let edge_client = edge.client().await;
        (origin["name"], origin["subjects"]) = (json!("O"), json!(["o"]));
        api(&hub.client().await, "STREAM.CREATE.O", origin).await;
        let from = json!({"name": "O", "external": {"api": "$JS.hub.API"}});
        api(
            &edge_client,
            "STREAM.CREATE.M",
            json!({"name": "M", "mirror": from}),
        )
        .await;
        api(
            &edge_client,
            "STREAM.CREATE.S",
            json!({"name": "S", "sources": [from]}),
        )
        .await;
        let sites = Sites {
            hub,
            edge,
            edge_client,
            link,
            dir,
        };
        for name in ["M", "S"] {
            sites
                .until_origin(name, |it| it["active"].as_i64() >= Some(0))
                .await;
        }
        sites
    }

    async fn publish(&self, numbers: RangeInclusive<u32>) {
        let context = self.hub.jetstream().await;
        for number in numbers {
            let sent = context.publish("o", number.to_string().into());
            sent.await.unwrap().await.unwrap();
        }
    }

    /// Waits until what a copy reports of its origin is as expected.
    async fn until_origin(&self, name: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
        until("the copy reports it", async || {
            let info = api(
                &self.edge_client,
                &format!("STREAM.INFO.{name}"),
                Value::Null,
            )
            .await;
            let origin = info.get("mirror").unwrap_or(&info["sources"][0]).clone();
            if is_expected(&origin) {
                Ok(origin)
            } else {
                Err(origin)
            }
        })
        .await
    }

    async fn mirror_fails(&self, reason: &str) {
        self.until_origin("M", |it| it["error"].to_string().contains(reason))
            .await;
    }

    async fn holds(&self, names: &[&str], numbers: impl IntoIterator<Item = u32>) {
        let expected: Vec<String> = numbers.into_iter().map(|it| it.to_string()).collect();
        let context = self.edge.jetstream().await;
        for name in names {
            until(&format!("{name} holds {expected:?}"), async || {
                let messages = read_stream(&context, name).await.messages;
                let held: Vec<_> = messages.into_iter().map(|(_, payload)| payload).collect();
                if held == expected { Ok(()) } else { Err(held) }
            })
            .await;
        }
    }

    /// Stops the hub, runs a shell command beside its store `hub`, and starts it again.
    async fn with_hub_stopped(mut self, script: &str) -> Sites {
        let setup = self.hub.stop().await;
        let status = Command::new("sh")
            .args(["-ec", script])
            .current_dir(&self.dir)
            .status();
        assert!(status.unwrap().success());
        self.hub = Broker::start(setup).await;
        self
    }

    async fn weir(&self, broker: &Broker, command: &str) {
        let mut weir = tokio::process::Command::new(e2e::weir());
        weir.args(command.split(' '))
            .args(["-s", &broker.setup.url()]);
        let output = weir.current_dir(&self.dir).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

#[tokio::test]
async fn no_copy_skips_the_messages_of_an_origin_that_went_back() {
    let cases = ["limits", "interest"].map(async |retention| {
        let sites = Sites::start(json!({"retention": retention})).await;
        sites.publish(1..=3).await;
        let sites = sites.with_hub_stopped("cp -a hub snapshot").await;
        sites.publish(4..=6).await;
        sites.holds(&["M", "S"], 1..=6).await;

        sites.link.set_up(false);
        let sites = sites.with_hub_stopped("rm -r hub; mv snapshot hub").await;
        sites.publish(7..=11).await;
        sites.link.set_up(true);
        sites.holds(&["S"], 1..=11).await;
        sites.mirror_fails("lacks the messages 4 to 6").await;
        sites.holds(&["M"], 1..=6).await;
    });
    futures::future::join_all(cases).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn copies_continue_after_a_complete_restore_whatever_the_origin_has_removed() {
    let sites = Sites::start(json!({"max_msgs": 3})).await;
    sites.publish(1..=3).await;
    sites.holds(&["M", "S"], 1..=3).await;
    sites.weir(&sites.hub, "backup create repo").await;

    // An application creates the lost stream again before it is restored.
    let sites = sites.with_hub_stopped("rm -r hub").await;
    api(
        &sites.hub.client().await,
        "STREAM.CREATE.O",
        json!({"name": "O"}),
    )
    .await;
    sites.mirror_fails("was recreated").await;
    sites
        .until_origin("S", |it| {
            it["error"].is_null() && it["seq"].as_u64().unwrap_or(0) == 0
        })
        .await;

    sites.link.set_up(false);
    sites.weir(&sites.hub, "restore repo --replace").await;
    sites.publish(4..=6).await;
    sites.link.set_up(true);
    sites.holds(&["M", "S"], 1..=6).await;
    for name in ["M", "S"] {
        let origin = sites.until_origin(name, |it| it["error"].is_null()).await;
        assert_eq!(origin["gap"], Value::Null, "{name}");
    }
}

#[tokio::test]
async fn a_restored_mirror_follows_only_if_it_ends_before_the_fork() {
    let sites = Sites::start(json!({})).await;
    sites.publish(1..=5).await;
    sites.holds(&["M", "S"], 1..=5).await;
    sites.weir(&sites.hub, "backup create origin").await;
    sites.weir(&sites.edge, "backup create copies").await;

    sites.link.set_up(false);
    sites
        .weir(&sites.hub, "restore origin --replace --until-sequence 3")
        .await;
    sites.publish(6..=8).await;
    // No message is left that contradicts the mirror.
    api(
        &sites.hub.client().await,
        "STREAM.PURGE.O",
        json!({"keep": 1}),
    )
    .await;
    sites.weir(&sites.edge, "restore copies --replace").await;
    sites.link.set_up(true);
    sites.mirror_fails("lacks the messages 4 to 5").await;
    sites.holds(&["S"], [1, 2, 3, 4, 5, 8]).await;
    sites
        .until_origin("S", |it| it["gap"]["missing"] == 2)
        .await;

    sites
        .weir(
            &sites.edge,
            "restore copies --replace --stream M --until-sequence 3",
        )
        .await;
    sites.holds(&["M"], [1, 2, 3, 8]).await;
}
