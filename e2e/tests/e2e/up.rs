//! `weir up`, as a person runs it.

mod up_bridges;

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Command, Output};

use async_nats::connection::State;
use async_nats::{Client, ConnectErrorKind, ConnectOptions};
use e2e::mqtt::{Connect, Message, Version};
use e2e::{free_up_port, spawn_up, until, up_command, weir};
use futures::future::join_all;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/orders.yaml");

/// Runs `weir up --once` with data in `dir` and returns when it has ended.
fn up(file: &Path, dir: &Path, port: u16, replicas: &str) -> Output {
    let output = command(file, dir, port, replicas).arg("--once").output();
    output.expect("weir can be started")
}

fn command(file: &Path, dir: &Path, port: u16, replicas: &str) -> Command {
    let mut command = up_command(weir(), dir, port);
    command.args(["--replicas", replicas]).arg(file);
    command
}

/// Runs a command with `--once`; returns whether it succeeded, and all that it printed.
fn once(command: &mut Command, stdin: &str) -> (bool, String) {
    let output = e2e::output_for(command.arg("--once"), stdin.as_ref());
    (
        output.status.success(),
        text(&output.stdout) + &text(&output.stderr),
    )
}

fn document(kind: &str, name: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: weir.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
    )
}

async fn connect_as(user: &str, dir: &Path, port: u16) -> Client {
    until("the user connects", async || {
        let creds = std::fs::read_to_string(dir.join(format!("keys/users/default/{user}.creds")))?;
        let options = ConnectOptions::with_credentials(&creds)?;
        Ok::<_, async_nats::Error>(options.connect(format!("127.0.0.1:{port}")).await?)
    })
    .await
}

fn broker_logs(dir: &Path) -> String {
    let logs = e2e::upgrade::files(dir, "broker.log");
    logs.iter().flat_map(std::fs::read_to_string).collect()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn the_example_comes_up_and_is_still_there_the_next_time() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let port = free_up_port();
    let first = up(Path::new(EXAMPLE), dir.path(), port, "3");
    let said = text(&first.stdout);
    assert!(first.status.success(), "{said}{}", text(&first.stderr));
    for created in [
        "Account/default/shop",
        "Stream/default/orders",
        "Consumer/default/shipping",
    ] {
        assert!(said.contains(&format!("created    {created}")), "{said}");
    }
    assert!(said.contains("clerk.creds"), "{said}");
    let config = dir.path().join("weir-0/broker.conf");
    let written = std::fs::read_to_string(&config).expect("a configuration");
    assert!(written.contains("user: route, password: "), "{written}");
    assert_eq!(config.metadata().expect("a file").mode() & 0o077, 0);

    let second = up(Path::new(EXAMPLE), dir.path(), port, "3");
    let said = text(&second.stdout);
    assert!(second.status.success(), "{said}{}", text(&second.stderr));
    assert!(!said.contains("created"), "{said}");
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn more_brokers_take_over_what_one_has() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let small = dir.path().join("small.yaml");
    let example = std::fs::read_to_string(EXAMPLE).expect("the example is there");
    std::fs::write(&small, example.replace("replicas: 3", "replicas: 1")).expect("room for a file");
    let port = free_up_port();
    let one = up(&small, dir.path(), port, "1");
    assert!(one.status.success(), "{}", text(&one.stderr));

    let three = up(Path::new(EXAMPLE), dir.path(), port, "3");
    let said = text(&three.stdout);
    assert!(three.status.success(), "{said}{}", text(&three.stderr));
    assert!(said.contains("updated    Stream/default/orders"), "{said}");
    assert!(!said.contains("created"), "{said}");

    let fewer = up(&small, dir.path(), port, "1");
    assert!(!fewer.status.success());
    let reason = text(&fewer.stderr);
    assert!(reason.contains("has 3 brokers"), "{reason}");
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn default_replicas_grow_with_the_brokers_and_are_not_lowered_unasked() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let file = dir.path().join("shop.yaml");
    let port = free_up_port();
    let apply = |brokers: &str, more: &str| {
        let account = document("Account", "shop", "jetstreamLimits: {fileStore: 1Gi}");
        let spec = format!("accountRef: {{name: shop}}, {more}");
        let assets = ["Stream", "KVBucket", "ObjectStore"].map(|kind| document(kind, "a", &spec));
        std::fs::write(&file, account + &assets.concat()).expect("room for a file");
        once(&mut command(&file, dir.path(), port, brokers), "")
    };
    for brokers in ["1", "3"] {
        let (is_synced, said) = apply(brokers, "");
        assert!(is_synced, "{said}");
    }
    let (is_synced, said) = apply("3", "replicas: 1");
    let held = said.matches("changing replicas from 3 to 1").count();
    assert!(!is_synced && held >= 3, "{said}");
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn a_consumer_is_paused_and_resumed_by_its_resource() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let file = dir.path().join("shop.yaml");
    let port = free_up_port();
    for (more, action) in [
        ("pauseUntil: '2100-01-01T00:00:00Z'", "created"),
        ("pauseUntil: '2099-01-01T00:00:00Z'", "updated"),
        ("", "updated"),
    ] {
        let documents = [
            document("Account", "shop", "jetstreamLimits: {fileStore: 1Gi}"),
            document("Stream", "s", "accountRef: {name: shop}"),
            document("Consumer", "c", &format!("streamRef: {{name: s}}, {more}")),
        ];
        std::fs::write(&file, documents.concat()).expect("room for a file");
        let (is_synced, said) = once(&mut command(&file, dir.path(), port, "1"), "");
        let line = format!("{action}    Consumer/default/c");
        assert!(is_synced && said.contains(&line), "{said}");
    }
}

