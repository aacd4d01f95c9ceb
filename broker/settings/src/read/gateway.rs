//! Values in `gateway`.

use super::{Reader, set};
use crate::options::GatewayRemote;
use crate::value::{Entry, Node};

impl Reader<'_> {
    pub fn gateway_retries(&mut self, entry: &Entry) -> Option<u32> {
        let retries = self.limit(entry)?.unwrap_or_default();
        Some(u32::try_from(retries).unwrap_or(u32::MAX))
    }

    pub fn gateway_remotes(&mut self, entry: &Entry) -> Option<Vec<GatewayRemote>> {
        let nodes = self.array(entry)?.iter();
        Some(nodes.filter_map(|node| self.gateway_remote(node)).collect())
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
                "tls" => set(&mut remote.tls, self.server_tls(entry)),
                _ => self.unknown(entry),
            }
        }
        Some(remote)
    }
}
