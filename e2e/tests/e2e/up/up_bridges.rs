//! `weir up` with Bridges. `WEIR_BRIDGE` names the program, which this workspace does not build.

use std::path::PathBuf;

use async_nats::jetstream;
use e2e::free_port;
use futures::TryStreamExt as _;
use rustix::process::{Pid, Signal, kill_process};

use super::*;

const STREAMS: [(&str, &str); 2] = [("ORDERS", "orders"), ("COPIES", "copies")];

fn base() -> String {
    let streams = STREAMS.map(|(name, subject)| {
        let spec = format!(
            "accountRef: {{name: shop}}, name: {name}, subjects: ['{subject}.>'], replicas: 1"
        );
        document("Stream", subject, &spec)
    });
    document("Account", "shop", "jetstreamLimits: {fileStore: 64Mi}")
        + &document("User", "clerk", "accountRef: {name: shop}")
        + &streams.concat()
}

fn inbound(port: u16) -> String {
    let spec = format!(
        "accountRef: {{name: shop}}, sink: {{stream: {{name: COPIES, subject: 'copies.{{subject}}'}}}}, \
         source: {{http: {{port: {port}, tokenSecretRef: {{name: tokens, key: list}}}}}}"
    );
    document("Bridge", "in", &spec) + &secret("tokens", "list: right")
}

fn outbound(port: u16, more: &str) -> String {
    let spec = format!(
        "accountRef: {{name: shop}}, source: {{stream: {{name: ORDERS}}}}, sink: {{http: {{\
         url: 'http://127.0.0.1:{port}/publish/all', authorizationSecretRef: {{name: caller, key: header}}}}}}, {more}"
    );
    document("Bridge", "out", &spec)
}

fn secret(name: &str, entry: &str) -> String {
    format!(
        "---\napiVersion: v1\nkind: Secret\nmetadata: {{name: {name}}}\nstringData: {{{entry}}}\n"
    )
}

/// Replaces the file in one step.
fn save(file: &Path, text: &str) {
    let new = file.with_extension("new");
    std::fs::write(&new, text).expect("the file can be written");
    std::fs::rename(new, file).expect("the file can be replaced");
}

#[test]
fn mistakes_in_a_bridge_are_reported_with_their_position() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/bridges/http.yaml");
    let example = std::fs::read_to_string(example).expect("the example is there");
    for (right, wrong, said) in [
        (
            "events.{subject}",
            "events.{nothing}",
            "sink.stream.subject",
        ),
        ("events.{subject}", "$JS.API.{subject}", "is reserved"),
        (
            "http://localhost:3",
            "http://me:hunter2@localhost:3",
            "must not hold credentials",
        ),
        ("signingSecretRef", "signingSecret", "unknown field"),
    ] {
        let line = example.lines().position(|line| line.contains(right));
        let place = format!(":{}:", line.expect("the example has it") + 1);
        let mut command = up_command(weir(), dir.path(), free_up_port());
        let (worked, output) = once(command.arg("-"), &example.replace(right, wrong));
        assert!(!worked && !output.contains("hunter2"), "{output}");
        assert!(output.contains(&place) && output.contains(said), "{output}");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_missing_program_or_secret_and_a_forbidden_destination_are_explained() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (file, log) = (dir.path().join("shop.yaml"), dir.path().join("log"));
    // A link of its own, so that no weir-bridge is beside it.
    let beside = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let program = beside.path().join("weir");
    std::fs::hard_link(weir(), &program)
        .or_else(|_| std::os::unix::fs::symlink(weir(), &program))
        .expect("the program can be linked");
    let port = free_port();
    let bridges = base() + &inbound(port) + &outbound(port, "");
    save(&file, &bridges);
    let mut up = Command::new(program);
    up.args(command(&file, dir.path(), free_up_port(), "1").get_args());
    let running = spawn_up(up.env("PATH", ""), &log);
    running.logs("Bridge/default/in: NotInstalled").await;
    let said = running.logs("Bridge/default/out: SecretNotFound").await;
    assert!(!said.contains("out-bridge.creds"), "{said}");
    let policy = "replicas: 1, bridges: {allowedDestinations: ['*.svc']}";
    save(&file, &(bridges + &document("Cluster", "main", policy)));
    running
        .logs("Bridge/default/out: DestinationNotAllowed")
        .await;
}

