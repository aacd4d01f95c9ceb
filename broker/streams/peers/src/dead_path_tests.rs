//! Peer connections through a proxy that can stop forwarding, in simulated time.

use std::sync::atomic::{AtomicBool, AtomicUsize};

use bytes::BytesMut;
use cluster_protocol::level::Level;
use cluster_protocol::peer::frame;
use consensus::GroupId;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::tests::{RTT, hello};
use super::*;

const PEER: NodeId = NodeId(2);
const MIB: usize = 1024 * 1024;
const HOUR: Duration = Duration::from_secs(3600);
/// Two keepalive timeouts: one for each end, if the path dies in one direction and hides the first close.
const DETECTION: Duration = Duration::from_secs(13);
/// `None` is the RPC connection.
const LANES: [Option<Lane>; 4] = [
    Some(Lane::Heartbeat),
    Some(Lane::Append(GroupId(1))),
    Some(Lane::Snapshot),
    None,
];

#[derive(Clone, Copy, Default)]
struct Setup {
    /// Towards the acceptor; 0 is unlimited.
    bytes_per_second: usize,
    /// Time the acceptor takes to handle a request.
    disk: Duration,
}

/// Dials the acceptor through a new proxy each time.
struct Network {
    setup: Setup,
    paths: Mutex<Vec<Path>>,
    dials: AtomicUsize,
}

struct Path {
    /// Towards the acceptor, and towards the dialer.
    is_dead: [Arc<AtomicBool>; 2],
    acceptor: JoinHandle<()>,
}

struct Disk(Duration);

impl Service for Disk {
    fn admits(&self, _: &Hello) -> bool {
        true
    }

    fn handle(&self, _: NodeId, _: Bytes) -> Reply {
        let time = self.0;
        Box::pin(async move {
            sleep(time).await;
            Ok(Bytes::new())
        })
    }
}

impl Dialer for Network {
    fn dial(&self, _: NodeId) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
        self.dials.fetch_add(1, Ordering::Relaxed);
        let ((near, entry), (exit, far)) = (tokio::io::duplex(MIB), tokio::io::duplex(MIB));
        let (entry, exit) = (tokio::io::split(entry), tokio::io::split(exit));
        let is_dead: [Arc<AtomicBool>; 2] = Default::default();
        let rate = self.setup.bytes_per_second;
        tokio::spawn(forward(entry.0, exit.1, is_dead[0].clone(), rate));
        tokio::spawn(forward(exit.0, entry.1, is_dead[1].clone(), 0));
        let acceptor = tokio::spawn(serve_disk(far, self.setup.disk));
        self.paths.lock().push(Path { is_dead, acceptor });
        Box::pin(async { Ok(Box::new(near) as Box<dyn PeerStream>) })
    }
}

/// Once dead, discards bytes but keeps reading them. Never propagates a close.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    is_dead: Arc<AtomicBool>,
    bytes_per_second: usize,
) {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        if bytes_per_second > 0 {
            sleep(Duration::from_secs(read as u64) / bytes_per_second as u32).await;
        }
        if !is_dead.load(Ordering::Relaxed) {
            to.write_all(&buffer[..read]).await.ok();
        }
    }
    std::future::pending().await
}

async fn serve_disk(stream: DuplexStream, disk: Duration) {
    let service = Arc::new(Disk(disk));
    serve(
        hello(Level::NEWEST),
        Box::new(stream),
        service,
        RTT,
        crate::WAITING_BYTES_MAX,
    )
    .await;
}

fn connect(setup: Setup) -> (Peers, Arc<Network>) {
    let network = Arc::new(Network {
        setup,
        paths: Mutex::default(),
        dials: AtomicUsize::new(0),
    });
    (Peers::new(network.clone(), usize::MAX, RTT), network)
}

fn call(peers: &Peers, lane: Option<Lane>, bytes: usize) -> Response {
    let request = Bytes::from(vec![7; bytes]);
    match lane {
        Some(lane) => peers.call(PEER, lane, request, HOUR),
        None => peers.rpc(PEER, request, HOUR),
    }
}

#[tokio::test(start_paused = true)]
async fn both_ends_of_every_connection_detect_a_dead_path_idle_or_busy() {
    let directions: [&[usize]; 3] = [&[0, 1], &[0], &[1]];
    for lane in LANES {
        for (dead, is_busy) in directions
            .iter()
            .flat_map(|dead| [(dead, false), (dead, true)])
        {
            let case = format!("{lane:?} {dead:?} busy={is_busy}");
            let (peers, network) = connect(Setup::default());
            call(&peers, lane, 1).await.expect(&case);
            let path = network.paths.lock().remove(0);
            for direction in *dead {
                path.is_dead[*direction].store(true, Ordering::Relaxed);
            }
            let stuck = is_busy.then(|| call(&peers, lane, MIB / 2));
            sleep(DETECTION).await;
            if let Some(stuck) = stuck {
                let failed = timeout(Duration::ZERO, stuck).await.expect(&case);
                assert!(matches!(failed, Err(TransportError::Lost { .. })), "{case}");
            }
            assert!(path.acceptor.is_finished(), "{case}");
            call(&peers, lane, 1).await.expect(&case);
            peers.forget_all();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_and_idle_connections_stay_open() {
    let narrow = Setup {
        bytes_per_second: 10_000,
        ..Setup::default()
    };
    let slow_disk = Setup {
        disk: Duration::from_secs(30),
        ..Setup::default()
    };
    for (setup, requests, bytes) in [
        (narrow, 2, MIB),
        // Exceeds the concurrency limit, so the acceptor stops reading.
        (slow_disk, 5000, 1),
    ] {
        let (peers, network) = connect(setup);
        let calls = (0..requests).map(|_| call(&peers, Some(Lane::Snapshot), bytes));
        futures::future::try_join_all(calls).await.unwrap();
        sleep(10 * DETECTION).await;
        call(&peers, Some(Lane::Snapshot), 1).await.unwrap();
        assert_eq!(network.dials.load(Ordering::Relaxed), 1);
        peers.forget_all();
    }
}

#[tokio::test(start_paused = true)]
async fn an_acceptor_sends_the_keepalive_that_the_last_release_expects() {
    let (mut dialer, far) = tokio::io::duplex(MIB);
    tokio::spawn(serve_disk(far, Duration::ZERO));
    let mut input = BytesMut::new();
    let read = timeout(DETECTION, dialer.read_buf(&mut input)).await;
    read.expect("a keepalive").unwrap();
    let (kind, id, body) = frame::split(&mut input).unwrap().unwrap();
    assert_eq!((kind, id, &body[..]), (Kind::Answer, 0, &[1][..]));
}

#[tokio::test(start_paused = true)]
async fn a_dial_that_hangs_fails_its_requests() {
    struct Hanging;
    impl Dialer for Hanging {
        fn dial(&self, _: NodeId) -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> {
            Box::pin(std::future::pending())
        }
    }
    let peers = Peers::new(Arc::new(Hanging), usize::MAX, RTT);
    let failed = timeout(DETECTION, call(&peers, None, 1)).await.unwrap();
    assert!(matches!(failed, Err(TransportError::Lost { .. })));
}
