//! Thousands of connections that mean no good, and one pair of clients that goes on beside them.

use std::{net::SocketAddr, time::Duration};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sockets::{HandshakeFirst, TlsOptions, WebSocketOptions};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::support::{Client, DEADLINE, Server, Users, eventually, options};
use crate::tls;

const OF_EACH_KIND: usize = 350;
const FLOOD_SUBSCRIPTIONS: usize = 100;
/// Tokens of the subjects that a flood of wildcards is about: enough for as many patterns.
const WILD_TOKENS: usize = 7;

/// Two clients that talk to each other.
struct GoodPair {
    asks: Client<TcpStream>,
    answers: Client<TcpStream>,
}

impl GoodPair {
    async fn new(server: &Server) -> GoodPair {
        let mut pair = GoodPair {
            asks: server.modern().await,
            answers: server.modern().await,
        };
        pair.answers.send("SUB good.ask 1\r\n").await;
        pair.answers.sync().await;
        pair.asks.send("SUB good.answer 1\r\n").await;
        pair.asks.sync().await;
        pair
    }

    async fn round_trip(&mut self) {
        self.asks.send("PUB good.ask good.answer 2\r\nhi\r\n").await;
        let question = "MSG good.ask 1 good.answer 2\r\nhi\r\n";
        self.answers.expect(question).await;
        self.answers.send("PUB good.answer 3\r\nyes\r\n").await;
        self.asks.expect("MSG good.answer 1 3\r\nyes\r\n").await;
    }
}

/// Opens connections that say this and then neither read nor write.
async fn open(address: SocketAddr, say: impl Fn(usize) -> Vec<u8>) -> Vec<TcpStream> {
    let mut streams = Vec::new();
    for number in 0..OF_EACH_KIND {
        let mut stream = TcpStream::connect(address).await.unwrap();
        // What is refused in the middle resets the connection.
        stream.write_all(&say(number)).await.ok();
        streams.push(stream);
    }
    streams
}

/// Another combination of wildcards for each number, all of which match the subject of zero.
fn wild(number: usize) -> String {
    let token = |at| if number >> at & 1 == 1 { ".*" } else { ".x" };
    let tokens: String = (0..WILD_TOKENS).map(token).collect();
    format!("wild{tokens}")
}

