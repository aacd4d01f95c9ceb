use std::sync::Arc;
use std::time::Duration;

use hub::Hub;
use settings::options::JetStream as Configured;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::accounts;
use crate::jetstream::JetStream;
use hub::AllowAll;

/// The longest wait for a response.
const TIMEOUT: Duration = Duration::from_secs(20);

struct Client(BufReader<TcpStream>);

impl Client {
    async fn connect(hub: &Arc<Hub>) -> Client {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let hub = hub.clone();
        tokio::spawn(async move { hub.clients.serve(listener).await });
        let mut stream = TcpStream::connect(address).await.unwrap();
        let hello = b"CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\nSUB inbox 1\r\n";
        stream.write_all(hello).await.unwrap();
        Client(BufReader::new(stream))
    }

    /// Returns the response's control line, and its headers and payload.
    async fn request(&mut self, subject: &str, body: &str) -> (String, String) {
        let request = format!("PUB {subject} inbox {}\r\n{body}\r\n", body.len());
        self.0.write_all(request.as_bytes()).await.unwrap();
        tokio::time::timeout(TIMEOUT, self.next()).await.unwrap()
    }

    async fn next(&mut self) -> (String, String) {
        let mut line = String::new();
        while !line.starts_with("MSG ") && !line.starts_with("HMSG ") {
            line.clear();
            self.0.read_line(&mut line).await.unwrap();
        }
        let size: usize = line.split_whitespace().last().unwrap().parse().unwrap();
        let mut body = vec![0; size + 2];
        self.0.read_exact(&mut body).await.unwrap();
        (line, String::from_utf8(body).unwrap())
    }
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
    let hub = Hub::new(hub::Options::default(), Arc::new(AllowAll));
    accounts::create(&options, &hub).unwrap();
    let store_dir = options.jetstream.data_dir(&std::env::temp_dir());
    let jetstream = JetStream::start(&options, &hub, store_dir, &Default::default())
        .await
        .unwrap();
    accounts::grant_jetstream(&options, &jetstream.engine);
    let mut client = Client::connect(&hub).await;

    let bucket = r#"{"name":"KV_B","subjects":["$KV.B.>"],"allow_direct":true}"#;
    let (_, made) = client
        .request("$JS.hub.API.STREAM.CREATE.KV_B", bucket)
        .await;
    assert!(made.contains("\"did_create\":true"), "{made}");

    let (_, put) = client.request("$JS.hub.API.$KV.B.key", "value").await;
    assert!(put.contains("\"stream\":\"KV_B\""), "{put}");

    let (_, got) = client
        .request("$JS.hub.API.DIRECT.GET.KV_B.$KV.B.key", "")
        .await;
    assert!(got.contains("Nats-Subject: $KV.B.key\r\n"), "{got}");
    assert!(got.ends_with("\r\n\r\nvalue\r\n"), "{got}");

    let consumer =
        r#"{"stream_name":"KV_B","config":{"durable_name":"C","ack_policy":"explicit"}}"#;
    let subject = "$JS.hub.API.CONSUMER.DURABLE.CREATE.KV_B.C";
    let (_, made) = client.request(subject, consumer).await;
    assert!(made.contains("\"name\":\"C\""), "{made}");
    let (line, pulled) = client
        .request("$JS.hub.API.CONSUMER.MSG.NEXT.KV_B.C", "1")
        .await;
    assert!(line.starts_with("MSG $KV.B.key 1 $JS.ACK."), "{line}");
    assert_eq!(pulled, "value\r\n");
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
    let import = hub::Import {
        kind: hub::ShareKind::Service,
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
