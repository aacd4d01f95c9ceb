//! Connects to NATS. A lost connection is not used again: its unsent messages would arrive late, and its credentials may
//! have been rotated.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use async_nats::{Client, ConnectError, ConnectErrorKind, ConnectOptions, Event, ServerAddr};
use bridge_spec::BridgeId;
use client::{Flags, Login};
use rand::seq::SliceRandom;
use tokio::sync::{Mutex, watch};

const PING_INTERVAL: Duration = Duration::from_secs(5);
/// A request to a leader that has died is never answered.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// No token may follow `>`, so every server refuses a subscription that ends like this.
const INVALID_SUFFIX: &str = ".>.flush";

pub struct Nats {
    flags: Flags,
    id: BridgeId,
    /// The limit of the account or user. The client library ignores the `INFO` that announces it.
    max_payload: usize,
    shared: Mutex<Option<Connection>>,
    /// The other members of the cluster, as the last connection learnt them.
    discovered: Mutex<Vec<ServerAddr>>,
}

#[derive(Clone)]
pub struct Connection {
    pub client: Client,
    /// Such as `$JS.API`.
    pub api: Arc<str>,
    /// How long an answer may take.
    pub timeout: Duration,
    /// The largest message, with its headers, that may be published.
    pub max_payload: usize,
    /// Why the connection is of no more use.
    failure: Arc<watch::Sender<Option<String>>>,
    /// Whether [`Connection::round_trip`] is waiting for its answer.
    awaits_refusal: watch::Sender<bool>,
    /// It has the inbox prefix, so that the server logs no permissions violation.
    invalid_subject: Arc<str>,
}

/// Fails for settings that cannot work. A file that cannot be read is no such error, since it may yet be written.
pub fn check_flags(flags: &Flags) -> Result<()> {
    match flags.resolve() {
        Ok(login) => servers(&login).map(drop),
        Err(error) if error.is::<std::io::Error>() => Ok(()),
        Err(error) => Err(error),
    }
}

fn servers(login: &Login) -> Result<Vec<ServerAddr>> {
    let parse = |url: &String| url.parse().with_context(|| format!("invalid URL {url}"));
    login.urls.iter().map(parse).collect()
}

/// Whether a server's error can be its answer to the subscription of [`Connection::round_trip`].
fn refuses_subscription(error: &str) -> bool {
    let error = error.to_lowercase();
    [
        "invalid subject",
        "maximum subscriptions exceeded",
        INVALID_SUFFIX,
    ]
    .iter()
    .any(|text| error.contains(*text))
}

impl Nats {
    pub fn new(flags: Flags, id: BridgeId, max_payload: Option<usize>) -> Nats {
        Nats {
            flags,
            id,
            max_payload: max_payload.unwrap_or(usize::MAX),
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

    /// A connection of the caller's own. The context and the credentials are read again.
    pub async fn connect(&self) -> Result<Connection> {
        let login = self.flags.resolve()?;
        let mut servers = servers(&login)?;
        // Discovered addresses have no scheme.
        let requires_tls = servers.first().is_some_and(ServerAddr::tls_required);
        servers.shuffle(&mut rand::rng());
        servers.extend(self.discovered.lock().await.iter().cloned());
        let mut errors = Vec::new();
        for server in servers {
            let address = format!("{}:{}", server.host(), server.port());
            match self.connect_to(server, &login, requires_tls).await {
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

    async fn connect_to(
        &self,
        server: ServerAddr,
        login: &Login,
        requires_tls: bool,
    ) -> Result<Connection> {
        let failure = Arc::new(watch::Sender::new(None));
        let events = failure.clone();
        let awaits_refusal = watch::Sender::new(false);
        let awaited = awaits_refusal.clone();
        let timeout = login.timeout.unwrap_or(REQUEST_TIMEOUT);
        let defaults = ConnectOptions::new()
            .name(format!("weir-bridge {}", self.id))
            .custom_inbox_prefix(self.id.inbox_prefix())
            .require_tls(requires_tls)
            .ping_interval(PING_INTERVAL)
            .request_timeout(Some(timeout))
            .max_reconnects(1);
        let options = login.apply(defaults).event_callback(move |event| {
            let cause = match event {
                Event::Disconnected | Event::Closed => {
                    Some("the connection to NATS was lost".to_owned())
                }
                Event::ServerError(error) => {
                    let error = format!("NATS says: {error}");
                    let is_expected = refuses_subscription(&error) && awaited.send_replace(false);
                    (!is_expected).then_some(error)
                }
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
        let prefix = login.inbox_prefix.clone();
        let prefix = prefix.unwrap_or_else(|| self.id.inbox_prefix());
        Ok(Connection {
            max_payload: client.max_payload().min(self.max_payload),
            client,
            api: login.api().into(),
            timeout,
            failure,
            awaits_refusal,
            invalid_subject: format!("{prefix}{INVALID_SUFFIX}").into(),
        })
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

    /// Returns once the server has processed everything sent so far, and fails if that caused an error. It is not for
    /// the shared connection, because answers cannot be told apart.
    ///
    /// The client library has no call that waits for a `PONG`. An invalid subscription serves instead: it needs no
    /// permission, the protocol keeps the connection open, and its refusal arrives after all earlier errors.
    pub async fn round_trip(&self) -> Result<()> {
        self.awaits_refusal.send_replace(true);
        let subject = self.invalid_subject.to_string();
        let _subscriber = self.client.subscribe(subject).await?;
        let mut awaited = self.awaits_refusal.subscribe();
        awaited.wait_for(|is_awaited| !*is_awaited).await?;
        self.check()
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
