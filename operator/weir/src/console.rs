//! `weir console`: finds the logins that the `console` crate shows, for URLs, a Cluster or `weir up`.

mod cluster;
pub mod local;
mod trust;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use clap::Args;
use client::{Credentials, Flags};
use console::Console;
use reconcile::{Caller, Environment, Servers};

use crate::forward::Forward;
use crate::kubeconfig::Kubeconfig;
use crate::lifetime;
use crate::output::print;

#[derive(Args, Clone, Debug)]
// Here `--context` is that of the nats CLI.
#[command(mut_arg("kube_context", |it| it.long("kube-context").visible_alias(None).conflicts_with_all(["server", "context"])))]
pub struct Options {
    /// Name of a Cluster, which is reached through a forwarded port. Default: the only one in the namespace.
    #[arg(conflicts_with_all = ["server", "context"])]
    cluster: Option<String>,
    /// Namespace of the Cluster. Default: that of the current kubeconfig context.
    #[arg(short, long, conflicts_with_all = ["server", "context"])]
    namespace: Option<String>,
    /// Log in as this User, NAME or NAMESPACE/NAME. Default: for each Account, a User whose Secret you can read.
    #[arg(long = "as", value_name = "USER", conflicts_with_all = ["server", "context", "login", "token"])]
    as_user: Option<String>,
    /// Credentials file of the system account, for the view of the servers.
    #[arg(long, value_name = "FILE")]
    system_creds: Option<PathBuf>,
    /// Loopback port of the console. Default: any free port.
    #[arg(long)]
    port: Option<u16>,
    #[command(flatten)]
    kubeconfig: Kubeconfig,
    #[command(flatten)]
    connection: Flags,
}

/// Where to connect, and as whom.
struct Access {
    servers: Servers,
    /// Not part of `servers`, as it does not apply to the system account.
    inbox_prefix: Option<String>,
    /// The system account's login, or the reason why there is none.
    system: Result<Caller, String>,
    accounts: Vec<(String, Caller)>,
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    let system = options.system_creds.as_deref().map(Credentials::read);
    let system = system.transpose()?.map(Caller::Given);
    let (mut access, forward) = access(options).await?;
    access.system = system.map_or(access.system, Ok);
    ensure!(
        access.system.is_ok() || !access.accounts.is_empty(),
        "you can read neither the Cluster's keys nor the Secret of one of its Users; pass --creds"
    );
    let servers = Arc::new(access.servers);
    // Wrong addresses and credentials are reported here, not only in the browser.
    let first = access.accounts.first().map(|(_, caller)| caller);
    if let Some(caller) = access
        .system
        .as_ref()
        .ok()
        .filter(|_| forward.is_some())
        .or(first)
    {
        let client = servers.options(caller).connect(servers.urls()).await;
        let urls = servers.urls().join(", ");
        client.map_err(|error| anyhow!("cannot connect to the servers at {urls}: {error}"))?;
    }
    let system = access.system.map(|caller| {
        // Without --system-creds, the one login serves for the servers too.
        let is_shared = forward.is_none() && options.system_creds.is_none();
        let prefix = access.inbox_prefix.clone().filter(|_| is_shared);
        console_login(&servers, caller, prefix)
    });
    let console = start(options.port, system).await?;
    console.set_accounts(access.accounts.into_iter().map(|(name, caller)| {
        (
            name,
            console_login(&servers, caller, access.inbox_prefix.clone()),
        )
    }));
    let stop = lifetime::told_to_stop();
    print(format!("{}\n", console.url()))?;
    eprintln!(
        "Open this address in a browser; anyone on this machine who has it can read what you can. Press Ctrl-C to stop."
    );
    Ok(stop.await?)
}

