//! A TCP proxy in front of a listener, which records, delays and cuts what passes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use e2e::until;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::lab::Lab;

/// Of each direction of a connection.
const RECORDED_BYTES_MAX: usize = 64 * 1024;
const READ_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, Default)]
pub struct Options {
    /// Added in each direction.
    pub delay: Duration,
    /// Connections begin with HTTP's `CONNECT`. Whatever they ask for, they reach the proxy's listener.
    pub is_http: bool,
}

type Records = Arc<Mutex<Vec<Vec<u8>>>>;

pub struct Proxy {
    is_cut: watch::Sender<bool>,
    records: Records,
    task: JoinHandle<()>,
}

impl Proxy {
    /// Listens on `<address.via>`.
    pub async fn start(lab: &Lab, address: &str) -> Proxy {
        Proxy::start_with(lab, address, Options::default()).await
    }

    pub async fn start_with(lab: &Lab, address: &str, options: Options) -> Proxy {
        let (own, target) = (lab.port(&format!("{address}.via")), lab.port(address));
        let bind = async || TcpListener::bind(("127.0.0.1", own)).await;
        let listener = until("the proxy listens", bind).await;
        let (is_cut, cuts) = watch::channel(false);
        let records = Records::default();
        let shared = records.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                let (mut cuts, records) = (cuts.clone(), shared.clone());
                if *cuts.borrow_and_update() {
                    continue;
                }
                connections.spawn(async move {
                    tokio::select! {
                        _ = cuts.changed() => {}
                        _ = relay(socket, target, options, &records) => {}
                    }
                });
                while connections.try_join_next().is_some() {}
            }
        });
        Proxy {
            is_cut,
            records,
            task,
        }
    }

    /// Closes all connections, and new ones until [`Proxy::heal`].
    pub fn cut(&self) {
        self.is_cut.send_replace(true);
    }

    pub fn heal(&self) {
        self.is_cut.send_if_modified(std::mem::take);
    }

    /// Whether the text has passed, early in a connection.
    pub fn saw(&self, text: &str) -> bool {
        let has_it = |record: &Vec<u8>| memchr::memmem::find(record, text.as_bytes()).is_some();
        self.records.lock().iter().any(has_it)
    }

    /// Waits for a second connection, which shows that the first has failed.
    pub async fn sees_redial(&self) {
        // A connection has a record for each direction.
        let look = async || {
            (self.records.lock().len() > 2)
                .then_some(())
                .ok_or("not seen")
        };
        until("the server dials again", look).await;
    }

    pub async fn sees(&self, text: &str) {
        let look = async || self.saw(text).then_some(()).ok_or("not seen");
        until(&format!("{text:?} crosses the link"), look).await;
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn relay(
    near: TcpStream,
    target: u16,
    options: Options,
    records: &Records,
) -> io::Result<()> {
    let mut far = TcpStream::connect(("127.0.0.1", target)).await?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    let (from_near, mut to_near) = near.into_split();
    let mut from_near = BufReader::new(from_near);
    if options.is_http {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") && from_near.read_until(b'\n', &mut head).await? > 0 {}
        records.lock().push(head);
        to_near.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    }
    let (from_far, to_far) = far.split();
    tokio::join!(
        copy(from_near, to_far, options.delay, records),
        copy(from_far, to_near, options.delay, records)
    );
    Ok(())
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    delay: Duration,
    records: &Records,
) {
    let index = {
        let mut records = records.lock();
        records.push(Vec::new());
        records.len() - 1
    };
    let mut buffer = vec![0; READ_BYTES];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        {
            let record = &mut records.lock()[index];
            record.extend_from_slice(&buffer[..count.min(RECORDED_BYTES_MAX - record.len())]);
        }
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if to.write_all(&buffer[..count]).await.is_err() {
            break;
        }
    }
    to.shutdown().await.ok();
}
