//! What a server that runs has to do to run with another configuration.
//!
//! [`Options::reload_into`] compares two configurations. It either finds an option that no running
//! server can change, and then nothing of the new configuration applies, or it names what changes.

mod changes;
mod fixed;
mod show;

use std::collections::BTreeSet;

use crate::options::{JetStream, Options};

/// A part of a server that takes in changes as one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Logging,
    Limits,
    /// Users, accounts, and everything else that decides who may do what.
    Accounts,
    /// TLS on the client port.
    Tls,
    /// The listener for WebSocket clients.
    WebSocket,
    Mqtt,
    /// Everything about the cluster but its routes.
    Cluster,
    Routes,
    Leafnodes,
    Gateway,
    /// Addresses that clients are told.
    Advertise,
    /// What is only shown or used to place replicas: tags, metadata.
    Facts,
    /// The pid file and the ports file.
    Files,
    /// When segments are archived, and how much of the archive is kept here.
    Archive,
    /// Whether JetStream is on, and how much it offers to streams.
    JetStream,
}

/// One option that changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub part: Part,
    /// The option and its new value, for the log: `max_payload = 1024`.
    pub text: String,
}

/// Everything that changes, in the order in which the log tells it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    pub changes: Vec<Change>,
}

impl Plan {
    pub fn parts(&self) -> BTreeSet<Part> {
        self.changes.iter().map(|change| change.part).collect()
    }
}

/// An option that only a restart can change.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NotReloadable(String);

impl Options {
    /// How a server that runs with these options gets to run with `new`, both as they were read.
    pub fn reload_into(&self, new: &Options) -> Result<Plan, NotReloadable> {
        let mut reached = self.clone();
        if !(self.jetstream.enabled && new.jetstream.enabled) {
            // What does not run follows no options, and begins with any.
            reached.jetstream = new.jetstream.clone();
        }
        fixed::check(&reached, new)?;
        reached.take_reloadable(new);
        if reached != *new {
            // An option that nobody has thought of yet is one that cannot be changed.
            return Err(NotReloadable(
                "config reload not supported for one of the changed options".to_owned(),
            ));
        }
        Ok(changes::between(self, new))
    }

    /// Takes over every option that a running server can change, and no other.
    fn take_reloadable(&mut self, new: &Options) {
        let old = std::mem::replace(self, new.clone());
        // Named one by one, so that whoever adds an option has to decide.
        let Options {
            config_file: _,
            config_digest: _,
            host,
            port,
            client_advertise: _,
            server_name,
            server_tags: _,
            server_metadata: _,
            monitoring,
            limits: _,
            logging: _,
            pid_file: _,
            ports_file_dir: _,
            profile_port,
            profile_block_rate: _,
            mappings: _,
            accounts: _,
            authorization: _,
            no_auth_user: _,
            default_sentinel: _,
            logins: _,
            token_issuers: _,
            system_account: _,
            no_system_account,
            operators,
            trusted_keys,
            resolver: _,
            resolver_tls: _,
            resolver_preload: _,
            resolver_pinned_accounts: _,
            tls: _,
            allow_non_tls: _,
            ocsp: _,
            ocsp_cache: _,
            jetstream,
            default_jetstream_domain,
            cluster,
            leafnodes,
            gateway,
            websocket,
            mqtt,
            connect_error_reports: _,
            reconnect_error_reports: _,
            no_fast_producer_stall: _,
            disable_sublist_cache,
            no_header_support: _,
            proxy_protocol: _,
            trusted_proxies: _,
            feature_flags,
            max_connect_line_bytes: _,
            allowed_algorithms: _,
            unserved: _,
            warnings: _,
        } = old;
        self.host = host;
        self.port = port;
        self.server_name = server_name;
        self.monitoring = monitoring;
        self.profile_port = profile_port;
        self.no_system_account = no_system_account;
        self.operators = operators;
        self.trusted_keys = trusted_keys;
        // Only a start looks for data of the previous key.
        let previous_encryption_key = self.jetstream.previous_encryption_key.take();
        let mut archive = jetstream.archive.clone();
        if let (Some(archive), Some(new)) = (&mut archive, self.jetstream.archive.take()) {
            archive.after = new.after;
            archive.max_cache_bytes = new.max_cache_bytes;
            archive.approvals = new.approvals;
        }
        self.jetstream = JetStream {
            previous_encryption_key,
            archive,
            meta_compact: self.jetstream.meta_compact,
            meta_compact_bytes: self.jetstream.meta_compact_bytes,
            meta_compact_sync: self.jetstream.meta_compact_sync,
            max_memory_bytes: self.jetstream.max_memory_bytes,
            max_store_bytes: self.jetstream.max_store_bytes,
            max_feature_level: self.jetstream.max_feature_level,
            limits: self.jetstream.limits.clone(),
            recovery: self.jetstream.recovery.clone(),
            // They only matter at a start, and are removed once the import is done.
            import: self.jetstream.import,
            import_dry_run: self.jetstream.import_dry_run,
            import_skip: self.jetstream.import_skip.clone(),
            ..jetstream
        };
        self.default_jetstream_domain = default_jetstream_domain;
        self.websocket.host = websocket.host;
        self.websocket.port = websocket.port;
        self.mqtt.host = mqtt.host;
        self.mqtt.port = mqtt.port;
        self.mqtt.js_domain = mqtt.js_domain;
        self.disable_sublist_cache = disable_sublist_cache;
        self.feature_flags = feature_flags;
        self.cluster.host = cluster.host;
        self.cluster.port = cluster.port;
        self.leafnodes.host = leafnodes.host;
        self.leafnodes.port = leafnodes.port;
        self.gateway.name = gateway.name;
        self.gateway.host = gateway.host;
        self.gateway.port = gateway.port;
    }
}

#[cfg(test)]
mod tests;
