use std::sync::Arc;

use e2e::Connection;
use settings::options::JetStream as Configured;
use sockets::Hub;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::*;
use crate::accounts;
use crate::jetstream::JetStream;
use sockets::AllowAll;

async fn connect(hub: &Arc<Hub>) -> Connection {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let hub = hub.clone();
    tokio::spawn(async move { hub.clients.serve(listener).await });
    let mut client = Connection::connect(address.port()).await;
    let hello =
        b"CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\nSUB inbox 1\r\n";
    client.send(hello).await;
    client
}

#[tokio::test]
async fn all_of_jetstream_is_reached_through_its_domain() {
    let dir = TempDir::new().unwrap();
    let options = Options {
        jetstream: Configured {
            enabled: true,
            domain: Some("hub".to_owned()),
            store_dir: Some(dir.path().to_owned()),
            ..Configured::default()
        },
        ..Options::default()
    };
    let hub = Hub::new(sockets::Options::default(), Arc::new(AllowAll));
    let configured = accounts::Accounts::compile(&options).unwrap();
    configured.install(&options, &hub);
    let store_dir = options.jetstream.data_dir(&std::env::temp_dir());
    let started = JetStream::start(&options, &hub, store_dir, false, &Default::default()).await;
    let Ok(crate::jetstream::Started::Running(jetstream)) = started else {
        panic!("JetStream does not start");
    };
    accounts::grant_jetstream(&options, &jetstream.engine);
    let mut client = connect(&hub).await;

    let bucket = r#"{"name":"KV_B","subjects":["$KV.B.>"],"allow_direct":true}"#;
    let made = client
        .request("$JS.hub.API.STREAM.CREATE.KV_B", bucket)
        .await;
    assert_eq!(made.json()["did_create"], true, "{made:?}");

    let put = client.request("$JS.hub.API.$KV.B.key", "value").await;
    assert_eq!(put.json()["stream"], "KV_B", "{put:?}");

    let got = client
        .request("$JS.hub.API.DIRECT.GET.KV_B.$KV.B.key", "")
        .await;
    assert_eq!(got.header("Nats-Subject"), ["$KV.B.key"]);
    assert_eq!(got.payload, "value");

    let consumer =
        r#"{"stream_name":"KV_B","config":{"durable_name":"C","ack_policy":"explicit"}}"#;
    let subject = "$JS.hub.API.CONSUMER.DURABLE.CREATE.KV_B.C";
    let made = client.request(subject, consumer).await;
    assert_eq!(made.json()["name"], "C", "{made:?}");
    let pulled = client
        .request("$JS.hub.API.CONSUMER.MSG.NEXT.KV_B.C", "1")
        .await;
    assert_eq!(pulled.subject, "$KV.B.key");
    assert_eq!(pulled.sid, "1");
    assert!(pulled.reply.starts_with(b"$JS.ACK."), "{pulled:?}");
    assert_eq!(pulled.headers, "");
    assert_eq!(pulled.payload, "value");
    jetstream.shutdown().await;
}

#[test]
fn an_account_that_uses_another_ones_jetstream_keeps_its_mappings() {
    let domain = Domain {
        name: Some("hub".to_owned()),
        system_account: "$SYS".to_owned(),
        defaults: Default::default(),
    };
    let own = domain.add_to("A", &Sharing::default(), Vec::new());
    assert_eq!(own.len(), SUBJECTS.len());
    // The account's own mappings take precedence.
    assert_eq!(domain.add_to("A", &Sharing::default(), own.clone()), own);
    let import = sockets::Import {
        kind: sockets::ShareKind::Service,
        account: "J".to_owned(),
        subject: "$JS.API.>".to_owned(),
        local: None,
        share: false,
        allow_trace: false,
        activation: None,
    };
    let sharing = Sharing {
        imports: vec![import],
        ..Sharing::default()
    };
    assert_eq!(domain.add_to("A", &sharing, Vec::new()), []);
}
