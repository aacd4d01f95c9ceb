//! Readers that do not read.

use std::time::Duration;

use tokio::net::TcpStream;

use crate::support::{Client, DEADLINE, Server, Users, eventually, options};

const KIB: usize = 1024;

/// Sends 400 messages to a reader that does not read. Both stay connected.
async fn flood(server: &Server) -> (Client<TcpStream>, Client<TcpStream>) {
    let mut slow = server.modern().await;
    slow.send("SUB flood 1\r\n").await;
    slow.sync().await;
    let mut publisher = server.modern().await;
    let message = format!("PUB flood {}\r\n{}\r\n", 64 * KIB, "x".repeat(64 * KIB));
    for _ in 0..400 {
        publisher.send(&message).await;
    }
    publisher.sync().await;
    (slow, publisher)
}

#[tokio::test]
async fn a_reader_too_far_behind_is_cut_off_without_a_word() {
    let mut options = options("NSLOW");
    options.limits.configured.max_pending = 256 * KIB;
    let server = Server::with(options, Users::default()).await;
    let (_slow, _publisher) = flood(&server).await;
    eventually("the slow reader is cut off", || {
        server.hub.totals().slow_consumers.clients == 1
    })
    .await;
    let reason = server.first_close_reason().await;
    assert_eq!(reason, Some("Slow Consumer (Pending Bytes)"));
}

#[tokio::test]
async fn the_backlog_of_a_closed_reader_is_freed_although_a_publisher_has_cached_it() {
    let server = Server::with(options("NFREE"), Users::default()).await;
    let (_slow, _publisher) = flood(&server).await;
    let clients = Vec::from_iter(server.hub.router.clients.lock().values().cloned());
    let slow = clients.iter().min_by_key(|client| client.id).unwrap();
    assert!(slow.out.lock().pending() > 0);
    slow.close(wire::CloseReason::SlowConsumerWriteDeadline);
    eventually("its backlog is freed", || slow.out.lock().pending() == 0).await;
}

#[tokio::test]
async fn a_reader_misses_messages_where_nobody_waits_for_it() {
    let mut options = options("NMISS");
    options.limits.configured.max_pending = 512 * KIB;
    options.limits.no_fast_producer_stall = true;
    let server = Server::with(options, Users::default()).await;
    let (mut slow, mut publisher) = flood(&server).await;
    slow.send("PING\r\n").await;
    let mut heard = 0;
    loop {
        match slow.line().await.as_str() {
            "PONG\r\n" => break,
            line if line.starts_with("MSG") => heard += 1,
            _ => {}
        }
    }
    assert!((1..400).contains(&heard), "{heard}");
    let pending = || server.hub.router.connections()[0].pending_bytes;
    eventually("it has read everything", || pending() == 0).await;
    publisher.send("PUB flood 1\r\nx\r\n").await;
    slow.expect("MSG flood 1 1\r\nx\r\n").await;
}

#[tokio::test]
async fn a_publisher_waits_for_readers_that_do_read() {
    const MESSAGES: usize = 200;
    let mut options = options("NSTALL");
    options.limits.configured.max_pending = 2048 * KIB;
    let server = Server::with(options, Users::default()).await;
    let mut reader = server.modern().await;
    reader.send("SUB flood 1\r\n").await;
    reader.sync().await;
    let mut publisher = server.modern().await;
    let payload = "x".repeat(64 * KIB);
    let message = format!("PUB flood {}\r\n{payload}\r\n", 64 * KIB);
    let sending = tokio::spawn(async move {
        for _ in 0..MESSAGES {
            publisher.send(&message).await;
        }
        publisher.sync().await;
    });
    let expected = format!("MSG flood 1 {}\r\n{payload}\r\n", 64 * KIB);
    for _ in 0..MESSAGES {
        reader.expect(&expected).await;
    }
    sending.await.unwrap();
    assert_eq!(server.hub.totals().slow_consumers.total(), 0);
}

