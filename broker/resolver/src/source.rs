//! Who is asked for the token of an account that is not here.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, bail};
use arc_swap::ArcSwap;
use bytes::Bytes;
use hub::{Delivery, Hub, Publish};
use monitor::Sources;
use parking_lot::Mutex;
use pki::http_client::HttpClient;
use pki::tls;
use settings::options::{DirectoryKind, Resolver};
use tokio::sync::mpsc;

/// How long an answer may take, unless it is configured: less than a client has to log in.
const TIMEOUT: Duration = Duration::from_millis(1900);
/// Answers of other servers that may wait to be read.
const MAX_ANSWERS: usize = 64;

/// Where tokens come from.
pub enum Source {
    /// There are no others than those that are here.
    Nowhere,
    Web(WebSource),
    /// The other servers that share the system account.
    Servers(Servers),
}

/// A web server that has each account's token under the account's key.
pub struct WebSource {
    /// Another one when the configuration changes.
    site: ArcSwap<Site>,
    servers: Servers,
}

struct Site {
    client: HttpClient,
    /// Ends with a slash.
    url: String,
}

/// The way to the other servers, once there is one.
pub struct Servers {
    timeout: Mutex<Duration>,
    /// This server answers such questions itself, its own included.
    is_one: bool,
    link: OnceLock<Link>,
}

struct Link {
    hub: Weak<Hub>,
    sources: Weak<Sources>,
    system_account: String,
}

impl Source {
    pub fn new(settings: &settings::Options) -> anyhow::Result<Source> {
        let servers = |is_one| Servers {
            timeout: Mutex::new(timeout(settings)),
            is_one,
            link: OnceLock::new(),
        };
        Ok(match &settings.resolver {
            None | Some(Resolver::Memory) => Source::Nowhere,
            Some(Resolver::Directory { kind, .. }) => {
                Source::Servers(servers(*kind == DirectoryKind::Full))
            }
            Some(Resolver::Url(url)) => Source::Web(WebSource {
                site: ArcSwap::from_pointee(Site::new(url, settings)?),
                servers: servers(false),
            }),
        })
    }

    /// Goes on with an address, certificates and a timeout that may be others now.
    pub fn reload(&self, settings: &settings::Options) -> anyhow::Result<()> {
        if let (Source::Web(source), Some(Resolver::Url(url))) = (self, &settings.resolver) {
            source.site.store(Arc::new(Site::new(url, settings)?));
        }
        if let Some(servers) = self.servers() {
            *servers.timeout.lock() = timeout(settings);
        }
        Ok(())
    }

    /// Whether somebody is there, as far as that can be told before the server runs.
    pub async fn check(&self) -> anyhow::Result<()> {
        if let Source::Web(source) = self {
            source.site.load_full().get("").await?;
        }
        Ok(())
    }

    /// The other servers can be reached from now on.
    pub fn attach(&self, sources: &Arc<Sources>, system_account: &str) {
        if let Some(servers) = self.servers() {
            servers.link.get_or_init(|| Link {
                hub: Arc::downgrade(&sources.hub),
                sources: Arc::downgrade(sources),
                system_account: system_account.to_owned(),
            });
        }
    }

    /// The token of an account.
    pub async fn ask(&self, account: &str) -> anyhow::Result<String> {
        let token = match self {
            Source::Nowhere => bail!("account is not configured"),
            Source::Web(source) => source.site.load_full().get(account).await?,
            Source::Servers(servers) => servers.ask(account).await?,
        };
        Ok(std::str::from_utf8(&token)?.to_owned())
    }

    /// Tells the other servers of tokens that they could not know otherwise. An account that is used
    /// here may have streams there.
    pub fn spread(&self, packs: &[String]) {
        let Some((hub, system_account)) = self.servers().and_then(Servers::link) else {
            return;
        };
        let account = hub.router.account(system_account);
        for pack in packs {
            let publish = Publish {
                subject: super::service::TOKENS.as_bytes(),
                payload: pack.as_bytes(),
                ..Publish::default()
            };
            hub.router.publish(&account, &publish);
        }
    }

    fn servers(&self) -> Option<&Servers> {
        match self {
            Source::Nowhere => None,
            Source::Web(source) => Some(&source.servers),
            Source::Servers(servers) => Some(servers),
        }
    }
}

/// How long other servers are waited for.
fn timeout(settings: &settings::Options) -> Duration {
    match &settings.resolver {
        Some(Resolver::Directory { timeout, .. }) => timeout.unwrap_or(TIMEOUT),
        _ => TIMEOUT,
    }
}

impl Site {
    fn new(url: &str, settings: &settings::Options) -> anyhow::Result<Site> {
        let tls = match &settings.resolver_tls {
            Some(tls) => Arc::unwrap_or_clone(tls::client(tls).context("resolver_tls")?),
            None => tls::with_system_roots(),
        };
        Ok(Site {
            client: HttpClient::new(tls, TIMEOUT),
            url: format!("{}/", url.trim_end_matches('/')),
        })
    }

    async fn get(&self, account: &str) -> anyhow::Result<Bytes> {
        self.client.get(&format!("{}{account}", self.url)).await
    }
}

impl Servers {
    fn link(&self) -> Option<(Arc<Hub>, &str)> {
        let link = self.link.get()?;
        Some((link.hub.upgrade()?, &link.system_account))
    }

    /// The first token that one of them has.
    async fn ask(&self, account: &str) -> anyhow::Result<Bytes> {
        let (hub, system_account) = self.link().context("not connected to other servers yet")?;
        let sources = self.link.get().and_then(|link| link.sources.upgrade());
        let others = sources.map_or(0, |sources| sources.other_servers());
        if others == 0 {
            bail!("account jwt not found");
        }
        let (sender, mut answers) = mpsc::channel(MAX_ANSWERS);
        let inbox = format!("$SYS._INBOX.LOOKUP.{:032x}", rand::random::<u128>());
        let hear = move |answer: &Delivery<'_>| {
            // One of them is enough.
            sender
                .try_send(Bytes::copy_from_slice(answer.payload()))
                .ok();
        };
        let hearing = hub
            .router
            .subscribe(system_account, &inbox, None, Arc::new(hear));
        let subject = format!("$SYS.REQ.ACCOUNT.{account}.CLAIMS.LOOKUP");
        let publish = Publish {
            subject: subject.as_bytes(),
            reply: inbox.as_bytes(),
            ..Publish::default()
        };
        hub.router
            .publish(&hub.router.account(system_account), &publish);
        let asked = others + usize::from(self.is_one);
        let first = async {
            // Those who do not have it say so.
            for _ in 0..asked {
                let answer = answers.recv().await?;
                if !answer.is_empty() {
                    return Some(answer);
                }
            }
            None
        };
        let patience = *self.timeout.lock();
        let first = tokio::time::timeout(patience, first).await;
        hub.router.unsubscribe(hearing);
        match first {
            Ok(Some(token)) => Ok(token),
            Ok(None) => bail!("account jwt not found"),
            Err(_) => bail!("fetching jwt timed out"),
        }
    }
}
