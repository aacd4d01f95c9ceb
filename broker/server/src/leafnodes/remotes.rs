//! The hubs that this server connects to: their URLs, TLS, proxies and credentials.

use std::cell::LazyCell;
use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hub::{ClientTls, HttpProxy, LeafRemote, LeafUrl, RemoteSettings, SignedCredentials, Signer};
use identity::creds::Creds;
use identity::nkey::KeyPair;
use pki::ocsp::clients::Registry;
use pki::tls;
use settings::options::{self, HandshakeFirst, Leafnodes, RemoteCredentials, Tls, scheme_of};

use crate::server_url::ServerUrl;

/// The port of remotes whose URL names none, also over WebSocket.
const DEFAULT_PORT: u16 = 7422;

/// The remotes that are not disabled.
pub fn of(leafnodes: &Leafnodes, ocsp_registry: &Arc<Registry>) -> anyhow::Result<Vec<LeafRemote>> {
    // Loading the system's CA certificates is slow, so remotes without a `tls` block share them.
    let system = LazyCell::new(|| ClientTls {
        config: Arc::new(tls::with_system_roots()),
        timeout: Tls::default().timeout,
    });
    let client_tls = |configured: Option<&Tls>| match configured {
        Some(configured) => anyhow::Ok(ClientTls {
            config: tls::to_hub(configured, ocsp_registry)?,
            timeout: configured.timeout,
        }),
        None => Ok(ClientTls::clone(&system)),
    };
    let remote = |configured: &options::LeafRemote| {
        let proxy = configured.proxy.as_ref();
        let proxy = proxy.filter(|proxy| scheme_of(&proxy.url) == "https");
        let proxy_tls = proxy.map(|proxy| client_tls(proxy.tls.as_ref()));
        let (identity, signer) = configured
            .credentials
            .as_ref()
            .map(signer)
            .transpose()?
            .unzip();
        anyhow::Ok(LeafRemote {
            settings: terms(configured, leafnodes, identity.unwrap_or_default())?,
            tls: Some(client_tls(configured.tls.as_ref()).context("tls")?),
            proxy_tls: proxy_tls.transpose().context("proxy tls")?,
            signer,
            migrate_after: configured.jetstream_cluster_migrate,
        })
    };
    let remotes = leafnodes.enabled_remotes();
    remotes
        .map(|one| remote(one).with_context(|| format!("leafnode remote {}", one.name())))
        .collect()
}

fn terms(
    remote: &options::LeafRemote,
    leafnodes: &Leafnodes,
    identity: String,
) -> anyhow::Result<RemoteSettings> {
    let asks_for_tls = |url: &String| matches!(scheme_of(url).as_str(), "tls" | "wss");
    let tls = remote.tls.as_ref();
    let dial_timeout = remote.dial_timeout.unwrap_or(leafnodes.dial_timeout);
    let proxy = remote.proxy.as_ref().map(|configured| {
        let is_https = scheme_of(&configured.url) == "https";
        let url = ServerUrl::parse(&configured.url, "proxy", if is_https { 443 } else { 80 })?;
        anyhow::Ok(HttpProxy {
            host: url.host,
            port: url.port,
            user: configured.user.clone().zip(configured.password.clone()),
            timeout: configured.timeout.unwrap_or(dial_timeout),
        })
    });
    Ok(RemoteSettings {
        account: remote.account.clone(),
        urls: remote
            .urls
            .iter()
            .map(|text| url(text))
            .collect::<Result<_, _>>()?,
        identity,
        no_randomize: remote.no_randomize,
        ignore_discovered_servers: remote.ignore_discovered_servers,
        is_hub: remote.is_hub,
        deny_imports: remote.deny_imports.clone(),
        deny_exports: remote.deny_exports.clone(),
        isolate: remote.isolate,
        request_isolation: remote.request_isolation,
        compression: remote.compression.clone(),
        websocket_compression: remote.websocket_compression,
        websocket_no_masking: remote.websocket_no_masking,
        requires_tls: tls.is_some() || remote.urls.iter().any(asks_for_tls),
        tls_first: tls.is_some_and(|tls| tls.handshake_first != HandshakeFirst::No),
        proxy: proxy.transpose()?,
        dial_timeout,
        first_info_timeout: remote.first_info_timeout,
    })
}

fn url(text: &str) -> anyhow::Result<LeafUrl> {
    let url = ServerUrl::parse(text, "leafnode", DEFAULT_PORT)?;
    Ok(LeafUrl {
        websocket_path: matches!(url.scheme.as_str(), "ws" | "wss").then_some(url.path),
        host: url.host,
        port: url.port,
        user: url.user,
    })
}

/// A non-secret name for the credentials, and their signer.
fn signer(credentials: &RemoteCredentials) -> anyhow::Result<(String, Signer)> {
    Ok(match credentials.clone() {
        RemoteCredentials::File(file) => (
            file.display().to_string(),
            Arc::new(move |nonce| {
                let creds = read_credentials(&file)?;
                Ok(SignedCredentials {
                    sig: sign(&creds.key, nonce),
                    jwt: creds.jwt,
                    ..SignedCredentials::default()
                })
            }),
        ),
        RemoteCredentials::Seed(seed) => {
            let key = KeyPair::from_seed(&seed).context("nkey")?;
            (
                key.public_key(),
                Arc::new(move |nonce| {
                    Ok(SignedCredentials {
                        sig: sign(&key, nonce),
                        nkey: key.public_key(),
                        ..SignedCredentials::default()
                    })
                }),
            )
        }
    })
}

fn read_credentials(file: &Path) -> io::Result<Creds> {
    let text = std::fs::read_to_string(file);
    let creds = text.and_then(|text| Creds::parse(&text).map_err(io::Error::other));
    creds.map_err(|error| {
        let reason = format!("credentials file {}: {error}", file.display());
        io::Error::new(error.kind(), reason)
    })
}

fn sign(key: &KeyPair, nonce: &str) -> String {
    URL_SAFE_NO_PAD.encode(key.sign(nonce.as_bytes()))
}
