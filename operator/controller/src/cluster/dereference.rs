//! Reads the objects that a Cluster refers to and those that it already owns. This is the only step that reads them.

use std::collections::{BTreeMap, BTreeSet};

use api::Account;
use api::cluster::Cluster;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use kube::api::ListParams;
use kube::core::DeserializeGuard;
use kube::{Api, Client, ResourceExt};
use reconcile::{Bootstrap, Entry, Environment, KeyStore, Roots, RootsError};

use super::addresses::Assigned;
use super::archive_keys::ArchiveKeys;
use super::certificates::{self, Certificates, Listener, TlsSecret};
use super::issue::{Certificate, Issuance};
use super::links::{self, References};
use super::scale::SERVERS_ANNOTATION;
use super::storage_keys::StorageKeys;
use crate::context::Context;
use crate::named::get_named;
use crate::names;
use crate::pod::PodDefaults;
use crate::secrets::{OPERATOR_KEY, SYSTEM_KEY, Secrets};

/// The referenced and owned objects of a Cluster.
pub struct Found {
    pub roots: Roots,
    pub bootstrap: Bootstrap,
    /// The TLS Secrets by name, both user-provided and issued by cert-manager.
    pub tls: BTreeMap<String, TlsSecret>,
    pub issuance: Issuance,
    /// The certificates that servers currently mount.
    pub kept_tls: BTreeMap<Listener, TlsSecret>,
    /// The Secrets with the configuration and the managed CAs, if the Cluster owns them.
    pub config: Option<Secret>,
    pub route_ca: Option<Secret>,
    pub client_ca: Option<Secret>,
    /// The storage encryption keys, if their Secret is named and exists.
    pub storage_keys: Option<StorageKeys>,
    /// The archive credentials, if their Secret is named and exists.
    pub archive_keys: Option<ArchiveKeys>,
    pub links: References,
    pub pod_defaults: PodDefaults,
    pub logins: reconcile::logins::Logins,
    pub token_login: super::token_login::TokenLogin,
    /// The namespaces that have Bridges of this Cluster. Empty unless the NetworkPolicy restricts clients.
    pub bridge_namespaces: BTreeSet<String>,
    pub stateful_sets: BTreeMap<String, StatefulSet>,
    /// The servers that the previous status lists.
    pub members: Vec<String>,
    pub pods: BTreeMap<String, Pod>,
    pub claims: BTreeMap<String, PersistentVolumeClaim>,
    /// The node that each server runs on, or last ran on. A replaced pod usually returns to that node, so its
    /// configuration stays the same.
    pub nodes: BTreeMap<String, String>,
    /// The labels of the servers' nodes. Never missing if a server tag depends on them.
    pub node_labels: BTreeMap<String, BTreeMap<String, String>>,
    /// The servers' nodes that are not ready or were deleted.
    pub down_nodes: BTreeSet<String>,
    pub assigned: Assigned,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("reading {what}")]
    Read {
        what: String,
        #[source]
        source: kube::Error,
    },
    #[error(transparent)]
    Roots(#[from] RootsError),
    #[error(
        "Secret {0} no longer holds the keys that the brokers and their volumes depend on: restore it from a \
         backup; or, to start over and lose all messages, delete this Cluster and its PVCs and recreate it"
    )]
    KeysLost(String),
    #[error(
        "Secret {0}, referenced by keysFrom, does not exist or lacks operator.nk or system.nk; copy it from the other \
         Cluster's CLUSTER-keys"
    )]
    NoKeysToCopy(String),
    #[error(
        "Secret {0}, referenced by keysFrom, holds other keys than this Cluster has, and keys cannot be replaced; \
         correct or remove keysFrom, or create a Cluster of another name"
    )]
    KeysDiffer(String),
}

