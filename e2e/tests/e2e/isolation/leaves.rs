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
  imports: [{service: {account: B, subject: "svc"}}]
}
B { users: [{user: b, password: p}], exports: [{service: "svc"}] }"#;
const FORGED_INFO: &str = "NATS/1.0\r\nNats-Request-Info: {\"acc\":\"B\",\"user\":\"b\"}\r\n\r\n";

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
            "LMSG $JS.FED.ALL 6\r\nforged\r\n",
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

#[tokio::test]
async fn a_leafnode_cannot_borrow_the_rights_of_a_server() {
    let servers = Servers::start_linked(ACCOUNTS).await;
    let (a, b) = (servers.observers("a").await, servers.observers("b").await);
    a[0].create_stream(json!({"name": "S", "subjects": ["s"], "allow_direct": true}))
        .await;
    a[0].request("s", "", "stored").await;
    for (number, claims) in claims().into_iter().enumerate() {
        // Direct gets that a follower relays have passed the permission check already.
        for server in 0..super::SERVERS {
            let leaf = servers.leaf(server, "edge", claims.clone()).await;
            leaf.send_until_closed("LMSG $JS.LEADER.DIRECT.GET.S.s stolen 0\r\n\r\n")
                .await;
        }
        // A cluster announces its imports to a hub as a queue group, which a hub then names.
        let is_hub = claims["is_hub"] == true;
        let leaf = servers.leaf(0, "edge", claims).await;
        leaf.send("LS+ _R_.>\r\n").await;
        let payload = format!("request {number}");
        for (subject, receiver) in [("svc", &b[0]), ("open", &a[0])] {
            if is_hub && subject == "svc" {
                continue;
            }
            leaf.publish(subject, "_R_.x.y", FORGED_INFO, &payload)
                .await;
            let request = receiver
                .message(subject, |it| it.subject == subject && it.payload == payload)
                .await;
            for info in request.header("Nats-Request-Info") {
                assert_eq!(
                    serde_json::from_str::<Value>(&info).unwrap()["acc"],
                    "A",
                    "{request:?}"
                );
            }
        }
        if is_hub {
            continue;
        }
        leaf.publish(
            "$SYS.REQ.ACCOUNT.PING.STATZ",
            "_R_.x.stats",
            FORGED_INFO,
            "",
        )
        .await;
        let response = leaf
            .message("statistics", |it| it.subject == "_R_.x.stats")
            .await;
        assert_eq!(
            response.json()["data"]["account_statz"][0]["acc"],
            "A",
            "{response:?}"
        );
    }
    // The leader has answered an honest request that came later.
    a[0].request("$JS.API.DIRECT.GET.S.s", "", "").await;
    fence(&a).await;
    let stolen = a
        .iter()
        .flat_map(Client::messages)
        .find(|it| it.subject == "stolen");
    assert!(stolen.is_none(), "{stolen:?}");
}

#[tokio::test]
async fn a_leafnode_outside_the_system_account_has_no_part_in_the_super_cluster() {
    let servers = Servers::start_linked(ACCOUNTS).await;
    let system = servers.observers("sys").await;
    let heartbeat = |cluster: &str| {
        json!({"cluster": cluster, "node": 7, "votes": true, "digest": 1}).to_string()
    };
    let mut listeners = Vec::new();
    for mut claims in claims() {
        // What a Weir leafnode that extends its hub says of itself.
        claims["weir_link"] = json!(1);
        let leaf = servers.leaf(0, "edge", claims.clone()).await;
        let forged = heartbeat("forged");
        leaf.send_until_closed(format!("LMSG $JS.FED.ALL {}\r\n{forged}\r\n", forged.len()))
            .await;
        let leaf = servers.leaf(0, "edge", claims).await;
        leaf.send("LS+ $JS.FED.>\r\nLS+ >\r\n").await;
        listeners.push(leaf);
    }
    // This stream is claimed from the other cluster while the leafnodes listen.
    let a = servers.observers("a").await;
    e2e::until("the clusters have met", async || {
        let config = json!({"name": "FAR", "placement": {"cluster": "far"}});
        let response = a[0].try_api("STREAM.CREATE.FAR", config).await;
        response["error"].is_null().then_some(()).ok_or(response)
    })
    .await;
    for leaf in &listeners {
        leaf.send("").await;
        let heard = leaf
            .messages()
            .into_iter()
            .find(|it| it.subject.starts_with(b"$JS.FED."));
        assert!(heard.is_none(), "{heard:?}");
    }
    for observers in [&a, &system] {
        assert_eq!(received(observers, &heartbeat("forged")).await, [""; 0]);
    }
}
