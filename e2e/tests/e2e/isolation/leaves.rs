//! A leafnode speaks the protocol of servers, but has only the rights of its user.

use e2e::raw::{Client, fence};
use serde_json::{Value, json};

use super::Servers;

const ACCOUNTS: &str = r#"
A {
  jetstream: on
  users: [
    {user: a, password: p}
    {user: edge, password: p, permissions: {
      publish: {deny: ["secret", "$JS.API.>"]}, subscribe: {deny: "secret"}
    }}
  ]
}
B { users: [{user: b, password: p}] }"#;

/// What a leafnode may claim in `CONNECT`.
fn claims() -> [Value; 3] {
    [
        json!({}),
        json!({"is_hub": true}),
        json!({"remote_account": "B", "domain": "other", "jetstream": true}),
    ]
}

async fn received(observers: &[Client], payload: &str) -> Vec<String> {
    fence(observers).await;
    let all = observers.iter().flat_map(Client::messages);
    let found = all.filter(|it| it.payload == payload);
    found.map(|it| format!("{it:?}")).collect()
}

#[tokio::test]
async fn a_leafnode_stays_within_its_account_and_permissions() {
    let servers = Servers::start_linked(ACCOUNTS).await;
    let (a, b) = (servers.observers("a").await, servers.observers("b").await);
    for claims in claims() {
        for operation in [
            "LMSG secret 6\r\nforged\r\n",
            "LMSG _GR_.aaaaaa.bbbbbb.secret 6\r\nforged\r\n",
            "LMSG open $JS.ACK.S.C.1.1.1.1.0@secret 6\r\nforged\r\n",
            "LMSG _R_.a.b.T.M 6\r\nforged\r\n",
            "LMSG $NRG.x 6\r\nforged\r\n",
            "RMSG B open 5\r\nstray\r\n",
            "CONNECT {\"user\":\"b\",\"pass\":\"p\"}\r\nLMSG open 6\r\nforged\r\n",
        ] {
            let leaf = servers.leaf(0, "edge", claims.clone()).await;
            leaf.send_until_closed(operation).await;
        }
        let leaf = servers.leaf(0, "edge", claims).await;
        leaf.send("LS+ >\r\nLS+ * q 1\r\n").await;
        a[0].publish("secret", "", "", "private").await;
        a[0].publish(
            "open",
            "",
            "NATS/1.0\r\nNats-Trace-Dest: secret\r\n\r\n",
            "public",
        )
        .await;
        b[0].publish("own", "", "", "private").await;
        leaf.message("what it may receive", |it| it.payload == "public")
            .await;
        leaf.send("").await;
        let mut leaked = leaf.messages();
        leaked.retain(|it| it.payload == "private" || it.subject == "secret");
        assert!(leaked.is_empty(), "{leaked:?}");
    }
    for observers in [&a, &b] {
        assert_eq!(received(observers, "forged").await, [""; 0]);
    }
    let crossed = b
        .iter()
        .flat_map(Client::messages)
        .find(|it| it.subject == "open");
    assert!(crossed.is_none(), "{crossed:?}");
    servers.assert_links_intact();
}
