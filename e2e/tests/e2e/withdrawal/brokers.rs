//! The cluster that the scenarios share: it takes their grants and withdrawals, and has the fault.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use e2e::raw::{Client, fence, unique};
use e2e::{Broker, Cluster, Setup, free_port, until};
use futures::future::join_all;
use rustix::process::{Resource, getrlimit, setrlimit};
use serde_json::Value;
use tempfile::TempDir;

use super::accounts;
use super::claims::{Content, Issuer, Version};
use super::receiver::{Login, Ports};
use super::scenario::{BROKERS, FAULTY, Fault, Medium, Phase, Scenario, User};

/// The status of a change that is in effect but not stored.
const NOT_STORED: u64 = 503;

pub struct Brokers<'a> {
    scenarios: &'a [Scenario],
    medium: Medium,
    fault: Fault,
    issuer: Issuer,
    /// Of every broker, running or not.
    ports: Vec<Ports>,
    store_dirs: Vec<PathBuf>,
    running: Vec<Broker>,
    /// The faulty broker while it is down.
    stopped: Option<Setup>,
    /// The versions that were pushed to withdraw, by the scenario's number.
    withdrawals: BTreeMap<usize, Vec<Version>>,
    files: TempDir,
}

impl<'a> Brokers<'a> {
    /// Returns when every broker has the grants. With pushed JWTs, the seed chooses the broker that is a `cache`.
    pub async fn start(
        medium: Medium,
        fault: Fault,
        seed: u64,
        scenarios: &'a [Scenario],
    ) -> Brokers<'a> {
        raise_descriptor_limit();
        let files = tempfile::tempdir().unwrap();
        let mut setups = Cluster::setups(BROKERS, files.path());
        let ports_of = |setup: &Setup| Ports {
            client: setup.client_port,
            leaf: free_port(),
            mqtt: free_port(),
        };
        let mut brokers = Brokers {
            scenarios,
            medium,
            fault,
            issuer: Issuer::new(),
            ports: setups.iter().map(ports_of).collect(),
            store_dirs: setups.iter().map(|it| it.store_dir.clone()).collect(),
            running: Vec::new(),
            stopped: None,
            withdrawals: BTreeMap::new(),
            files,
        };
        let cache = usize::try_from(seed % BROKERS as u64).unwrap();
        let shared = brokers.accounts_config(Phase::Granted);
        for (number, setup) in setups.iter_mut().enumerate() {
            let access = match &shared {
                Some(config) => config.clone(),
                None => brokers.resolver_config(number, number == cache),
            };
            setup.extra = brokers.config(number, &access);
        }
        brokers.running = join_all(setups.into_iter().map(Broker::start)).await;
        for broker in &brokers.running {
            wait_for_meta_leader(broker).await;
        }
        if medium == Medium::Push {
            brokers.push(Phase::Granted).await;
        }
        brokers
    }

    pub fn running(&self) -> &[Broker] {
        &self.running
    }

    /// The ports of the running brokers.
    pub fn ports(&self) -> &[Ports] {
        &self.ports[..self.running.len()]
    }

    /// The name by which the brokers know an account.
    pub fn account_id(&self, name: &str) -> String {
        match self.medium {
            Medium::Configuration => name.to_owned(),
            Medium::Preload | Medium::Push => self.issuer.account_key(name).public_key(),
        }
    }

    pub fn login(&self, scenario: &Scenario, user: User) -> Login {
        match self.medium {
            Medium::Configuration => Login::User(scenario.name(user)),
            Medium::Preload | Medium::Push => {
                Login::Jwt(self.issuer.user_token(scenario, user, false))
            }
        }
    }

    pub fn expiring_login(&self, scenario: &Scenario, user: User) -> Login {
        Login::Jwt(self.issuer.user_token(scenario, user, true))
    }

    /// The time until every expiring JWT has been expired for `duration`.
    pub fn time_until_expired_for(&self, duration: Duration) -> Duration {
        let end = self.issuer.last_expiry() + duration;
        end.duration_since(SystemTime::now()).unwrap_or_default()
    }

    /// Returns when every running broker has confirmed the accounts of this phase.
    pub async fn apply(&mut self, phase: Phase) {
        match self.accounts_config(phase) {
            Some(access) => self.reload(&access).await,
            None => self.push(phase).await,
        }
    }

    pub async fn kill_faulty(&mut self) {
        let broker = self.running.remove(FAULTY);
        self.stopped = Some(broker.kill().await);
    }

    pub async fn start_faulty(&mut self) {
        let setup = self.stopped.take().expect("the broker is down");
        let broker = Broker::start(setup).await;
        wait_for_meta_leader(&broker).await;
        self.running.push(broker);
    }

    /// Puts a file in the place of the directory, so that writes fail even for root.
    pub fn break_faulty_directory(&self) {
        let directory = self.resolver_directory(FAULTY);
        std::fs::rename(&directory, self.files.path().join("away")).unwrap();
        std::fs::write(&directory, "").unwrap();
    }

    pub async fn assert_faulty_has_unsaved_accounts(&self) {
        let page = self.running[FAULTY].setup.json("/varz").await;
        let unsaved = page["unsaved_accounts"].as_u64().unwrap_or(0);
        assert_ne!(unsaved, 0, "the broker can still write");
    }

    /// Waits until no running broker has an older version than the one that was pushed to withdraw.
    pub async fn wait_for_withdrawal(&self, scenario: &Scenario) {
        let Some(versions) = self.withdrawals.get(&scenario.number) else {
            return;
        };
        for version in versions {
            for broker in &self.running {
                wait_for_version(broker, version).await;
            }
        }
    }

    /// The accounts in the configuration file; `None` if they are pushed.
    fn accounts_config(&self, phase: Phase) -> Option<String> {
        match self.medium {
            Medium::Configuration => Some(accounts::config(self.scenarios, phase)),
            Medium::Preload => {
                let versions: Vec<Version> = self
                    .scenarios
                    .iter()
                    .flat_map(|it| self.issuer.versions(it, phase, None))
                    .collect();
                Some(self.issuer.config("MEMORY", &versions))
            }
            Medium::Push => None,
        }
    }

    fn resolver_directory(&self, number: usize) -> PathBuf {
        self.files.path().join(format!("resolver{number}"))
    }

    fn resolver_config(&self, number: usize, is_cache: bool) -> String {
        let options = match is_cache {
            true => "type: cache",
            false => "type: full, allow_delete: true",
        };
        let resolver = format!(
            "{{ {options}, dir: {:?} }}",
            self.resolver_directory(number)
        );
        self.issuer.config(&resolver, &[])
    }

    /// The timeouts are long, so that only a withdrawal closes a connection, even on a busy machine.
    fn config(&self, number: usize, access: &str) -> String {
        let Ports { leaf, mqtt, .. } = self.ports[number];
        let replicas = self.fault.replicas();
        let timeout = "authorization { timeout: 60 }";
        let store_dir = &self.store_dirs[number];
        format!(
            "{timeout}\n\
             jetstream {{ store_dir: {store_dir:?}, domain: hub }}\n\
             leafnodes {{ listen: \"127.0.0.1:{leaf}\", ping_interval: \"2m\", {timeout} }}\n\
             mqtt {{ listen: \"127.0.0.1:{mqtt}\", stream_replicas: {replicas}, {timeout} }}\n\
             {access}"
        )
    }

    /// A broker that is down finds the new file when it starts.
    async fn reload(&mut self, access: &str) {
        let reloads = |broker: &Broker| {
            let log = broker.log();
            assert!(!log.contains("Failed to reload"), "{log}");
            log.matches("Reloaded server configuration").count()
        };
        let before: Vec<usize> = self.running.iter().map(reloads).collect();
        let configs: Vec<String> = (0..BROKERS).map(|it| self.config(it, access)).collect();
        for (broker, config) in self.running.iter_mut().zip(&configs) {
            broker.reconfigure(config);
        }
        if let Some(setup) = &mut self.stopped {
            setup.extra.clone_from(&configs[FAULTY]);
        }
        for (broker, count) in self.running.iter().zip(before) {
            until("the broker reloads", async || {
                (reloads(broker) > count).then_some(()).ok_or("not yet")
            })
            .await;
        }
    }

    /// Pushes only the accounts that change, so that no other update hides a missing recheck.
    async fn push(&mut self, phase: Phase) {
        let earlier = match phase {
            Phase::Granted => None,
            Phase::Withdrawn => Some(Phase::Granted),
            Phase::Restored => Some(Phase::Withdrawn),
        };
        let login = Login::Jwt(self.issuer.system_token());
        let mut clients = Vec::new();
        for ports in self.ports() {
            let client = login.connect(*ports).await;
            client
                .send("SUB _INBOX.> inbox\r\nSUB fence.> fence\r\n")
                .await;
            clients.push(client);
        }
        fence(&clients).await;
        for scenario in self.scenarios {
            let versions = self.issuer.versions(scenario, phase, earlier);
            for version in &versions {
                self.push_version(&clients[0], version, scenario).await;
            }
            if phase == Phase::Withdrawn {
                self.withdrawals.insert(scenario.number, versions);
            }
        }
    }

    async fn push_version(&self, client: &Client, version: &Version, scenario: &Scenario) {
        let subject = match version.content {
            Content::Lasting(_) | Content::Expiring(_) => "$SYS.REQ.CLAIMS.UPDATE",
            Content::Deleted => "$SYS.REQ.CLAIMS.DELETE",
        };
        let inbox = unique("_INBOX");
        client.publish(subject, &inbox, "", &version.token).await;
        for (number, broker) in self.running.iter().enumerate() {
            let name = broker.setup.name.as_str();
            let what = format!("response of {name} to a push for {scenario:?}");
            let message = client.message(&what, |it| {
                it.subject == inbox && it.json()["server"]["name"] == name
            });
            let response = message.await.json();
            let cannot_write = self.fault == Fault::Unwritable && number == FAULTY;
            let is_unsaved = cannot_write && response["error"]["code"] == NOT_STORED;
            assert!(
                response["error"].is_null() || is_unsaved,
                "{what}: {response}"
            );
        }
    }
}

async fn wait_for_meta_leader(broker: &Broker) {
    until("the broker knows the meta leader", async || {
        let page = broker.setup.json("/jsz").await;
        let has_leader = page["meta_cluster"]["leader"].is_string();
        has_leader.then_some(()).ok_or(page)
    })
    .await;
}

/// A broker has no JWT of a deleted account, and need not load one that has expired.
async fn wait_for_version(broker: &Broker, version: &Version) {
    let path = format!("/accountz?acc={}", version.account);
    let what = format!("{} has the withdrawal", broker.setup.name);
    until(&what, async || {
        let Some(body) = broker.page(&path).await else {
            return Err("no response".to_owned());
        };
        let page: Value = serde_json::from_str(&body).unwrap_or_default();
        let is_current = match page["account_detail"]["jwt"].as_str() {
            Some(token) => token == version.token,
            None => !matches!(version.content, Content::Lasting(_)),
        };
        is_current.then_some(()).ok_or(body)
    })
    .await;
}

/// The scenarios hold more connections than the usual soft limit of 1,024.
fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).expect("the soft limit can be raised");
}
