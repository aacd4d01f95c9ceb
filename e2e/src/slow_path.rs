//! A TCP proxy with a limited rate, for tests that have no network namespace of their own.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

/// What the proxy forwards at a time.
const BUFFER_BYTES: u32 = 32 * 1024;
/// Small, because nothing overtakes what the proxy's socket holds.
const SOCKET_BUFFER_BYTES: u32 = 64 * 1024;

/// Forwards connections to a loopback port, until it is dropped.
pub struct SlowPath {
    pub port: u16,
    state: Arc<State>,
    task: JoinHandle<()>,
}

struct State {
    /// For each connection and direction.
    bytes_per_second: AtomicU64,
    carried_bytes: AtomicU64,
}

impl SlowPath {
    pub fn to(target: u16, bytes_per_second: u64) -> SlowPath {
        let socket = narrow_socket().expect("a socket");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let port = socket.local_addr().expect("it is bound").port();
        let listener = socket.listen(64).expect("it listens");
        let state = Arc::new(State {
            bytes_per_second: bytes_per_second.into(),
            carried_bytes: 0.into(),
        });
        let shared = state.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((near, _)) = listener.accept().await {
                connections.spawn(shared.clone().serve(near, target));
            }
        });
        SlowPath { port, state, task }
    }

    /// The bytes of all connections, in both directions.
    pub fn carried_bytes(&self) -> u64 {
        self.state.carried_bytes.load(Relaxed)
    }

    pub fn remove_limit(&self) {
        self.state.bytes_per_second.store(u64::MAX, Relaxed);
    }
}

impl Drop for SlowPath {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn narrow_socket() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

impl State {
    async fn serve(self: Arc<State>, mut near: TcpStream, target: u16) -> io::Result<()> {
        let address = ([127, 0, 0, 1], target).into();
        let mut far = narrow_socket()?.connect(address).await?;
        let (from_near, to_near) = near.split();
        let (from_far, to_far) = far.split();
        tokio::select! {
            result = self.forward(from_near, to_far) => result,
            result = self.forward(from_far, to_near) => result,
        }
    }

    async fn forward(&self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) -> io::Result<()> {
        let mut buffer = vec![0; BUFFER_BYTES as usize];
        while let count @ 1.. = from.read(&mut buffer).await? {
            to.write_all(&buffer[..count]).await?;
            self.carried_bytes.fetch_add(count as u64, Relaxed);
            let micros = count as u64 * 1_000_000 / self.bytes_per_second.load(Relaxed);
            if micros > 0 {
                tokio::time::sleep(Duration::from_micros(micros)).await;
            }
        }
        Ok(())
    }
}
