//! Values in `cluster`.

use std::time::Duration;

use wire::route::compression::Level;

use super::{Reader, duration, is_url, set};
use crate::options::{ClusterAuthorization, Compression, Permissions, RoutePool};
use crate::redact::redacted_url;
use crate::value::{Entry, Node, Value};

/// Routes are pinged at least this often, whatever the file says.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(30);
const RTT_THRESHOLD_COUNT_MAX: usize = 4;
/// The name servers give to leafnodes without a cluster.
const RESERVED_NAME: &str = "_";

/// The kind of link that a `compression` is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Linked {
    Routes,
    Leafnodes,
}

impl Linked {
    fn when_on(self, auto: Compression) -> Compression {
        match self {
            Linked::Routes => Compression::Always(Level::Fast),
            Linked::Leafnodes => auto,
        }
    }
}

impl Reader<'_> {
    pub fn route_ping_interval(&mut self, entry: &Entry) -> Option<Duration> {
        let interval = self.duration(entry)?;
        if interval > PING_INTERVAL_MAX {
            let reason = "Cluster 'ping_interval' will reset to 30s which is the max for routes";
            self.warning(&entry.position, reason);
        }
        Some(interval.min(PING_INTERVAL_MAX))
    }

    pub fn cluster_name(&mut self, entry: &Entry, block: &str) -> Option<Option<String>> {
        let name = self.name(entry, block);
        if name
            .as_ref()
            .is_some_and(|name| name.as_deref() == Some(RESERVED_NAME))
        {
            let reason = format!("cluster name {RESERVED_NAME:?} is reserved");
            self.problem(&entry.value.position, reason);
        }
        name
    }

    pub fn cluster_authorization(&mut self, entry: &Entry) -> Option<ClusterAuthorization> {
        let mut authorization = ClusterAuthorization::default();
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "user" | "username" => set(&mut authorization.user, self.text(entry)),
                "pass" | "password" => set(&mut authorization.password, self.text(entry)),
                "timeout" => set(
                    &mut authorization.timeout,
                    self.authentication_timeout(entry),
                ),
                "default_permission" | "default_permissions" | "permissions" => {
                    let reason = "setting \"permissions\" within cluster authorization block is \
                                  deprecated, put it into the cluster block";
                    self.warning(&entry.position, reason);
                    authorization.permissions = self.route_permissions(entry);
                }
                _ => self.client_authorization_key(entry, "Cluster"),
            }
        }
        Some(authorization)
    }

    /// Any other key in the `authorization` of routes or gateways.
    pub fn client_authorization_key(&mut self, entry: &Entry, block: &str) {
        let refusal = match entry.key.to_ascii_lowercase().as_str() {
            "users" => "allow multiple users",
            "token" => "support tokens",
            "auth_callout" | "auth_hook" => "support callouts",
            // Valid in every authorization block, and without meaning between servers.
            "proxy_required" => {
                self.boolean(entry);
                return;
            }
            _ => return self.unknown(entry),
        };
        let reason = format!("{block} authorization does not {refusal}");
        self.problem(&entry.position, reason);
    }

    /// What may pass a route. There are no queues here and no answers to wait for.
    pub fn route_permissions(&mut self, entry: &Entry) -> Option<Permissions> {
        let permissions = self.permissions(entry)?;
        if permissions.responses.is_some() {
            let reason = "Cluster permissions do not support dynamic responses";
            self.problem(&entry.position, reason);
        }
        let exported = &permissions.subscribe;
        let subjects = exported.allow.iter().flatten().chain(&exported.deny);
        for subject in subjects.filter(|subject| !super::subject::is_valid(subject)) {
            let reason = format!("cluster export: subject {subject:?} is not a valid subject");
            self.problem(&entry.position, reason);
        }
        Some(permissions)
    }

    pub fn url(&mut self, node: &Node, what: &str) -> Option<String> {
        let url = self.string_node("url", node)?.trim().to_owned();
        if !is_url(&url) {
            let reason = format!("error parsing {what} url [{:?}]", redacted_url(&url));
            self.problem(&node.position, reason);
            return None;
        }
        Some(url)
    }

    /// URLs without those that were given before.
    pub fn urls(&mut self, entry: &Entry, what: &str) -> Option<Vec<String>> {
        let mut urls: Vec<String> = Vec::new();
        for node in self.array(entry)? {
            let Some(url) = self.url(node, what) else {
                continue;
            };
            if urls.contains(&url) {
                self.warning(&node.position, format!("Duplicate {what} entry detected"));
            } else {
                urls.push(url);
            }
        }
        Some(urls)
    }

    pub fn pool(&mut self, entry: &Entry) -> Option<RoutePool> {
        match self.integer(entry)? {
            0 => None,
            size if size < 0 => Some(RoutePool::Disabled),
            _ => self.number::<u32>(entry).map(RoutePool::Connections),
        }
    }

    /// A mode, a switch, or a block with a mode and thresholds.
    pub fn compression(&mut self, entry: &Entry, linked: Linked) -> Option<Compression> {
        let mut mode_entry = entry;
        let mut thresholds = Vec::new();
        match &entry.value.value {
            Value::Bool(true) => return Some(linked.when_on(Compression::auto())),
            Value::Bool(false) => return Some(Compression::Off),
            Value::Map(map) => {
                let mut mode = None;
                for entry in &map.entries {
                    match entry.key.to_ascii_lowercase().as_str() {
                        "mode" => mode = Some(entry),
                        "rtt_thresholds" | "thresholds" | "rtts" | "rtt" => {
                            thresholds = self.rtt_thresholds(entry)?;
                        }
                        _ => self.unknown(entry),
                    }
                }
                mode_entry = mode?;
            }
            Value::String(_) => {}
            _ => return self.expected(entry, "a string, true, false or a block"),
        }
        let mode = self.string(mode_entry)?;
        let auto = match thresholds.is_empty() {
            true => Compression::auto(),
            false => Compression::Auto(thresholds),
        };
        let compression = match mode.to_ascii_lowercase().as_str() {
            "" if linked == Linked::Leafnodes => auto,
            "" | "accept" => Compression::Accept,
            "off" | "disabled" | "false" | "not supported" | "not_supported" => Compression::Off,
            "on" | "enabled" | "true" => linked.when_on(auto),
            "fast" | "s2_fast" => Compression::Always(Level::Fast),
            "better" | "s2_better" => Compression::Always(Level::Better),
            "best" | "s2_best" => Compression::Always(Level::Best),
            "auto" | "s2_auto" => auto,
            _ => {
                let reason = format!("unsupported compression mode {mode:?}");
                self.problem(&mode_entry.value.position, reason);
                return None;
            }
        };
        Some(compression)
    }

    /// Round trip times in ascending order, where zero leaves a level out.
    fn rtt_thresholds(&mut self, entry: &Entry) -> Option<Vec<Duration>> {
        let mut thresholds: Vec<Duration> = Vec::new();
        for node in self.array(entry)? {
            let nanos = self.signed_duration(&entry.key, node)?;
            thresholds.push(duration::from_nanos(nanos.max(0)).unwrap_or_default());
        }
        while thresholds.pop_if(|threshold| threshold.is_zero()).is_some() {}
        let used: Vec<_> = thresholds
            .iter()
            .filter(|threshold| !threshold.is_zero())
            .collect();
        let reason = if thresholds.is_empty() {
            "compression requires at least one RTT threshold"
        } else if thresholds.len() > RTT_THRESHOLD_COUNT_MAX {
            "compression should have no more than 4 RTT thresholds"
        } else if !used.is_sorted() {
            "RTT threshold values should be in ascending order"
        } else {
            return Some(thresholds);
        };
        self.invalid(entry, reason)
    }
}