/// The processes that run the Bridge whose file is below a directory.
fn processes(directory: &Path) -> Vec<Pid> {
    let all = std::fs::read_dir("/proc").expect("Linux").flatten();
    let ours = all.filter_map(|entry| {
        let arguments = text(&std::fs::read(entry.path().join("cmdline")).ok()?);
        let file = PathBuf::from(arguments.split('\0').nth(1)?);
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        file.starts_with(directory).then_some(pid)
    });
    ours.collect()
}

#[tokio::test]
#[ignore = "needs weir-bridge: .ci/full bridges-resource"]
async fn bridges_follow_the_manifests_and_end_with_weir_up() {
    let program = PathBuf::from(std::env::var_os("WEIR_BRIDGE").expect("WEIR_BRIDGE is set"));
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let data = dir.path().canonicalize().expect("it exists");
    let (file, log, bridges) = (
        data.join("shop.yaml"),
        data.join("log"),
        data.join("bridges"),
    );
    let (port, http) = (free_up_port(), free_port());
    let declare = |token: &str, more: &str| {
        let caller = secret("caller", &format!("header: Bearer {token}"));
        save(
            &file,
            &(base() + &outbound(http, more) + &caller + &inbound(http)),
        );
    };
    let start = || {
        let mut up = command(&file, &data, port, "1");
        spawn_up(up.env("PATH", program.parent().expect("a directory")), &log)
    };
    declare("wrong", "");
    let running = start();
    running.logs("running    Bridge/default/in").await;
    let context = jetstream::new(connect_as("clerk", &data, port).await);
    let publish = async |text: &'static str| {
        let sent = context.publish("orders.new", text.into()).await;
        sent.expect("it is sent").await.expect("it is stored");
    };
    let arrives = async |text: &'static str| {
        until(text, async || {
            let copies = context.get_stream("COPIES").await?;
            let last = copies.get_last_raw_message_by_subject("copies.all").await?;
            let arrived = (last.payload == text).then_some(());
            Ok::<_, async_nats::Error>(arrived.ok_or("another message")?)
        })
        .await;
    };
    publish("after a wrong token").await;
    running.logs("Bridge/default/out: SinkUnavailable").await;
    declare("right", "");
    arrives("after a wrong token").await;

    let out = processes(&bridges.join("default.out"));
    assert_eq!(out.len(), 1);
    kill_process(out[0], Signal::KILL).expect("it runs");
    running.logs("Bridge/default/out: Exited").await;
    publish("after a crash").await;
    arrives("after a crash").await;

    declare("right", "paused: true");
    running.logs("Bridge/default/out: Paused").await;
    assert_eq!(processes(&bridges.join("default.out")), []);
    publish("after a pause").await;
    declare("right", "");
    arrives("after a pause").await;

    let remains = async |context: &jetstream::Context| {
        let orders = context.get_stream("ORDERS").await.expect("a stream");
        let consumers = orders.consumer_names().try_collect::<Vec<_>>().await;
        let state = context.get_stream("KV_weir-bridges").await;
        let keys = state.expect("a bucket").cached_info().state.messages;
        (consumers.expect("a list").len(), keys)
    };
    assert_eq!(remains(&context).await, (1, 1));
    drop(running);
    assert_eq!(processes(&bridges), []);

    // Removed while weir up did not run.
    save(&file, &(base() + &inbound(http)));
    let running = start();
    running.logs("deleted    Bridge/default/out").await;
    let context = jetstream::new(connect_as("clerk", &data, port).await);
    assert_eq!(remains(&context).await, (0, 0));
}
