//! The spec that was last applied. It is stored in the configuration Secret, so it changes together with the brokers' files. Pure.

use std::collections::BTreeMap;
use std::fmt;

use api::cluster::{ClusterSpec, LeafnodeRemote, Login, NetworkPolicy};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{PodTemplateSpec, Secret};
use serde::{Deserialize, Serialize};

use super::archive_keys::ArchiveKeys;
use super::config_files::{self, Slot};
use super::dereference::Found;
use super::storage_keys::StorageKeys;
use super::upgrade::Followed;
use super::validate::{Invalid, ValidCluster};
use super::{build, links, volumes};
use crate::difference::needs_update;
use crate::names;

const FILE: &str = "applied.json";

/// Pod templates by pool name.
pub type Templates = BTreeMap<String, PodTemplateSpec>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LastApplied {
    /// The last generation that was applied completely. `spec` also has those later changes that did not have to wait.
    pub generation: i64,
    pub spec: ClusterSpec,
    pub image: String,
    /// Stored as they were rendered, because another release of the operator renders them differently.
    pub templates: Templates,
    #[serde(default)]
    pub followed: Followed,
    secrets: Copies,
}

/// What the spec's Secrets held. Users may change or delete them.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Copies {
    /// The key, and the previous one.
    storage: Option<(String, Option<String>)>,
    /// The ID and the secret.
    archive: Option<(String, String)>,
    /// The username and the password.
    gateway: Option<(String, String)>,
}

impl fmt::Debug for Copies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Copies").finish_non_exhaustive()
    }
}

impl LastApplied {
    pub fn of(valid: &ValidCluster, generation: i64) -> LastApplied {
        let text = |secret: &reconcile::Secret| secret.expose().to_owned();
        let storage = valid.storage_keys.as_ref();
        let archive = valid.archive_keys.as_ref();
        let gateway = valid.gateway_login.as_ref();
        let pools = valid.pools.iter();
        LastApplied {
            generation,
            spec: valid.spec.clone(),
            image: valid.image.clone(),
            templates: pools
                .map(|pool| (pool.name.clone(), build::template(valid, pool)))
                .collect(),
            followed: Followed::default(),
            secrets: Copies {
                storage: storage.map(|keys| (text(&keys.key), keys.previous.as_ref().map(text))),
                archive: archive.map(|keys| (keys.id.clone(), text(&keys.secret))),
                gateway: gateway.map(|login| (login.user.clone(), text(&login.password))),
            },
        }
    }

    /// `None` if the configuration Secret has no readable record.
    pub fn read(config: Option<&Secret>) -> Option<LastApplied> {
        serde_json::from_slice(&config?.data.as_ref()?.get(FILE)?.0).ok()
    }

    /// The entry for the configuration Secret.
    pub fn file(&self) -> Option<(String, ByteString)> {
        Some((FILE.to_owned(), ByteString(serde_json::to_vec(self).ok()?)))
    }

    /// The record of a Cluster that has none: this spec with the pod templates of the existing StatefulSets.
    pub fn adopt(&self, cluster: &str, found: &Found) -> LastApplied {
        let mut adopted = self.clone();
        for (pool, template) in &mut adopted.templates {
            let set = found.stateful_sets.get(&names::stateful_set(cluster, pool));
            let existing = set.and_then(|set| Some(&set.spec.as_ref()?.template));
            let Some(existing) = existing.filter(|it| needs_update(&*template, *it)) else {
                continue;
            };
            *template = existing.clone();
            if let Some(image) = existing.spec.as_ref().and_then(super::floor::image_of) {
                image.clone_into(&mut adopted.image);
            }
        }
        adopted
    }

    /// The configuration files that pods of these templates read.
    pub fn slot(&self) -> Slot {
        let mut pods = self.templates.values().filter_map(|it| it.spec.as_ref());
        pods.next().map(Slot::of).unwrap_or_default()
    }

    /// Replaces the keys that only a restart can change with the applied ones, and an unusable gateway login too.
    pub fn restore_secrets(&self, found: &mut Found) {
        let secrets = self.secrets.clone();
        found.storage_keys = secrets.storage.map(|(key, previous)| StorageKeys {
            key: reconcile::Secret::new(key),
            previous: previous.map(reconcile::Secret::new),
        });
        found.archive_keys = secrets.archive.map(|(id, secret)| ArchiveKeys {
            id,
            secret: reconcile::Secret::new(secret),
        });
        let gateway = self.spec.gateway.as_ref();
        if let Some(name) = gateway.and_then(|it| it.credentials_secret_name.clone())
            && let Some((user, password)) = secrets.gateway
            && links::gateway_login(&self.spec, found).is_err()
        {
            let data = [(links::USERNAME, user), (links::PASSWORD, password)];
            let data = data.map(|(key, text)| (key.to_owned(), ByteString(text.into_bytes())));
            let secret = Secret {
                data: Some(data.into()),
                ..Secret::default()
            };
            found.links.secrets.insert(name, secret);
        }
    }

    /// The spec to run while `newest` is refused: this one with the current credentials.
    pub fn while_refused(&self, newest: &ClusterSpec) -> ClusterSpec {
        // A new anonymous login may be safe only together with a change that waits, such as client certificates.
        let is_safe = |login: &&Login| !login.anonymous || self.spec.logins.contains(login);
        let remotes = self.spec.leafnode_remotes.iter();
        ClusterSpec {
            logins: newest.logins.iter().filter(is_safe).cloned().collect(),
            token_login: newest.token_login.clone(),
            leafnode_remotes: remotes
                .filter_map(|remote| current_remote(remote, newest))
                .collect(),
            hibernated: newest.hibernated,
            ..self.spec.clone()
        }
    }

