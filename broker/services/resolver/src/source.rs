//! Fetches the JWTs of accounts that are not known locally.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, bail};
use arc_swap::ArcSwap;
use bytes::Bytes;
use monitor::Sources;
use parking_lot::Mutex;
use pki::http_client::HttpClient;
use pki::tls;
use settings::options::{DirectoryKind, Resolver};
use sockets::{Delivery, Hub, Publish};
use tokio::sync::mpsc;

/// Subject on which servers send each other JWTs.
pub const JWTS_SUBJECT: &str = "$SYS._CLAIMS.TOKENS";
/// Default fetch timeout, shorter than a client's authentication timeout.
const TIMEOUT: Duration = Duration::from_millis(1900);
/// Capacity of the queue of responses from other servers.
const MAX_QUEUED_RESPONSES: usize = 64;

/// The source of account JWTs.
pub enum Source {
    /// Only the JWTs already in memory exist.
    Memory,
    Url(UrlSource),
    /// The other servers that share the system account.
    Servers(Servers),
}

/// An HTTP server that serves each account's JWT under the account's public key.
pub struct UrlSource {
    /// Replaced on reload.
    endpoint: ArcSwap<Endpoint>,
    servers: Servers,
}

struct Endpoint {
    client: HttpClient,
    /// Ends with a slash.
    url: String,
}

/// Reaches the other servers through the system account, once attached.
pub struct Servers {
    timeout: Mutex<Duration>,
    /// This server also responds to lookups, including its own.
    responds_locally: bool,
    attachment: OnceLock<Attachment>,
}

struct Attachment {
    hub: Weak<Hub>,
    sources: Weak<Sources>,
    system_account: String,
}

impl Source {
    pub fn new(settings: &settings::Options) -> anyhow::Result<Source> {
        let servers = |responds_locally| Servers {
            timeout: Mutex::new(timeout(settings)),
            responds_locally,
            attachment: OnceLock::new(),
        };
        Ok(match &settings.resolver {
            None | Some(Resolver::Memory) => Source::Memory,
            Some(Resolver::Directory { kind, .. }) => {
                Source::Servers(servers(*kind == DirectoryKind::Full))
            }
            Some(Resolver::Url(url)) => Source::Url(UrlSource {
                endpoint: ArcSwap::from_pointee(Endpoint::new(url, settings)?),
                servers: servers(false),
            }),
        })
    }

    /// Applies a reloaded URL, TLS configuration and timeout.
    pub fn reload(&self, settings: &settings::Options) -> anyhow::Result<()> {
        if let (Source::Url(source), Some(Resolver::Url(url))) = (self, &settings.resolver) {
            source
                .endpoint
                .store(Arc::new(Endpoint::new(url, settings)?));
        }
        if let Some(servers) = self.servers() {
            *servers.timeout.lock() = timeout(settings);
        }
        Ok(())
    }

    /// Checks that the source is reachable, as far as that is possible before the server runs.
    pub async fn check(&self) -> anyhow::Result<()> {
        if let Source::Url(source) = self {
            source.endpoint.load_full().get("").await?;
        }
        Ok(())
    }

    /// Connects the source to the hub, so that it can reach the other servers.
    pub fn attach(&self, sources: &Arc<Sources>, system_account: &str) {
        if let Some(servers) = self.servers() {
            servers.attachment.get_or_init(|| Attachment {
                hub: Arc::downgrade(&sources.hub),
                sources: Arc::downgrade(sources),
                system_account: system_account.to_owned(),
            });
        }
    }

    /// Fetches the JWT of an account.
    pub async fn fetch(&self, account: &str) -> anyhow::Result<String> {
        let jwt = match self {
            Source::Memory => bail!("account is not configured"),
            Source::Url(source) => source.endpoint.load_full().get(account).await?,
            Source::Servers(servers) => servers.fetch(account).await?,
        };
        Ok(std::str::from_utf8(&jwt)?.to_owned())
    }