pub async fn dereference(cluster: &Cluster, context: &Context) -> Result<Found, Error> {
    let client = &context.client;
    let name = cluster.name_any();
    let namespace = cluster.namespace().unwrap_or_default();
    let labelled = labelled(cluster);
    let stateful_sets = by_name(list(client, &namespace, &labelled, "StatefulSets").await?);
    let claims = by_name(list(client, &namespace, &labelled, "PersistentVolumeClaims").await?);
    let store = Secrets::new(client.clone(), &namespace, &name);
    let is_new = stateful_sets.is_empty() && claims.is_empty();
    let roots = roots(cluster, is_new, &store, &context.environment).await?;
    // A fixed issue time makes the tokens deterministic, so that the configuration does not change needlessly.
    let created = cluster.metadata.creation_timestamp.as_ref();
    let issued_s = created.map_or(0, |time| time.0.as_second());
    let bootstrap = roots.bootstrap(issued_s)?;
    let pods: Vec<Pod> = list(client, &namespace, &labelled, "Pods").await?;
    let nodes = nodes(cluster, &pods);
    let used = super::nodes::read(cluster, client, nodes.values().collect()).await?;
    let (tls, kept_tls) = certificates(cluster, client, &namespace).await?;
    let config = owned_secret(cluster, client, &names::config_secret(&name)).await?;
    let assigned = Assigned {
        services: broker_services(cluster, client, &namespace).await?,
        nodes: used.addresses,
        pods: pods.iter().map(ResourceExt::name_any).collect(),
    };
    Ok(Found {
        tls,
        kept_tls,
        token_login: super::token_login::read(cluster, client, config.as_ref()).await,
        config,
        route_ca: owned_secret(cluster, client, &names::route_ca_secret(&name)).await?,
        client_ca: owned_secret(cluster, client, &names::client_ca_secret(&name)).await?,
        storage_keys: storage_keys(cluster, client, &namespace).await?,
        archive_keys: archive_keys(cluster, client, &namespace).await?,
        links: link_references(cluster, client, &namespace).await?,
        logins: super::logins::read(cluster, client)
            .await
            .map_err(|source| Error::Read {
                what: "the Users and Secrets of logins".to_owned(),
                source,
            })?,
        bridge_namespaces: super::bridges::namespaces(cluster, context).await.map_err(
            |source| Error::Read {
                what: "the Users of Bridges".to_owned(),
                source,
            },
        )?,
        issuance: issuance(client, &namespace, &labelled).await?,
        stateful_sets,
        members: members(cluster),
        pod_defaults: context.pods.clone(),
        claims,
        pods: by_name(pods),
        nodes,
        node_labels: used.labels,
        down_nodes: used.down,
        assigned,
        roots,
        bootstrap,
    })
}

/// The pods of a Cluster, by name.
pub async fn pods(cluster: &Cluster, client: &Client) -> Result<BTreeMap<String, Pod>, Error> {
    let namespace = cluster.namespace().unwrap_or_default();
    Ok(by_name(
        list(client, &namespace, &labelled(cluster), "Pods").await?,
    ))
}

/// The Services of single brokers that the Cluster owns, by name.
async fn broker_services(
    cluster: &Cluster,
    client: &Client,
    namespace: &str,
) -> Result<BTreeMap<String, Service>, Error> {
    let name = cluster.name_any();
    let uid = cluster.uid().unwrap_or_default();
    let selector = format!("{}={name},{}", names::CLUSTER_LABEL, names::BROKER_LABEL);
    let params = ListParams::default().labels(&selector);
    let mut services: Vec<Service> = list(client, namespace, &params, "Services").await?;
    services.retain(|service| names::is_owned(&service.metadata, &name, &uid));
    Ok(by_name(services))
}

fn labelled(cluster: &Cluster) -> ListParams {
    ListParams::default().labels(&format!("{}={}", names::CLUSTER_LABEL, cluster.name_any()))
}

