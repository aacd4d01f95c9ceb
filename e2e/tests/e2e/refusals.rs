//! What a broker starts with, what it refuses, and how it explains that.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use e2e::{Broker, Capture, DEADLINE, Process, Setup, until, weir_server};

/// Starts a broker that must not start, and returns what it said.
async fn refusal(setup: Setup) -> String {
    let mut broker = Broker::spawn(setup);
    let status = broker.exited().await;
    let log = broker.log();
    assert!(!status.success(), "{status}: {log}");
    log
}

fn with(extra: &str, dir: &Path) -> Setup {
    Setup {
        extra: extra.to_owned(),
        ..Setup::alone("bad", dir)
    }
}

#[track_caller]
fn assert_says(log: &str, parts: &[&str]) {
    for part in parts {
        assert!(log.contains(part), "{part:?} is missing in: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_directory_that_is_a_file() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let setup = with("", files.path());
    std::fs::write(&setup.store_dir, "a file").expect("files can be written");
    let path = setup.store_dir.display().to_string();
    let log = refusal(setup).await;
    assert_says(&log, &["could not create storage directory", &path]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_directory_that_another_broker_uses() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let first = Broker::start(Setup::alone("first", files.path())).await;
    let mut setup = Setup::alone("second", files.path());
    setup.store_dir = first.setup.store_dir.clone();
    let path = setup.store_dir.display().to_string();
    let log = refusal(setup).await;
    assert_says(&log, &["locked by another process", &path]);
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_that_are_missing_or_no_certificates() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let certificate = files.path().join("server.pem");
    let path = certificate.display().to_string();
    let tls = format!("tls {{ cert_file: {path:?}, key_file: {path:?} }}\n");
    let log = refusal(with(&tls, files.path())).await;
    assert_says(&log, &["server.conf:6:", &path]);

    std::fs::write(&certificate, "no certificate").expect("files can be written");
    let log = refusal(with(&tls, files.path())).await;
    assert_says(&log, &["tls", &path]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_option_and_where_it_is() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let log = refusal(with("# fine\n  max_paylaod: 1\n", files.path())).await;
    assert_says(&log, &["server.conf:7:3", "max_paylaod"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_block_that_is_not_served() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let log = refusal(with("jetstream { tpm { pcr: 1 } }\n", files.path())).await;
    assert_says(&log, &["server.conf:6:13", "tpm", "not supported"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_is_taken() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let first = Broker::start(Setup::alone("first", files.path())).await;
    let mut setup = Setup::alone("second", files.path());
    setup.client_port = first.setup.client_port;
    let port = setup.client_port.to_string();
    let log = refusal(setup).await;
    assert_says(&log, &["client connections", &port]);
    for (block, text) in [
        ("cluster { name: c", "Error listening on router port"),
        (
            "leafnodes { no_advertise: true",
            "Error listening on leafnode port",
        ),
        ("gateway { name: c", "Error listening on gateway port"),
        (
            "websocket { no_tls: true",
            "Unable to listen for websocket connections",
        ),
        (
            "mqtt { ack_wait: 1s",
            "Unable to listen for MQTT connections",
        ),
    ] {
        let extra = format!("{block}, listen: '127.0.0.1:{port}' }}");
        assert_says(&refusal(with(&extra, files.path())).await, &[text, &port]);
    }
    first.stop().await;
}

/// Runs the server in `dir` until it exits. Returns whether it succeeded, and its standard error.
async fn run(dir: &Path, config: &str, flags: &[&str]) -> (bool, String) {
    let config = format!("listen: \"127.0.0.1:-1\"\n{config}\n");
    std::fs::write(dir.join("server.conf"), &config).expect("files can be written");
    let mut command = Command::new(weir_server());
    command
        .current_dir(dir)
        .args(["-c", "server.conf"])
        .args(flags);
    let log = tempfile::NamedTempFile::new().expect("temporary files can be made");
    command.stdout(Stdio::null());
    let mut server = Process::spawn_capturing(&config, &mut command, log.path(), Capture::Stderr);
    (server.exited().await.success(), server.log())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_configuration_test_refuses_what_start_refuses() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let cases = [
        ("jetstream { tpm { pcr: 1 } }", "not supported"),
        (
            "leafnodes { remotes: [{url: 'nats://127.0.0.1:1', account: A}] }",
            "cannot find local account",
        ),
        (
            "gateway { name: a, port: -1 }, cluster { name: b, port: -1 }",
            "cluster name conflicts",
        ),
        ("max_payload: 2MB, max_pending: 1MB", "max_pending"),
        ("no_auth_user: nobody", "no_auth_user"),
        ("system_account: MISSING", "account missing"),
        ("operator: server.conf", "operator"),
        (
            "tls { cert_file: server.conf, key_file: server.conf }",
            "no certificate",
        ),
        ("http_port: -1, https_port: -1", "https_port"),
        ("websocket { port: -1 }", "requires TLS"),
        ("remote_syslog: nowhere", "remote_syslog"),
        (
            "jetstream { store_dir: store }, cluster { port: -1 }",
            "server_name",
        ),
    ];
    for (config, reason) in cases {
        for flags in [&["-t"][..], &[]] {
            let (is_accepted, log) = run(files.path(), config, flags).await;
            assert!(
                !is_accepted && log.contains(reason),
                "{config} {flags:?}: {log}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_configuration_test_binds_and_writes_nothing() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let port = taken.local_addr().expect("it is bound").port();
    let config = format!(
        "http_port: {port}, log_file: log, pid_file: pid, resolver {{ type: full, dir: jwt }}
         jetstream {{ store_dir: store, archive {{ url: \"file://{}/archive\" }} }}",
        files.path().display()
    );
    let (is_accepted, log) = run(files.path(), &config, &["-t"]).await;
    assert!(is_accepted, "{log}");
    assert_eq!(files.path().read_dir().expect("it exists").count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_launcher_starts_several_brokers_under_another_name_without_a_store_directory() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let brokers = ["a.log", "b.log"].map(|log| {
        let port = e2e::free_port();
        let mut command = Command::new(weir_server());
        command
            .arg0("/opt/nats-server")
            .current_dir(files.path())
            .env("TMPDIR", files.path())
            .args(["-js", "-a", "127.0.0.1", "-p", &port.to_string()])
            .args(["-l", log, "--ports_file_dir", "."]);
        let output = files.path().join(log).with_extension("out");
        (Process::spawn(log, &mut command, &output), port, log)
    });
    for (process, port, log) in &brokers {
        let connect = async || std::net::TcpStream::connect(("127.0.0.1", *port));
        e2e::within(
            DEADLINE,
            std::time::Duration::ZERO,
            "the port opens",
            connect,
        )
        .await;
        let log = std::fs::read_to_string(files.path().join(log)).expect("there is a log");
        assert_says(&log, &["Store Directory"]);
        let ports = format!("nats-server_{}.ports", process.pid());
        until("the ports file is written", async || {
            files.path().join(&ports).metadata()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_member_without_quorum_serves_core_nats() {
    use futures::StreamExt;
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let broker = Broker::start(e2e::Cluster::setups(3, files.path()).remove(0)).await;
    let client = broker.client().await;
    let mut subscriber = client.subscribe("a").await.expect("it is connected");
    client
        .publish("a", "x".into())
        .await
        .expect("it is connected");
    let message = tokio::time::timeout(DEADLINE, subscriber.next()).await;
    assert_eq!(message.ok().flatten().expect("it arrives").payload, "x");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_configuration_test_prints_warnings_and_checks_a_reload() {
    let files = tempfile::tempdir().expect("temporary directories can be made");
    let (is_accepted, log) = run(files.path(), "prof_block_rate: 1", &["-t"]).await;
    assert!(is_accepted, "{log}");
    assert_says(&log, &["warning: prof_block_rate has no effect"]);
    for (new, is_reloadable) in [
        ("max_payload: 1KB", true),
        ("leafnodes { port: -1 }", false),
    ] {
        let new = format!("listen: \"127.0.0.1:-1\"\n{new}\n");
        std::fs::write(files.path().join("new.conf"), new).expect("files can be written");
        let (is_accepted, log) = run(files.path(), "", &["-t", "--test_reload", "new.conf"]).await;
        assert_eq!(is_accepted, is_reloadable, "{log}");
        assert_eq!(log.contains("cannot be reloaded"), !is_reloadable, "{log}");
    }
}
