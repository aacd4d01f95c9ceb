//! Applications that know only a password, a token, an NKey or no login: as clients of a Cluster, and as `weir export`.

use std::path::Path;
use std::process::{Command, Stdio};

use async_nats::connection::State;
use async_nats::{Client, ConnectErrorKind, ConnectOptions};
use e2e::{Broker, Capture, Process, Setup, free_up_port, until, up_command, weir};
use nkeys::KeyPair;
use rustix::process::Signal;
use serde_json::{Value, json};

const PASSWORD: &str = r#"p@ss "$word\ ü"#;

/// Two tenants, and a Cluster with these logins.
fn write_manifests(file: &Path, logins: &[Value], web_subjects: &str) {
    let document = |kind: &str, namespace: &str, name: &str, spec: Value| {
        let metadata = json!({"name": name, "namespace": namespace});
        json!({"apiVersion": "weir.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})
            .to_string()
    };
    let user = |namespace: &str, name: &str, allowed: &str| {
        let permissions = json!({"publish": {"allow": [allowed, "$SYS.REQ.USER.INFO"]}});
        let spec = json!({"accountRef": {"name": namespace}, "authMethod": "Password", "permissions": permissions});
        document("User", namespace, name, spec)
    };
    let documents = [
        document(
            "Cluster",
            "infra",
            "main",
            json!({"replicas": 1, "allowedNamespaces": ["*"], "logins": logins}),
        ),
        document("Account", "shop", "shop", json!({})),
        document("Account", "lab", "lab", json!({})),
        user("shop", "web", web_subjects),
        user("shop", "guest", "public.>"),
        user("lab", "web", "lab.>"),
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "old", "namespace": "infra"}, "stringData": {"token": "s3cret"}}).to_string(),
    ];
    let next = file.with_extension("next");
    std::fs::write(&next, documents.join("\n---\n")).expect("room for a file");
    std::fs::rename(next, file).expect("the file can be replaced");
}

/// Connects, once the client is the User that may publish to `allowed`.
async fn connect(url: &str, options: impl Fn() -> ConnectOptions, allowed: &str) -> Client {
    until(
        &format!("a login that may publish to {allowed}"),
        async || {
            let client = options().connect(url).await?;
            let info = client.request("$SYS.REQ.USER.INFO", "".into()).await?;
            let info = String::from_utf8_lossy(&info.payload).replace("\\u003e", ">");
            match info.contains(allowed) {
                true => Ok::<_, async_nats::Error>(client),
                false => Err(info.into()),
            }
        },
    )
    .await
}

async fn assert_refused(url: &str, options: ConnectOptions) {
    let refusal = until("an answer to the login", async || {
        match options.clone().connect(url).await {
            Err(error) if error.kind() != ConnectErrorKind::AuthorizationViolation => Err(error),
            answer => Ok(answer.err()),
        }
    });
    assert!(refusal.await.is_some(), "the login was accepted");
}

