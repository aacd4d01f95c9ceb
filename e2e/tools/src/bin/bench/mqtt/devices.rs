//! Many devices, each with a persistent session and one QoS 1 subscription.

use std::time::{Duration, Instant};

use e2e::mqtt::Version::V311;
use e2e::mqtt::{Client, Connect, Packet};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::server::{Server, runtime};
use crate::Outcome;

pub const COUNT: usize = 10_000;
pub const FIGURES: [&str; 4] = [
    "KB/idle session",
    "reconnected",
    "seconds",
    "us/reconnection",
];

/// Devices that set up their sessions at one time.
const ARRIVING: usize = 50;
/// For the server to finish what it does after its answers.
const SETTLING: Duration = Duration::from_secs(1);
/// A device that has no CONNACK by then has failed.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// Leaves this many sessions without a connection.
pub fn store(server: &Server, count: usize) -> Outcome<()> {
    runtime()?.block_on(arrive(server.port, 0..count, drop))
}

/// The memory of connected devices; then all lose their connections and reconnect at once, with one attempt each.
pub fn measure(server: &Server) -> Outcome<[f64; 4]> {
    let port = server.port;
    let resident_bytes = || server.process.memory_bytes("VmRSS") as f64;
    runtime()?.block_on(async {
        // What the first session costs is not a cost of each.
        arrive(port, COUNT..COUNT + 1, drop).await?;
        tokio::time::sleep(SETTLING).await;
        let (before, mut connected) = (resident_bytes(), Vec::new());
        arrive(port, 0..COUNT, |client| connected.push(client)).await?;
        tokio::time::sleep(SETTLING).await;
        let memory = (resident_bytes() - before) / 1000.0 / COUNT as f64;
        drop(connected);
        tokio::time::sleep(SETTLING).await;

        let (cpu, started) = (server.process.cpu_seconds(), Instant::now());
        let attempt = |number| tokio::time::timeout(RECONNECT_TIMEOUT, connect(port, number));
        let attempts = (0..COUNT)
            .map(attempt)
            .collect::<JoinSet<_>>()
            .join_all()
            .await;
        let resumed = attempts
            .iter()
            .filter(|it| matches!(it, Ok(Ok((_, true)))))
            .count();
        let cpu = (server.process.cpu_seconds() - cpu) * 1e6 / COUNT as f64;
        Ok([memory, resumed as f64, started.elapsed().as_secs_f64(), cpu])
    })
}

async fn arrive(
    port: u16,
    mut numbers: std::ops::Range<usize>,
    mut keep: impl FnMut(Client),
) -> Outcome<()> {
    let mut arriving = JoinSet::new();
    loop {
        for number in numbers.by_ref().take(ARRIVING - arriving.len()) {
            arriving.spawn(subscribe(port, number));
        }
        match arriving.join_next().await {
            Some(client) => keep(client??),
            None => return Ok(()),
        }
    }
}

async fn subscribe(port: u16, number: usize) -> Outcome<Client> {
    let (mut client, _) = connect(port, number).await?;
    match client
        .subscribe(&format!("devices/{number}/commands"), 1)
        .await
    {
        1 => Ok(client),
        code => Err(format!("device {number} got the SUBACK code {code}").into()),
    }
}

/// Also says whether the session was present.
pub async fn connect(port: u16, number: usize) -> Outcome<(Client, bool)> {
    let socket = TcpStream::connect(("127.0.0.1", port)).await?;
    // Closed connections in TIME_WAIT would use up the local ports.
    socket.set_zero_linger()?;
    let mut client = Client::over(socket, V311);
    client
        .send(
            Connect::new(V311, &format!("device{number}"))
                .persistent()
                .encode(),
        )
        .await;
    match client.next().await {
        Some(Packet::ConnAck(answer)) if answer.reason == 0 => Ok((client, answer.session_present)),
        other => Err(format!("device {number} got {other:?}").into()),
    }
}