/// The names of the Secrets that a Cluster depends on: those that its spec names, and its own.
pub fn secrets(cluster: &Cluster) -> Vec<String> {
    let name = cluster.name_any();
    let jetstream = &cluster.spec.jetstream;
    let encryption = jetstream.encryption.as_ref();
    let archive = jetstream.archive.as_ref();
    let own = [
        names::keys_secret(&name),
        names::config_secret(&name),
        names::certificates_secret(&name),
        names::route_ca_secret(&name),
        names::client_ca_secret(&name),
    ];
    certificates::named(&name, &cluster.spec)
        .into_iter()
        .chain(encryption.map(|encryption| encryption.secret_name.clone()))
        .chain(archive.and_then(|archive| archive.secret_name.clone()))
        .chain(links::secrets(&cluster.spec))
        .chain(super::logins::secrets(cluster))
        .chain(
            cluster
                .spec
                .keys_from
                .iter()
                .map(|from| from.secret_name.clone()),
        )
        .chain(own)
        .collect()
}

/// Loads the root keys. They are generated only for a cluster without servers and volumes.
/// Replacing keys that those trust would lock out every client and make the stored data unreachable.
async fn roots(
    cluster: &Cluster,
    is_new: bool,
    store: &dyn KeyStore,
    environment: &Environment,
) -> Result<Roots, Error> {
    let status = cluster.status.as_ref();
    let trusted = status.and_then(|status| status.operator_key.as_deref());
    let is_new = trusted.is_none() && is_new;
    if let Some(from) = &cluster.spec.keys_from {
        copy_roots(cluster, &from.secret_name, is_new, store).await?;
    }
    if is_new {
        return Ok(Roots::load(store, environment).await?);
    }
    let found = Roots::find(store).await?;
    found
        .filter(|roots| trusted.is_none_or(|trusted| trusted == roots.operator_key()))
        .ok_or_else(|| Error::KeysLost(store.place(&Entry::OperatorSeed)))
}

/// Copies the keys from a Secret to a new Cluster. Afterwards that Secret may be deleted, but must not hold different keys.
async fn copy_roots(
    cluster: &Cluster,
    secret: &str,
    is_new: bool,
    store: &dyn KeyStore,
) -> Result<(), Error> {
    let entry = |key: &str| Entry::Given {
        namespace: cluster.namespace().unwrap_or_default(),
        name: secret.to_owned(),
        key: key.to_owned(),
    };
    let given = Roots::find_at(store, &entry(OPERATOR_KEY), &entry(SYSTEM_KEY)).await?;
    match (Roots::find(store).await?, given) {
        (Some(own), Some(given)) if own.operator_key() != given.operator_key() => {
            Err(Error::KeysDiffer(secret.to_owned()))
        }
        (None, Some(given)) if is_new => Ok(given.save(store).await?),
        (None, None) if is_new => Err(Error::NoKeysToCopy(secret.to_owned())),
        _ => Ok(()),
    }
}

async fn link_references(
    cluster: &Cluster,
    client: &Client,
    namespace: &str,
) -> Result<References, Error> {
    let mut found = References::default();
    for name in BTreeSet::from_iter(links::secrets(&cluster.spec)) {
        if let Some(secret) = secret(client, namespace, &name).await? {
            found.secrets.insert(name, secret);
        }
    }
    for remote in &cluster.spec.leafnode_remotes {
        let id = links::account_id(cluster, remote);
        let api: Api<DeserializeGuard<Account>> = Api::namespaced(client.clone(), &id.namespace);
        let account = match get_named(&api, &id.name).await {
            Ok(None) => continue,
            Ok(Some(account)) => account.0.map_err(|invalid| invalid.error),
            // The Account is in a namespace that the operator does not watch.
            Err(kube::Error::Api(status)) if status.code == 403 => Err(status.message),
            Err(source) => {
                let what = id.to_string();
                return Err(Error::Read { what, source });
            }
        };
        found.accounts.insert(remote.name.clone(), account);
    }
    Ok(found)
}

async fn list<K>(
    client: &Client,
    namespace: &str,
    params: &ListParams,
    what: &str,
) -> Result<Vec<K>, Error>
where
    K: kube::Resource<DynamicType = (), Scope = kube::core::NamespaceResourceScope>,
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), namespace);
    match api.list(params).await {
        Ok(found) => Ok(found.items),
        Err(source) => Err(Error::Read {
            what: what.to_owned(),
            source,
        }),
    }
}

