//! Resolves the Accounts and Secrets that leafnode remotes and gateways refer to. Pure.
//!
//! A remote with unusable references never blocks the rest of the Cluster, because its Account gets a key only once the brokers
//! run. A remote's files are in the configuration Secret, so adding one does not change the pods.

pub mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use api::cluster::{Cluster, LeafnodeRemote};
use api::{Account, ClusterSpec, Reason, ResourceId};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use reconcile::Caller;

use super::certificates::{self, TlsSecret, text};
use super::dereference::Found;
use super::validate::Invalid;
use crate::difference::hash;
use crate::names;
use crate::secrets::LEAFNODE_CA_KEY;

pub const CREDS: &str = "user.creds";
pub const USERNAME: &str = "username";
pub const PASSWORD: &str = "password";
pub const CA: &str = "ca.crt";
pub const CERTIFICATE: &str = "tls.crt";
pub const KEY: &str = "tls.key";

/// The files of all remotes share the configuration Secret, which holds at most 1 MiB.
const MAX_FILE_BYTES: usize = 512 * 1024;
const GATEWAY_USER: &str = "weir";

/// The referenced objects that exist.
#[derive(Default)]
pub struct References {
    pub secrets: BTreeMap<String, Secret>,
    /// Each remote's Account, or why that cannot be read, by the remote's name.
    pub accounts: BTreeMap<String, Result<Account, String>>,
}

/// A leafnode remote of the spec.
#[derive(Clone, Debug)]
pub struct Remote {
    pub spec: LeafnodeRemote,
    /// `None` if the remote is left out of the brokers' configuration.
    pub resolved: Option<Resolved>,
    pub problem: Option<Problem>,
}

/// The account and files with which brokers connect to a remote.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// Public key of the local account.
    pub account: String,
    entries: Entries,
    /// The prefix of the file names. It changes with their content, which makes brokers reconnect on a reload.
    prefix: String,
}

type Entries = BTreeMap<String, reconcile::Secret>;

/// Why a link does not work as specified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub reason: Reason,
    pub message: String,
}

/// The login that gateways require and present.
#[derive(Clone, Debug)]
pub struct Login {
    pub user: String,
    pub password: reconcile::Secret,
}

/// Names of the Secrets that links refer to, except the listeners' certificates.
pub fn secrets(spec: &ClusterSpec) -> Vec<String> {
    let of_remotes = spec.leafnode_remotes.iter().flat_map(|remote| {
        let tls = remote.tls.as_ref().map(|tls| &tls.secret_name);
        remote.credentials_secret_name.iter().chain(tls)
    });
    let gateway = spec.gateway.as_ref();
    let of_gateway = gateway.and_then(|gateway| gateway.credentials_secret_name.as_ref());
    of_remotes.chain(of_gateway).cloned().collect()
}

/// The gateway login, or `None` if the Cluster has no gateway.
///
/// # Errors
/// If the named Secret is missing or incomplete.
pub fn gateway_login(spec: &ClusterSpec, found: &Found) -> Result<Option<Login>, Invalid> {
    let field = "gateway.credentialsSecretName";
    let Some(gateway) = &spec.gateway else {
        return Ok(None);
    };
    let Some(name) = gateway.credentials_secret_name.clone() else {
        return Ok(Some(Login {
            user: GATEWAY_USER.to_owned(),
            password: found.roots.gateway_password(),
        }));
    };
    let Some(secret) = found.links.secrets.get(&name) else {
        let entries = "username and password";
        return Err(Invalid::NoSecret {
            name,
            entries,
            field,
        });
    };
    match login(secret) {
        Ok(login) => Ok(Some(login)),
        Err(key) => Err(Invalid::NoEntry { name, key, field }),
    }
}

/// Reads a username and a password, or fails with the name of a missing entry.
/// It drops the line ending that `kubectl create secret --from-file` keeps.
fn login(secret: &Secret) -> Result<Login, &'static str> {
    let entry = |key| match text(secret, key).trim_end_matches(['\r', '\n']) {
        "" => Err(key),
        value => Ok(value.to_owned()),
    };
    Ok(Login {
        user: entry(USERNAME)?,
        password: reconcile::Secret::new(entry(PASSWORD)?),
    })
}

/// Resolves every remote. One whose Secret has become unusable keeps the files that brokers have.
pub fn remotes(cluster: &Cluster, found: &Found) -> Vec<Remote> {
    let mut remotes: Vec<Remote> = Vec::new();
    for spec in &cluster.spec.leafnode_remotes {
        let (resolved, problem) = match resolve(cluster, spec, found, &remotes) {
            Ok((resolved, problem)) => (Some(resolved), problem),
            Err(problem) => (None, Some(problem)),
        };
        remotes.push(Remote {
            spec: spec.clone(),
            resolved,
            problem,
        });
    }
    remotes
}

