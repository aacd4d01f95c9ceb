//! What accounts look up and owe each other.

use serde_json::json;
use sockets::{
    Access, Export, Import, Latency, Publish, ResponseKind, Sampling, ShareKind, Sharing,
};

use crate::support::Server;

#[tokio::test(flavor = "multi_thread")]
async fn changes_and_lookups_of_subscriptions_are_counted() {
    let server = Server::start().await;
    let mut client = server.client().await;
    for line in ["SUB foo 1", "SUB * 2", "SUB * 3", "UNSUB 3"] {
        client.send(format!("{line}\r\n")).await;
    }
    for _ in 0..4 {
        client.send("PUB foo 0\r\n\r\n").await;
    }
    client.flush().await;
    let counted = json!({
        "num_subscriptions": 2,
        "num_cache": 1,
        "num_inserts": 3,
        "num_removes": 1,
        "num_matches": 4,
        "cache_hit_rate": 0.75,
        "max_fanout": 2,
        "avg_fanout": 2.0,
    });
    let detail = server.page("/accountz?acc=A").await;
    assert_eq!(detail["account_detail"]["sublist_stats"], counted);
    // What is counted does not go with who caused it.
    drop(client);
    let all = loop {
        let all = server.page("/subsz").await;
        if all["num_subscriptions"] == 0 {
            break all;
        }
    };
    assert_eq!(
        (&all["num_matches"], &all["num_removes"]),
        (&json!(4), &json!(3))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_account_shows_the_answers_that_it_owes() {
    let server = Server::start().await;
    let export = Export {
        kind: ShareKind::Service,
        subject: "q".to_owned(),
        access: Access::Public,
        responses: ResponseKind::Singleton,
        response_threshold: Export::RESPONSE_THRESHOLD,
        latency: Some(Latency {
            sampling: Sampling::Percent(100),
            subject: "results".to_owned(),
        }),
        allow_trace: false,
    };
    let import = Import {
        kind: ShareKind::Service,
        account: "A".to_owned(),
        subject: "q".to_owned(),
        local: None,
        share: true,
        allow_trace: false,
        activation: None,
    };
    let asking = server.hub.router.account("B");
    let (exports, imports) = (vec![export], vec![import]);
    server.hub.router.set_sharing(
        "A",
        Sharing {
            exports,
            ..Sharing::default()
        },
    );
    server.hub.router.set_sharing(
        "B",
        Sharing {
            imports,
            ..Sharing::default()
        },
    );
    let mut service = server.client().await;
    service.send("SUB q 1\r\n").await;
    service.flush().await;
    let request = Publish {
        subject: b"q",
        reply: b"inbox",
        ..Publish::default()
    };
    assert!(server.hub.router.publish(&asking, &request));
    let line = service.line().await;
    let subject = line.split(' ').nth(3).unwrap();
    let detail = server.page("/accountz?acc=A").await;
    let owed = json!({
        "subject": "inbox",
        "account": "B",
        "to": subject,
        "local_subject": subject,
        "type": "service",
        "invalid": false,
        "share": true,
        "tracking": true,
        "latency": { "sampling": 100, "results": "results" },
    });
    assert_eq!(
        detail["account_detail"]["responses"],
        json!({ subject: owed })
    );
}
