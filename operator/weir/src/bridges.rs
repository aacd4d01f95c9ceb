//! The Bridges of `weir up`: one `weir-bridge` process each, kept in line with the manifests.

mod process;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use api::{Bridge, Reason, Resource};
use reconcile::bridge::{Health, account_of, admit, payload_limit, restrict};
use reconcile::{Directory, Entry, Outcome, Reconciler, Report};

use crate::manifests::{Manifests, Name};
use crate::output::print;
use process::{Launch, Process};

/// The file that exists in a bridge's directory from its first start until its consumer and checkpoint are deleted.
const FILE: &str = "bridge.json";

pub struct Bridges {
    root: PathBuf,
    servers: Vec<String>,
    keys: Directory,
    known: BTreeMap<Name, Local>,
}

#[derive(Default)]
struct Local {
    /// The Bridge as it was started, which may have left state on the brokers.
    started_as: Option<Bridge>,
    process: Option<Process>,
    printed: Option<Health>,
}

/// The desired state of the Bridges.
#[derive(Clone, Copy)]
pub struct Desired<'a> {
    pub reconciler: &'a Reconciler,
    pub manifests: &'a Manifests,
    /// The report of the last pass over the other resources.
    pub report: &'a Report,
}

impl Bridges {
    /// Recalls the Bridges of earlier runs, which the manifests may no longer have.
    pub fn new(data: &Path, servers: Vec<String>, keys: Directory) -> Bridges {
        let root = data.join("bridges");
        let directories = std::fs::read_dir(&root).into_iter().flatten().flatten();
        let earlier = directories.filter_map(|directory| {
            let text = std::fs::read(directory.path().join(FILE)).ok()?;
            let bridge: Bridge = serde_json::from_slice(&text).ok()?;
            let name = Name::of(&bridge.metadata);
            let local = Local {
                started_as: Some(bridge),
                ..Local::default()
            };
            Some((name, local))
        });
        Bridges {
            known: earlier.collect(),
            root,
            servers,
            keys,
        }
    }

    /// Starts, restarts, stops and removes bridges, and prints what changed.
    pub async fn tend(&mut self, desired: Desired<'_>) -> anyhow::Result<()> {
        let wanted = &desired.manifests.bridges;
        for name in wanted.keys() {
            self.known.entry(name.clone()).or_default();
        }
        let mut removed = Vec::new();
        for (name, local) in &mut self.known {
            let directory = self.root.join(format!("{}.{}", name.namespace, name.name));
            let bridge = wanted.get(name);
            let health = match (local.retire(bridge, &directory, desired).await, bridge) {
                (Err(health), _) => health,
                (Ok(()), Some(bridge)) => {
                    let launch = launch(bridge, directory, &self.servers, &self.keys, desired);
                    local.run(bridge, launch, desired).await
                }
                (Ok(()), None) => {
                    print(format!("  {:<10} Bridge/{name}\n", "deleted"))?;
                    removed.push(name.clone());
                    continue;
                }
            };
            local.print(name, health)?;
        }
        self.known.retain(|name, _| !removed.contains(name));
        Ok(())
    }

    pub fn healths(&self) -> impl Iterator<Item = (&Name, &Health)> {
        self.known
            .iter()
            .filter_map(|(name, local)| Some((name, local.printed.as_ref()?)))
    }

    pub async fn stop(self) {
        let processes = self.known.into_values().filter_map(|local| local.process);
        let processes: Vec<Process> = processes.inspect(Process::terminate).collect();
        for process in processes {
            process.stop().await;
        }
    }
}