fn by_name<K: ResourceExt>(objects: Vec<K>) -> BTreeMap<String, K> {
    let named = objects.into_iter();
    named.map(|object| (object.name_any(), object)).collect()
}

fn members(cluster: &Cluster) -> Vec<String> {
    let members = cluster.status.iter().flat_map(|status| &status.members);
    members.map(|member| member.name.clone()).collect()
}

fn nodes(cluster: &Cluster, pods: &[Pod]) -> BTreeMap<String, String> {
    let members = cluster.status.iter().flat_map(|status| &status.members);
    let before = members.filter_map(|member| Some((member.name.clone(), member.node.clone()?)));
    let now = pods.iter().filter_map(|pod| {
        let node = pod.spec.as_ref()?.node_name.clone()?;
        Some((pod.name_any(), node))
    });
    before.chain(now).collect()
}

/// Lists the Cluster's Certificates, or determines why cert-manager is unavailable.
async fn issuance(
    client: &Client,
    namespace: &str,
    labelled: &ListParams,
) -> Result<Issuance, Error> {
    let found = list::<Certificate>(client, namespace, labelled, "Certificates").await;
    let refusal = match &found {
        Err(Error::Read {
            source: kube::Error::Api(status),
            ..
        }) => Some((status.code, &status.message)),
        _ => None,
    };
    let why = match refusal {
        // If the kind is not installed, the response has only a code and no reason.
        Some((404, _)) => "it is not installed; install it".to_owned(),
        Some((403, message)) => {
            format!(
                "RBAC denies the operator access to Certificates ({message}); grant it, as the Helm chart does"
            )
        }
        _ => return Ok(Issuance::Served(by_name(found?))),
    };
    Ok(Issuance::Missing(why))
}

async fn storage_keys(
    cluster: &Cluster,
    client: &Client,
    namespace: &str,
) -> Result<Option<StorageKeys>, Error> {
    let Some(encryption) = &cluster.spec.jetstream.encryption else {
        return Ok(None);
    };
    let secret = secret(client, namespace, &encryption.secret_name).await?;
    Ok(secret.as_ref().map(StorageKeys::of))
}

async fn archive_keys(
    cluster: &Cluster,
    client: &Client,
    namespace: &str,
) -> Result<Option<ArchiveKeys>, Error> {
    let archive = cluster.spec.jetstream.archive.as_ref();
    let Some(name) = archive.and_then(|archive| archive.secret_name.as_ref()) else {
        return Ok(None);
    };
    let secret = secret(client, namespace, name).await?;
    Ok(secret.as_ref().map(ArchiveKeys::of))
}

async fn secret(client: &Client, namespace: &str, name: &str) -> Result<Option<Secret>, Error> {
    let api: Api<Secret> = Api::namespaced(client.clone(), namespace);
    get_named(&api, name).await.map_err(|source| Error::Read {
        what: format!("Secret {name}"),
        source,
    })
}

pub async fn owned_secret(
    cluster: &Cluster,
    client: &Client,
    name: &str,
) -> Result<Option<Secret>, Error> {
    let found = secret(client, &cluster.namespace().unwrap_or_default(), name).await?;
    let uid = cluster.uid().unwrap_or_default();
    Ok(found.filter(|found| names::is_owned(&found.metadata, &cluster.name_any(), &uid)))
}

/// The source Secrets of certificates, and the certificates that servers currently mount.
async fn certificates(
    cluster: &Cluster,
    client: &Client,
    namespace: &str,
) -> Result<(BTreeMap<String, TlsSecret>, BTreeMap<Listener, TlsSecret>), Error> {
    let get = async |name: &str| secret(client, namespace, name).await;
    let named = certificates::named(&cluster.name_any(), &cluster.spec);
    let named: BTreeSet<String> = named.into_iter().collect();
    let mut tls = BTreeMap::new();
    for name in named {
        if let Some(secret) = get(&name).await? {
            let secret = TlsSecret::of(&name, &secret);
            tls.insert(name, secret);
        }
    }
    let mounted = names::certificates_secret(&cluster.name_any());
    let mounted = owned_secret(cluster, client, &mounted).await?;
    let kept = mounted.as_ref().map(Certificates::kept);
    Ok((tls, kept.unwrap_or_default()))
}

