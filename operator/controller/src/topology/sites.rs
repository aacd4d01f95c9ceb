//! Sites are the servers that resources are reconciled against: a Cluster's brokers, or external servers that a resource names.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use api::{Connection, Reason, Resource, SecretKeyRef};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use parking_lot::Mutex;
use reconcile::{
    Broker, Caller, Entry, Environment, External, KeyStore, Ledgers, Obstacle, OwnerId, Reconciler,
    Roots, Servers, Tls,
};

use super::clusters::ClusterView;
use super::lending;
use crate::cluster::certificates::{Certificates, Listener, TlsSecret};
use crate::explain::chain;
use crate::named::get_named;
use crate::names;
use crate::secrets::{ConnectionDetails, Secrets};

/// The maximum age of a cached stream listing.
const LISTS_AGE: Duration = Duration::from_secs(15);
/// How long cached keys and certificates are used before they are read again.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// How many external sites are cached. Beyond that the least recently used one is dropped.
const MAX_EXTERNALS: usize = 256;

/// The sites that are in use.
pub struct Sites {
    client: Client,
    environment: Environment,
    clusters: Mutex<HashMap<(String, String), Arc<ClusterSite>>>,
    /// The ledgers of each Cluster. They outlive its sites, several of which can be in use at once.
    ledgers: Mutex<HashMap<(String, String), Arc<Ledgers>>>,
    externals: Mutex<HashMap<(String, Connection), Arc<ExternalSite>>>,
    /// Replaces the brokers of every Cluster.
    #[cfg(test)]
    pub fake_broker: Option<Arc<dyn Broker>>,
}

/// The brokers of a Cluster.
pub struct ClusterSite {
    pub reconciler: Reconciler,
    pub secrets: Arc<Secrets>,
    pub connection_details: ConnectionDetails,
    /// The inputs that the site was built from. It is rebuilt when they change.
    inputs: SiteInputs,
    refreshed_at: Mutex<Instant>,
    was_silent: AtomicBool,
}

impl ClusterSite {
    /// Whether the brokers have stopped or resumed responding since the last call.
    pub fn has_reachability_changed(&self) -> bool {
        let is_silent = self.reconciler.broker().is_silent();
        self.was_silent.swap(is_silent, Ordering::Relaxed) != is_silent
    }
}

/// External servers that a resource names in `connection`.
pub struct ExternalSite {
    pub external: External,
    inputs: (String, Option<Tls>),
    refreshed_at: Mutex<Instant>,
}

#[derive(PartialEq)]
struct SiteInputs {
    connection_details: ConnectionDetails,
    /// The TLS settings of the operator's connections.
    tls: Option<Tls>,
    has_mqtt_certificate: bool,
    encrypts_leafnodes: bool,
    certificate_revisions: Vec<String>,
    seeds: [reconcile::Secret; 2],
}

impl Sites {
    pub fn new(client: Client, environment: Environment) -> Sites {
        Sites {
            client,
            environment,
            clusters: Mutex::new(HashMap::new()),
            ledgers: Mutex::default(),
            externals: Mutex::new(HashMap::new()),
            #[cfg(test)]
            fake_broker: None,
        }
    }

    /// The site of a Cluster's brokers. Connections are opened on demand.
    pub async fn cluster(
        &self,
        cluster: &ClusterView,
        owner: &OwnerId,
    ) -> Result<Arc<ClusterSite>, Obstacle> {
        let id = (cluster.namespace.clone(), cluster.name.clone());
        let known = self.clusters.lock().get(&id).cloned();
        if let Some(known) = &known
            && known.refreshed_at.lock().elapsed() < REFRESH_INTERVAL
            && known.connection_details.url == cluster.url()
            && known.connection_details.mqtt_url == cluster.mqtt_url()
            && known.inputs.certificate_revisions == cluster.certificate_revisions
            && known.inputs.encrypts_leafnodes == cluster.encrypts_leafnodes
            && (known.inputs.has_mqtt_certificate || !cluster.encrypts_mqtt())
        {
            return Ok(Arc::clone(known));
        }
        let secrets = Secrets::new(self.client.clone(), &cluster.namespace, &cluster.name);
        let inputs = self.read_inputs(cluster, &secrets).await?;
        if let Some(known) = known
            && known.inputs == inputs
        {
            *known.refreshed_at.lock() = Instant::now();
            return Ok(known);
        }
        let site = Arc::new(self.make(cluster, owner, Arc::new(secrets), inputs).await?);
        self.clusters.lock().insert(id, Arc::clone(&site));
        Ok(site)
    }