fn resolve(
    cluster: &Cluster,
    spec: &LeafnodeRemote,
    found: &Found,
    earlier: &[Remote],
) -> Result<(Resolved, Option<Problem>), Problem> {
    let account = account_key(cluster, spec, &found.links)?;
    let is_same = |other: &&Remote| other.matches(&account, &spec.urls);
    if let Some(other) = earlier.iter().find(is_same) {
        let message = format!(
            "remote {} connects the same Account to the same address; remove one of them",
            other.spec.name
        );
        return Err(Problem::new(Reason::DuplicateRemote, message));
    }
    // The hash ties the files to these addresses and Secrets, so that kept credentials are never sent to another address.
    let origin = hash(&(&spec.urls, &spec.credentials_secret_name, &spec.tls));
    let stem = format!("{}{}.{origin}.", names::REMOTE_FILES, spec.name);
    let used = earlier.iter().flat_map(|other| &other.resolved);
    let used_bytes = used.map(|other| bytes(&other.entries)).sum();
    let (entries, problem) = match entries(spec, &found.links, used_bytes) {
        Ok(entries) => (entries, None),
        Err(mut problem) => match kept(found.config.as_ref(), &stem) {
            kept if kept.is_empty() => return Err(problem),
            kept => {
                problem.message += "; brokers keep the previous content";
                (kept, Some(problem))
            }
        },
    };
    let content: Vec<_> = entries
        .iter()
        .map(|(name, value)| (name, value.expose()))
        .collect();
    let resolved = Resolved {
        prefix: format!("{stem}{}.", hash(&content)),
        account,
        entries,
    };
    Ok((resolved, problem))
}

pub fn account_id(cluster: &Cluster, remote: &LeafnodeRemote) -> ResourceId {
    reconcile::account_id(
        &cluster.namespace().unwrap_or_default(),
        &remote.account_ref,
    )
}

fn account_key(
    cluster: &Cluster,
    spec: &LeafnodeRemote,
    found: &References,
) -> Result<String, Problem> {
    let id = account_id(cluster, spec);
    let unusable = |why: &str| Problem::new(Reason::ReferenceNotUsable, format!("{id} {why}"));
    let account = match found.accounts.get(&spec.name) {
        Some(Ok(account)) => account,
        Some(Err(why)) => return Err(unusable(&format!("cannot be read: {why}"))),
        None => return Err(unusable("does not exist; create it or correct accountRef")),
    };
    let namespace = cluster.namespace().unwrap_or_default();
    let is_here = match &account.spec.cluster_ref {
        Some(host) => {
            host.name == cluster.name_any()
                && *host.namespace.as_ref().unwrap_or(&id.namespace) == namespace
        }
        None => id.namespace == namespace,
    };
    if !is_here {
        return Err(unusable(
            "belongs to another Cluster; accountRef names the local account, and the credentials select the \
             remote one",
        ));
    }
    if !account.allows(&namespace) {
        return Err(unusable(&format!(
            "does not allow namespace {namespace}; add it to the Account's allowedNamespaces"
        )));
    }
    let key = account.public_key().map(str::to_owned);
    key.ok_or_else(|| Problem::new(Reason::AccountNotReady, format!("{id} has no key yet")))
}

/// Reads and validates the entries of a remote's Secrets.
fn entries(
    spec: &LeafnodeRemote,
    found: &References,
    used_bytes: usize,
) -> Result<Entries, Problem> {
    let secret = |name: &String| {
        let message = format!("Secret {name} does not exist; create it or correct the reference");
        let secret = found.secrets.get(name);
        secret.ok_or_else(|| Problem::new(Reason::SecretNotFound, message))
    };
    let mut entries = Vec::new();
    if let Some(name) = &spec.credentials_secret_name {
        entries.extend(credentials(name, secret(name)?)?);
        // WebSocket URLs lead to another listener.
        if spec.tls.is_none() && !spec.urls.iter().any(|url| url.starts_with("ws")) {
            entries.extend(listener_authority(name, secret(name)?)?);
        }
    }
    if let Some(tls) = &spec.tls {
        let tls = TlsSecret::of(&tls.secret_name, secret(&tls.secret_name)?);
        entries.extend(certificates(tls)?);
    }
    let entries = entries.into_iter();
    let entries: Entries = entries
        .map(|(name, value)| (name.to_owned(), reconcile::Secret::new(value)))
        .collect();
    if used_bytes + bytes(&entries) > MAX_FILE_BYTES {
        let message = format!(
            "the credentials and certificates of all remotes exceed {MAX_FILE_BYTES} bytes; remove unneeded CAs from ca.crt"
        );
        return Err(Problem::new(Reason::SecretTooLarge, message));
    }
    Ok(entries)
}