async fn until_disconnected(client: &Client) {
    until("the client is disconnected", async || {
        match client.connection_state() {
            State::Connected => Err("still connected"),
            _ => Ok(()),
        }
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn existing_logins_become_the_users_that_the_cluster_names() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let (file, given) = (
        dir.path().join("all.yaml"),
        dir.path().join("data/keys/given/infra/old"),
    );
    std::fs::create_dir_all(&given).expect("room for a directory");
    for (key, text) in [("password", PASSWORD), ("other", "other")] {
        std::fs::write(given.join(key), format!("{text}\n")).expect("room for a file");
    }
    let key = KeyPair::new_user();
    let secret = |key: &str| json!({"name": "old", "key": key});
    let user = |namespace: &str, name: &str| json!({"namespace": namespace, "name": name});
    let logins = [
        json!({"username": "app", "passwordSecretRef": secret("password"), "userRef": user("shop", "web")}),
        json!({"nkey": key.public_key(), "userRef": user("lab", "web")}),
        json!({"username": "gone", "passwordSecretRef": secret("other"), "userRef": user("shop", "nobody")}),
        json!({"username": "gone", "passwordSecretRef": secret("other"), "userRef": user("lab", "web")}),
        json!({"username": "app", "passwordSecretRef": secret("other"), "userRef": user("lab", "web")}),
        json!({"tokenSecretRef": secret("token"), "userRef": user("lab", "web")}),
        json!({"anonymous": true, "userRef": user("shop", "guest")}),
    ];
    write_manifests(&file, &logins, "orders.>");
    let (port, log) = (free_up_port(), dir.path().join("log"));
    let mut command = up_command(weir(), &dir.path().join("data"), port);
    command.arg(&file).stdout(Stdio::null());
    let up = Process::spawn_capturing("weir up", &mut command, &log, Capture::Stderr)
        .signal_on_drop(Signal::TERM);

    let url = &format!("127.0.0.1:{port}");
    let password = |user: &str, password: &str| {
        ConnectOptions::with_user_and_password(user.into(), password.into())
    };
    let token = |token: &str| ConnectOptions::with_token(token.into());
    let nkey = |key: &KeyPair| ConnectOptions::with_nkey(key.seed().expect("a seed"));
    connect(url, || password("app", PASSWORD), "orders.>").await;
    connect(url, || nkey(&key), "lab.>").await;
    let by_token = connect(url, || token("s3cret"), "lab.>").await;
    let anonymous = connect(url, ConnectOptions::new, "public.>").await;
    // Neither a repeated entry nor the anonymous one takes these.
    for wrong in [
        password("app", "other"),
        password("app", ""),
        password("gone", "other"),
        password("unknown", PASSWORD),
        token("s3cre"),
        nkey(&KeyPair::new_user()),
    ] {
        assert_refused(url, wrong).await;
    }
    up.logs("logins[2]: User/shop/nobody does not exist").await;
    let said = up.logs("logins[4]: repeats").await;
    assert!(
        !said.contains("s3cret") && !said.contains(PASSWORD),
        "{said}"
    );

    write_manifests(&file, &logins[..5], "returns.>");
    until_disconnected(&by_token).await;
    until_disconnected(&anonymous).await;
    assert_refused(url, token("s3cret")).await;
    assert_refused(url, ConnectOptions::new()).await;
    connect(url, || password("app", PASSWORD), "returns.>").await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn export_takes_a_password_a_token_or_an_nkey_and_prints_none() {
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    let key = KeyPair::new_user();
    let seed = dir.path().join("user.nk");
    std::fs::write(&seed, key.seed().expect("a seed") + "\r\n").expect("room for a file");
    let seed = seed.to_str().expect("a UTF-8 path");
    let start = async |name: &str, authorization: &str, options: ConnectOptions| {
        let mut setup = Setup::alone(name, dir.path());
        setup.extra = format!("accounts {{}}\nauthorization {{ {authorization} }}");
        let broker = Broker::spawn(setup);
        until("a stream is created", async || {
            let client = options.clone().connect(broker.setup.url()).await?;
            Ok::<_, async_nats::Error>(
                async_nats::jetstream::new(client)
                    .create_stream("ORDERS")
                    .await?,
            )
        })
        .await;
        broker
    };
    let users = format!(
        "users: [{{user: app, password: \"s3cret/@\"}}, {{nkey: {}}}]",
        key.public_key()
    );
    let with_users = start(
        "users",
        &users,
        ConnectOptions::with_user_and_password("app".into(), "s3cret/@".into()),
    )
    .await;
    let with_token = start(
        "token",
        "token: s3cret",
        ConnectOptions::with_token("s3cret".into()),
    )
    .await;
    let export = |broker: &Broker, login: &str, flags: &[&str]| {
        let url = broker.setup.url().replace("//", &format!("//{login}"));
        let mut command = Command::new(weir());
        command
            .args(["export", "--creds-secret", "old", "-s", &url])
            .args(flags);
        let output = command
            .env("NATS_PASSWORD", "s3cret/@")
            .output()
            .expect("weir can be started");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!said.contains("s3cret"), "{said}");
        (output.status.success(), said)
    };
    let cases: [(_, _, &[&str], _); 7] = [
        (
            &with_users,
            "app:s3cret%2F%40@",
            &[],
            Ok("passwordSecretRef"),
        ),
        (&with_users, "", &["--user", "app"], Ok("usernameSecretRef")),
        (&with_users, "", &["--nkey", seed], Ok("nkeySecretRef")),
        (&with_token, "s3cret@", &[], Ok("tokenSecretRef")),
        (
            &with_token,
            "",
            &["--token", "s3cret"],
            Ok("tokenSecretRef"),
        ),
        (
            &with_users,
            "app:s3cret@",
            &[],
            Err("authorization violation"),
        ),
        (
            &with_token,
            "s3cret@",
            &["--nkey", seed],
            Err("different logins"),
        ),
    ];
    for (broker, login, flags, expected) in cases {
        let (is_done, said) = export(broker, login, flags);
        assert_eq!(is_done, expected.is_ok(), "{login} {flags:?}: {said}");
        assert_eq!(said.contains("name: ORDERS"), is_done, "{said}");
        assert!(
            said.contains(expected.unwrap_or_else(|error| error)),
            "{said}"
        );
    }
}