    /// The site of the external servers that a resource names.
    pub async fn external(
        &self,
        resource: &Resource,
        connection: &Connection,
        owner: &OwnerId,
    ) -> Result<Arc<ExternalSite>, Obstacle> {
        let namespace = resource.id().namespace;
        let id = (namespace.clone(), connection.clone());
        let known = self.externals.lock().get(&id).cloned();
        if let Some(known) = &known
            && known.refreshed_at.lock().elapsed() < REFRESH_INTERVAL
        {
            return Ok(Arc::clone(known));
        }
        let caller = self.caller(&namespace, connection).await?;
        let tls = match &connection.tls {
            Some(tls) => Some(self.tls(&namespace, &tls.secret_name).await?),
            None => None,
        };
        if let Some(known) = known
            && known.inputs == (fingerprint(&caller), tls.clone())
        {
            *known.refreshed_at.lock() = Instant::now();
            return Ok(known);
        }
        let site = Arc::new(self.connect(connection, owner, caller, tls)?);
        let mut externals = self.externals.lock();
        if externals.len() >= MAX_EXTERNALS {
            let oldest = externals
                .iter()
                .min_by_key(|(_, site)| *site.refreshed_at.lock());
            let oldest = oldest.map(|(id, _)| id.clone());
            oldest.and_then(|oldest| externals.remove(&oldest));
        }
        externals.insert(id, Arc::clone(&site));
        Ok(site)
    }

    /// Drops the sites and ledgers of deleted Clusters, which closes their connections.
    pub fn keep(&self, exists: impl Fn(&str, &str) -> bool) {
        let mut clusters = self.clusters.lock();
        clusters.retain(|(namespace, name), _| exists(namespace, name));
        let mut ledgers = self.ledgers.lock();
        ledgers.retain(|(namespace, name), _| exists(namespace, name));
    }

    async fn read_inputs(
        &self,
        cluster: &ClusterView,
        secrets: &Secrets,
    ) -> Result<SiteInputs, Obstacle> {
        let mut seeds = Vec::new();
        for entry in [Entry::OperatorSeed, Entry::SystemAccountSeed] {
            let found = secrets.load(&entry).await;
            let found = found.map_err(|error| not_yet(Reason::KeyStoreNotReady, &error))?;
            seeds.push(found.ok_or_else(|| no_keys(cluster))?);
        }
        if !cluster.is_served {
            let message = format!("Cluster {} has no endpoints yet", cluster.id());
            return Err(not_yet(Reason::ClusterNotReady, &message));
        }
        let mut presented = match cluster.encrypts || !cluster.certificate_revisions.is_empty() {
            true => self.certificates(cluster).await?,
            false => BTreeMap::new(),
        };
        let tls = match cluster.encrypts {
            true => {
                let client = presented.remove(&Listener::Client);
                client.ok_or_else(|| no_certificates(cluster))?.to_connect()
            }
            false => None,
        };
        // Revocations must not wait for the MQTT certificate.
        let mqtt = presented.remove(&Listener::Mqtt).map(|mqtt| mqtt.authority);
        // A remote that has this CA requires TLS, so it must not get it while the change is staged.
        presented.retain(|_, _| cluster.encrypts_leafnodes);
        let leafnode = presented.remove(&Listener::Leafnode).map(|it| it.authority);
        let [operator, system] = <[_; 2]>::try_from(seeds).map_err(|_| no_keys(cluster))?;
        Ok(SiteInputs {
            has_mqtt_certificate: mqtt.is_some(),
            encrypts_leafnodes: cluster.encrypts_leafnodes,
            certificate_revisions: cluster.certificate_revisions.clone(),
            connection_details: ConnectionDetails {
                url: cluster.url(),
                authorities: tls.as_ref().map(|tls| tls.authorities.clone()),
                mqtt_url: cluster.mqtt_url(),
                mqtt_authorities: mqtt.filter(|authority| !authority.is_empty()),
                leafnode_authorities: leafnode.filter(|authority| !authority.is_empty()),
            },
            tls,
            seeds: [operator, system],
        })
    }

