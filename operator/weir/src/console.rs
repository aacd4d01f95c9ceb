//! `weir console`: finds the logins that the `console` crate shows, for URLs, a Cluster or `weir up`.

mod cluster;
mod forward;
pub mod local;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use clap::Args;
use console::Console;
use reconcile::{Caller, Servers};

use crate::lifetime;
use crate::login::{self, Login, parse_domain, parse_prefix};
use crate::output::print;

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Name of a Cluster, which is reached with `kubectl port-forward`. Default: the only one in the namespace.
    #[arg(conflicts_with = "server")]
    cluster: Option<String>,
    /// Namespace of the Cluster. Default: that of the current kubeconfig context.
    #[arg(short, long, conflicts_with = "server")]
    namespace: Option<String>,
    /// Log in as this User, NAME or NAMESPACE/NAME. Default: for each Account, a User whose Secret you can read.
    #[arg(long = "as", value_name = "USER", conflicts_with_all = ["server", "login"])]
    as_user: Option<String>,
    /// Comma-separated URLs of any NATS servers, instead of a Cluster. They may contain USER:PASSWORD@ or TOKEN@.
    #[arg(long, short, value_name = "URL", value_delimiter = ',')]
    server: Vec<String>,
    #[command(flatten)]
    login: Login,
    /// Credentials file of the system account, for the view of the servers.
    #[arg(long, value_name = "FILE")]
    system_creds: Option<PathBuf>,
    /// JetStream domain.
    #[arg(long, value_parser = parse_domain)]
    domain: Option<String>,
    /// Prefix of reply subjects, for users that may not subscribe to _INBOX.>.
    #[arg(long, value_name = "SUBJECT", value_parser = parse_prefix)]
    inbox_prefix: Option<String>,
    /// Loopback port of the console. Default: any free port.
    #[arg(long)]
    port: Option<u16>,
}

/// Where to connect, and as whom.
struct Access {
    servers: Servers,
    /// Or why there is none.
    system: Result<Caller, String>,
    accounts: Vec<(String, Caller)>,
}

pub async fn run(options: &Options) -> anyhow::Result<()> {
    let system = options.system_creds.as_deref().map(login::creds);
    let system = system.transpose()?;
    let (mut access, mut forward) = if options.server.is_empty() {
        let (access, forward) = cluster::access(options).await?;
        (access, Some(forward))
    } else {
        (direct(options)?, None)
    };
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
        client.map_err(|error| anyhow!("cannot connect to the servers: {error}"))?;
    }
    let system = access.system.map(|caller| {
        // Without --system-creds, the one login serves for the servers too.
        let is_shared = forward.is_none() && options.system_creds.is_none();
        let prefix = options.inbox_prefix.clone().filter(|_| is_shared);
        console_login(&servers, caller, prefix)
    });
    let console = start(options.port, system).await?;
    console.set_accounts(access.accounts.into_iter().map(|(name, caller)| {
        let mut login = console_login(&servers, caller, options.inbox_prefix.clone());
        login.domain.clone_from(&options.domain);
        (name, login)
    }));
    let stop = lifetime::told_to_stop();
    print(format!("{}\n", console.url()))?;
    eprintln!(
        "Open this address in a browser; anyone on this machine who has it can read what you can. Press Ctrl-C to stop."
    );
    let forwarding = async {
        match &mut forward {
            Some(forward) => forward.keep_running().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        told = stop => Ok(told?),
        never = forwarding => match never {},
    }
}

fn direct(options: &Options) -> anyhow::Result<Access> {
    let (urls, caller) = options.login.resolve(&options.server)?;
    Ok(Access {
        servers: options.login.flags.servers(urls)?,
        system: Ok(caller.clone()),
        accounts: vec![(name_of(&caller), caller)],
    })
}

fn name_of(caller: &Caller) -> String {
    let name = match caller {
        Caller::Password(username, _) => Some(username.clone()),
        Caller::Creds(creds) => identity::jwt::UserClaims::decode(&creds.jwt)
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

fn console_login(
    servers: &Arc<Servers>,
    caller: Caller,
    inbox_prefix: Option<String>,
) -> console::Login {
    let servers = Arc::clone(servers);
    console::Login {
        identity: caller.id(),
        urls: servers.urls().to_vec(),
        domain: None,
        options: Arc::new(move || match &inbox_prefix {
            Some(prefix) => servers.options(&caller).custom_inbox_prefix(prefix),
            None => servers.options(&caller),
        }),
    }
}

/// With its namespace, unless that is the usual one.
fn account_title(namespace: &str, name: &str, usual: &str) -> String {
    match namespace == usual {
        true => name.to_owned(),
        false => format!("{namespace}/{name}"),
    }
}
