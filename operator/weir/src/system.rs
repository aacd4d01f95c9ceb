//! Credentials for the system account, through which servers are monitored and administered.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use identity::nkey::KeyPair;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use reconcile::{Environment, Roots, system_creds};

use crate::kubeconfig::Kubeconfig;

/// The entry with the system account's key, in the Secret where the operator keeps a Cluster's keys.
const SYSTEM_KEY: &str = "system.nk";

/// For whom credentials are made.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Name of the Cluster.
    cluster: String,
    /// Namespace of the Cluster. Default: that of the current kubeconfig context.
    #[arg(short, long)]
    namespace: Option<String>,
    /// Hours until the credentials expire.
    #[arg(long, value_name = "HOURS", default_value_t = 12)]
    expire_after: u32,
    #[command(flatten)]
    kubeconfig: Kubeconfig,
}

/// Prints system account credentials. The caller must be allowed to read the Cluster's keys.
pub async fn run(options: &Options) -> anyhow::Result<()> {
    let client = options.kubeconfig.client().await?;
    let secrets: Api<Secret> = match &options.namespace {
        Some(namespace) => Api::namespaced(client, namespace),
        None => Api::default_namespaced(client),
    };
    let account = key(&secrets, &options.cluster).await?;
    let lifetime = Duration::from_secs(u64::from(options.expire_after) * 3600);
    let creds = system_creds(&account, Some(lifetime), &Environment::system())?;
    crate::output::print(creds.to_text())
}

/// The key of a Cluster's system account.
pub async fn key(secrets: &Api<Secret>, cluster: &str) -> anyhow::Result<KeyPair> {
    let name = format!("{cluster}-keys");
    let secret = secrets.get(&name).await;
    let secret = secret
        .with_context(|| format!("cannot read Secret {name} with the keys of Cluster {cluster}"))?;
    let seed = secret.data.and_then(|mut data| data.remove(SYSTEM_KEY));
    let seed = seed.with_context(|| format!("Secret {name} has no key {SYSTEM_KEY}"))?;
    Ok(KeyPair::from_seed(String::from_utf8(seed.0)?.trim())?)
}

/// Writes non-expiring credentials to a file that only its owner can read.
pub fn keep(file: &Path, roots: &Roots, environment: &Environment) -> anyhow::Result<()> {
    let creds = system_creds(roots.system_account(), None, environment)?;
    let mut options = OpenOptions::new();
    let options = options.write(true).create(true).truncate(true).mode(0o600);
    let written = options
        .open(file)
        .and_then(|mut file| file.write_all(creds.to_text().as_bytes()));
    written.with_context(|| format!("cannot write credentials {}", file.display()))
}