#[test]
fn what_cannot_be_had_ends_with_the_reasons() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let unreadable = dir.path().join("unreadable.yaml");
    let example = std::fs::read_to_string(EXAMPLE).expect("the example is there");
    std::fs::write(&unreadable, example.replace("maxAge", "maxEdge")).expect("room for a file");
    let port = free_up_port();
    let refused = up(&unreadable, dir.path(), port, "1");
    assert!(!refused.status.success());
    assert!(
        text(&refused.stderr).contains("maxEdge"),
        "{}",
        text(&refused.stderr)
    );

    // One broker cannot hold three replicas.
    let alone = up(Path::new(EXAMPLE), dir.path(), port, "1");
    assert!(!alone.status.success());
    let reasons = text(&alone.stderr);
    assert!(reasons.contains("Stream/default/orders"), "{reasons}");
    assert!(reasons.contains("replicas > 1 not supported"), "{reasons}");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn old_credentials_are_refused_by_every_broker_and_their_connections_close() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (file, port) = (dir.path().join("users.yaml"), free_up_port());
    let declare = |users: &[(&str, &str)]| {
        let mut text = document("Account", "a", "") + &document("Account", "b", "");
        text.extend(
            users
                .iter()
                .map(|(name, spec)| document("User", name, spec)),
        );
        let next = file.with_extension("next");
        std::fs::write(&next, text).expect("the file is written");
        std::fs::rename(next, &file).expect("the file is replaced");
    };
    let path = |user: &str| dir.path().join(format!("keys/users/default/{user}.creds"));
    let connect = async |creds: &str, port: u16| {
        let options = ConnectOptions::with_credentials(creds).expect("credentials");
        options.connect(format!("127.0.0.1:{port}")).await
    };
    let session = async |user: &str| {
        until("the user connects", async || {
            let creds = std::fs::read_to_string(path(user))?;
            Ok::<_, async_nats::Error>((connect(&creds, port).await?, creds))
        })
        .await
    };
    let revoked = async |(client, creds): &(Client, String)| {
        for port in port..port + 3 {
            until("the credentials are revoked", async || {
                let refusal = connect(creds, port).await.err().map(|error| error.kind());
                match (refusal, client.connection_state()) {
                    (
                        Some(ConnectErrorKind::AuthorizationViolation),
                        State::Disconnected | State::Pending,
                    ) => Ok(()),
                    other => Err(other),
                }
            })
            .await;
        }
    };
    let plain = "accountRef: {name: a}, rotationOverlap: 1s";
    let users = ["deleted", "rotated", "narrowed", "moved"];
    declare(&users.map(|user| (user, plain)));
    let log = dir.path().join("log");
    let start = || spawn_up(&mut command(&file, dir.path(), port, "3"), &log);
    let running = start();
    let mut old = join_all(users.map(|user| session(user))).await;
    std::fs::remove_file(path("rotated")).expect("the file is there");
    declare(&[
        ("rotated", plain),
        (
            "narrowed",
            "accountRef: {name: a}, permissions: {publish: {deny: ['>']}}",
        ),
        ("moved", "accountRef: {name: b}"),
    ]);
    join_all(old.iter().map(|old| revoked(old))).await;

    // One User is removed while nothing runs, and the others are as they were at first.
    old.push(session("rotated").await);
    drop(running);
    declare(&[("deleted", plain), ("narrowed", plain), ("moved", plain)]);
    let _running = start();
    session("deleted").await;
    join_all(old.iter().map(|old| revoked(old))).await;
}

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn every_example_works_or_says_what_it_needs() {
    let examples = Path::new(EXAMPLE).parent().expect("a directory");
    let port = free_up_port();
    for entry in std::fs::read_dir(examples).expect("there are examples") {
        let file = entry.expect("an entry").path();
        let name = file.file_name().expect("a name").to_string_lossy();
        let (works, part) = match &*name {
            "README.md" | "backup.yaml" | "gitops" => continue,
            "restore.yaml" => (true, "use `weir backup` and `weir restore`"),
            "cluster.yaml" => (true, "add a manifest with an Account"),
            "exposed.yaml" => (true, "listeners.client.expose"),
            "secure.yaml" => (true, "listeners.client.tls"),
            "edge.yaml" | "standby.yaml" => (true, "ignored outside Kubernetes: leafnodeRemotes"),
            "gateways.yaml" => (true, "ignored outside Kubernetes: gateway"),
            "mqtt.yaml" => (true, "-t 'commands/1/#'"),
            "hub.yaml" => (true, "ignored outside Kubernetes: listeners.leafnode"),
            "external-servers.yaml" => (false, "needs the Kubernetes operator"),
            _ => (true, "created"),
        };
        let dir = tempfile::tempdir().expect("temporary directories can be made");
        let mut command = up_command(weir(), dir.path(), port);
        if name == "bridges" {
            // They use its Account and Stream.
            command.args(["-f", EXAMPLE]);
        }
        let (succeeded, said) = once(command.arg("-f").arg(&file), "");
        let is_expected = succeeded == works && said.contains(part);
        assert!(is_expected, "{name}: {said}{}", broker_logs(dir.path()));
        assert_eq!(said.contains("weir is up"), works, "{name}: {said}");
    }
}