/// Connects to the system account, as the console would. The connection to a Cluster lasts as long as its forwarded port.
pub async fn connect_system(
    cluster: Option<String>,
    namespace: Option<String>,
    kubeconfig: Kubeconfig,
    connection: Flags,
) -> anyhow::Result<(async_nats::Client, Option<Forward>)> {
    let options = &Options {
        cluster,
        namespace,
        as_user: None,
        system_creds: None,
        port: None,
        kubeconfig,
        connection,
    };
    let (access, forward) = access(options).await?;
    let caller = access.system.map_err(anyhow::Error::msg)?;
    let prefix = access.inbox_prefix.filter(|_| forward.is_none());
    let servers = Arc::new(access.servers);
    let login = console_login(&servers, caller, prefix);
    let client = (login.options)().connect(servers.urls()).await;
    let urls = servers.urls().join(", ");
    let client =
        client.map_err(|error| anyhow!("cannot connect to the servers at {urls}: {error}"))?;
    Ok((client, forward))
}

/// A Cluster's brokers and the login to its system account: that of the flags, or else one from the Cluster's keys.
pub async fn system_of_cluster(
    cluster: &str,
    namespace: &str,
    kubeconfig: Kubeconfig,
    connection: Flags,
) -> anyhow::Result<(Servers, Caller, Forward)> {
    let options = Options {
        cluster: Some(cluster.to_owned()),
        namespace: Some(namespace.to_owned()),
        as_user: None,
        system_creds: None,
        port: None,
        kubeconfig,
        connection,
    };
    let (mut access, forward) = cluster::access(&options).await?;
    let caller = match access.accounts.pop() {
        Some((_, given)) if options.connection.has_credentials() => given,
        _ => access.system.map_err(anyhow::Error::msg)?,
    };
    Ok((access.servers, caller, forward))
}

async fn access(options: &Options) -> anyhow::Result<(Access, Option<Forward>)> {
    if is_direct(options).await {
        return Ok((direct(options)?, None));
    }
    let (access, forward) = cluster::access(options).await?;
    Ok((access, Some(forward)))
}

/// Whether to connect directly. Environment variables and the selected context count only if no Kubernetes cluster is
/// available.
async fn is_direct(options: &Options) -> bool {
    let is_given = |flag| !options.connection.values(flag).is_empty();
    let names_cluster = options.cluster.is_some()
        || options.namespace.is_some()
        || options.as_user.is_some()
        || options.kubeconfig.is_given();
    is_given("server")
        || is_given("context")
        || !names_cluster && kube::Config::infer().await.is_err()
}

fn direct(options: &Options) -> anyhow::Result<Access> {
    let mut login = options.connection.resolve()?;
    let inbox_prefix = login.inbox_prefix.take();
    let (servers, caller) = Servers::with_login(login, Environment::system());
    Ok(Access {
        servers,
        inbox_prefix,
        system: Ok(caller.clone()),
        accounts: vec![(name_of(&caller), caller)],
    })
}

fn name_of(caller: &Caller) -> String {
    let name = match caller {
        Caller::Given(Credentials {
            user: Some((name, _)),
            ..
        }) => Some(name.clone()),
        Caller::Given(Credentials { jwt: Some(jwt), .. }) => identity::jwt::UserClaims::decode(jwt)
            .ok()
            .map(|claims| claims.name),
        _ => None,
    };
    name.filter(|name| !name.is_empty())
        .unwrap_or_else(|| "default".to_owned())
}

async fn start(
    port: Option<u16>,
    system: Result<console::Login, String>,
) -> anyhow::Result<Console> {
    let port = port.unwrap_or_default();
    let console = Console::start(port, system).await;
    console.with_context(|| format!("cannot serve the console on 127.0.0.1:{port}"))
}

pub fn console_login(
    servers: &Arc<Servers>,
    caller: Caller,
    inbox_prefix: Option<String>,
) -> console::Login {
    let servers = Arc::clone(servers);
    console::Login {
        identity: caller.id(),
        settings: servers.login().clone(),
        options: Arc::new(move || match &inbox_prefix {
            Some(prefix) => servers.options(&caller).custom_inbox_prefix(prefix),
            None => servers.options(&caller),
        }),
    }
}

/// An account's title. It includes the namespace, unless that is `usual`.
fn account_title(namespace: &str, name: &str, usual: &str) -> String {
    match namespace == usual {
        true => name.to_owned(),
        false => format!("{namespace}/{name}"),
    }
}
