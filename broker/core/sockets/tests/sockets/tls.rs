//! TLS on the client port and between servers.

use std::{sync::Arc, time::Duration};

use sockets::{ClusterOptions, HandshakeFirst, RouteTls, TlsOptions, WebSocketOptions};
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{
        ClientConfig, RootCertStore, ServerConfig,
        pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer, ServerName},
    },
};
use wire::CloseReason;

use crate::support::{Client, DEADLINE, MODERN, Server, Users, cluster, eventually, options};

pub fn configs() -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
    let made = rcgen::generate_simple_self_signed(names).unwrap();
    let certificate = made.cert.der().clone();
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(made.signing_key.serialize_der()));
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let server = ServerConfig::builder_with_provider(
        tokio_rustls::rustls::crypto::aws_lc_rs::default_provider().into(),
    )
    .with_safe_default_protocol_versions()
    .unwrap()
    .with_no_client_auth()
    .with_single_cert(vec![certificate], key)
    .unwrap();
    let client = ClientConfig::builder_with_provider(
        tokio_rustls::rustls::crypto::aws_lc_rs::default_provider().into(),
    )
    .with_safe_default_protocol_versions()
    .unwrap()
    .with_root_certificates(roots)
    .with_no_client_auth();
    (Arc::new(server), Arc::new(client))
}

pub async fn secured(
    handshake_first: HandshakeFirst,
    allow_non_tls: bool,
) -> (Server, TlsConnector) {
    secured_with(handshake_first, allow_non_tls, None, Users::default()).await
}