#[tokio::test]
async fn without_a_file_there_is_an_account_with_jetstream() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (log, port) = (dir.path().join("log"), free_up_port());
    let running = spawn_up(&mut up_command(weir(), dir.path(), port), &log);
    let said = running.logs("Ctrl-C").await;
    assert!(said.contains("default.creds stream add DEMO"), "{said}");
    let jetstream = async_nats::jetstream::new(connect_as("default", dir.path(), port).await);
    let config = async_nats::jetstream::stream::Config {
        name: "DEMO".to_owned(),
        num_replicas: 3,
        ..Default::default()
    };
    until("the stream is created", async || {
        jetstream.create_stream(config.clone()).await
    })
    .await;
    until("a publish is acknowledged", async || {
        jetstream.publish("DEMO", "a".into()).await?.await
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_device_logs_in_as_printed_until_its_password_is_revoked() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (file, log, port) = (
        dir.path().join("a.yaml"),
        dir.path().join("log"),
        free_up_port(),
    );
    let others = document("Account", "a", "jetstreamLimits: {fileStore: 1Gi}")
        + &document("Account", "b", "")
        + &document(
            "User",
            "stranger",
            "accountRef: {name: b}, authMethod: Password",
        );
    let declare = |method: &str| {
        let user = document(
            "User",
            "device",
            &format!("accountRef: {{name: a}}, authMethod: {method}"),
        );
        let next = file.with_extension("next");
        std::fs::write(&next, others.clone() + &user).expect("the file is written");
        std::fs::rename(next, &file).expect("the file is replaced");
    };
    declare("Password");
    let running = spawn_up(&mut command(&file, dir.path(), port, "1"), &log);
    running
        .logs("Account/default/b: MQTT needs the stream")
        .await;
    let said = running.logs("mosquitto_sub").await;
    let (_, flags) = said.split_once("mosquitto_sub").expect("a command");
    let value = |flag| {
        flags
            .split(' ')
            .skip_while(|word| *word != flag)
            .nth(1)
            .expect(flag)
    };
    let mqtt_port: u16 = value("-p").parse().expect("a port");
    let login = |user: &str| {
        let creds =
            std::fs::read_to_string(dir.path().join(format!("keys/users/default/{user}.creds")));
        let creds = creds.expect("credentials");
        let password = creds.lines().find(|line| line.starts_with("SU"));
        Connect::new(Version::V5, user).login(value("-u"), password.expect("a seed"))
    };
    let device = login("device");
    let (mut client, _) = until("the device connects", async || {
        let opened = device.try_open(mqtt_port).await;
        opened
            .filter(|(_, answer)| answer.reason == 0)
            .ok_or("it is refused")
    })
    .await;
    assert_eq!(client.subscribe("a/#", 1).await, 1);
    assert_eq!(client.publish(Message::new("a/b", "hello", 1)).await, 0);
    assert_eq!(client.receive().await.text(), "hello");
    let is_refused = async |connect: &Connect| {
        let (_, answer) = connect.try_open(mqtt_port).await.expect("a CONNACK");
        // Bad user name or password, or not authorized.
        matches!(answer.reason, 0x86 | 0x87)
    };
    assert!(is_refused(&login("stranger")).await);

    declare("JWT");
    client.rest().await;
    assert!(is_refused(&device).await);
}

#[test]
fn stdin_is_read_and_forgetting_it_later_revokes_nothing() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let port = free_up_port();
    let manifest = document("Cluster", "main", "replicas: 1")
        + &document("Account", "a", "")
        + &document("User", "web", "accountRef: {name: a}")
        + "---\napiVersion: v1\nkind: ConfigMap\n";
    let (succeeded, said) = once(
        up_command(weir(), dir.path(), port).args(["-f", "-"]),
        &manifest,
    );
    assert!(succeeded, "{said}");
    for part in ["1 broker\n", "web.creds", "<stdin>:17:1: skipped ConfigMap"] {
        assert!(said.contains(part), "{said}");
    }
    let (succeeded, said) = once(&mut up_command(weir(), dir.path(), port), "");
    assert!(
        !succeeded && said.contains("User/default/web, which this run would revoke"),
        "{said}"
    );
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_directory_is_watched_and_an_emptied_file_revokes_nothing() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (manifests, log, port) = (
        dir.path().join("manifests"),
        dir.path().join("log"),
        free_up_port(),
    );
    std::fs::create_dir_all(manifests.join("users")).expect("a directory");
    let settings = "replicas: 1, logLevel: Debug, serverTags: {static: [ssd]}, \
        limits: {maxConnections: 99, maxPayload: 2Mi, maxPending: 9Mi, maxSubscriptions: 99, writeDeadline: 5s}, \
        jetstream: {fileStore: 1Gi, memoryStore: 1Mi, domain: hub, syncInterval: 1s, \
        limits: {maxAckPending: 9, maxReplicasPerServer: 9, maxRequestBatch: 9, duplicateWindow: 1d}}";
    let base = document("Cluster", "main", settings) + &document("Account", "a", "");
    std::fs::write(manifests.join("base.yaml"), base).expect("a file");
    let running = spawn_up(
        up_command(weir(), dir.path(), port)
            .arg("-R")
            .arg(&manifests),
        &log,
    );
    running.logs("Ctrl-C").await;

    let file = manifests.join("users/web.yml");
    std::fs::write(&file, document("User", "web", "accountRef: {name: a}")).expect("a file");
    let client = connect_as("web", dir.path(), port).await;
    assert_eq!(client.server_info().max_payload, 2 << 20);

    std::fs::write(&file, "").expect("a file");
    let said = running.logs("the previous manifests stay in effect").await;
    assert!(
        said.contains("web.yml is empty") && !said.contains("deleted"),
        "{said}"
    );
    connect_as("web", dir.path(), port).await;

    std::fs::remove_file(&file).expect("the file is there");
    let said = running.logs("deleted    User/default/web").await;
    assert!(said.contains("removing User/default/web in 5s"), "{said}");
}