#[tokio::test]
async fn a_socket_that_stays_full_is_given_up() {
    let mut options = options("NDEADLINE");
    options.limits.configured.write_deadline = Duration::from_millis(100);
    let server = Server::with(options, Users::default()).await;
    let mut slow = server.modern().await;
    slow.send("SUB flood 1\r\n").await;
    slow.sync().await;
    let mut publisher = server.modern().await;
    let message = format!("PUB flood {}\r\n{}\r\n", 64 * KIB, "x".repeat(64 * KIB));
    for _ in 0..200 {
        publisher.send(&message).await;
    }
    let reason = server.first_close_reason().await;
    assert_eq!(reason, Some("Slow Consumer (Write Deadline)"));
}

#[tokio::test]
async fn a_silent_client_is_pinged_and_then_given_up() {
    let mut options = options("NPING");
    options.limits.configured.ping_interval = Duration::from_millis(300);
    // However late the answer is.
    options.limits.configured.max_pings_out = 1000;
    let server = Server::with(options.clone(), Users::default()).await;
    let mut alive = server.connect().await;
    alive.send("CONNECT {\"verbose\":false}\r\n").await;
    alive.expect("PING\r\n").await;
    alive.send("PONG\r\n").await;
    let cid = server.hub.router.connections()[0].cid;
    let rtt = || {
        server
            .hub
            .router
            .connection(cid)
            .and_then(|connection| connection.rtt)
    };
    eventually("the round trip is measured", || rtt().is_some()).await;
    options.limits.configured.max_pings_out = 1;
    let server = Server::with(options, Users::default()).await;
    let mut silent = server.connect().await;
    silent.send("CONNECT {\"verbose\":false}\r\n").await;
    silent.expect("PING\r\n-ERR 'Stale Connection'\r\n").await;
    silent.expect_end().await;
    assert!(server.hub.totals().stale_connections.clients >= 1);
}

#[tokio::test]
async fn what_is_on_its_way_arrives_when_the_server_ends() {
    let server = Server::start().await;
    let (mut slow, publisher) = flood(&server).await;
    // The server's grace period must not depend on this machine's speed. A blocking task keeps paused time still.
    let (done, reading) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || reading.recv_timeout(DEADLINE));
    tokio::time::pause();
    server.hub.shutdown();
    let message = format!("MSG flood 1 {}\r\n{}\r\n", 64 * KIB, "x".repeat(64 * KIB));
    for _ in 0..400 {
        slow.expect(&message).await;
    }
    tokio::time::resume();
    drop((done, slow, publisher));
    let drained = tokio::time::timeout(DEADLINE, server.hub.drained()).await;
    drained.expect("every connection has ended");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_kernel_holds_little_for_each_of_many_readers() {
    const READERS: usize = 40;
    const MESSAGES: usize = 64;
    let mut options = options("NUNSENT");
    options.memory = budget::Pool::new(16 << 20);
    let server = Server::with(options, Users::default()).await;
    let mut readers = Vec::new();
    for _ in 0..READERS {
        let mut reader = server.modern().await;
        reader.send("SUB flood 1\r\n").await;
        reader.sync().await;
        readers.push(reader);
    }
    // The server's first ping follows many sweeps, so the limit has been divided by then.
    readers[READERS - 1].answer_ping().await;
    let mut publisher = server.modern().await;
    let payload = "x".repeat(64 * KIB);
    let message = format!("PUB flood {}\r\n{payload}\r\n", 64 * KIB);
    publisher.send(message.repeat(MESSAGES)).await;
    publisher.sync().await;
    // A reader's own socket takes some of the rest.
    let clients = server.hub.router.connections();
    let is_in_backlog = |bytes| bytes > (MESSAGES * 64 - 512) * KIB;
    let backlogs = clients.iter().filter(|it| is_in_backlog(it.pending_bytes));
    assert_eq!(backlogs.count(), READERS);
    let expected = format!("MSG flood 1 {}\r\n{payload}\r\n", 64 * KIB);
    readers[0].expect(expected.repeat(MESSAGES)).await;
}
