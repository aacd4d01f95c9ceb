//! `gateway`.

use std::time::Duration;

use super::tls::Side;
use super::{Reader, set};
use crate::options::{Gateway, GatewayRemote};
use crate::value::{Entry, Node};

/// Gateways are pinged at least this often, whatever the file says.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(15);

impl Reader<'_> {
    pub fn gateway(&mut self, entry: &Entry, gateway: &mut Gateway) {
        let Some(map) = self.map(entry) else { return };
        for entry in &map.entries {
            let key = entry.key.to_ascii_lowercase();
            match key.as_str() {
                "name" => set(&mut gateway.name, self.cluster_name(entry, "gateway")),
                "listen" => self.address(entry, &mut gateway.host, &mut gateway.port),
                "port" => set(&mut gateway.port, self.port(entry)),
                "host" | "net" => set(&mut gateway.host, self.text(entry)),
                "authorization" => self.gateway_authorization(entry, gateway),
                "tls" => set(&mut gateway.tls, self.tls(entry, Side::Servers)),
                "advertise" => set(&mut gateway.advertise, self.text(entry)),
                "connect_retries" => {
                    let retries = self.limit(entry).map(Option::unwrap_or_default);
                    let retries = retries.map(|count| u32::try_from(count).unwrap_or(u32::MAX));
                    set(&mut gateway.connect_retries, retries);
                }
                "connect_backoff" => set(&mut gateway.connect_backoff, self.boolean(entry)),
                "gateways" => {
                    let nodes = self.array(entry).unwrap_or_default().iter();
                    gateway.remotes = nodes.filter_map(|node| self.gateway_remote(node)).collect();
                }
                "reject_unknown" | "reject_unknown_cluster" => {
                    set(&mut gateway.reject_unknown, self.boolean(entry))
                }
                _ if self.link_timeouts(&key, entry, &mut gateway.timeouts) => {}
                _ => self.unknown(entry),
            }
        }
        if gateway.timeouts.ping_interval > Some(PING_INTERVAL_MAX) {
            let reason = "Gateway 'ping_interval' will reset to 15s which is the max for gateways";
            self.warning(&entry.position, reason);
            gateway.timeouts.ping_interval = Some(PING_INTERVAL_MAX);
        }
    }

    fn gateway_authorization(&mut self, entry: &Entry, gateway: &mut Gateway) {
        let Some(map) = self.map(entry) else { return };
        for entry in &map.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "user" | "username" => set(&mut gateway.user, self.text(entry)),
                "pass" | "password" => set(&mut gateway.password, self.text(entry)),
                "timeout" => {
                    let timeout = self.authentication_timeout(entry);
                    set(&mut gateway.auth_timeout, timeout);
                }
                "default_permission" | "default_permissions" | "permissions" => {
                    gateway.has_permissions = self.permissions(entry).is_some();
                }
                _ => self.client_authorization_key(entry, "Gateway"),
            }
        }
    }

    fn gateway_remote(&mut self, node: &Node) -> Option<GatewayRemote> {
        let mut remote = GatewayRemote::default();
        for entry in &self.map_node("gateways", node)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "name" => set(&mut remote.name, self.string(entry)),
                "url" => remote.urls.extend(self.url(&entry.value, "gateway")),
                "urls" => remote
                    .urls
                    .extend(self.urls(entry, "gateway").unwrap_or_default()),
                "tls" => set(&mut remote.tls, self.tls(entry, Side::Servers)),
                _ => self.unknown(entry),
            }
        }
        Some(remote)
    }
}
