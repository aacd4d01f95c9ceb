//! Queue groups: on one server, and what becomes of messages that come from another one for a member that has left.

use tokio::net::TcpStream;

use crate::{
    routes::{interest, introduction, meshed},
    support::{Client, Server},
};

#[tokio::test]
async fn one_member_gets_each_message() {
    const MESSAGES: usize = 300;
    let server = Server::start().await;
    let mut members = Vec::new();
    for _ in 0..3 {
        let mut member = server.modern().await;
        member.send("SUB work.* team 1\r\n").await;
        member.sync().await;
        members.push(member);
    }
    let mut publisher = server.modern().await;
    publisher
        .send("PUB work.x 1\r\nj\r\n".repeat(MESSAGES))
        .await;
    publisher.sync().await;
    let counts: Vec<u64> = {
        let mut connections = server.hub.router.connections();
        connections.truncate(3);
        connections
            .iter()
            .map(|connection| connection.out_messages)
            .collect()
    };
    assert_eq!(counts.iter().sum::<u64>(), MESSAGES as u64, "{counts:?}");
    assert!(
        counts.iter().all(|count| *count > MESSAGES as u64 / 10),
        "uneven: {counts:?}"
    );
}

#[tokio::test]
async fn a_member_with_two_filters_is_still_one_group() {
    let server = Server::start().await;
    let mut member = server.modern().await;
    member
        .send("SUB work.* team 1\r\nSUB work.> team 2\r\nSUB work.x other 3\r\n")
        .await;
    member.send("PUB work.x 1\r\nj\r\nPING\r\n").await;
    let mut sids = Vec::new();
    for _ in 0..2 {
        sids.push(member.line().await);
        member.expect("j\r\n").await;
    }
    member.expect("PONG\r\n").await;
    let others = sids
        .iter()
        .filter(|line| line.as_str() == "MSG work.x 3 1\r\n")
        .count();
    assert_eq!(others, 1, "{sids:?}");
}

#[tokio::test]
async fn a_member_that_cannot_take_a_message_is_passed_over() {
    let server = Server::start().await;
    let mut deaf = server.connect().await;
    deaf.send("CONNECT {\"verbose\":false,\"echo\":false}\r\nSUB work team 1\r\n")
        .await;
    let mut member = server.modern().await;
    member.send("SUB work team 1\r\n").await;
    member.sync().await;
    deaf.sync().await;
    deaf.send("PUB work 1\r\nj\r\n".repeat(20)).await;
    deaf.sync().await;
    member.expect("MSG work 1 1\r\nj\r\n".repeat(20)).await;
}

/// Another server of the cluster, as far as `server` can tell.
async fn neighbour(server: &Server) -> Client<TcpStream> {
    let stream = TcpStream::connect(server.routes.unwrap()).await.unwrap();
    let mut neighbour = Client::new(stream);
    neighbour.info().await;
    neighbour.send(introduction("NN", "neighbour")).await;
    neighbour
}

/// The next line that says nothing about servers.
async fn news(neighbour: &mut Client<TcpStream>) -> String {
    loop {
        let line = neighbour.line().await;
        if !line.starts_with("INFO ") {
            return line;
        }
    }
}

#[tokio::test]
async fn a_message_for_a_member_that_has_left_reaches_one_on_another_server() {
    let a = Server::member("NA", &[]).await;
    let b = Server::member("NB", &[&a]).await;
    meshed(&[&a, &b]).await;
    let mut member = b.modern().await;
    member.send("SUB work team 1\r\nSUB work 2\r\n").await;
    interest(&a, "work", true).await;
    // Who publishes does not know yet that nobody is left at the first server, and has served all others itself.
    let mut publisher = neighbour(&a).await;
    publisher.send("RMSG $G work | team 1\r\nj\r\n").await;
    member.expect("MSG work 1 1\r\nj\r\n").await;
    member.sync().await;
}

#[tokio::test]
async fn a_message_that_no_member_takes_does_not_go_round_for_ever() {
    let server = Server::member("NA", &[]).await;
    let mut neighbour = neighbour(&server).await;
    neighbour
        .send("RS+ $G work team 1\r\nRMSG $G work | team 1\r\nj\r\n")
        .await;
    let mut passes = 0;
    loop {
        neighbour.send("PING\r\n").await;
        let line = news(&mut neighbour).await;
        if line == "PONG\r\n" {
            break;
        }
        neighbour.expect("j\r\n").await;
        assert_eq!(news(&mut neighbour).await, "PONG\r\n");
        passes += 1;
        assert!(passes < 10, "{line:?}");
        neighbour.send(format!("{line}j\r\n")).await;
    }
    assert!(passes > 0, "it is passed on at all");
}