impl Local {
    /// Deletes the state of a Bridge that was removed, or whose saved position does not apply to the Bridge that
    /// replaces it.
    async fn retire(
        &mut self,
        successor: Option<&Bridge>,
        directory: &Path,
        desired: Desired<'_>,
    ) -> Result<(), Health> {
        // The fields that Kubernetes treats as immutable.
        let identity = |bridge: &Bridge| {
            let (spec, namespace) = (&bridge.spec, bridge.namespace_or_default());
            let stream = spec.pipeline.source.stream.as_ref();
            let account = reconcile::account_id(namespace, &spec.account_ref);
            (account, spec.kinds(), stream.map(|it| it.name.clone()))
        };
        let old = self.started_as.clone();
        let Some(old) = old.filter(|old| successor.map(identity) != Some(identity(old))) else {
            return Ok(());
        };
        self.stop().await;
        if let Some(account) = account_of(&desired.manifests.set, &old) {
            let removed = desired.reconciler.remove_bridge(&account, &old).await;
            removed.map_err(|error| Health::waiting(Reason::CleanupFailed, error))?;
        }
        if directory.exists() {
            let removed = std::fs::remove_dir_all(directory);
            removed.map_err(|error| Health::waiting(Reason::CleanupFailed, error))?;
        }
        self.started_as = None;
        Ok(())
    }

    async fn run(
        &mut self,
        bridge: &Bridge,
        launch: Result<Launch, Health>,
        desired: Desired<'_>,
    ) -> Health {
        if self.process.as_ref().map(Process::launch) != launch.as_ref().ok() {
            self.stop().await;
        }
        let launch = match launch {
            Ok(launch) => launch,
            Err(health) => return health,
        };
        if !self.printed.as_ref().is_some_and(Health::is_running) || self.process.is_none() {
            let account = account_of(&desired.manifests.set, bridge);
            if let Some(account) = account
                && let Err(health) = desired.reconciler.prepare_bridge(&account, bridge).await
            {
                return health;
            }
        }
        self.started_as = Some(bridge.clone());
        let process = self.process.get_or_insert_with(|| Process::new(launch));
        process.health().await
    }

    async fn stop(&mut self) {
        if let Some(process) = self.process.take() {
            process.stop().await;
        }
    }

    fn print(&mut self, name: &Name, health: Health) -> anyhow::Result<()> {
        if self.printed.as_ref() == Some(&health) || health.reason == Reason::Starting {
            // Report a restart only once it has succeeded.
            self.printed = Some(health);
            return Ok(());
        }
        let line = match &self.process {
            Some(process) if health.is_running() => {
                format!("  {:<10} Bridge/{name}: {}\n", "running", process.urls())
            }
            _ => {
                let Health {
                    reason, message, ..
                } = &health;
                format!("  {:<10} Bridge/{name}: {reason}: {message}\n", "not ready")
            }
        };
        self.printed = Some(health);
        print(line)
    }
}

/// The launch settings of a Bridge's process, or the reason why it must not run.
fn launch(
    bridge: &Bridge,
    directory: PathBuf,
    servers: &[String],
    keys: &Directory,
    desired: Desired<'_>,
) -> Result<Launch, Health> {
    let (manifests, pipeline) = (desired.manifests, &bridge.spec.pipeline);
    if pipeline.paused {
        return Err(Health::paused());
    }
    let account = admit(&manifests.set, bridge)?;
    let mut arguments = restrict(bridge, &manifests.bridge_policy)?;
    let user = Resource::User(Box::new(bridge.user())).id();
    let creds = keys.path(&Entry::UserCreds {
        namespace: user.namespace.clone(),
        name: user.name.clone(),
    });
    let outcome = desired.report.get(&user);
    // A broker outage does not stop a bridge that has credentials.
    let is_pending = outcome.is_some_and(|outcome| outcome.retry) && creds.exists();
    if !outcome.is_some_and(Outcome::is_synced) && !is_pending {
        let message = format!("{user} is not reconciled");
        return Err(Health::waiting(Reason::UserNotReady, message));
    }
    arguments.extend(servers.iter().map(|url| format!("--server={url}")));
    let mut secrets = BTreeMap::new();
    for name in pipeline.secrets() {
        let wanted = Name {
            namespace: user.namespace.clone(),
            name: name.to_owned(),
        };
        let Some(entries) = manifests.secrets.get(&wanted) else {
            let message = format!("the manifests have no Secret {wanted}; add it");
            return Err(Health::waiting(Reason::SecretNotFound, message));
        };
        secrets.insert(wanted.name, entries.clone());
    }
    let http = pipeline.source.http.as_ref();
    Ok(Launch {
        directory,
        file: bridge.program_file(),
        creds,
        arguments,
        payload_limit: payload_limit(&account),
        secrets,
        endpoint: http.map(|http| http.url("127.0.0.1")),
    })
}
