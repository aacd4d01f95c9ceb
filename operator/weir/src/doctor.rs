//! `weir doctor`: gathers an observation of a Cluster, a directory of `weir up` or any brokers, and prints the diagnosis.

mod alerts;
mod bundle;
mod cluster;
mod local;
mod monitor;
mod operator;
mod pods;
mod resources;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::Args;
use client::{Credentials, Flags};
use doctor::Observation;
use reconcile::{Environment, Servers};
use serde_json::json;

use crate::kubeconfig::Kubeconfig;
use crate::output;

/// The default data directory of `weir up`.
const DEFAULT_DATA: &str = ".weir";
/// The maximum number of URLs. Each one is queried for the reports of all brokers.
const URLS_MAX: usize = 16;
const DIRECT: [&str; 2] = ["server", "context"];

#[derive(Args, Clone, Debug)]
#[command(mut_arg("context", |it| it.long("nats-context")))]
#[command(mut_arg("kube_context", |it| it.conflicts_with_all(DIRECT)))]
pub struct Options {
    /// Name of a Cluster, or a data directory of `weir up`. Default: .weir if it exists, else the only Cluster in the namespace.
    #[arg(conflicts_with_all = DIRECT)]
    target: Option<String>,
    /// Namespace of the Cluster. Default: that of the kubeconfig context.
    #[arg(short, long, conflicts_with_all = DIRECT)]
    namespace: Option<String>,
    /// Data directory of `weir up`.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["target", "namespace", "server", "context"])]
    data: Option<PathBuf>,
    /// Credentials file of the system account, which sees all brokers and accounts. Other logins see their own account.
    #[arg(long, value_name = "FILE")]
    system_creds: Option<PathBuf>,
    /// Also write a support archive (.tar.gz) with reports, metrics, statuses and logs, and without secrets or payloads.
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "weir-bundle.tar.gz")]
    bundle: Option<PathBuf>,
    #[command(flatten)]
    kubeconfig: Kubeconfig,
    #[command(flatten)]
    connection: Flags,
}

/// The diagnosis has findings, and is printed.
#[derive(Debug)]
pub struct Unhealthy;

impl std::fmt::Display for Unhealthy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("problems were found")
    }
}

/// What was gathered.
#[derive(Default)]
struct Evidence {
    observation: Observation,
    /// The end of each broker's log, by its name. Only for a bundle.
    logs: Vec<(String, String)>,
    /// Further files for a bundle, by their paths.
    files: Vec<(String, String)>,
}

impl Evidence {
    /// Adds a file to the bundle, or notes why it is missing.
    fn attach(&mut self, path: String, text: anyhow::Result<String>) {
        match text {
            Ok(text) => self.files.push((path, text)),
            Err(error) => self
                .observation
                .unseen
                .push(format!("{path} for the bundle: {error}")),
        }
    }
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    if let Some(path) = options.bundle.as_ref().filter(|path| path.is_dir()) {
        bail!(
            "--bundle names the archive to write, but {} is a directory; put what is examined first",
            path.display()
        );
    }
    let mut evidence = gather(options).await?;
    evidence.observation.now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64();
    let diagnosis = doctor::diagnose(&evidence.observation);
    // If no broker could be examined, an empty list of findings does not mean that the cluster is healthy.
    let is_blind = diagnosis.brokers.is_empty() && !diagnosis.unseen.is_empty();
    output::record(json!({"healthy": diagnosis.findings.is_empty() && !is_blind}));
    output::report(diagnosis.to_string(), json!(diagnosis))?;
    if let Some(path) = &options.bundle {
        bundle::write(path, &diagnosis, &evidence)?;
        output::report(
            format!("Wrote {}.\n", path.display()),
            json!({"bundle": path.display().to_string()}),
        )?;
    }
    ensure!(diagnosis.findings.is_empty(), Unhealthy);
    ensure!(!is_blind, "no broker could be examined");
    Ok(())
}

async fn gather(options: &Options) -> anyhow::Result<Evidence> {
    let is_bundled = options.bundle.is_some();
    let names_cluster = options.namespace.is_some() || options.kubeconfig.is_given();
    let target = options.target.as_deref();
    let directory = target
        .filter(|it| it.contains(['/', '.']) || !names_cluster && local::is_data(Path::new(it)));
    if let Some(data) = options.data.as_deref().or(directory.map(Path::new)) {
        return local::gather(data, is_bundled).await;
    }
    if names_cluster || target.is_some() {
        return cluster::gather(options).await;
    }
    let has_login = options.system_creds.is_some() || options.connection.has_credentials();
    if has_login
        || DIRECT
            .iter()
            .any(|flag| !options.connection.values(flag).is_empty())
    {
        direct(options).await
    } else if local::is_data(Path::new(DEFAULT_DATA)) {
        local::gather(Path::new(DEFAULT_DATA), is_bundled).await
    } else if kube::Config::infer().await.is_ok() {
        cluster::gather(options).await
    } else {
        direct(options).await
    }
}

async fn direct(options: &Options) -> anyhow::Result<Evidence> {
    let system = options
        .system_creds
        .as_deref()
        .map(Credentials::read)
        .transpose()?;
    let mut login = options.connection.resolve_as(system)?;
    ensure!(
        login.urls.len() <= URLS_MAX,
        "name at most {URLS_MAX} servers; each one reaches the others"
    );
    for url in &login.urls {
        url.parse::<async_nats::ServerAddr>()
            .context("invalid server URL")?;
    }
    login.name.get_or_insert_with(|| "weir doctor".to_owned());
    let inbox_prefix = login.inbox_prefix.take();
    let logins = login.urls.iter().map(|url| {
        let one = client::Login {
            urls: vec![url.clone()],
            ..login.clone()
        };
        let (servers, caller) = Servers::with_login(one, Environment::system());
        let address = url
            .rsplit(['@', '/'])
            .find(|it| !it.is_empty())
            .unwrap_or_default();
        (
            address.to_owned(),
            crate::console::console_login(&Arc::new(servers), caller, inbox_prefix.clone()),
        )
    });
    let observation = console::examine(logins.collect(), options.bundle.is_some()).await;
    Ok(Evidence {
        observation: observation.map_err(|reason| anyhow!(reason))?,
        ..Evidence::default()
    })
}