    async fn make(
        &self,
        cluster: &ClusterView,
        owner: &OwnerId,
        secrets: Arc<Secrets>,
        inputs: SiteInputs,
    ) -> Result<ClusterSite, Obstacle> {
        let roots = Roots::find(&*secrets).await;
        let roots = roots.map_err(|error| not_yet(Reason::KeyStoreNotReady, &error))?;
        let roots = roots.ok_or_else(|| no_keys(cluster))?;
        let mut servers = Servers::new(vec![cluster.url()], self.environment.clone());
        if let Some(tls) = &inputs.tls {
            servers = servers
                .with_tls(tls)
                .map_err(|error| not_yet(Reason::CertificatesNotUsable, &error))?;
        }
        let broker: Arc<dyn Broker> = Arc::new(servers);
        #[cfg(test)]
        let broker = self.fake_broker.clone().unwrap_or(broker);
        let reconciler = Reconciler::new(
            broker,
            Arc::clone(&secrets) as Arc<dyn KeyStore>,
            self.environment.clone(),
            roots,
            owner.clone(),
        );
        let id = (cluster.namespace.clone(), cluster.name.clone());
        let ledgers = Arc::clone(self.ledgers.lock().entry(id).or_default());
        Ok(ClusterSite {
            reconciler: reconciler.with_lists(LISTS_AGE).with_ledgers(ledgers),
            secrets,
            connection_details: inputs.connection_details.clone(),
            inputs,
            was_silent: AtomicBool::new(false),
            refreshed_at: Mutex::new(Instant::now()),
        })
    }

    fn connect(
        &self,
        connection: &Connection,
        owner: &OwnerId,
        caller: Caller,
        tls: Option<Tls>,
    ) -> Result<ExternalSite, Obstacle> {
        let login = fingerprint(&caller);
        let mut servers = Servers::new(connection.servers.clone(), self.environment.clone());
        if let Some(tls) = &tls {
            servers = servers
                .with_tls(tls)
                .map_err(|error| not_yet(Reason::CertificatesNotUsable, &error))?;
        }
        Ok(ExternalSite {
            external: External::new(
                Arc::new(servers),
                caller,
                self.environment.clone(),
                owner.clone(),
                LISTS_AGE,
            ),
            inputs: (login, tls),
            refreshed_at: Mutex::new(Instant::now()),
        })
    }

    async fn caller(&self, namespace: &str, connection: &Connection) -> Result<Caller, Obstacle> {
        let read = async |reference: &SecretKeyRef| {
            let text = self
                .entry(namespace, &reference.name, &reference.key)
                .await?;
            Ok::<_, Obstacle>(reconcile::Secret::new(text))
        };
        let line = |text: reconcile::Secret| reconcile::Secret::new(text.line());
        if let Some(reference) = &connection.creds_secret_ref {
            let caller = Caller::from_creds(read(reference).await?.expose());
            return caller.map_err(|error| not_yet(Reason::CredentialsNotUsable, &error));
        }
        if let Some(reference) = &connection.nkey_secret_ref {
            let caller = Caller::from_seed(read(reference).await?.expose());
            return caller.map_err(|error| not_yet(Reason::CredentialsNotUsable, &error));
        }
        if let Some(reference) = &connection.token_secret_ref {
            return Ok(Caller::Token(line(read(reference).await?)));
        }
        let (Some(username), Some(password)) = (
            &connection.username_secret_ref,
            &connection.password_secret_ref,
        ) else {
            return Ok(Caller::Anonymous);
        };
        let username = read(username).await?.line().to_owned();
        Ok(Caller::Password(username, line(read(password).await?)))
    }