fn credentials(name: &str, secret: &Secret) -> Result<Vec<(&'static str, String)>, Problem> {
    let creds = text(secret, CREDS);
    if !creds.is_empty() {
        Caller::from_creds(&creds).map_err(|error| {
            let message = format!("{CREDS} of Secret {name} is not a credentials file: {error}");
            Problem::new(Reason::CredentialsNotUsable, message)
        })?;
        return Ok(vec![(CREDS, creds)]);
    }
    let Login { user, password } = login(secret).map_err(|_| {
        let message = format!("Secret {name} needs {CREDS}, or {USERNAME} and {PASSWORD}");
        Problem::new(Reason::SecretIncomplete, message)
    })?;
    let password = password.expose().to_owned();
    Ok(vec![(USERNAME, user), (PASSWORD, password)])
}

/// The CA of the remote's leafnode listener, if the credentials are a User's Secret that has it.
fn listener_authority(
    name: &str,
    secret: &Secret,
) -> Result<Option<(&'static str, String)>, Problem> {
    let authority = text(secret, LEAFNODE_CA_KEY);
    if authority.is_empty() {
        return Ok(None);
    }
    certificates::check_authority(&authority).map_err(|why| {
        let message = format!("{LEAFNODE_CA_KEY} of Secret {name} is unusable as a CA: {why}");
        Problem::new(Reason::CertificateUnusable, message)
    })?;
    Ok(Some((CA, authority)))
}

fn certificates(tls: TlsSecret) -> Result<Vec<(&'static str, String)>, Problem> {
    let name = &tls.name;
    if tls.authority.is_empty() {
        let message = format!("Secret {name} has no entry {CA}; add it");
        return Err(Problem::new(Reason::SecretIncomplete, message));
    }
    let has_identity = !tls.certificate.is_empty() || !tls.key.expose().is_empty();
    let checked = match has_identity {
        true => tls.check(true),
        false => certificates::check_authority(&tls.authority),
    };
    checked.map_err(|why| {
        Problem::new(Reason::CertificateUnusable, format!("Secret {name}: {why}"))
    })?;
    let mut entries = vec![(CA, tls.authority)];
    if has_identity {
        entries.push((CERTIFICATE, tls.certificate));
        entries.push((KEY, tls.key.expose().to_owned()));
    }
    Ok(entries)
}

/// The entries of a remote in the configuration Secret.
fn kept(config: Option<&Secret>, stem: &str) -> Entries {
    let files = config.into_iter().flat_map(|config| &config.data).flatten();
    let entries = files.filter_map(|(file, ByteString(content))| {
        let (_hash, name) = file.strip_prefix(stem)?.split_once('.')?;
        let value = reconcile::Secret::new(String::from_utf8_lossy(content));
        Some((name.to_owned(), value))
    });
    entries.collect()
}

fn bytes(entries: &Entries) -> usize {
    entries.values().map(|value| value.expose().len()).sum()
}

impl Remote {
    /// Whether it connects this account to one of these addresses, which may be URLs or `host:port`.
    fn matches(&self, account: &str, addresses: &[String]) -> bool {
        let address = |url: &String| url.rsplit(['/', '@']).next().map(str::to_lowercase);
        let mut own = self.spec.urls.iter().map(address);
        let resolved = self.resolved.as_ref();
        resolved.is_some_and(|resolved| resolved.account == account)
            && own.any(|own| addresses.iter().any(|other| address(other) == own))
    }
}

impl Resolved {
    pub fn entry(&self, name: &str) -> Option<&str> {
        self.entries.get(name).map(reconcile::Secret::expose)
    }

    /// The path of an entry in the brokers' pods, if the entry exists.
    pub fn path(&self, name: &str) -> Option<String> {
        let path = format!("{}/{}{name}", names::CONFIG_PATH, self.prefix);
        self.entries.contains_key(name).then_some(path)
    }

    /// The remote's entries for the configuration Secret.
    pub fn files(&self) -> impl Iterator<Item = (String, ByteString)> {
        self.entries.iter().map(|(name, value)| {
            let content = ByteString(value.expose().as_bytes().to_vec());
            (format!("{}{name}", self.prefix), content)
        })
    }
}

impl Problem {
    fn new(reason: Reason, message: String) -> Problem {
        Problem { reason, message }
    }
}
