//! `remotes` of `leafnodes`.

use std::path::PathBuf;
use std::time::Duration;

use super::cluster::Linked;
use super::tls::Side;
use super::{Reader, is_url, set};
use crate::options::{HttpProxy, LeafRemote, RemoteCredentials, Tls, scheme_of};
use crate::placeholders::Scope;
use crate::redact::redacted_url;
use crate::value::{Entry, Node, Value};

const SEED_LENGTH: usize = 58;
/// The part of a `tls` block that applies to a proxy.
const PROXY_TLS_KEYS: &[&str] = &[
    "ca_file",
    "cert_file",
    "key_file",
    "insecure",
    "timeout",
    "min_version",
    "cipher_suites",
    "allow_insecure_cipher_suites",
    "curve_preferences",
];

impl Reader<'_> {
    pub fn leaf_remotes(&mut self, entry: &Entry) -> Option<Vec<LeafRemote>> {
        let mut remotes: Vec<LeafRemote> = Vec::new();
        for node in self.array(entry)? {
            let Some(remote) = self.leaf_remote(node) else {
                continue;
            };
            if let Err(reason) = check_proxy(&remote) {
                self.problem(&node.position, reason);
            }
            if remotes.iter().any(|other| other.is_same_link(&remote)) {
                let reason = format!("duplicate remote {}", remote.name());
                self.problem(&node.position, reason);
            }
            remotes.push(remote);
        }
        Some(remotes)
    }

    fn leaf_remote(&mut self, node: &Node) -> Option<LeafRemote> {
        let mut remote = LeafRemote::default();
        for entry in &self.map_node("remotes", node)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                // How the hub is reached.
                "url" | "urls" => match entry.value.value {
                    Value::Array(_) => set(&mut remote.urls, self.urls(entry, "leafnode")),
                    _ => remote.urls.extend(self.url(&entry.value, "leafnode")),
                },
                "no_randomize" | "dont_randomize" => {
                    set(&mut remote.no_randomize, self.boolean(entry))
                }
                "ignore_discovered_servers" => {
                    set(&mut remote.ignore_discovered_servers, self.boolean(entry))
                }
                "creds" | "credentials" => {
                    let file = self.credentials_file(entry).map(RemoteCredentials::File);
                    self.remote_credentials(entry, &mut remote, file);
                }
                "nkey" | "seed" => {
                    let seed = self.user_seed(entry).map(RemoteCredentials::Seed);
                    self.remote_credentials(entry, &mut remote, seed);
                }
                "tls" => set(&mut remote.tls, self.tls(entry, Side::Clients)),
                "proxy" => remote.proxy = self.http_proxy(entry),
                "ws_compress"
                | "ws_compression"
                | "websocket_compress"
                | "websocket_compression" => {
                    set(&mut remote.websocket_compression, self.boolean(entry))
                }
                "ws_no_masking" | "websocket_no_masking" => {
                    set(&mut remote.websocket_no_masking, self.boolean(entry))
                }
                "first_info_timeout" => {
                    set(&mut remote.first_info_timeout, self.nonzero_duration(entry))
                }
                "dial_timeout" => remote.dial_timeout = self.nonzero_duration(entry),
                "disabled" => set(&mut remote.disabled, self.boolean(entry)),
                // What crosses the link.
                "account" | "local" => set(&mut remote.account, self.text(entry).flatten()),
                "hub" => set(&mut remote.is_hub, self.boolean(entry)),
                "deny_imports" | "deny_import" => {
                    set(&mut remote.deny_imports, self.subjects(entry, false))
                }
                "deny_exports" | "deny_export" => {
                    set(&mut remote.deny_exports, self.subjects(entry, false))
                }
                "isolate_leafnode_interest" | "isolate" => {
                    set(&mut remote.isolate, self.boolean(entry))
                }
                "request_isolation" => set(&mut remote.request_isolation, self.boolean(entry)),
                "compression" => set(
                    &mut remote.compression,
                    self.compression(entry, Linked::Leafnodes),
                ),
                "jetstream_cluster_migrate" | "js_cluster_migrate" => {
                    remote.jetstream_cluster_migrate = self.migration_delay(entry);
                }
                _ => self.unknown(entry),
            }
        }
        let scope = Scope::Remote(&remote.account);
        let denied = [&mut remote.deny_imports, &mut remote.deny_exports];
        for subject in denied.into_iter().flatten() {
            *subject = self.expanded(subject.clone(), scope, &node.position);
        }
        Some(remote)
    }

    fn remote_credentials(
        &mut self,
        entry: &Entry,
        remote: &mut LeafRemote,
        credentials: Option<RemoteCredentials>,
    ) {
        if let Some(credentials) = credentials
            && remote.credentials.replace(credentials).is_some()
        {
            let reason = "Remote leafnode can not have both creds and nkey defined";
            self.problem(&entry.position, reason);
        }
    }

    /// A path with `~` and environment variables expanded. The file is read at each connect.
    fn credentials_file(&mut self, entry: &Entry) -> Option<PathBuf> {
        let path = expand_variables(&self.text(entry)??, self.source.environment);
        let Some(in_home) = path.strip_prefix('~') else {
            return Some(path.into());
        };
        let Some(home) = (self.source.environment)("HOME") else {
            return self.invalid(entry, "cannot expand '~': $HOME is not set");
        };
        Some(PathBuf::from(home).join(in_home.trim_start_matches('/')))
    }

    fn user_seed(&mut self, entry: &Entry) -> Option<String> {
        let seed = self.string(entry)?;
        // The server verifies the checksum when it loads the key.
        if !seed.starts_with("SU") || seed.len() != SEED_LENGTH {
            return self.invalid(entry, "Remote leafnode nkey is not a valid seed");
        }
        Some(seed)
    }

    fn migration_delay(&mut self, entry: &Entry) -> Option<Duration> {
        match &entry.value.value {
            Value::Bool(migrates) => migrates.then_some(Duration::ZERO),
            Value::Map(map) => {
                let mut delay = Duration::ZERO;
                for entry in &map.entries {
                    match entry.key.to_ascii_lowercase().as_str() {
                        "leader_migrate_delay" => set(&mut delay, self.duration(entry)),
                        _ => self.unknown(entry),
                    }
                }
                Some(delay)
            }
            _ => self.expected(entry, "true, false or a block"),
        }
    }

    fn http_proxy(&mut self, entry: &Entry) -> Option<HttpProxy> {
        let mut proxy = HttpProxy::default();
        for entry in &self.map(entry)?.entries {
            match entry.key.to_ascii_lowercase().as_str() {
                "url" => set(&mut proxy.url, self.string(entry)),
                "username" => set(&mut proxy.user, self.text(entry)),
                "password" => set(&mut proxy.password, self.text(entry)),
                "timeout" => proxy.timeout = self.nonzero_duration(entry),
                "tls" => proxy.tls = self.proxy_tls(entry),
                _ => self.unknown(entry),
            }
        }
        Some(proxy).filter(|proxy| *proxy != HttpProxy::default())
    }

    fn proxy_tls(&mut self, entry: &Entry) -> Option<Tls> {
        for entry in &self.map(entry)?.entries {
            if !PROXY_TLS_KEYS.contains(&entry.key.to_ascii_lowercase().as_str()) {
                let reason = format!("{:?} is not supported for proxy TLS", entry.key);
                self.problem(&entry.position, reason);
            }
        }
        self.tls(entry, Side::Clients)
    }
}

