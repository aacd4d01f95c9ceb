//! Connects to NATS. A lost connection is not used again: its unsent messages would arrive late, and its credentials may
//! have been rotated.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use async_nats::{Client, ConnectError, ConnectErrorKind, ConnectOptions, Event, ServerAddr};
use bridge_spec::BridgeId;
use rand::seq::SliceRandom;
use tokio::sync::{Mutex, watch};

const PING_INTERVAL: Duration = Duration::from_secs(5);

#[derive(clap::Args)]
pub struct Options {
    /// NATS server URLs
    #[arg(
        short,
        long = "server",
        value_name = "URL",
        env = "NATS_URL",
        hide_env_values = true,
        value_delimiter = ',',
        default_value = "nats://127.0.0.1:4222"
    )]
    servers: Vec<ServerAddr>,
    /// NATS credentials file
    #[arg(long, value_name = "FILE", env = "NATS_CREDS")]
    creds: Option<PathBuf>,
    /// NATS user name
    #[arg(long, env = "NATS_USER")]
    user: Option<String>,
    /// NATS password
    #[arg(long, env = "NATS_PASSWORD", hide_env_values = true, requires = "user")]
    password: Option<String>,
    /// NATS token
    #[arg(long, env = "NATS_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Certificate authority of the NATS servers
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Client certificate for NATS
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Key of the client certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
}

pub struct Nats {
    options: Options,
    id: BridgeId,
    shared: Mutex<Option<Connection>>,
    /// The other members of the cluster, as the last connection learnt them.
    discovered: Mutex<Vec<ServerAddr>>,
}

#[derive(Clone)]
pub struct Connection {
    pub client: Client,
    /// Why the connection is of no more use.
    failure: Arc<watch::Sender<Option<String>>>,
}

impl Nats {
    pub fn new(options: Options, id: BridgeId) -> Nats {
        Nats {
            options,
            id,
            shared: Mutex::default(),
            discovered: Mutex::default(),
        }
    }

    /// The shared connection, replaced if it has failed.
    pub async fn shared(&self) -> Result<Connection> {
        let mut shared = self.shared.lock().await;
        match shared
            .take()
            .filter(|connection| connection.check().is_ok())
        {
            Some(connection) => Ok(shared.insert(connection).clone()),
            None => Ok(shared.insert(self.connect().await?).clone()),
        }
    }

    /// A connection of the caller's own.
    pub async fn connect(&self) -> Result<Connection> {
        let mut servers = self.options.servers.clone();
        servers.shuffle(&mut rand::rng());
        servers.extend(self.discovered.lock().await.iter().cloned());
        let mut errors = Vec::new();
        for server in servers {
            let address = format!("{}:{}", server.host(), server.port());
            match self.connect_to(server).await {
                Ok(connection) => return Ok(connection),
                Err(error) => {
                    errors.push(error.context(format!("cannot connect to NATS at {address}")))
                }
            }
        }
        // A refused login says more than a server that is down.
        let is_down = |error: &anyhow::Error| {
            error
                .downcast_ref::<ConnectError>()
                .is_some_and(|error| error.kind() == ConnectErrorKind::Io)
        };
        Err(errors
            .into_iter()
            .min_by_key(is_down)
            .context("no NATS server is given")?)
    }

    async fn connect_to(&self, server: ServerAddr) -> Result<Connection> {
        let failure = Arc::new(watch::Sender::new(None));
        let events = failure.clone();
        let options = self.connect_options().await?.event_callback(move |event| {
            let cause = match event {
                Event::Disconnected | Event::Closed => {
                    Some("the connection to NATS was lost".to_owned())
                }
                Event::ServerError(error) => Some(format!("NATS says: {error}")),
                _ => None,
            };
            events.send_if_modified(|first| {
                first.is_none() && {
                    *first = cause;
                    first.is_some()
                }
            });
            std::future::ready(())
        });
        let client = options.connect(server).await?;
        // Only failures after the connection was made count.
        tokio::task::yield_now().await;
        failure.send_replace(None);
        let discovered = client.server_info().connect_urls;
        *self.discovered.lock().await = discovered
            .iter()
            .filter_map(|url| url.parse().ok())
            .collect();
        Ok(Connection { client, failure })
    }

    async fn connect_options(&self) -> Result<ConnectOptions> {
        let given = &self.options;
        let mut options = ConnectOptions::new()
            .name(format!("weir-bridge {}", self.id))
            .custom_inbox_prefix(self.id.inbox_prefix())
            .ping_interval(PING_INTERVAL)
            .request_timeout(None)
            .max_reconnects(1);
        let first = given.servers.first();
        let user = given
            .user
            .as_deref()
            .or(first.and_then(ServerAddr::username));
        let password = given
            .password
            .as_deref()
            .or(first.and_then(ServerAddr::password));
        if let Some(path) = &given.creds {
            options = options
                .credentials_file(path)
                .await
                .with_context(|| format!("cannot read {}", path.display()))?;
        } else if let (Some(user), Some(password)) = (user, password) {
            options = options.user_and_password(user.to_owned(), password.to_owned());
        } else if let Some(token) = given.token.as_deref().or(user) {
            options = options.token(token.to_owned());
        }
        if let Some(ca) = &given.tls_ca {
            options = options.add_root_certificates(ca.clone());
        }
        if let (Some(certificate), Some(key)) = (&given.tls_cert, &given.tls_key) {
            options = options.add_client_certificate(certificate.clone(), key.clone());
        }
        let tls = given.tls_ca.is_some() || first.is_some_and(ServerAddr::tls_required);
        Ok(options.require_tls(tls))
    }
}

impl Connection {
    pub fn check(&self) -> Result<()> {
        self.failure
            .borrow()
            .clone()
            .map_or(Ok(()), |cause| Err(anyhow!(cause)))
    }

    /// Returns when the connection is lost or the server reports an error, such as a permissions violation.
    pub async fn failed(&self) -> anyhow::Error {
        let mut failure = self.failure.subscribe();
        let cause = failure
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|cause| cause.clone());
        anyhow!(cause.unwrap_or_default())
    }

    /// Runs an operation until the connection fails.
    pub async fn guard<T>(&self, operation: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            result = operation => result,
            error = self.failed() => Err(error),
        }
    }
}
