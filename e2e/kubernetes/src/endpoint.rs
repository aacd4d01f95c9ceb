//! Where a client finds the brokers, and how it verifies them.
//!
//! This machine does not use the cluster's DNS. So a client dials the Service's address, and verifies the Service's name.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use async_nats::{ConnectOptions, ServerAddr};
use kube::Client;
use parking_lot::Mutex;
use tempfile::NamedTempFile;

use crate::lookup;

pub const CLIENT_PORT: u16 = 4222;
pub const WEBSOCKET_PORT: u16 = 8080;
/// The entry of a Secret with the CAs that verify the brokers.
pub const AUTHORITY: &str = "ca.crt";

/// A file for each CA bundle. Clients read it whenever they reconnect, so it stays until the run ends.
static AUTHORITY_FILES: Mutex<BTreeMap<String, NamedTempFile>> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
pub struct Endpoint {
    pub address: IpAddr,
    /// The name that the brokers' certificate must have.
    name: String,
    /// The file with the CAs, unless the brokers serve plaintext.
    pub authority: Option<PathBuf>,
    is_websocket: bool,
}

impl Endpoint {
    /// Follows the `url` and `ca.crt` of a User's Secret.
    pub async fn of_user(client: &Client, namespace: &str, user: &str) -> anyhow::Result<Endpoint> {
        let entries = lookup::entries(client, namespace, user).await?;
        let url: ServerAddr = lookup::text(&entries, "url")?.parse()?;
        let authority = lookup::text(&entries, AUTHORITY).ok();
        ensure!(
            url.tls_required() == authority.is_some(),
            "the Secret has a {} URL, and the entries {:?}",
            url.scheme(),
            entries.keys()
        );
        Endpoint::new(client, url.host(), authority).await
    }

    /// `host` is `SERVICE.NAMESPACE.svc`, and `authority` is in PEM.
    pub async fn new(
        client: &Client,
        host: &str,
        authority: Option<&str>,
    ) -> anyhow::Result<Endpoint> {
        let service = host.strip_suffix(".svc").and_then(|it| it.split_once('.'));
        let (service, namespace) = service.with_context(|| format!("{host} is no Service"))?;
        Ok(Endpoint {
            address: lookup::address(client, namespace, service).await?,
            name: host.to_owned(),
            authority: authority.map(authority_file).transpose()?,
            is_websocket: false,
        })
    }

    /// The WebSocket listener of the same Service.
    pub fn websocket(self) -> Endpoint {
        Endpoint {
            is_websocket: true,
            ..self
        }
    }

    /// Requires the Service's address in the certificate, instead of its name.
    pub fn by_address(self) -> Endpoint {
        Endpoint {
            name: self.address.to_string(),
            ..self
        }
    }

    pub fn url(&self) -> String {
        let (scheme, port) = match (self.is_websocket, self.authority.is_some()) {
            (false, false) => ("nats", CLIENT_PORT),
            (false, true) => ("tls", CLIENT_PORT),
            (true, false) => ("ws", WEBSOCKET_PORT),
            (true, true) => ("wss", WEBSOCKET_PORT),
        };
        format!("{scheme}://{}:{port}", self.address)
    }

    /// The options for connecting to [`Endpoint::url`] with a credentials file.
    pub fn options(&self, credentials: &str) -> anyhow::Result<ConnectOptions> {
        let options = ConnectOptions::with_credentials(credentials)?.ignore_discovered_servers();
        Ok(match &self.authority {
            Some(file) => options
                .add_root_certificates(file.clone())
                .tls_server_name(&self.name),
            None => options,
        })
    }
}

fn authority_file(authority: &str) -> anyhow::Result<PathBuf> {
    let mut files = AUTHORITY_FILES.lock();
    if let Some(file) = files.get(authority) {
        return Ok(file.path().to_owned());
    }
    let file = NamedTempFile::new()?;
    std::fs::write(&file, authority)?;
    let path = file.path().to_owned();
    files.insert(authority.to_owned(), file);
    Ok(path)
}

/// Call it when no client is needed any more.
pub fn remove_authority_files() {
    AUTHORITY_FILES.lock().clear();
}