fn raise_descriptor_limit() {
    let limit = getrlimit(Resource::Nofile);
    let most = Rlimit {
        current: limit.maximum,
        ..limit
    };
    setrlimit(Resource::Nofile, most).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_good_client_goes_on_among_thousands_of_hostile_ones() {
    raise_descriptor_limit();
    let server = Server::start().await;
    let mut good = GoodPair::new(&server).await;
    good.round_trip().await;

    let silent = open(server.clients, |_| Vec::new()).await;
    good.round_trip().await;
    let half_lines = open(server.clients, |_| b"CONNECT {\"verbo".to_vec()).await;
    good.round_trip().await;
    // A payload that was announced and never comes.
    let half_messages = open(server.clients, |_| b"PUB good.ask 1000000\r\nhalf".to_vec()).await;
    good.round_trip().await;
    let endless_lines = open(server.clients, |_| vec![b'x'; 64 * 1024]).await;
    good.round_trip().await;
    let floods = open(server.clients, |number| {
        let subscribe = |at| format!("SUB flood.*.{number}.{at}.> {at}\r\n");
        (0..FLOOD_SUBSCRIPTIONS)
            .map(subscribe)
            .collect::<String>()
            .into_bytes()
    })
    .await;
    good.round_trip().await;
    let wildcards = open(server.clients, |_| {
        let subscribe = |at| format!("SUB {} {at}\r\n", wild(at));
        (0..FLOOD_SUBSCRIPTIONS)
            .map(subscribe)
            .collect::<String>()
            .into_bytes()
    })
    .await;
    good.round_trip().await;
    let mut slow_writers = open(server.clients, |_| b"S".to_vec()).await;
    good.round_trip().await;
    // Readers of everything, who do not read.
    let deaf = open(server.clients, |_| b"SUB > 1\r\n".to_vec()).await;
    let floods_and_good = 2 * OF_EACH_KIND * FLOOD_SUBSCRIPTIONS + 2;
    eventually("all subscriptions", || {
        server.hub.totals().subscriptions == floods_and_good + OF_EACH_KIND
    })
    .await;
    let to_all_wildcards = format!("PUB {} 2\r\nhi\r\n", wild(0));
    for byte in b"UB slow.a 1" {
        for stream in &mut slow_writers {
            stream.write_all(&[*byte]).await.unwrap();
        }
        good.asks.send(&to_all_wildcards).await;
        good.round_trip().await;
    }
    // Endless lines are cut off, the others are only patient.
    eventually("the end of endless lines", || {
        server.hub.shared.closed_connections().len() >= OF_EACH_KIND
    })
    .await;
    assert_eq!(server.hub.totals().connections, 7 * OF_EACH_KIND + 2);
    let of_lines = |closed: &sockets::ConnectionSnapshot| {
        let reason = closed.reason.map(|reason| reason.name());
        matches!(
            reason,
            Some("Maximum Control Line Exceeded" | "Protocol Violation" | "Client Closed")
        )
    };
    let closed = server.hub.shared.closed_connections();
    assert!(closed.len() == OF_EACH_KIND && closed.iter().all(of_lines));

    drop((
        silent,
        half_lines,
        half_messages,
        endless_lines,
        floods,
        wildcards,
        slow_writers,
        deaf,
    ));
    eventually("the good ones alone", || {
        server.hub.totals().connections == 2
    })
    .await;
    eventually("their subscriptions alone", || {
        server.hub.totals().subscriptions == 2
    })
    .await;
    assert_eq!(server.hub.totals().panics, 0);
    good.round_trip().await;
}

/// All connections are ended by the server.
async fn expect_ends(streams: Vec<TcpStream>) {
    for mut stream in streams {
        let mut rest = Vec::new();
        let ended = timeout(DEADLINE, stream.read_to_end(&mut rest)).await;
        // Whether what was sent is still unread decides how the end looks.
        let _: std::io::Result<usize> = ended.expect("the server ends the connection");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_handshakes_neither_keep_others_out_nor_stay() {
    raise_descriptor_limit();
    let patience = Duration::from_secs(4);
    let mut options = options("NHALF");
    options.tls = Some(TlsOptions {
        config: tls::configs().0,
        verify: false,
        timeout: patience,
        handshake_first: HandshakeFirst::No,
        allow_non_tls: true,
        connection_rate_limit: None,
    });
    let websocket = options.websocket.insert(WebSocketOptions::default());
    websocket.configured.host = Some("127.0.0.1".to_owned());
    websocket.configured.handshake_timeout = Some(patience);
    let server = Server::with(options, Users::default()).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let websockets = listener.local_addr().unwrap();
    let hub = server.hub.clone();
    tokio::spawn(async move { hub.websockets.serve(listener).await });
    let mut good = GoodPair::new(&server).await;

    // The begin of a record with a ClientHello.
    let half_tls = open(server.clients, |_| b"\x16\x03\x01\x02\x00\x01".to_vec()).await;
    good.round_trip().await;
    let half_requests = open(websockets, |_| b"GET / HTTP/1.1\r\nHost: a\r\nX: ".to_vec()).await;
    good.round_trip().await;
    let endless_requests = open(websockets, |_| {
        let lines = "Cookie: a=b\r\n".repeat(6000);
        format!("GET / HTTP/1.1\r\n{lines}").into_bytes()
    })
    .await;
    good.round_trip().await;
    let silent = open(websockets, |_| Vec::new()).await;
    good.round_trip().await;
    for streams in [half_tls, half_requests, endless_requests, silent] {
        expect_ends(streams).await;
        good.round_trip().await;
    }
    eventually("the good ones alone", || {
        server.hub.totals().connections == 2
    })
    .await;
    assert_eq!(server.hub.totals().panics, 0);
}
