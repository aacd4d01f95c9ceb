//! Options that nats-server 2.15.4 added.

use e2e::raw::Client;
use e2e::{Broker, Connection, free_port, until};

use super::credentials::Operator;
use super::{RELOADED, Site, listener, reload, remote};

/// Of the account names: SHA-256, and its first eight bytes as digits of base 62.
const HASH_OF_A: &str = "NUmM6cRx";
const HASH_OF_B: &str = "b2oh2L6w";

/// The first line after `INFO` that is no ping. The server may close the connection before it has read all.
async fn answer(broker: &Broker, operations: String) -> String {
    let mut client = Connection::connect(broker.setup.client_port).await;
    client.info().await;
    client.try_send(operations).await.ok();
    client.line().await.trim_end().to_owned()
}

fn login(bytes: usize) -> String {
    let name = "x".repeat(bytes);
    format!("CONNECT {{\"verbose\":false,\"name\":\"{name}\"}}\r\n")
}

#[tokio::test]
async fn max_connect_line_limits_only_connect() {
    const TOO_LONG: &str = "-ERR 'maximum control line exceeded'";
    let site = Site::new();
    let mut broker = site.broker("plain", "").await;
    assert_eq!(answer(&broker, login(5000)).await, TOO_LONG);
    reload(&mut broker, "max_connect_line: 8000", RELOADED).await;
    assert_eq!(answer(&broker, login(5000) + "PING\r\n").await, "PONG");
    assert_eq!(answer(&broker, login(9000)).await, TOO_LONG);
    let subscription = format!("SUB {} 1\r\n", "x".repeat(5000));
    assert_eq!(answer(&broker, login(1) + &subscription).await, TOO_LONG);

    let config = Operator::new().config() + "authorization { timeout: 60 }";
    let broker = site.broker("operator", &config).await;
    assert_eq!(
        answer(&broker, login(5000)).await,
        "-ERR 'Authorization Violation'"
    );
}

#[tokio::test]
async fn account_hashes_are_resolved_in_sharing_mappings_and_deny_lists() {
    let (site, port) = (Site::new(), free_port());
    let accounts = r#"accounts {
        A {
          users: [{user: a, password: p}]
          exports: [{stream: "out.{{ account-hash() }}"}]
          mappings: {"in.*": "out.{{account-hash()}}"}
        }
        B {
          users: [{user: b, password: p}]
          imports: [{stream: {account: A, subject: "out.{{account-hash-import()}}"}, prefix: "{{account-hash()}}"}]
        }
      }
    "#;
    let hub = site
        .broker("hub", &(accounts.to_owned() + &listener(port, "")))
        .await;
    let a = Client::connect(hub.setup.client_port, "a").await;
    let b = Client::connect(hub.setup.client_port, "b").await;
    b.send("SUB > 1\r\n").await;
    a.publish("in.x", "", "", "shared").await;
    let shared = b.message("the import", |it| it.payload == "shared").await;
    assert_eq!(shared.subject, format!("{HASH_OF_B}.out.{HASH_OF_A}"));

    let denied = r#"account: A, deny_exports: "{{account-hash()}}.{{account-hash-leaf-remote()}}""#;
    let config = remote(&format!("nats://b:p@127.0.0.1:{port}"), denied);
    let leaf = site.broker("leaf", &(accounts.to_owned() + &config)).await;
    let edge = Client::connect(leaf.setup.client_port, "a").await;
    let (denied, open) = (format!("{HASH_OF_A}.{HASH_OF_B}"), format!("{HASH_OF_A}.x"));
    let count = |subject: &str| {
        b.messages()
            .iter()
            .filter(|it| it.subject == subject)
            .count()
    };
    // The second one to arrive was sent after a denied message that would have crossed too.
    until("messages cross the link", async || {
        edge.publish(&denied, "", "", "").await;
        edge.publish(&open, "", "", "").await;
        (count(&open) > 1).then_some(()).ok_or("not yet")
    })
    .await;
    assert_eq!(count(&denied), 0);
}
