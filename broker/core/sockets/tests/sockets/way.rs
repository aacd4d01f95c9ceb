//! The network between two servers, which may be slow or break.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use sockets::{ClusterOptions, RouteUrl};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
};

use crate::support::{Server, Users, cluster, options};

/// An address that leads to the cluster port of a server.
pub struct Way {
    pub address: SocketAddr,
    shared: Arc<Shared>,
}

struct Shared {
    target: watch::Sender<Option<SocketAddr>>,
    /// How long each byte takes, one way.
    delay_us: AtomicU64,
    /// Connections so far, and the last of them that swallow all they are sent.
    accepted: AtomicUsize,
    silenced: AtomicUsize,
    /// Counts cuts, with the group of the connections that are cut, or `None` for all.
    cuts: watch::Sender<(u64, Option<usize>)>,
}

/// Connections are cut in this many groups.
pub const GROUPS: usize = 3;

impl Way {
    /// A way and the server behind it, which tells nobody any other address.
    pub async fn to_server(id: &str, mut cluster: ClusterOptions) -> (Way, Server) {
        let way = Way::open().await;
        let mut options = options(id);
        cluster.configured.advertise = Some(way.address.to_string());
        options.cluster = Some(cluster);
        let server = Server::with(options, Users::default()).await;
        way.shared.target.send_replace(server.routes);
        (way, server)
    }

    pub async fn to_member(id: &str) -> (Way, Server) {
        Way::to_server(id, cluster()).await
    }

    pub async fn to_address(target: SocketAddr) -> Way {
        let way = Way::open().await;
        way.shared.target.send_replace(Some(target));
        way
    }

    /// The present connections stay open and take data, but forward nothing. New ones work.
    pub fn silence_all(&self) {
        let accepted = self.shared.accepted.load(Ordering::Relaxed);
        self.shared.silenced.store(accepted, Ordering::Relaxed);
    }

    async fn open() -> Way {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::new(Shared {
            target: watch::Sender::new(None),
            delay_us: AtomicU64::new(0),
            accepted: AtomicUsize::new(0),
            silenced: AtomicUsize::new(0),
            cuts: watch::Sender::new((0, None)),
        });
        tokio::spawn({
            let shared = shared.clone();
            async move {
                while let Ok((stream, _)) = listener.accept().await {
                    let number = shared.accepted.fetch_add(1, Ordering::Relaxed) + 1;
                    tokio::spawn(carry(stream, shared.clone(), number));
                }
            }
        });
        Way { address, shared }
    }

    pub fn url(&self) -> RouteUrl {
        RouteUrl {
            host: self.address.ip().to_string(),
            port: self.address.port(),
            user: None,
        }
    }

    pub fn set_delay(&self, delay: Duration) {
        let delay_us = delay.as_micros() as u64;
        self.shared.delay_us.store(delay_us, Ordering::Relaxed);
    }

    /// Breaks one group of the connections that go this way.
    pub fn cut(&self, group: usize) {
        self.cut_those(Some(group % GROUPS));
    }

    /// Breaks all connections that go this way.
    pub fn cut_all(&self) {
        self.cut_those(None);
    }

    fn cut_those(&self, group: Option<usize>) {
        let cuts = &self.shared.cuts;
        cuts.send_modify(|(count, cut)| (*count, *cut) = (*count + 1, group));
    }
}

async fn carry(near: TcpStream, shared: Arc<Shared>, number: usize) {
    let mut cuts = shared.cuts.subscribe();
    let since = cuts.borrow_and_update().0;
    let mut target = shared.target.subscribe();
    let Ok(Some(target)) = target.wait_for(Option::is_some).await.map(|target| *target) else {
        return;
    };
    let Ok(far) = TcpStream::connect(target).await else {
        return;
    };
    near.set_nodelay(true).unwrap();
    far.set_nodelay(true).unwrap();
    let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
    tokio::select! {
        () = copy(near_in, far_out, &shared, number) => {}
        () = copy(far_in, near_out, &shared, number) => {}
        _ = cuts.wait_for(|(count, group)| *count > since && group.is_none_or(|group| group == number % GROUPS)) => {}
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    shared: &Shared,
    number: usize,
) {
    let mut buffer = vec![0; 64 * 1024];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        if number <= shared.silenced.load(Ordering::Relaxed) {
            continue;
        }
        let delay = Duration::from_micros(shared.delay_us.load(Ordering::Relaxed));
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if to.write_all(&buffer[..read]).await.is_err() {
            return;
        }
    }
}