    /// Sends the other servers JWTs that they could not otherwise know. An account that is used
    /// here may have streams there.
    pub fn broadcast(&self, packs: &[String]) {
        let Some((hub, system_account)) = self.servers().and_then(Servers::attached) else {
            return;
        };
        let account = hub.router.account(system_account);
        for pack in packs {
            let publish = Publish {
                subject: JWTS_SUBJECT.as_bytes(),
                payload: pack.as_bytes(),
                ..Publish::default()
            };
            hub.router.publish(&account, &publish);
        }
    }

    fn servers(&self) -> Option<&Servers> {
        match self {
            Source::Memory => None,
            Source::Url(source) => Some(&source.servers),
            Source::Servers(servers) => Some(servers),
        }
    }
}

/// The timeout for lookups on other servers.
fn timeout(settings: &settings::Options) -> Duration {
    match &settings.resolver {
        Some(Resolver::Directory { timeout, .. }) => timeout.unwrap_or(TIMEOUT),
        _ => TIMEOUT,
    }
}

impl Endpoint {
    fn new(url: &str, settings: &settings::Options) -> anyhow::Result<Endpoint> {
        let tls = match &settings.resolver_tls {
            Some(tls) => Arc::unwrap_or_clone(tls::client(tls).context("resolver_tls")?),
            None => tls::with_system_roots(),
        };
        Ok(Endpoint {
            client: HttpClient::new(tls, TIMEOUT),
            url: format!("{}/", url.trim_end_matches('/')),
        })
    }

    async fn get(&self, account: &str) -> anyhow::Result<Bytes> {
        self.client.get(&format!("{}{account}", self.url)).await
    }
}

impl Servers {
    fn attached(&self) -> Option<(Arc<Hub>, &str)> {
        let attachment = self.attachment.get()?;
        Some((attachment.hub.upgrade()?, &attachment.system_account))
    }

    /// Returns the first JWT that any server responds with.
    async fn fetch(&self, account: &str) -> anyhow::Result<Bytes> {
        let (hub, system_account) = self
            .attached()
            .context("not connected to other servers yet")?;
        let sources = self
            .attachment
            .get()
            .and_then(|attachment| attachment.sources.upgrade());
        let others = sources.map_or(0, |sources| sources.other_servers());
        let subject = format!("$SYS.REQ.ACCOUNT.{account}.CLAIMS.LOOKUP");
        // A client of the system account, such as an account server, may respond too.
        let matches = hub
            .router
            .account(system_account)
            .matches(subject.as_bytes());
        let subscribers = matches.plain().count() + matches.queues().count();
        let own = usize::from(self.responds_locally);
        let expected = own + others.max(usize::from(subscribers > own));
        if expected == own {
            bail!("account jwt not found");
        }
        let (sender, mut responses) = mpsc::channel(MAX_QUEUED_RESPONSES);
        let inbox = format!("$SYS._INBOX.LOOKUP.{:032x}", rand::random::<u128>());
        let handler = move |response: &Delivery<'_>| {
            // One response is enough, so overflow is harmless.
            sender
                .try_send(Bytes::copy_from_slice(response.payload()))
                .ok();
        };
        let subscription = hub
            .router
            .subscribe(system_account, &inbox, None, Arc::new(handler));
        let publish = Publish {
            subject: subject.as_bytes(),
            reply: inbox.as_bytes(),
            ..Publish::default()
        };
        hub.router
            .publish(&hub.router.account(system_account), &publish);
        let first = async {
            // Servers without the JWT send an empty response.
            for _ in 0..expected {
                let response = responses.recv().await?;
                if !response.is_empty() {
                    return Some(response);
                }
            }
            None
        };
        let limit = *self.timeout.lock();
        let first = tokio::time::timeout(limit, first).await;
        hub.router.unsubscribe(subscription);
        match first {
            Ok(Some(jwt)) => Ok(jwt),
            Ok(None) => bail!("account jwt not found"),
            Err(_) => bail!("fetching jwt timed out"),
        }
    }
}
