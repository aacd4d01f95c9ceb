use futures::{SinkExt as _, StreamExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::watch;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::*;

const PORT: u16 = 4222;

fn pod(name: &str, phase: &str, ready: &str) -> Value {
    let status = json!({"phase": phase, "conditions": [{"type": "Ready", "status": ready}]});
    json!({"metadata": {"name": name}, "status": status})
}

/// Starts an API server with the Service `main` and these pods. It refuses tunnels to the pod `private`.
async fn remote(target: Target, pods: watch::Receiver<Value>) -> Remote {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let pods = pods.borrow().clone();
            tokio::spawn(respond(BufReader::new(socket), pods));
        }
    });
    Remote {
        client: kube::Config::new(url.parse().unwrap()).try_into().unwrap(),
        namespace: "shop".to_owned(),
        target,
        port: PORT,
    }
}

async fn respond(mut socket: BufReader<TcpStream>, pods: Value) -> anyhow::Result<()> {
    let mut head = String::new();
    while socket.read_line(&mut head).await? > 2 {}
    let target = head.split(' ').nth(1).unwrap();
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let segments: Vec<_> = path.split('/').skip(4).collect();
    let (status, body) = match segments[..] {
        ["shop", "services", "main"] => (200, json!({"spec": {"selector": {"app": "main"}}})),
        ["shop", "pods"] if query.contains("labelSelector=app%3Dmain") => {
            (200, json!({"metadata": {}, "items": pods}))
        }
        ["shop", "pods", name, "portforward"] if name != "private" => {
            return tunnel(socket, &head, name).await;
        }
        _ => {
            let status = json!({"status": "Failure", "message": "forbidden", "code": 403});
            (403, status)
        }
    };
    let body = body.to_string();
    let length = body.len();
    let head = format!("HTTP/1.1 {status} -\r\nconnection: close\r\ncontent-length: {length}");
    let response = format!("{head}\r\n\r\n{body}");
    Ok(socket.write_all(response.as_bytes()).await?)
}

/// The pod answers one message with that message and its own name, and then closes the connection.
async fn tunnel(mut socket: BufReader<TcpStream>, head: &str, pod: &str) -> anyhow::Result<()> {
    let mut lines = head.lines();
    let key = lines.find_map(|line| line.strip_prefix("sec-websocket-key: "));
    let accept = derive_accept_key(key.unwrap().as_bytes());
    let response = format!(
        "HTTP/1.1 101 Switching Protocols\r\nconnection: Upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-protocol: v4.channel.k8s.io\r\nsec-websocket-accept: {accept}\r\n\r\n"
    );
    socket.write_all(response.as_bytes()).await?;
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Server, None).await;
    // The data channel and the error channel each begin with the port.
    let [low, high] = PORT.to_le_bytes();
    for channel in [0, 1] {
        let first = Message::binary(vec![channel, low, high]);
        socket.send(first).await?;
    }
    let request = socket.next().await.context("closed")??.into_data();
    let answer = [&request[..], pod.as_bytes()].concat();
    socket.send(Message::binary(answer)).await?;
    Ok(socket.close(None).await?)
}

async fn ask(forward: &Forward) -> String {
    let address = (Ipv4Addr::LOCALHOST, forward.port);
    let mut socket = TcpStream::connect(address).await.unwrap();
    socket.write_all(b"from ").await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn each_connection_reaches_the_best_pod_of_a_service() {
    let (change, pods) = watch::channel(json!([
        pod("main-0", "Running", "False"),
        pod("main-1", "Running", "True"),
    ]));
    let remote = remote(Target::Service("main".to_owned()), pods).await;
    let forward = Forward::start(remote, |_| ()).await.unwrap();
    assert_eq!(ask(&forward).await, "from main-1");

    let mut ending = pod("main-1", "Running", "True");
    ending["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z".into();
    change.send_replace(json!([
        pod("main-0", "Pending", "False"),
        ending,
        pod("main-2", "Running", "False"),
    ]));
    assert_eq!(ask(&forward).await, "from main-2");
}

#[tokio::test]
async fn a_forward_that_cannot_work_fails_at_its_start() {
    let (_change, pods) = watch::channel(json!([pod("main-0", "Pending", "False")]));
    for (target, expected) in [
        (
            Target::Service("main".to_owned()),
            "service/main in namespace shop: none of its pods is running",
        ),
        (Target::Pod("private".to_owned()), "forbidden"),
    ] {
        let started = Forward::start(remote(target, pods.clone()).await, |_| ()).await;
        let error = format!("{:#}", started.err().unwrap());
        assert!(error.contains(expected), "{error}");
    }
}