fn check_proxy(remote: &LeafRemote) -> Result<(), String> {
    let Some(proxy) = &remote.proxy else {
        return Ok(());
    };
    if proxy.url.is_empty() {
        return Err("proxy URL must be specified when other proxy options are set".into());
    }
    if !is_url(&proxy.url) {
        return Err(format!("invalid proxy URL: {:?}", redacted_url(&proxy.url)));
    }
    let scheme = scheme_of(&proxy.url);
    if scheme != "http" && scheme != "https" {
        return Err(format!(
            "proxy URL scheme must be http or https, got: {scheme}"
        ));
    }
    let address = proxy.url.split('/').nth(2);
    if address.is_none_or(str::is_empty) {
        return Err("proxy URL must specify a host".into());
    }
    if proxy.tls.is_some() && scheme != "https" {
        return Err(format!(
            "proxy TLS configuration requires an https proxy URL, got: {scheme}"
        ));
    }
    if proxy.user.is_some() != proxy.password.is_some() {
        return Err("proxy username and password must both be specified or both be empty".into());
    }
    match remote.urls.iter().find(|url| scheme_of(url) == "wss") {
        Some(url) if remote.tls.is_none() => Err(format!(
            "proxy is configured but remote URL {} requires TLS and no TLS configuration is provided",
            redacted_url(url)
        )),
        _ => Ok(()),
    }
}

/// Replaces `$NAME` and `${NAME}`. A variable that is not set is empty, as in a shell.
fn expand_variables(text: &str, environment: &dyn Fn(&str) -> Option<String>) -> String {
    let mut parts = text.split('$');
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let braced = part.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (name, rest) = braced.unwrap_or_else(|| {
            let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            part.split_at(end.unwrap_or(part.len()))
        });
        match name {
            "" => expanded.push('$'),
            name => expanded.extend(environment(name)),
        }
        expanded.push_str(rest);
    }
    expanded
}
