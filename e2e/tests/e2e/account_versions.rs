//! The newest version of an account is in effect, past restarts, failing disks and failed reloads.

use std::path::PathBuf;

use async_nats::{Client, ConnectErrorKind, ConnectOptions};
use e2e::{Broker, Cluster, Setup, until};
use nkeys::KeyPair;
use rustix::fs::{CWD, FileType, Mode, mknodat};
use serde_json::{Value, json};

use crate::link_config::credentials::{credentials, jwt, jwt_at};

const UPDATE: &str = "$SYS.REQ.CLAIMS.UPDATE";
const DELETE: &str = "$SYS.REQ.CLAIMS.DELETE";
const FULL: &str = "type: full, allow_delete: true";

struct Keys {
    operator: KeyPair,
    system: KeyPair,
    tenant: KeyPair,
}

impl Keys {
    fn new() -> Keys {
        Keys {
            operator: KeyPair::new_operator(),
            system: KeyPair::new_account(),
            tenant: KeyPair::new_account(),
        }
    }

    fn account(&self, key: &KeyPair, issued_at_s: i64, revocations: &Value) -> String {
        let limits = json!({"subs": -1, "data": -1, "payload": -1, "conn": -1});
        let claims = json!({"type": "account", "limits": limits, "revocations": revocations});
        jwt_at(issued_at_s, &self.operator, key, claims)
    }

    /// A JWT of the tenant that admits its users.
    fn open(&self, issued_at_s: i64) -> String {
        self.account(&self.tenant, issued_at_s, &json!({}))
    }

    /// A JWT of the tenant that revokes all its users.
    fn revoking(&self, issued_at_s: i64) -> String {
        self.account(&self.tenant, issued_at_s, &json!({"*": issued_at_s}))
    }

    fn config(&self, resolver: &str, preload: &str) -> String {
        let system = self.system.public_key();
        format!(
            "accounts {{}}\noperator: {:?}\nsystem_account: {system}\nresolver: {resolver}\n\
             resolver_preload {{\n{system}: {:?}\n{preload}\n}}\n",
            jwt(&self.operator, &self.operator, json!({"type": "operator"})),
            self.account(&self.system, 1, &json!({})),
        )
    }

    async fn start(&self, mut setup: Setup, resolver: &str) -> Broker {
        let resolver = format!("{{ {resolver}, dir: {:?} }}", directory(&setup));
        setup.extra = self.config(&resolver, "");
        Broker::start(setup).await
    }

    async fn request(&self, broker: &Broker, subject: &'static str, token: String) -> Value {
        let client = until("the system user is admitted", async || {
            connect(broker, &self.system).await
        })
        .await;
        let response = client.request(subject, token.into()).await.unwrap();
        serde_json::from_slice(&response.payload).unwrap()
    }

    /// Waits until the broker admits or refuses the tenant's users.
    async fn expect(&self, broker: &Broker, is_admitted: bool) {
        until(
            "the tenant has the expected access",
            async || match connect(broker, &self.tenant).await.map(drop) {
                Ok(()) if is_admitted => Ok(()),
                Err(ConnectErrorKind::AuthorizationViolation) if !is_admitted => Ok(()),
                outcome => Err(outcome),
            },
        )
        .await;
    }
}

fn directory(setup: &Setup) -> PathBuf {
    setup.store_dir.with_extension("accounts")
}

async fn connect(broker: &Broker, account: &KeyPair) -> Result<Client, ConnectErrorKind> {
    let options = ConnectOptions::with_credentials(&credentials(account)).unwrap();
    let connected = options.connect(broker.setup.url()).await;
    connected.map_err(|error| error.kind())
}

#[tokio::test]
async fn a_broker_that_was_down_does_not_bring_a_deleted_account_back() {
    for resolver in [FULL, "type: cache"] {
        let files = tempfile::tempdir().unwrap();
        let keys = Keys::new();
        let mut setups = Cluster::setups(2, files.path());
        let steady = keys.start(setups.remove(0), FULL).await;
        let absent = keys.start(setups.remove(0), resolver).await;
        keys.request(&steady, UPDATE, keys.open(10)).await;
        let file = directory(&absent.setup).join(format!("{}.jwt", keys.tenant.public_key()));
        until("the JWT is stored", async || std::fs::metadata(&file)).await;
        let setup = absent.kill().await;

        let accounts = json!({"accounts": [keys.tenant.public_key()]});
        let deletion = jwt_at(20, &keys.operator, &keys.operator, accounts);
        let response = keys.request(&steady, DELETE, deletion).await;
        assert_eq!(response["data"]["message"], "deleted 1 accounts");
        // The deletion must be read from the disk.
        let steady = Broker::start(steady.kill().await).await;
        let returned = Broker::start(setup).await;
        keys.expect(&returned, false).await;
        keys.expect(&steady, false).await;

        keys.request(&steady, UPDATE, keys.open(21)).await;
        keys.expect(&returned, true).await;
        keys.expect(&steady, true).await;
    }
}

