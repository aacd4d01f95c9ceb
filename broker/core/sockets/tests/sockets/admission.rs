//! Which servers may be members, and for how long.

use std::sync::Arc;

use sockets::{AsyncStream, ClusterOptions, PeerHello, RouteUrl};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    routes::meshed,
    support::{Client, DEADLINE, Server, Users, cluster, cluster_with, eventually, options},
};

/// `secret`.
const HASH: &str = "$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW";

fn guarded(password: &str) -> ClusterOptions {
    ClusterOptions {
        user: Some(("route".to_owned(), password.to_owned())),
        ..cluster()
    }
}

async fn member(id: &str, password: &str) -> Server {
    let mut options = options(id);
    options.cluster = Some(guarded(password));
    Server::with(options, Users::default()).await
}

fn with_password(server: &Server) -> RouteUrl {
    RouteUrl {
        user: Some(("route".to_owned(), "secret".to_owned())),
        ..server.route_url()
    }
}

/// Has a server answer each byte on streams of others with the same byte.
fn echo(server: &Server) {
    let serve = |_: PeerHello, mut stream: Box<dyn AsyncStream>| {
        tokio::spawn(async move {
            while let Ok(byte) = stream.read_u8().await {
                stream.write_u8(byte).await.unwrap();
            }
        });
    };
    server.hub.routes.on_peer_stream(Arc::new(serve));
}

async fn ask(stream: &mut Box<dyn AsyncStream>) -> std::io::Result<u8> {
    stream.write_u8(7).await?;
    let answer = tokio::time::timeout(DEADLINE, stream.read_u8()).await;
    answer.expect("an answer or the end")
}

#[tokio::test]
async fn a_password_may_be_configured_as_a_hash() {
    let (a, b, c) = (
        member("NA", HASH).await,
        member("NB", HASH).await,
        member("NC", HASH).await,
    );
    b.hub.routes.set_routes(&[with_password(&a)]);
    // It finds the other one by itself, and no URL has the password for that.
    c.hub.routes.set_routes(&[with_password(&a)]);
    meshed(&[&a, &b, &c]).await;
    echo(&b);
    let address = b.routes.unwrap().to_string();
    let stream = c
        .hub
        .routes
        .dial_peer(&address, "NB", &serde_json::json!({}))
        .await;
    assert_eq!(ask(&mut stream.unwrap()).await.unwrap(), 7);
    let stranger = member("ND", "guess").await;
    stranger.join(&[&a]);
    let stream = stranger
        .hub
        .routes
        .dial_peer(&a.routes.unwrap().to_string(), "NA", &serde_json::json!({}))
        .await;
    assert!(ask(&mut stream.unwrap()).await.is_err());
    assert!(stranger.hub.routes.peers().is_empty());
}

#[tokio::test]
async fn who_would_not_be_let_in_any_more_has_to_go() {
    let (a, b) = (member("NA", "old").await, member("NB", "old").await);
    b.join(&[&a]);
    meshed(&[&a, &b]).await;
    echo(&a);
    let address = a.routes.unwrap().to_string();
    let stream = b
        .hub
        .routes
        .dial_peer(&address, "NA", &serde_json::json!({}))
        .await;
    let mut stream = stream.unwrap();
    assert_eq!(ask(&mut stream).await.unwrap(), 7);
    a.hub.routes.reconfigure(guarded("old"));
    assert_eq!(ask(&mut stream).await.unwrap(), 7);
    a.hub.routes.reconfigure(guarded("new"));
    eventually("the route ends", || a.hub.routes.peers().is_empty()).await;
    let mut end = Vec::new();
    stream.read_to_end(&mut end).await.ok();
    assert!(end.is_empty());
    b.hub.routes.reconfigure(guarded("new"));
    meshed(&[&a, &b]).await;
}

#[tokio::test]
async fn a_silent_route_is_sent_the_timeout_error() {
    let mut options = options("NA");
    options.cluster = Some(cluster_with(|it| {
        it.authorization.timeout = Some(std::time::Duration::from_millis(100))
    }));
    let server = Server::with(options, Users::default()).await;
    let stream = tokio::net::TcpStream::connect(server.routes.unwrap())
        .await
        .unwrap();
    let sent = Client::new(stream).rest().await;
    assert!(
        sent.ends_with("-ERR 'Authentication Timeout'\r\n"),
        "{sent}"
    );
}
