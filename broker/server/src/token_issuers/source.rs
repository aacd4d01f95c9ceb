//! Reads an issuer's keys from the configuration, a file or a URL. A failure leaves the last keys in place.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use identity::token::{KeySet, SharedKeys};
use parking_lot::Mutex;
use pki::http_client::{HttpClient, Proxies};
use serde::{Deserialize, Serialize};
use settings::options::{KeySource, TokenKeys, is_key_url};

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

pub struct Source {
    options: TokenKeys,
    /// For a URL or discovery.
    client: Option<HttpClient>,
    pub keys: SharedKeys,
    /// Why the last refresh failed.
    error: Mutex<Option<String>>,
}

/// The content of `cache_file`.
#[derive(PartialEq, Serialize, Deserialize)]
struct Cache {
    /// The keys are ignored if the configuration now names another URL.
    url: String,
    jwks: String,
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

impl Source {
    pub fn open(options: &TokenKeys) -> anyhow::Result<Source> {
        let mut source = Source {
            options: options.clone(),
            client: None,
            keys: SharedKeys::default(),
            error: Mutex::default(),
        };
        match &options.source {
            KeySource::Inline(json) => source.install(json.as_bytes())?,
            KeySource::File(file) => source.read_file(file)?,
            KeySource::Url(url) | KeySource::Discovery(url) => {
                let tls = match &options.ca {
                    Some(pem) => pki::tls::with_roots(pem).context("ca")?,
                    None => pki::tls::with_system_roots(),
                };
                let proxies = Proxies::new(|name| std::env::var(name).ok());
                source.client = Some(HttpClient::for_issuer(tls, FETCH_TIMEOUT, proxies));
                // A corrupt cache is replaced by the first fetch.
                if let Some(cache) = source.cache().filter(|cache| cache.url == *url) {
                    source.install(cache.jwks.as_bytes()).ok();
                }
            }
        }
        Ok(source)
    }

    /// Does nothing for keys that [`Source::open`] has read itself.
    pub fn inherit_keys(&self, former: &Source) {
        if self.client.is_some() && former.keys.get().usable().is_ok() {
            self.keys.set(former.keys.get());
        }
    }

    pub fn can_change(&self) -> bool {
        !matches!(self.options.source, KeySource::Inline(_))
    }

    pub fn refresh_interval(&self) -> Duration {
        self.options.refresh_interval
    }

    pub fn error(&self) -> Option<String> {
        self.error.lock().clone()
    }

    pub async fn refresh(&self) {
        match (&self.options.source, &self.client) {
            (KeySource::Url(url) | KeySource::Discovery(url), Some(client)) => {
                self.record(self.fetch(client, url).await);
            }
            _ => tokio::task::block_in_place(|| self.reread_file()),
        }
    }

    /// Does nothing unless the keys are in a file.
    pub fn reread_file(&self) {
        if let KeySource::File(file) = &self.options.source {
            self.record(self.read_file(file));
        }
    }

    /// Logs a failure once, not at every retry.
    fn record(&self, outcome: anyhow::Result<()>) {
        let error = outcome.err().map(|error| format!("{error:#}"));
        let previous = std::mem::replace(&mut *self.error.lock(), error.clone());
        if let Some(error) = error.filter(|error| Some(error) != previous.as_ref()) {
            tracing::warn!("cannot refresh the keys of a token issuer: {error}");
        }
    }

    /// A valid set without a usable key is an error, but takes effect: it refuses new logins, although it ends no session.
    fn install(&self, json: &[u8]) -> anyhow::Result<()> {
        self.keys.set(KeySet::parse(json)?);
        self.keys.get().usable()?;
        Ok(())
    }

    fn read_file(&self, file: &Path) -> anyhow::Result<()> {
        let read = || self.install(&std::fs::read(file)?);
        read().with_context(|| file.display().to_string())
    }

    async fn fetch(&self, client: &HttpClient, url: &str) -> anyhow::Result<()> {
        let jwks_url = match self.options.source {
            KeySource::Discovery(_) => discover(client, url).await?,
            _ => url.to_owned(),
        };
        let json = client.get(&jwks_url).await?;
        let keys = KeySet::parse(&json).with_context(|| jwks_url.clone())?;
        let usable = keys.usable();
        self.keys.set(keys);
        let cache = Cache {
            url: url.to_owned(),
            jwks: String::from_utf8_lossy(&json).into_owned(),
        };
        tokio::task::block_in_place(|| self.save(&cache))?;
        usable.map(drop).context(jwks_url)
    }

    fn cache(&self) -> Option<Cache> {
        let json = std::fs::read(self.options.cache_file.as_ref()?).ok()?;
        serde_json::from_slice(&json).ok()
    }

    fn save(&self, cache: &Cache) -> anyhow::Result<()> {
        let file = self.options.cache_file.as_ref();
        let Some(file) = file.filter(|_| self.cache().as_ref() != Some(cache)) else {
            return Ok(());
        };
        let next = file.with_added_extension("next");
        let write = || -> std::io::Result<()> {
            std::fs::write(&next, serde_json::to_vec(cache)?)?;
            std::fs::File::open(&next)?.sync_all()?;
            std::fs::rename(&next, file)
        };
        write().with_context(|| format!("cannot write {}", file.display()))
    }
}

/// The URL of an issuer's key set, by OpenID Connect discovery.
async fn discover(client: &HttpClient, issuer: &str) -> anyhow::Result<String> {
    let base = issuer.trim_end_matches('/');
    let url = format!("{base}/.well-known/openid-configuration");
    let found: Discovery = serde_json::from_slice(&client.get(&url).await?)
        .with_context(|| format!("{url} is not a discovery document"))?;
    ensure!(
        found.issuer == issuer,
        "{url} is for the issuer {:?}",
        found.issuer
    );
    // An HTTPS issuer must not name a plain HTTP URL, or it could direct requests to this host's local ports.
    let is_downgrade = issuer.starts_with("https:") && !found.jwks_uri.starts_with("https:");
    ensure!(
        is_key_url(&found.jwks_uri) && !is_downgrade,
        "the jwks_uri in {url} is not an https URL"
    );
    Ok(found.jwks_uri)
}