impl Found {
    /// Labels of each server's node.
    pub fn labels_by_server(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let placed = self.nodes.iter().filter_map(|(server, node)| {
            Some((server.clone(), self.node_labels.get(node)?.clone()))
        });
        placed.collect()
    }

    /// The StatefulSets of pools that are no longer in the spec, and whether each still has servers.
    pub fn leftover<'a>(&'a self, desired: &'a [&str]) -> impl Iterator<Item = (&'a str, bool)> {
        let others = self.stateful_sets.iter();
        let others = others.filter(|(name, _)| !desired.contains(&name.as_str()));
        others.map(|(name, set)| {
            let running = set.spec.as_ref().and_then(|spec| spec.replicas);
            let noted = set.annotations().get(SERVERS_ANNOTATION);
            let has_servers = running != Some(0) || noted.is_some_and(|noted| noted != "0");
            (name.as_str(), has_servers)
        })
    }

    /// The claim template of an existing StatefulSet. It is immutable.
    pub fn claim_template(&self, stateful_set: &str) -> Option<&PersistentVolumeClaim> {
        let spec = self.stateful_sets.get(stateful_set)?.spec.as_ref()?;
        spec.volume_claim_templates.as_ref()?.first()
    }

    /// The storage size in a StatefulSet's claim template.
    pub fn template_size(&self, stateful_set: &str) -> Option<String> {
        let template = self.claim_template(stateful_set)?;
        let requests = template.spec.as_ref()?.resources.as_ref()?;
        let size = requests.requests.as_ref()?.get("storage")?;
        Some(size.0.clone())
    }
}

#[cfg(test)]
mod tests {
    use kube::client::Body;
    use serde_json::json;

    use super::*;

    /// Calls `issuance` against an API server that always gives this response.
    async fn issuance_where(code: u16, response: String) -> Result<Issuance, Error> {
        let service = tower::service_fn(move |_: http::Request<Body>| {
            let body = Body::from(response.clone().into_bytes());
            async move { http::Response::builder().status(code).body(body) }
        });
        let client = Client::new(service, "default");
        issuance(&client, "sales", &ListParams::default()).await
    }

    #[tokio::test]
    async fn keys_that_servers_trust_are_never_replaced() {
        let keys = tempfile::tempdir().expect("a folder");
        let store = reconcile::Directory::new(keys.path());
        let environment = Environment::system();
        let mut cluster = Cluster::new("shop", Default::default());
        let find = async |cluster: &Cluster, is_new| {
            let found = roots(cluster, is_new, &store, &environment).await;
            found.map(|roots| roots.operator_key())
        };
        assert!(matches!(
            find(&cluster, false).await,
            Err(Error::KeysLost(_))
        ));
        let made = find(&cluster, true).await.expect("they are made");
        assert_eq!(find(&cluster, false).await.expect("they are there"), made);
        cluster.status = Some(api::ClusterStatus {
            operator_key: Some(made.clone()),
            ..Default::default()
        });
        assert_eq!(find(&cluster, true).await.expect("they are there"), made);
        store.remove(&Entry::OperatorSeed).await.expect("it goes");
        assert!(matches!(
            find(&cluster, true).await,
            Err(Error::KeysLost(_))
        ));
        Roots::load(&store, &environment).await.expect("others");
        assert!(matches!(
            find(&cluster, false).await,
            Err(Error::KeysLost(_))
        ));
    }

