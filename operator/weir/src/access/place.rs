//! Finds the brokers, the user and the declared state: on Kubernetes, in a directory of `weir up`, or by URL.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use api::Reason;
use api::cluster::CONFIG_APPLIED;
use clap::Args;
use client::{Credentials, Flags, Login};
use identity::creds::token_in;
use identity::jwt::{AccountClaims, UserClaims};
use identity::nkey::Kind;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt as _};
use reconcile::{Directory, Entry};
use serde_json::Value;

use super::rollout::Target;
use super::survey::Connection;
use crate::forward::Forward;
use crate::kubeconfig::Kubeconfig;
use crate::kubernetes::{self, Found};
use crate::{brokers, console, local_status};

/// The default data directory of `weir up`.
const DEFAULT_DATA: &str = ".weir";
const DIRECT: [&str; 2] = ["server", "context"];
/// The entries of a User's Secret that can hold its JWT.
const JWT_KEYS: [&str; 2] = ["user.creds", "user.jwt"];

#[derive(Args, Clone, Debug)]
#[command(mut_arg("context", |it| it.long("nats-context")))]
#[command(mut_arg("kube_context", |it| it.conflicts_with_all(DIRECT)))]
pub struct Location {
    /// Namespace of the User or Account. Default: that of the kubeconfig context, or default with --data.
    #[arg(short, long, conflicts_with_all = DIRECT)]
    namespace: Option<String>,
    /// The Cluster, NAME or NAMESPACE/NAME. Default: that of the User or Account, else the only one in the namespace.
    #[arg(long, value_name = "CLUSTER", conflicts_with_all = DIRECT)]
    cluster: Option<String>,
    /// Data directory of `weir up`. Default: .weir if it exists.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["cluster", "server", "context"])]
    data: Option<PathBuf>,
    #[command(flatten)]
    kubeconfig: Kubeconfig,
    #[command(flatten)]
    connection: Flags,
}