#[tokio::test]
async fn handshakes_of_websockets_are_limited_too() {
    let mut options = options("NTLS");
    let tls = TlsOptions {
        config: configs().0,
        verify: false,
        timeout: DEADLINE,
        handshake_first: HandshakeFirst::Always,
        allow_non_tls: false,
        connection_rate_limit: Some(0),
    };
    let websocket = options.websocket.insert(WebSocketOptions::default());
    websocket.configured.host = Some("127.0.0.1".to_owned());
    websocket.configured.handshake_timeout = Some(DEADLINE);
    websocket.tls = Some(tls);
    let server = Server::with(options, Users::default()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let hub = server.hub.clone();
    tokio::spawn(async move { hub.websockets.serve(listener).await });
    // Nothing is sent: a server that begins a handshake would wait for it.
    let mut client = Client::new(TcpStream::connect(address).await.unwrap());
    client.expect_end().await;
}

pub async fn secured_with(
    handshake_first: HandshakeFirst,
    allow_non_tls: bool,
    connection_rate_limit: Option<u64>,
    users: Users,
) -> (Server, TlsConnector) {
    let (config, client) = configs();
    let mut options = options("NTLS");
    options.tls = Some(TlsOptions {
        config,
        verify: false,
        timeout: DEADLINE,
        handshake_first,
        allow_non_tls,
        connection_rate_limit,
    });
    (
        Server::with(options, users).await,
        TlsConnector::from(client),
    )
}

pub async fn encrypt(connector: &TlsConnector, stream: TcpStream) -> Client<TlsStream<TcpStream>> {
    let name = ServerName::try_from("localhost").unwrap();
    Client::new(connector.connect(name, stream).await.unwrap())
}

async fn talk(client: &mut Client<TlsStream<TcpStream>>) {
    client.send(MODERN).await;
    let payload = "x".repeat(300_000);
    client
        .send(format!("SUB foo 1\r\nPUB foo 300000\r\n{payload}\r\n"))
        .await;
    client
        .expect(format!("MSG foo 1 300000\r\n{payload}\r\n"))
        .await;
}

#[tokio::test]
async fn info_comes_first_and_then_everything_is_encrypted() {
    let (server, connector) = secured(HandshakeFirst::No, false).await;
    let mut plain = Client::new(TcpStream::connect(server.clients).await.unwrap());
    assert_eq!(plain.info().await["tls_required"], true);
    let mut client = encrypt(&connector, plain.into_stream()).await;
    talk(&mut client).await;
    let snapshot = server.hub.router.connections().remove(0);
    assert_eq!(snapshot.tls_version, Some("1.3"));
    assert!(snapshot.tls_cipher.unwrap().starts_with("TLS_") && !snapshot.tls_first);
    // A delivery from somebody else's task.
    let mut other = Client::new(TcpStream::connect(server.clients).await.unwrap());
    other.info().await;
    let mut other = encrypt(&connector, other.into_stream()).await;
    other.send(MODERN).await;
    other.send("PUB foo 2\r\nhi\r\n").await;
    client.expect("MSG foo 1 2\r\nhi\r\n").await;
}

#[tokio::test]
async fn plain_text_is_refused_where_tls_is_required() {
    let (server, _) = secured(HandshakeFirst::No, false).await;
    let mut plain = server.connect().await;
    plain.send(MODERN).await;
    plain
        .expect("-ERR 'Secure Connection - TLS Required'\r\n")
        .await;
    plain.expect_end().await;
    let reason = server.first_close_reason().await;
    assert_eq!(reason, Some("TLS Handshake Failure"));
}

#[tokio::test]
async fn both_kinds_may_share_a_port() {
    let (server, connector) = secured(HandshakeFirst::No, true).await;
    let mut plain = Client::new(TcpStream::connect(server.clients).await.unwrap());
    let info = plain.info().await;
    assert_eq!(
        (info.get("tls_required"), &info["tls_available"]),
        (None, &true.into())
    );
    plain.send("CONNECT {\"verbose\":false}\r\n").await;
    plain.sync().await;
    let first = server.connect().await;
    talk(&mut encrypt(&connector, first.into_stream()).await).await;
}

#[tokio::test]
async fn the_handshake_may_come_first() {
    for mode in [HandshakeFirst::Always, HandshakeFirst::Fallback(DEADLINE)] {
        let (server, connector) = secured(mode, false).await;
        let stream = TcpStream::connect(server.clients).await.unwrap();
        let mut client = encrypt(&connector, stream).await;
        client.info().await;
        talk(&mut client).await;
        assert!(server.hub.router.connections()[0].tls_first);
    }
    let (server, connector) =
        secured(HandshakeFirst::Fallback(Duration::from_millis(20)), false).await;
    let hesitant = server.connect().await;
    talk(&mut encrypt(&connector, hesitant.into_stream()).await).await;
}

#[tokio::test]
async fn routes_can_be_encrypted() {
    let (server, client) = configs();
    let member = |id: &str| {
        let mut options = options(id);
        let tls = RouteTls {
            server: server.clone(),
            client: client.clone(),
            accepts: Arc::new(|_| true),
            timeout: DEADLINE,
        };
        options.cluster = Some(ClusterOptions {
            tls: Some(tls),
            ..cluster()
        });
        options
    };
    let a = Server::with(member("NA"), Users::default()).await;
    let b = Server::with(member("NB"), Users::default()).await;
    b.join(&[&a]);
    crate::routes::meshed(&[&a, &b]).await;
    let mut listener = b.modern().await;
    listener.send("SUB foo 1\r\n").await;
    let account = a.hub.router.account("$G");
    eventually("interest has spread", || {
        a.hub.router.has_interest(&account, "foo")
    })
    .await;
    let mut publisher = a.modern().await;
    publisher.send("PUB foo 1\r\nx\r\n").await;
    listener.expect("MSG foo 1 1\r\nx\r\n").await;
}

#[tokio::test]
async fn an_encrypted_connection_ends_with_a_goodbye() {
    let (server, connector) = secured(HandshakeFirst::Always, false).await;
    let name = ServerName::try_from("localhost").unwrap();
    let stream = TcpStream::connect(server.clients).await.unwrap();
    let mut stream = connector.connect(name, stream).await.unwrap();
    eventually("the client is known", || {
        !server.hub.router.connections().is_empty()
    })
    .await;
    let cid = server.hub.router.connections()[0].cid;
    assert!(server.hub.kick(cid, CloseReason::Kicked));
    // It would be an error if something could have been cut off.
    stream.read_to_end(&mut Vec::new()).await.unwrap();
}

#[tokio::test]
async fn handshakes_beyond_the_rate_are_refused() {
    let (server, _) = secured_with(HandshakeFirst::No, false, Some(0), Users::default()).await;
    let mut client = server.connect().await;
    // The first byte of a handshake.
    client.send([0x16]).await;
    client
        .expect("-ERR 'Connection throttling is active. Please try again later.'\r\n")
        .await;
}

#[tokio::test]
async fn there_may_be_no_room_any_more_after_the_handshake() {
    let (server, connector) = secured(HandshakeFirst::No, false).await;
    server.hub.set_limits(sockets::Limits {
        configured: settings::options::Limits {
            max_connections: 1,
            ..Default::default()
        },
        ..sockets::Limits::default()
    });
    let (first, second) = (server.connect().await, server.connect().await);
    let mut first = encrypt(&connector, first.into_stream()).await;
    talk(&mut first).await;
    let mut second = encrypt(&connector, second.into_stream()).await;
    second
        .expect("-ERR 'maximum connections exceeded'\r\n")
        .await;
}