    #[tokio::test]
    async fn a_new_cluster_waits_for_the_keys_that_it_is_to_copy() {
        let keys = tempfile::tempdir().expect("a folder");
        let store = reconcile::Directory::new(keys.path().join("west"));
        let environment = Environment::system();
        let mut cluster = Cluster::new("west", Default::default());
        cluster.metadata.namespace = Some("sales".to_owned());
        let secret_name = "east-keys".to_owned();
        cluster.spec.keys_from = Some(api::cluster::KeysFrom { secret_name });
        let find = async |is_new| roots(&cluster, is_new, &store, &environment).await;
        assert!(matches!(find(true).await, Err(Error::NoKeysToCopy(_))));

        let given = keys.path().join("west/given/sales/east-keys");
        let east = reconcile::Directory::new(&given);
        let shared = Roots::load(&east, &environment).await.expect("keys");
        let copied = find(true).await.expect("they are copied");
        assert_eq!(copied.gateway_password(), shared.gateway_password());
        std::fs::remove_dir_all(&given).expect("it is removed");
        find(false).await.expect("the copy suffices");
        let others = Roots::load(&east, &environment).await.expect("keys");
        assert_ne!(others.gateway_password(), shared.gateway_password());
        assert!(matches!(find(false).await, Err(Error::KeysDiffer(_))));
    }

    #[tokio::test]
    async fn volumes_without_their_keys_wait_for_them() {
        let service = tower::service_fn(move |request: http::Request<Body>| {
            let claim = json!({"metadata": {"name": "data-shop-0", "namespace": "sales"}});
            let kind = request.uri().path().rsplit('/').next().unwrap_or_default();
            let items = match kind {
                "persistentvolumeclaims" => Some(vec![claim]),
                "statefulsets" => Some(Vec::new()),
                _ => None,
            };
            let (code, response) = match items {
                Some(items) => (
                    200,
                    json!({"kind": "List", "apiVersion": "v1", "metadata": {}, "items": items}),
                ),
                None => (
                    404,
                    json!({"kind": "Status", "status": "Failure", "message": "", "reason": "NotFound", "code": 404}),
                ),
            };
            let body = Body::from(response.to_string().into_bytes());
            async move { http::Response::builder().status(code).body(body) }
        });
        let mut context = crate::kubernetes::Kubernetes::default().context();
        context.client = Client::new(service, "default");
        let mut cluster = Cluster::new("shop", Default::default());
        cluster.metadata.namespace = Some("sales".to_owned());
        let found = dereference(&cluster, &context).await;
        assert!(matches!(found, Err(Error::KeysLost(_))));
    }

    #[test]
    fn a_cluster_depends_on_its_own_and_its_referenced_secrets() {
        let text = include_str!("fixtures/everything.yaml");
        let cluster: Cluster = serde_yaml::from_str(text).expect("a Cluster");
        let secrets = secrets(&cluster);
        for name in ["client", "routes", "storage", "archive", "keys", "config"] {
            let name = format!("shop-{name}");
            assert!(secrets.contains(&name), "{name} is not in {secrets:?}");
        }
    }

    #[tokio::test]
    async fn clusters_are_reconciled_without_cert_manager() {
        let why = |found: Result<Issuance, Error>| match found {
            Ok(Issuance::Missing(why)) => why,
            other => panic!("{other:?}"),
        };
        let absent = issuance_where(404, "404 page not found\n".to_owned()).await;
        assert!(why(absent).contains("install it"));
        let refusal = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
            "message": "certificates is forbidden", "reason": "Forbidden", "code": 403
        });
        let forbidden = issuance_where(403, refusal.to_string()).await;
        assert!(why(forbidden).contains("certificates is forbidden"));
        assert!(issuance_where(500, String::new()).await.is_err());

        let list = json!({
            "kind": "CertificateList", "apiVersion": "cert-manager.io/v1", "metadata": {},
            "items": [{
                "kind": "Certificate", "apiVersion": "cert-manager.io/v1",
                "metadata": {"name": "a", "namespace": "sales"},
                "spec": {"secretName": "a", "issuerRef": {"name": "b"}, "renewBefore": "1h"},
                "status": {"revision": 1, "conditions": [{"type": "Ready", "status": "True"}]}
            }]
        });
        let found = issuance_where(200, list.to_string()).await;
        let Ok(found @ Issuance::Served(_)) = found else {
            panic!("cert-manager is there");
        };
        assert_eq!(found.problem("a", "listeners.client.tls"), None);
        assert!(found.problem("b", "listeners.client.tls").is_some());
    }
}