/// What the command line names.
#[derive(Clone, Copy)]
pub enum Name<'a> {
    User(&'a str),
    File(&'a Path),
    Account(&'a str),
}

impl<'a> Name<'a> {
    pub fn of_user(text: &'a str) -> Name<'a> {
        match text.contains('/') || text.ends_with(".creds") || text.ends_with(".jwt") {
            true => Name::File(Path::new(text)),
            false => Name::User(text),
        }
    }
}

pub struct Place {
    pub connection: Connection,
    namespace: String,
    resources: Resources,
}

enum Resources {
    Kubernetes {
        client: Client,
        cluster_namespace: String,
        cluster: String,
        _forward: Forward,
    },
    /// The data directory of `weir up`.
    Local(PathBuf),
    Absent,
}

impl Place {
    /// Chooses among the places in the same order as `weir doctor`.
    pub async fn open(location: &Location, name: Name<'_>) -> anyhow::Result<Place> {
        let flags = &location.connection;
        let names_cluster = location.cluster.is_some()
            || location.namespace.is_some()
            || location.kubeconfig.is_given();
        let names_servers = DIRECT.iter().any(|flag| !flags.values(flag).is_empty());
        let default_data = Path::new(DEFAULT_DATA);
        if let Some(data) = &location.data {
            Place::local(location, data)
        } else if names_cluster {
            Place::on_kubernetes(location, name).await
        } else if names_servers || flags.has_credentials() {
            Place::direct(flags)
        } else if brokers::configured(default_data).is_ok_and(|brokers| !brokers.is_empty()) {
            Place::local(location, default_data)
        } else if kube::Config::infer().await.is_ok() {
            Place::on_kubernetes(location, name).await
        } else {
            Place::direct(flags)
        }
    }

    fn direct(flags: &Flags) -> anyhow::Result<Place> {
        Ok(Place {
            connection: Connection::to_each_url(&flags.resolve()?)?,
            namespace: String::new(),
            resources: Resources::Absent,
        })
    }

    fn local(location: &Location, data: &Path) -> anyhow::Result<Place> {
        let brokers = brokers::configured(data)?;
        ensure!(
            !brokers.is_empty(),
            "{} is not a data directory of weir up",
            data.display()
        );
        let login = Login {
            urls: brokers.iter().map(|broker| broker.client_url()).collect(),
            credentials: Credentials::read(&data.join("keys/system.creds"))?,
            ..Login::default()
        };
        let namespace = location.namespace.as_deref().unwrap_or("default");
        Ok(Place {
            connection: Connection::to_each_url(&login)?,
            namespace: namespace.to_owned(),
            resources: Resources::Local(data.to_owned()),
        })
    }

    async fn on_kubernetes(location: &Location, name: Name<'_>) -> anyhow::Result<Place> {
        let client = location.kubeconfig.client().await?;
        let namespace = location.namespace.as_deref();
        let namespace = namespace.unwrap_or(client.default_namespace()).to_owned();
        let resource = match name {
            Name::User(name) => Some(find(&client, "User", &namespace, name).await?),
            Name::Account(name) if !Kind::Account.is_public_key(name) => {
                Some(find(&client, "Account", &namespace, name).await?)
            }
            _ => None,
        };
        let own = resource
            .as_ref()
            .and_then(|it| it.status["cluster"].as_str());
        let given = location.cluster.as_deref().or(own);
        let (cluster_namespace, cluster) = match given.and_then(|it| it.split_once('/')) {
            Some((namespace, name)) => (namespace.to_owned(), Some(name)),
            None => (namespace.clone(), given),
        };
        let cluster = kubernetes::find_cluster(&client, &cluster_namespace, cluster).await?;
        let cluster = cluster.name_any();
        let (servers, caller, forward) = console::system_of_cluster(
            &cluster,
            &cluster_namespace,
            location.kubeconfig.clone(),
            location.connection.clone(),
        )
        .await?;
        Ok(Place {
            connection: Connection::new(servers, caller),
            namespace,
            resources: Resources::Kubernetes {
                client,
                cluster_namespace,
                cluster,
                _forward: forward,
            },
        })
    }

    pub async fn target(&self, name: Name<'_>) -> anyhow::Result<Target> {
        let text = match name {
            Name::File(path) => read(path)?,
            Name::User(name) => self.user_jwt(name).await?,
            Name::Account(name) => {
                return Ok(Target {
                    account: self.account_key(name).await?,
                    user: None,
                });
            }
        };
        let user = UserClaims::decode(token_in(&text));
        Ok(Target::of_user(user.context("invalid user JWT")?))
    }

    async fn user_jwt(&self, name: &str) -> anyhow::Result<String> {
        let namespace = &self.namespace;
        match &self.resources {
            Resources::Kubernetes { client, .. } => {
                let user = find(client, "User", namespace, name).await?;
                let name = user.spec["secretTemplate"]["name"].as_str().unwrap_or(name);
                let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
                let secret = secrets.get(name).await;
                let secret =
                    secret.with_context(|| format!("cannot read Secret {namespace}/{name}"))?;
                let mut data = secret.data.unwrap_or_default();
                let jwt = JWT_KEYS.iter().find_map(|key| data.remove(*key));
                let jwt = jwt.with_context(|| format!("Secret {namespace}/{name} has no JWT"))?;
                Ok(String::from_utf8(jwt.0)?)
            }
            Resources::Local(data) => {
                let entries = [
                    Entry::UserCreds {
                        namespace: namespace.clone(),
                        name: name.to_owned(),
                    },
                    Entry::UserToken {
                        namespace: namespace.clone(),
                        name: name.to_owned(),
                    },
                ];
                let paths = entries.map(|entry| key_file(data, &entry));
                let path = paths.iter().find(|path| path.exists());
                read(path.with_context(|| not_found("User", namespace, name))?)
            }
            Resources::Absent => {
                bail!("pass the path of a credentials file, such as ./{name}.creds")
            }
        }
    }

    async fn account_key(&self, name: &str) -> anyhow::Result<String> {
        let namespace = &self.namespace;
        match &self.resources {
            _ if Kind::Account.is_public_key(name) => Ok(name.to_owned()),
            Resources::Kubernetes { client, .. } => {
                let account = find(client, "Account", namespace, name).await?;
                let key = account.status["publicKey"].as_str().map(str::to_owned);
                key.with_context(|| format!("Account {namespace}/{name} has no key yet"))
            }
            Resources::Local(data) => {
                let entry = Entry::AccountToken {
                    namespace: namespace.clone(),
                    name: name.to_owned(),
                };
                let path = key_file(data, &entry);
                ensure!(path.exists(), not_found("Account", namespace, name));
                Ok(AccountClaims::decode(token_in(&read(&path)?))?.subject)
            }
            Resources::Absent => Ok(name.to_owned()),
        }
    }

    /// The brokers that should exist, and the changes that have not been handed to them yet.
    pub async fn declared(&self, account: &str) -> anyhow::Result<(Vec<String>, Vec<String>)> {
        match &self.resources {
            Resources::Kubernetes {
                client,
                cluster_namespace,
                cluster,
                ..
            } => {
                let cluster = find(client, "Cluster", cluster_namespace, cluster).await?;
                let mut resources = Vec::new();
                for kind in ["Account", "User"] {
                    resources.extend(match kubernetes::list(client, kind, None).await {
                        Ok(all) => all,
                        Err(_) => kubernetes::list(client, kind, Some(&self.namespace)).await?,
                    });
                }
                let members = cluster.status["members"].as_array().into_iter().flatten();
                let names = members.filter_map(|member| member["name"].as_str());
                let names = names.map(str::to_owned).collect();
                Ok((names, pending(&cluster, &resources, account)))
            }
            Resources::Local(data) => {
                let names = brokers::configured(data)?.into_iter().map(|it| it.name);
                let resources = local_status::read(data).unwrap_or_default().into_iter();
                let pending = resources.filter(|it| has_pending_revocation(&it.status));
                let pending = pending.map(|it| {
                    format!(
                        "{}/{}/{}: its revocation is pending",
                        it.kind, it.namespace, it.name
                    )
                });
                Ok((names.collect(), pending.collect()))
            }
            Resources::Absent => Ok((Vec::new(), Vec::new())),
        }
    }
}

/// The changes to a Cluster and to an account's resources that the operator has not completed.
fn pending(cluster: &Found, resources: &[Found], account: &str) -> Vec<String> {
    let is_of_account = |found: &&Found| match found.kind {
        "Account" => found.status["publicKey"] == account,
        // A User that is being deleted may no longer name its account.
        _ if found.status["accountKey"].is_null() => has_pending_revocation(&found.status),
        _ => found.status["accountKey"] == account,
    };
    let mut pending = Vec::new();
    for found in resources.iter().filter(is_of_account).chain([cluster]) {
        let revocation =
            has_pending_revocation(&found.status).then_some("its revocation is pending");
        let why = revocation.or(found.outdated);
        pending.extend(why.map(|why| format!("{}: {why}", found.id())));
    }
    // A broker's files can lag behind its ConfigMap and Secrets. Logins never wait for a restart.
    if let Some((status, reason, message)) = cluster.condition(CONFIG_APPLIED)
        && status != "True"
        && reason != Reason::RestartRequired.as_str()
    {
        pending.push(format!("{}: {message}", cluster.id()));
    }
    pending
}

fn has_pending_revocation(status: &Value) -> bool {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["reason"] == Reason::RevocationPending.as_str())
}

async fn find(
    client: &Client,
    kind: &'static str,
    namespace: &str,
    name: &str,
) -> anyhow::Result<Found> {
    let all = kubernetes::list(client, kind, Some(namespace)).await?;
    let found = all.into_iter().find(|found| found.name == name);
    found.with_context(|| not_found(kind, namespace, name))
}

fn not_found(kind: &str, namespace: &str, name: &str) -> String {
    format!(
        "{kind} {namespace}/{name} not found; after a deletion, pass the old credentials file, or --account with a public key"
    )
}

fn key_file(data: &Path, entry: &Entry) -> PathBuf {
    Directory::new(data.join("keys")).path(entry)
}

fn read(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(
        kind: &'static str,
        name: &str,
        status: Value,
        outdated: Option<&'static str>,
    ) -> Found {
        Found {
            kind,
            namespace: "shop".to_owned(),
            name: name.to_owned(),
            spec: Value::Null,
            status,
            outdated,
            unobserved_since: None,
        }
    }

    #[test]
    fn only_unfinished_changes_of_the_account_and_its_cluster_are_pending() {
        let cluster = |reason: &str| {
            let condition = json!({"type": CONFIG_APPLIED, "status": "False", "reason": reason, "message": "stale"});
            found("Cluster", "main", json!({"conditions": [condition]}), None)
        };
        let revoking = json!({"accountKey": "A", "conditions": [{"reason": "RevocationPending"}]});
        let resources = [
            found("Account", "shop", json!({"publicKey": "A"}), Some("edited")),
            found("User", "web", revoking, None),
            found("User", "idle", json!({"accountKey": "A"}), None),
            found("User", "other", json!({"accountKey": "B"}), Some("edited")),
        ];
        assert_eq!(
            pending(&cluster("RestartRequired"), &resources, "A"),
            [
                "Account/shop/shop: edited",
                "User/shop/web: its revocation is pending"
            ]
        );
        assert_eq!(
            pending(&cluster("Reloading"), &resources, "C"),
            ["Cluster/shop/main: stale"]
        );
    }
}