    /// The spec to run while `newest` waits for a restart: this one with the current credentials, and with the changes that
    /// neither need a restart nor can depend on one.
    pub fn while_postponed(&self, newest: &ClusterSpec) -> ClusterSpec {
        let kept = self.while_refused(newest);
        let network_policy = network_policy(&self.spec, newest);
        let newest = newest.clone();
        // There is no `..`, so that a new field fails to compile until it is decided whether it waits.
        ClusterSpec {
            image: kept.image,
            image_pull_policy: kept.image_pull_policy,
            image_pull_secrets: kept.image_pull_secrets,
            jetstream: kept.jetstream,
            listeners: kept.listeners,
            gateway: kept.gateway,
            keys_from: kept.keys_from,
            bootstrap: kept.bootstrap,
            limits: kept.limits,
            config_overrides: kept.config_overrides,
            resources: kept.resources,
            node_selector: kept.node_selector,
            tolerations: kept.tolerations,
            pod_template: kept.pod_template,
            leafnode_remotes: kept.leafnode_remotes,
            logins: kept.logins,
            token_login: kept.token_login,

            replicas: newest.replicas,
            // Their pod settings wait in `templates`.
            pools: newest.pools,
            server_tags: newest.server_tags,
            issued_certificates: newest.issued_certificates,
            client_ca: newest.client_ca,
            ip_family_policy: newest.ip_family_policy,
            log_level: newest.log_level,
            storage: newest.storage,
            pod_disruption_budget: newest.pod_disruption_budget,
            network_policy,
            allowed_namespaces: newest.allowed_namespaces,
            namespace_quotas: newest.namespace_quotas,
            overcommit_storage: newest.overcommit_storage,
            bridges: newest.bridges,
            update: newest.update,
            scale_down: newest.scale_down,
            paused: newest.paused,
            hibernated: newest.hibernated,
            deletion_protection: newest.deletion_protection,
        }
    }
}

/// A remote with the Secrets that `newest` names for it, unless it leads elsewhere there. `None` if it was removed.
fn current_remote(applied: &LeafnodeRemote, newest: &ClusterSpec) -> Option<LeafnodeRemote> {
    let mut remotes = newest.leafnode_remotes.iter();
    let newest = remotes.find(|it| it.name == applied.name)?;
    let mut remote = applied.clone();
    if newest.urls == applied.urls && newest.account_ref == applied.account_ref {
        remote.credentials_secret_name = newest.credentials_secret_name.clone();
        remote.tls = newest.tls.clone().or(remote.tls);
    }
    Some(remote)
}

/// The NetworkPolicy of `newest` for brokers that still have the listeners of `applied`. A port that `newest` no longer has
/// keeps its peers, because a list that was removed together with its listener would admit everyone.
pub fn network_policy(applied: &ClusterSpec, newest: &ClusterSpec) -> NetworkPolicy {
    let kept = &applied.network_policy;
    let mut policy = newest.network_policy.clone();
    if applied.listeners.mqtt.is_some() && newest.listeners.mqtt.is_none() {
        policy.mqtt_from.clone_from(&kept.mqtt_from);
    }
    if applied.listeners.leafnode.is_some() && newest.listeners.leafnode.is_none() {
        policy.leafnodes_from.clone_from(&kept.leafnodes_from);
    }
    if applied.gateway.is_some() && newest.gateway.is_none() {
        policy.gateways_from.clone_from(&kept.gateways_from);
    }
    policy
}

/// Refuses the changes that cannot be made to what was applied. Admission lets them through while the previous spec is not
/// applied, so that it can be reverted.
pub fn check(valid: &ValidCluster, found: &Found) -> Result<(), Invalid> {
    let last = LastApplied::read(found.config.as_ref());
    let refuse = |message: &str| Err(Invalid::Field(message.to_owned()));
    let is_encrypted = match &last {
        Some(last) if last.secrets.storage.is_some() => true,
        Some(_) => config_files::has_key(found, |slot| config_files::is_read(found, slot)),
        None => config_files::has_key(found, |_| true),
    };
    if is_encrypted && valid.spec.jetstream.encryption.is_none() {
        return refuse(
            "the volumes are encrypted, so jetstream.encryption cannot be removed; restore it",
        );
    }
    let Some(LastApplied { spec, .. }) = last else {
        return Ok(());
    };
    if valid.spec.bootstrap.is_some() && spec.bootstrap.is_none() {
        return refuse("bootstrap cannot be added to an existing Cluster; remove it");
    }
    let others = spec.pools.iter().map(|pool| {
        let storage = pool.storage.as_ref().unwrap_or(&spec.storage);
        (pool.name.as_str(), pool.replicas, storage.size)
    });
    for (name, replicas, size) in
        others.chain([(names::DEFAULT_POOL, spec.replicas, spec.storage.size)])
    {
        let Some(pool) = valid.pools.iter().find(|pool| pool.name == name) else {
            continue;
        };
        let least = volumes::least(&found.claims, &pool.stateful_set, replicas, size);
        if pool.storage.size < least {
            return refuse(&format!(
                "the volumes of pool {name} have {least}, and storage.size cannot be decreased; restore it"
            ));
        }
    }
    Ok(())
}
