//! `weir access` on the three brokers of `weir up`.

use std::path::{Path, PathBuf};

use async_nats::{ConnectErrorKind, ConnectOptions};
use e2e::{Process, free_up_port, spawn_up, until, up_command, weir};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

const SHOP: &str = r#"
apiVersion: weir.dev/v1
kind: Account
metadata: {name: shop}
spec: {jetstreamLimits: {fileStore: 1Gi}}
---
apiVersion: weir.dev/v1
kind: Stream
metadata: {name: orders}
spec: {accountRef: {name: shop}, name: ORDERS, subjects: ["orders.>"]}
---
apiVersion: weir.dev/v1
kind: Consumer
metadata: {name: shipping}
spec: {accountRef: {name: shop}, streamRef: {name: orders}, filterSubjects: [orders.placed]}
---
apiVersion: weir.dev/v1
kind: KVBucket
metadata: {name: settings}
spec: {accountRef: {name: shop}, bucket: settings}
---
apiVersion: weir.dev/v1
kind: User
metadata: {name: clerk}
spec: {accountRef: {name: shop}}
"#;
const WEB: &str = r#"---
apiVersion: weir.dev/v1
kind: User
metadata: {name: web}
spec:
  accountRef: {name: shop}
  permissions:
    publish: {allow: [orders.placed, "$KV.settings.flags.*", "$JS.API.CONSUMER.MSG.NEXT.ORDERS.shipping"]}
    subscribe: {allow: ["_INBOX.>"]}
"#;

struct Shop {
    _running: Process,
    port: u16,
    dir: TempDir,
}