#[test]
fn a_port_without_room_for_the_offsets_is_refused_before_anything_is_created() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let data = dir.path().join("data");
    let (succeeded, said) = once(&mut up_command(weir(), &data, 65_000), "");
    assert!(!succeeded && said.contains("use 1 to 61533"), "{said}");
    assert!(!data.exists());
}

#[test]
fn completions_know_the_flags() {
    for shell in ["bash", "zsh", "fish"] {
        let output = Command::new(weir()).args(["completions", shell]).output();
        let output = output.expect("weir can be started");
        assert!(
            output.status.success() && text(&output.stdout).contains("recursive"),
            "{shell}"
        );
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn users_are_revoked_although_their_account_jwts_exceed_max_payload() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (dir, port) = (dir.path(), free_up_port());
    let file = dir.join("manifest.yaml");
    let mut kept = document("Cluster", "main", "replicas: 1, limits: {maxPayload: 700}");
    let mut deleted = String::new();
    for account in ["a", "b"] {
        let spec = format!("accountRef: {{name: {account}}}");
        kept += &document("Account", account, "");
        kept += &document("User", &format!("kept-{account}"), &spec);
        deleted += &document("User", account, &spec);
    }
    std::fs::write(&file, format!("{kept}{deleted}")).expect("the file is written");
    let running = spawn_up(&mut command(&file, dir, port, "1"), &dir.join("log"));
    running.logs("Ctrl-C").await;
    let clients = join_all(["a", "b"].map(|user| connect_as(user, dir, port))).await;
    std::fs::write(dir.join("next"), kept).expect("the file is written");
    std::fs::rename(dir.join("next"), &file).expect("the file is replaced");
    for client in clients {
        assert_eq!(client.max_payload(), 700);
        until("the user is disconnected", async || {
            match client.connection_state() {
                State::Connected => Err("it is connected"),
                _ => Ok(()),
            }
        })
        .await;
    }
    join_all(["kept-a", "kept-b"].map(|user| connect_as(user, dir, port))).await;
}
