//! The hubs that this server connects to: their URLs, TLS, proxies and credentials.

use std::cell::LazyCell;
use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use identity::creds::Creds;
use identity::nkey::KeyPair;
use pki::ocsp::clients::Registry;
use pki::tls;
use settings::ServerUrl;
use settings::options::{self, HandshakeFirst, Leafnodes, RemoteCredentials, Tls, scheme_of};
use sockets::{
    ClientTls, HttpProxy, LeafRemote, LeafUrl, RemoteSettings, SignedCredentials, Signer,
};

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
        let signer = configured.credentials.as_ref().map(signer).transpose()?;
        anyhow::Ok(LeafRemote {
            settings: resolve(configured, leafnodes)?,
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

fn resolve(remote: &options::LeafRemote, leafnodes: &Leafnodes) -> anyhow::Result<RemoteSettings> {
    let asks_for_tls = |url: &String| matches!(scheme_of(url).as_str(), "tls" | "wss");
    let tls = remote.tls.as_ref();
    let dial_timeout = remote.dial_timeout.unwrap_or(leafnodes.dial_timeout);
    let proxy = remote.proxy.as_ref().map(|configured| {
        let url = ServerUrl::parse(&configured.url, "proxy").map_err(anyhow::Error::msg)?;
        let default_port = if url.scheme == "https" { 443 } else { 80 };
        anyhow::Ok(HttpProxy {
            host: url.host,
            port: url.port.unwrap_or(default_port),
            user: configured.user.clone().zip(configured.password.clone()),
            timeout: configured.timeout.unwrap_or(dial_timeout),
        })
    });
    let urls = remote.urls.iter().map(|text| url(text));
    Ok(RemoteSettings {
        // A reload compares these only as they are resolved, so that new certificates do not end the link.
        configured: options::LeafRemote {
            urls: Vec::new(),
            tls: None,
            proxy: None,
            dial_timeout: None,
            jetstream_cluster_migrate: None,
            ..remote.clone()
        },
        urls: urls.collect::<Result<_, _>>()?,
        requires_tls: tls.is_some() || remote.urls.iter().any(asks_for_tls),
        tls_first: tls.is_some_and(|tls| tls.handshake_first != HandshakeFirst::No),
        proxy: proxy.transpose()?,
        dial_timeout,
    })
}

fn url(text: &str) -> anyhow::Result<LeafUrl> {
    let url = ServerUrl::parse(text, "leafnode").map_err(anyhow::Error::msg)?;
    Ok(LeafUrl {
        websocket_path: matches!(url.scheme.as_str(), "ws" | "wss").then_some(url.path),
        host: url.host,
        port: url.port.unwrap_or(DEFAULT_PORT),
        user: url.user,
    })
}

fn signer(credentials: &RemoteCredentials) -> anyhow::Result<Signer> {
    Ok(match credentials.clone() {
        RemoteCredentials::File(file) => Arc::new(move |nonce| {
            let creds = read_credentials(&file)?;
            Ok(SignedCredentials {
                sig: sign(&creds.key, nonce),
                jwt: creds.jwt,
                ..SignedCredentials::default()
            })
        }),
        RemoteCredentials::Seed(seed) => {
            let key = KeyPair::from_seed(&seed).context("nkey")?;
            Arc::new(move |nonce| {
                Ok(SignedCredentials {
                    sig: sign(&key, nonce),
                    nkey: key.public_key(),
                    ..SignedCredentials::default()
                })
            })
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