impl Shop {
    /// Waits until all resources exist, and keeps a copy of web's credentials.
    async fn start() -> Shop {
        let dir = tempfile::tempdir().unwrap();
        let port = free_up_port();
        declare(dir.path(), &format!("{SHOP}{WEB}"));
        let mut command = up_command(weir(), &dir.path().join("data"), port);
        command.arg(dir.path().join("shop.yaml"));
        let running = spawn_up(&mut command, &dir.path().join("log"));
        for resource in [
            "Consumer/default/shipping",
            "KVBucket/default/settings",
            "User/default/web",
        ] {
            running.logs(&format!("created    {resource}")).await;
        }
        let shop = Shop {
            _running: running,
            port,
            dir,
        };
        let current = shop.path("data/keys/users/default/web.creds");
        std::fs::copy(current, shop.path("old.creds")).unwrap();
        let (code, result) = shop.access(&["--account", "shop", "--wait"]).await;
        assert_eq!(code, Some(0), "{result}");
        shop
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    async fn output(&self, arguments: &[&str]) -> std::process::Output {
        let mut command = Command::new(weir());
        command
            .current_dir(self.dir.path())
            .arg("access")
            .args(arguments);
        command.output().await.unwrap()
    }

    /// The exit code and the JSON result.
    async fn json(&self, arguments: &[&str]) -> (Option<i32>, Value) {
        let output = self.output(&[arguments, &["-o", "json"]].concat()).await;
        let result = serde_json::from_slice(&output.stdout).expect("one JSON object");
        (output.status.code(), result)
    }

    async fn access(&self, arguments: &[&str]) -> (Option<i32>, Value) {
        self.json(&[arguments, &["--data", "data"]].concat()).await
    }

    /// The same by URL, where only the brokers know which of them should exist.
    async fn access_by_url(&self, index: u16, arguments: &[&str]) -> (Option<i32>, Value) {
        let url = format!("nats://127.0.0.1:{}", self.port + index);
        let login = [
            "--no-context",
            "--server",
            &url,
            "--creds",
            "data/keys/system.creds",
        ];
        self.json(&[arguments, &login].concat()).await
    }

    /// The process of a broker, which begins each line of its log.
    fn pid(&self, index: u16) -> Pid {
        let log = std::fs::read_to_string(self.path(&format!("data/weir-{index}/broker.log")));
        let log = log.unwrap();
        let mut lines = log.lines().rev();
        let pid = lines.find_map(|line| line.strip_prefix('[')?.split_once(']')?.0.parse().ok());
        pid.and_then(Pid::from_raw).expect("a process ID")
    }
}

/// Keeps a broker stopped. `weir up` would restart one that exits.
struct Stopped(Pid);

impl Stopped {
    fn new(pid: Pid) -> Stopped {
        kill_process(pid, Signal::STOP).unwrap();
        Stopped(pid)
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        kill_process(self.0, Signal::CONT).ok();
    }
}

fn declare(dir: &Path, manifests: &str) {
    std::fs::write(dir.join("shop.next"), manifests).unwrap();
    std::fs::rename(dir.join("shop.next"), dir.join("shop.yaml")).unwrap();
}

/// The brokers that have applied the change, or those that have not.
fn brokers(result: &Value, is_applied: bool) -> Vec<&str> {
    let all = result["brokers"].as_array().into_iter().flatten();
    let selected = all.filter(|broker| broker["applied"] == is_applied);
    selected
        .filter_map(|broker| broker["name"].as_str())
        .collect()
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn it_shows_the_streams_consumers_and_keys_that_a_user_reaches() {
    let shop = Shop::start().await;
    let (code, web) = shop.access(&["web", "--wait"]).await;
    assert_eq!(code, Some(0), "{web}");
    assert_eq!(web["login"]["state"], "valid", "{web}");
    assert_eq!(brokers(&web, true), ["weir-0", "weir-1", "weir-2"]);
    let orders = &web["reach"]["streams"]["ORDERS"];
    assert_eq!(
        orders["write"][0]["subjects"],
        json!(["orders.placed"]),
        "{web}"
    );
    assert_eq!(
        orders["read"],
        json!([{"subjects": ["orders.placed"], "except": [], "via": "consumer shipping"}])
    );
    assert_eq!(orders["operations"], json!([]));
    let settings = &web["reach"]["streams"]["KV_settings"];
    assert_eq!(
        settings["write"][0]["subjects"],
        json!(["flags.*"]),
        "{web}"
    );
    assert_eq!(settings["read"], json!([]));
    assert_eq!(web["reach"]["replies"]["private"], true);
    assert_eq!(web["reach"]["replies"]["reads_others_via"], Value::Null);

    let (_, by_url) = shop.access_by_url(1, &["old.creds"]).await;
    assert_eq!(by_url["reach"], web["reach"], "{by_url}");

    let clerk = shop.output(&["clerk", "--data", "data"]).await;
    let clerk = String::from_utf8(clerk.stdout).unwrap();
    let words = Vec::from_iter(clerk.split_whitespace()).join(" ");
    for shown in [
        "bucket settings read all",
        "stream ORDERS administer update, delete",
        "replies to other users",
    ] {
        assert!(words.contains(shown), "{clerk}");
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_revocation_is_confirmed_only_once_a_stopped_broker_has_applied_it() {
    let shop = Shop::start().await;
    let (code, before) = shop.access(&["old.creds", "--revoked"]).await;
    assert_eq!(code, Some(1), "{before}");
    assert_eq!(brokers(&before, false).len(), 3, "{before}");

    let stopped = Stopped::new(shop.pid(0));
    declare(shop.dir.path(), SHOP);
    let (code, partial) = until("the running brokers revoke the user", async || {
        let (code, result) = shop.access(&["old.creds", "--revoked"]).await;
        let have_revoked = brokers(&result, true) == ["weir-1", "weir-2"];
        match have_revoked {
            true => Ok((code, result)),
            false => Err(result),
        }
    })
    .await;
    assert_eq!(code, Some(1), "{partial}");
    assert_eq!(partial["login"]["state"], "revoked");
    let silent = json!({"name": "weir-0", "applied": false, "state": null});
    assert_eq!(partial["brokers"][0], silent);
    let (code, by_url) = shop.access_by_url(1, &["old.creds", "--wait=1"]).await;
    assert_eq!(
        (code, &by_url["brokers"][0]),
        (Some(1), &silent),
        "{by_url}"
    );

    drop(stopped);
    let (code, after) = shop.access(&["old.creds", "--revoked", "--wait"]).await;
    assert_eq!(code, Some(0), "{after}");
    for port in shop.port..shop.port + 3 {
        let options = ConnectOptions::with_credentials_file(shop.path("old.creds")).await;
        let connected = options.unwrap().connect(format!("127.0.0.1:{port}")).await;
        let refusal = connected.err().map(|error| error.kind());
        assert_eq!(refusal, Some(ConnectErrorKind::AuthorizationViolation));
    }
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_broker_that_has_not_reloaded_its_configuration_is_named() {
    let shop = Shop::start().await;
    let file = shop.path("data/weir-1/broker.conf");
    let configuration = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, configuration + "ping_max: 7\n").unwrap();
    let (code, result) = shop.access(&["--account", "shop"]).await;
    assert_eq!(code, Some(1), "{result}");
    assert_eq!(brokers(&result, false), ["weir-1"]);
    assert_eq!(result["brokers"][1]["state"]["configuration"], "outdated");

    kill_process(shop.pid(1), Signal::HUP).unwrap();
    let (code, result) = shop.access(&["--account", "shop", "--wait"]).await;
    assert_eq!(code, Some(0), "{result}");
}