#[tokio::test]
async fn a_revocation_takes_effect_without_a_disk_and_is_stored_later() {
    let files = tempfile::tempdir().unwrap();
    let keys = Keys::new();
    let broker = keys.start(Setup::alone("solo", files.path()), FULL).await;
    keys.request(&broker, UPDATE, keys.open(10)).await;
    keys.expect(&broker, true).await;
    let path = directory(&broker.setup);
    let away = files.path().join("away");
    std::fs::rename(&path, &away).unwrap();
    std::fs::write(&path, "").unwrap();

    let response = keys.request(&broker, UPDATE, keys.revoking(20)).await;
    assert_eq!(response["error"]["code"], 503);
    let description = response["error"]["description"].as_str().unwrap();
    assert!(
        description.contains("in effect but not stored"),
        "{description}"
    );
    keys.expect(&broker, false).await;
    assert_eq!(broker.setup.json("/varz").await["unsaved_accounts"], 1);

    std::fs::remove_file(&path).unwrap();
    until("the write is repeated", async || {
        let varz = broker.setup.json("/varz").await;
        let is_saved = varz.is_object() && varz["unsaved_accounts"].is_null();
        is_saved.then_some(()).ok_or(varz)
    })
    .await;
    let file = path.join(format!("{}.jwt", keys.tenant.public_key()));
    assert_eq!(std::fs::read_to_string(file).unwrap(), keys.revoking(20));
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn pushes_and_reloads_take_effect_while_the_disk_hangs() {
    let files = tempfile::tempdir().unwrap();
    let keys = Keys::new();
    let mut broker = keys.start(Setup::alone("solo", files.path()), FULL).await;
    let path = directory(&broker.setup);
    let tenant = keys.tenant.public_key();
    // Opening a named pipe for reading blocks while it has no writer.
    let file = path.join(format!("{tenant}.jwt"));
    mknodat(CWD, &file, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    let changes = [
        (keys.open(10), true),
        (keys.revoking(20), false),
        (keys.open(30), true),
    ];
    for (token, is_admitted) in changes {
        let response = keys.request(&broker, UPDATE, token).await;
        assert_eq!(response["error"]["code"], 503, "{response}");
        keys.expect(&broker, is_admitted).await;
    }
    let resolver = format!("{{ {FULL}, dir: {path:?} }}");
    for (token, is_admitted) in [(keys.revoking(40), false), (keys.open(50), true)] {
        broker.reconfigure(&keys.config(&resolver, &format!("{tenant}: {token:?}")));
        keys.expect(&broker, is_admitted).await;
    }
    assert_eq!(broker.setup.json("/varz").await["unsaved_accounts"], 1);
}

#[tokio::test]
async fn a_failed_reload_changes_nothing() {
    let keys = Keys::new();
    let other = KeyPair::new_account();
    let issued = |at_s| keys.account(&other, at_s, &json!({}));
    let mut truncated = issued(20);
    truncated.truncate(truncated.len() - 4);
    let unusable_log = "log_file: \"/dev/null/server.log\"\n";
    for (of_other, more) in [(truncated, ""), (issued(5), ""), (issued(20), unusable_log)] {
        let files = tempfile::tempdir().unwrap();
        let config = |of_tenant: String, of_other: String, pid_file: &str| {
            let preload = format!(
                "{}: {of_tenant:?}\n{}: {of_other:?}",
                keys.tenant.public_key(),
                other.public_key()
            );
            let pid_file = files.path().join(pid_file);
            format!(
                "{}pid_file: {pid_file:?}\n",
                keys.config("MEMORY", &preload)
            )
        };
        let pid_files = || ["one.pid", "two.pid"].map(|name| files.path().join(name).exists());
        let mut setup = Setup::alone("solo", files.path());
        setup.extra = config(keys.open(10), issued(10), "one.pid");
        let mut broker = Broker::start(setup).await;
        broker.logs("Server is ready").await;

        broker.reconfigure(&(config(keys.revoking(20), of_other, "two.pid") + more));
        broker.logs("Failed to reload server configuration").await;
        keys.expect(&broker, true).await;
        assert_eq!(pid_files(), [true, false]);

        broker.reconfigure(&config(keys.revoking(20), issued(20), "two.pid"));
        broker.logs("Reloaded server configuration").await;
        keys.expect(&broker, false).await;
        assert_eq!(pid_files(), [false, true]);
    }
}
