//! A broker whose disk hangs or fails is replaced, keeps serving what needs no disk, and returns by itself.

use std::path::Path;
use std::process::Command;

use async_nats::jetstream::{self, Context};
use e2e::{Broker, Cluster, Ledger, Process, create_stream, read_stream, stream_config, until};
use futures::StreamExt;
use rustix::process::Signal;

/// More than the workers of the smaller brokers, each of which could be stuck in one.
const STREAMS: usize = 4;
const HANG: &str = "pwrite64,pwritev,fsync,fdatasync:delay_enter=600s";

/// Attaching to another process takes root on most systems.
fn can_trace() -> bool {
    let is_root = rustix::process::getuid().is_root();
    if !is_root {
        // Past the test harness, which shows nothing of a test that passes.
        let note = b"skipped a test: it needs root to attach strace to a broker\n";
        std::io::Write::write_all(&mut std::io::stderr(), note).ok();
    }
    is_root
}

/// Changes a broker's system calls until the result is dropped: those on one file, or else all.
async fn inject(broker: &Broker, fault: &str, file: Option<&Path>, dir: &Path) -> Process {
    let calls = fault.split(':').next().expect("it names its calls");
    let mut command = Command::new("strace");
    command.args(["-f", "-o", "/dev/null", "-p", &broker.pid().to_string()]);
    command.args([format!("--trace={calls}"), format!("--inject={fault}")]);
    command.args(file.map(|file| format!("--trace-path={}", file.display())));
    let tracer = Process::spawn("strace", &mut command, &dir.join("strace.log"));
    tracer.logs("attached").await;
    tracer
}

async fn until_health(broker: &Broker, text: &str) {
    until(&format!("the health check says {text}"), async || {
        let page = broker.page("/healthz?js-meta-only=true").await;
        let page = page.unwrap_or_default();
        page.contains(text).then_some(()).ok_or(page)
    })
    .await;
}

/// Publishes enough to every stream for it to write its segment, without waiting for acknowledgements.
async fn flood(client: &async_nats::Client) {
    for number in (0..STREAMS).cycle().take(STREAMS * 20) {
        let sent = client.publish(format!("bulk{number}"), vec![0; 8 << 10].into());
        sent.await.expect("the connection is open");
    }
    client.flush().await.expect("the connection is open");
}

async fn until_stored(ledger: &Ledger, context: &Context) {
    until("a publish is stored", async || {
        ledger.publish_once(context, "kept").await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_hung_leader_is_replaced_and_still_routes_reports_and_stops() {
    for workers in [2, 16].into_iter().filter(|_| can_trace()) {
        let files = tempfile::tempdir().expect("temporary directories can be made");
        let mut setups = Cluster::setups(3, files.path());
        setups.iter_mut().for_each(|it| it.workers = Some(workers));
        let cluster = Cluster::start_with(setups).await;
        let (sick, client) = (cluster.broker(0), cluster.broker(1).client().await);
        let (context, ledger) = (jetstream::new(client.clone()), Ledger::default());
        let bulk = (0..STREAMS).map(|number| format!("BULK{number}"));
        for name in bulk.chain(["KEPT".to_owned()]) {
            create_stream(&context, &stream_config(&name, 3)).await;
            cluster.lead(&name, 0).await;
        }
        let near = sick.client().await;
        let mut chatter = near.subscribe("chatter").await.expect("it subscribes");
        ledger.publish_all(&context, "kept", 10).await;

        let tracer = inject(sick, HANG, None, files.path()).await;
        flood(&client).await;
        until_health(sick, "the disk is hung").await;
        until("the stream has another leader", async || {
            let leader = e2e::cluster_info(&context, "KEPT").await?.leader;
            let is_other = |name: &String| *name != sick.setup.name;
            leader.filter(is_other).ok_or("not yet".to_owned())
        })
        .await;
        until_stored(&ledger, &context).await;
        client
            .publish("chatter", "".into())
            .await
            .expect("it is sent");
        let routed = tokio::time::timeout(e2e::DEADLINE, chatter.next()).await;
        routed.expect("a core message arrives");
        assert_eq!(
            sick.metric(r#"weir_disk_fault{fault="hung"}"#).await,
            Some(1)
        );
        assert!(sick.setup.json("/jsz?streams=true").await["streams"].is_u64());
        cluster
            .wait_for_safez(1, "n2", &[("safe", false.into())])
            .await;

        drop(tracer);
        until_health(sick, "ok").await;
        cluster.lead("KEPT", 0).await;
        ledger.check(&read_stream(&context, "KEPT").await);

        let _tracer = inject(sick, HANG, None, files.path()).await;
        flood(&client).await;
        sick.signal(Signal::TERM);
        sick.logs("Server Exiting").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn a_replica_is_reopened_after_its_segment_failed_to_sync() {
    if !can_trace() {
        return;
    }
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let broker = Broker::start(e2e::Setup::alone("solo", files.path())).await;
    let (context, ledger) = (broker.jetstream().await, Ledger::default());
    create_stream(&context, &stream_config("KEPT", 1)).await;
    let segment = until("the stream has a segment", async || {
        ledger.publish_all(&context, "kept", 200).await;
        let streams = broker.setup.store_dir.join("jetstream/streams");
        let entries = |dir| {
            std::fs::read_dir(dir)
                .into_iter()
                .flatten()
                .flatten()
                .map(|it| it.path())
        };
        let mut all = entries(streams).flat_map(entries).flat_map(entries);
        let segment = all.find(|path| path.extension().is_some_and(|it| it == "seg"));
        segment.ok_or("there is none")
    })
    .await;

    let tracer = inject(&broker, "fdatasync:error=EIO", Some(&segment), files.path()).await;
    // Enough for a checkpoint once the stream is idle.
    ledger.publish_all(&context, "kept", 2000).await;
    broker.logs("stream replica stopped").await;
    drop(tracer);
    broker.logs("the disk is failing").await;
    until_health(&broker, "ok").await;
    until_stored(&ledger, &context).await;
    ledger.check(&read_stream(&context, "KEPT").await);
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn leaked_connections_leave_the_store_its_file_descriptors() {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    const LIMIT: u64 = 400;
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let broker = Broker::start(e2e::Setup::alone("solo", files.path())).await;
    let (context, ledger) = (broker.jetstream().await, Ledger::default());
    let limit = Rlimit {
        current: Some(LIMIT),
        maximum: Some(LIMIT),
    };
    prlimit(Pid::from_raw(broker.pid() as i32), Resource::Nofile, limit)
        .expect("it can be lowered");
    let (address, mut leaked) = (broker.setup.url().replace("nats://", ""), Vec::new());
    for _ in 0..LIMIT {
        let mut socket = TcpStream::connect(&address).await.expect("it listens");
        let greeting = tokio::time::timeout(e2e::DEADLINE, socket.read_u8()).await;
        if greeting.expect("it is greeted or closed").is_ok() {
            socket
                .write_all(b"CONNECT {}\r\n")
                .await
                .expect("it is open");
            leaked.push(socket);
        }
    }
    assert!((250..300).contains(&leaked.len()), "{}", leaked.len());
    broker.logs("file descriptors are reserved").await;
    create_stream(&context, &stream_config("KEPT", 1)).await;
    ledger.publish_all(&context, "kept", 2000).await;
    ledger.check(&read_stream(&context, "KEPT").await);
    let errors = broker.metric(r#"weir_disk_errors_total{cause="no_descriptors"}"#);
    assert_eq!(errors.await, Some(0));
}
