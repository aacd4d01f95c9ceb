//! Fetches the JWTs of accounts that are not known locally.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use monitor::Sources;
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
    Url(Box<Endpoint>),
    /// The other servers that share the system account.
    Servers {
        timeout: Duration,
        /// Whether this is a full resolver. A cache may have missed accounts and updates, so it responds neither to lookups
        /// nor to requests for all JWTs: the requester would take its response for that of a full resolver.
        is_full: bool,
    },
}

/// An HTTP server that serves each account's JWT under the account's public key.
pub struct Endpoint {
    client: HttpClient,
    /// Ends with a slash.
    url: String,
}

/// Reaches the other servers through the system account, once attached.
#[derive(Default)]
pub struct Peers {
    attachment: OnceLock<Attachment>,
}

struct Attachment {
    hub: Weak<Hub>,
    sources: Weak<Sources>,
    system_account: String,
}

impl Source {
    pub fn new(settings: &settings::Options) -> anyhow::Result<Source> {
        Ok(match &settings.resolver {
            None | Some(Resolver::Memory) => Source::Memory,
            Some(Resolver::Directory { kind, timeout, .. }) => Source::Servers {
                timeout: timeout.unwrap_or(TIMEOUT),
                is_full: *kind == DirectoryKind::Full,
            },
            Some(Resolver::Url(url)) => Source::Url(Box::new(Endpoint::new(url, settings)?)),
        })
    }

    /// Checks that the source is reachable, as far as that is possible before the server runs.
    pub async fn check(&self) -> anyhow::Result<()> {
        if let Source::Url(endpoint) = self {
            endpoint.get("").await?;
        }
        Ok(())
    }

    pub fn is_full(&self) -> bool {
        matches!(self, Source::Servers { is_full: true, .. })
    }

    pub fn is_cache(&self) -> bool {
        matches!(self, Source::Servers { is_full: false, .. })
    }

    /// Fetches the JWT of an account.
    pub async fn fetch(&self, peers: &Peers, account: &str) -> anyhow::Result<String> {
        let jwt = match self {
            Source::Memory => bail!("account is not configured"),
            Source::Url(endpoint) => endpoint.get(account).await?,
            Source::Servers { timeout, is_full } => {
                peers.fetch(account, *timeout, *is_full).await?
            }
        };
        Ok(std::str::from_utf8(&jwt)?.to_owned())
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

impl Peers {
    /// Connects to the hub, so that the other servers can be reached.
    pub fn attach(&self, sources: &Arc<Sources>, system_account: &str) {
        self.attachment.get_or_init(|| Attachment {
            hub: Arc::downgrade(&sources.hub),
            sources: Arc::downgrade(sources),
            system_account: system_account.to_owned(),
        });
    }

    /// Sends the other servers JWTs that they may not know yet. An account that is used here may have streams there.
    pub fn broadcast(&self, packs: &[String]) {
        let Some((hub, system_account)) = self.attached() else {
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

    fn attached(&self) -> Option<(Arc<Hub>, &str)> {
        let attachment = self.attachment.get()?;
        Some((attachment.hub.upgrade()?, &attachment.system_account))
    }

    /// Returns the first JWT that any server responds with.
    async fn fetch(
        &self,
        account: &str,
        timeout: Duration,
        responds_itself: bool,
    ) -> anyhow::Result<Bytes> {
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
        let own = usize::from(responds_itself);
        let has_other_subscriber = subscribers > own;
        let expected = own + others.max(usize::from(has_other_subscriber));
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
        let first = tokio::time::timeout(timeout, first).await;
        hub.router.unsubscribe(subscription);
        match first {
            Ok(Some(jwt)) => Ok(jwt),
            Ok(None) => bail!("account jwt not found"),
            Err(_) => bail!("fetching jwt timed out"),
        }
    }
}