    /// The certificates that the brokers actually present. The Secrets that the spec names may be unusable.
    async fn certificates(
        &self,
        cluster: &ClusterView,
    ) -> Result<BTreeMap<Listener, TlsSecret>, Obstacle> {
        let name = names::certificates_secret(&cluster.name);
        let api: Api<Secret> = Api::namespaced(self.client.clone(), &cluster.namespace);
        let found = api.get_opt(&name).await;
        let found = found.map_err(|error| not_yet(Reason::SecretNotReadable, &chain(&error)))?;
        Ok(found.as_ref().map(Certificates::kept).unwrap_or_default())
    }

    async fn tls(&self, namespace: &str, secret: &str) -> Result<Tls, Obstacle> {
        let data = self
            .secret(namespace, secret)
            .await?
            .data
            .unwrap_or_default();
        let text = |key: &str| {
            let ByteString(bytes) = data.get(key)?;
            String::from_utf8(bytes.clone()).ok()
        };
        let authorities = text("ca.crt").ok_or_else(|| no_entry(secret, "ca.crt"))?;
        let identity = text("tls.crt").zip(text("tls.key").map(reconcile::Secret::new));
        Ok(Tls {
            authorities,
            identity,
            ..Tls::default()
        })
    }

    async fn entry(&self, namespace: &str, secret: &str, key: &str) -> Result<String, Obstacle> {
        let found = self.secret(namespace, secret).await?;
        if let Some((reason, message)) =
            lending::refusal(&found).filter(|_| !lending::is_login(&found, key))
        {
            return Err(Obstacle::Stalled { reason, message });
        }
        let bytes = found.data.and_then(|mut data| data.remove(key));
        let text = bytes.and_then(|ByteString(bytes)| String::from_utf8(bytes).ok());
        text.ok_or_else(|| no_entry(secret, key))
    }

    async fn secret(&self, namespace: &str, name: &str) -> Result<Secret, Obstacle> {
        let api: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        let found = get_named(&api, name).await;
        let found = found.map_err(|error| not_yet(Reason::SecretNotReadable, &chain(&error)))?;
        let message = format!("Secret {name} does not exist; create it or correct the reference");
        found.ok_or_else(|| not_yet(Reason::SecretNotFound, &message))
    }
}

/// A value that changes with the credentials, even if the same key only gets a new JWT.
fn fingerprint(caller: &Caller) -> String {
    match caller {
        Caller::Creds(creds) => caller.id() + &creds.jwt,
        _ => caller.id(),
    }
}

fn no_certificates(cluster: &ClusterView) -> Obstacle {
    let message = format!(
        "brokers of Cluster {} have no certificates yet",
        cluster.id()
    );
    not_yet(Reason::ClusterNotReady, &message)
}

fn no_keys(cluster: &ClusterView) -> Obstacle {
    let message = format!(
        "the keys Secret of Cluster {}/{} is missing or incomplete",
        cluster.namespace, cluster.name
    );
    not_yet(Reason::ClusterNotReady, &message)
}

fn no_entry(secret: &str, key: &str) -> Obstacle {
    let message =
        format!("Secret {secret} has no UTF-8 entry {key}; add it or correct the reference");
    not_yet(Reason::SecretIncomplete, &message)
}

fn not_yet(reason: Reason, message: &impl ToString) -> Obstacle {
    Obstacle::Retrying {
        reason,
        message: message.to_string(),
    }
}
