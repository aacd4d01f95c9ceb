//! `weir up`, as a person runs it.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use async_nats::connection::State;
use async_nats::{Client, ConnectErrorKind, ConnectOptions};
use e2e::{free_up_port, until, weir};
use futures::future::join_all;
use rustix::process::{Pid, Signal, kill_process};

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/orders.yaml");

/// Runs `weir up --once` with data in `dir` and returns when it has ended.
fn up(file: &Path, dir: &Path, port: u16, replicas: &str) -> Output {
    let output = command(file, dir, port, replicas).arg("--once").output();
    output.expect("weir can be started")
}

fn command(file: &Path, dir: &Path, port: u16, replicas: &str) -> Command {
    let mut command = Command::new(weir());
    command
        .args(["up", "--replicas", replicas])
        .arg("--port")
        .arg(port.to_string())
        .arg("--data")
        .arg(dir)
        .arg(file);
    command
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

/// A `weir up` that runs until it is dropped.
struct Running(Child);

impl Running {
    fn start(file: &Path, dir: &Path, port: u16) -> Running {
        let child = command(file, dir, port, "3").stdout(Stdio::null()).spawn();
        Running(child.expect("weir can be started"))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        kill_process(Pid::from_child(&self.0), Signal::TERM).ok();
        self.0.wait().ok();
    }
}

#[tokio::test]
async fn old_credentials_are_refused_by_every_broker_and_their_connections_close() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (file, port) = (dir.path().join("users.yaml"), free_up_port());
    let declare = |users: &[(&str, &str)]| {
        let document = |kind, name, spec| {
            format!(
                "---\napiVersion: weir.dev/v1alpha1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"
            )
        };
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
    let running = Running::start(&file, dir.path(), port);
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
    let _running = Running::start(&file, dir.path(), port);
    session("deleted").await;
    join_all(old.iter().map(|old| revoked(old))).await;
}
