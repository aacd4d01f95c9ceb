//! The INFO fields common to all connections, and this server's client addresses.

use std::sync::atomic::{AtomicU16, Ordering};

use wire::ServerInfo;

use super::Shared;
use crate::address::{addresses_of, split};

impl Shared {
    /// Host and port at which clients reach this server: the advertised address, or else the listen address.
    pub fn client_address(&self) -> (String, u16) {
        let port = self.client_port.load(Ordering::Relaxed);
        match &self.advertised.load().address {
            Some(address) => split(address, port),
            None => (self.options().server.host.clone(), port),
        }
    }

    /// The cluster name that clients and callout services see; empty if there is none.
    pub fn cluster_name(&self) -> String {
        let current = self.router.cluster_name();
        current.unwrap_or_else(|| self.options().server.cluster_name.clone())
    }

    /// The INFO fields common to all connections.
    pub(crate) fn base_info(&self) -> ServerInfo {
        let options = self.options();
        let server = &options.server;
        let (limits, jetstream) = (self.limits(), self.jetstream());
        let (host, port) = self.client_address();
        ServerInfo {
            server_id: server.server_id.clone(),
            server_name: server.server_name.clone(),
            version: server.version.clone(),
            proto: 1,
            go: server.go.clone(),
            host,
            port,
            headers: !limits.no_header_support,
            max_payload: i32::try_from(limits.max_payload).unwrap_or(i32::MAX),
            jetstream: jetstream.is_on,
            domain: jetstream.domain.clone(),
            xkey: server.xkey.clone().unwrap_or_default(),
            api_lvl: u64::from(server.api_level),
            ..ServerInfo::default()
        }
    }

    pub(crate) fn own_client_urls(&self) -> Vec<String> {
        let (host, advertised) = (&self.options().server.host, self.advertised.load());
        self.listener_urls(advertised.address.as_deref(), host, &self.client_port)
    }

    /// The advertised URLs of one of this server's listeners.
    fn listener_urls(&self, advertise: Option<&str>, host: &str, port: &AtomicU16) -> Vec<String> {
        let port = port.load(Ordering::Relaxed);
        if self.advertised.load().no_advertise {
            return Vec::new();
        }
        addresses_of(advertise, host, port)
    }

    /// This server's URLs for WebSocket clients.
    pub(crate) fn own_websocket_urls(&self) -> Vec<String> {
        let Some(options) = self.websocket() else {
            return Vec::new();
        };
        self.listener_urls(
            options.configured.advertise.as_deref(),
            options.configured.host(),
            &self.websocket_port,
        )
    }
}
