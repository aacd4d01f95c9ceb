//! The servers' configuration, in nats-server's syntax. It contains keys, so it is stored in a Secret.
//!
//! Each server has its own complete file. A hash of the file and of the certificates that it names is in the server's metadata,
//! so a running server reports which configuration it has loaded.

mod advertisement;
mod kept;
mod links;

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use api::cluster::{Cipher, ClientTls, Expose, LogLevel};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use settings::monitor_login::{METADATA_KEY, digest};
use sha2::{Digest, Sha256};

use super::super::authority::Authority;
use super::super::certificates::Listener;
use super::super::floor::FLOOR;
use super::super::last_applied::LastApplied;
use super::super::monitor_login;
use super::super::overrides::Overrides;
use super::super::route_tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, Rollout};
use super::super::validate::{ValidCluster, ValidPool};
use super::{Sizes, metadata, servers};
use crate::cluster::default_tls;
use crate::names;
use advertisement::Advertisement;

/// Hashes are short, because users compare them too. 64 bits suffice to distinguish all versions.
const HASH_BYTES: usize = 8;

/// One server's configuration.
#[derive(Default)]
pub struct Config {
    /// The text of each of its files, by name.
    pub files: BTreeMap<String, String>,
    /// The hash in the file that its pod reads.
    pub hash: String,
}

/// The configuration of every server, by its name.
pub fn render(
    cluster: &ValidCluster,
    sizes: &Sizes,
    rollout: &Rollout,
) -> BTreeMap<String, Config> {
    let pins = rollout.pins().unwrap_or_default();
    let mut entries = format!(
        ", {}: {}",
        names::ROUTE_TLS_METADATA,
        quoted(&rollout.revision())
    );
    if let Some(token) = &cluster.monitor_token {
        let required = quoted(&digest(token.expose()));
        write!(entries, ", {METADATA_KEY}: {required}").ok();
    }
    let servers = servers(cluster, sizes);
    let routes: Vec<String> = servers
        .iter()
        .map(|(_, server)| {
            let host = names::server_host(&cluster.name, &cluster.namespace, server);
            quoted(&format!("nats://{host}:{}", names::CLUSTER_PORT))
        })
        .collect();
    servers
        .iter()
        .map(|(pool, server)| {
            let mut desired = String::new();
            // Writing to a `String` cannot fail.
            write(&mut desired, cluster, pool, server, &routes, &pins).ok();
            let files = &cluster.hold.files;
            let own = files.slot_of(server);
            let mut config = Config::default();
            for slot in files.slots(server) {
                let stored = files.kept(server, slot);
                let text = stored.map_or_else(|| desired.clone(), |it| kept::refresh(it, &desired));
                let hash = hash(&format!("{text}{entries}"), cluster);
                let metadata = format!("{}: {}{entries}", names::CONFIG_METADATA, quoted(&hash));
                let text = format!("{text}server_metadata {{ {metadata} }}\n");
                config.files.insert(slot.file(server), text);
                if slot == own {
                    config.hash = hash;
                }
            }
            (server.clone(), config)
        })
        .collect()
}

/// The draft configuration of the first server.
pub fn sample(cluster: &ValidCluster) -> String {
    let pool = cluster.pools.first();
    let text = pool.map(|pool| draft(cluster, pool, &names::server(&pool.stateful_set, 0)));
    text.unwrap_or_default()
}

/// The configuration of one server, without routes to the others.
pub fn draft(cluster: &ValidCluster, pool: &ValidPool, server: &str) -> String {
    let mut text = String::new();
    let any_pin = "0".repeat(64);
    write(&mut text, cluster, pool, server, &[], &[&any_pin]).ok();
    text
}

/// The Secret with the servers' certificates, if any listener uses TLS.
pub fn certificates(cluster: &ValidCluster) -> Option<Secret> {
    let data = cluster.certificates.data();
    let name = names::certificates_secret(&cluster.name);
    let secret = (!data.is_empty()).then(|| opaque(cluster, &name, data))?;
    // While the managed CA is being replaced, only this Secret has the certificate that all clients trust.
    Some(match cluster.certificates.ca_switch_times.is_empty() {
        true => secret,
        false => retained(cluster, secret),
    })
}

pub fn managed_ca(cluster: &ValidCluster, authority: &Authority) -> Secret {
    opaque(cluster, &authority.leaf.name, authority.data())
}

/// Clients trust this CA, so it outlives the Cluster like the keys.
pub fn client_ca(cluster: &ValidCluster, authority: &Authority) -> Secret {
    let mut data = authority.data();
    data.extend([default_tls::record(&cluster.served().spec)]);
    retained(cluster, opaque(cluster, &authority.leaf.name, data))
}

fn retained(cluster: &ValidCluster, secret: Secret) -> Secret {
    Secret {
        metadata: metadata::retained(cluster, secret.metadata.name.as_deref().unwrap_or_default()),
        ..secret
    }
}

pub fn secret(
    cluster: &ValidCluster,
    configs: &BTreeMap<String, Config>,
    rollout: &Rollout,
) -> Secret {
    let mut files = rollout.data();
    let remotes = cluster.remotes.iter().flat_map(|remote| &remote.resolved);
    files.extend(remotes.flat_map(|remote| remote.files()));
    files.extend(cluster.token_login.file());
    files.extend(cluster.monitor_token.as_ref().map(monitor_login::file));
    files.extend(cluster.hold.record.as_ref().and_then(LastApplied::file));
    let texts = configs.values().flat_map(|config| config.files.clone());
    files.extend(texts.map(|(name, text)| (name, ByteString(text.into_bytes()))));
    opaque(cluster, &names::config_secret(&cluster.name), files)
}

fn opaque(cluster: &ValidCluster, name: &str, data: BTreeMap<String, ByteString>) -> Secret {
    Secret {
        metadata: metadata::owned(cluster, name),
        data: Some(data),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    }
}

fn hash(text: &str, cluster: &ValidCluster) -> String {
    let mut hasher = Sha256::new();
    hasher.update(text);
    let mounted = Listener::ALL
        .into_iter()
        .filter(|listener| listener.directory().is_some());
    for tls in mounted.filter_map(|listener| cluster.certificates.of(listener)) {
        hasher.update(tls.hash());
    }
    let digest = hasher.finalize();
    let mut text = String::new();
    for byte in digest.iter().take(HASH_BYTES) {
        write!(text, "{byte:02x}").ok();
    }
    text
}

fn write(
    out: &mut String,
    cluster: &ValidCluster,
    pool: &ValidPool,
    server: &str,
    routes: &[String],
    route_pins: &[&str],
) -> fmt::Result {
    let spec = &cluster.spec;
    let mut more = Overrides::of(spec);
    writeln!(out, "# Written by weir-operator: changes here are lost.")?;
    writeln!(out, "server_name: {}", quoted(server))?;
    let tags: Vec<String> = cluster
        .tags(pool, server)
        .iter()
        .map(|tag| quoted(tag))
        .collect();
    writeln!(out, "server_tags: [{}]", tags.join(", "))?;
    writeln!(out, "listen: \"0.0.0.0:{}\"", names::CLIENT_PORT)?;
    writeln!(out, "http: \"0.0.0.0:{}\"", names::MONITOR_PORT)?;
    let host = names::server_host(&cluster.name, &cluster.namespace, server);
    let own = Advertisement::of(cluster, server, &host);
    writeln!(out, "client_advertise: {}", quoted(&own.client))?;
    match spec.log_level {
        LogLevel::Info => {}
        LogLevel::Debug => writeln!(out, "debug: true")?,
        LogLevel::Trace => writeln!(out, "debug: true\ntrace: true")?,
    }
    write_trust(out, cluster)?;
    if let Some(logins) = &cluster.logins.statement {
        out.push_str(logins.expose());
    }
    out.push_str(&cluster.token_login.config.statement);
    write_limits(out, cluster)?;
    if let Some(tls) = &spec.listeners.client.tls {
        let certificates = client_certificates(tls, names::CLIENT_TLS_PATH);
        write_tls(out, "", certificates, more.take(&["tls"]))?;
    }
    write_websocket(out, cluster, &own.websocket, &mut more)?;
    write_mqtt(out, cluster, &mut more)?;
    links::write_leafnodes(out, cluster, &mut more)?;
    links::write_gateway(out, cluster, &host, &mut more)?;
    write_jetstream(out, cluster, pool, server, &mut more)?;
    writeln!(out, "cluster {{")?;
    writeln!(out, "  name: {}", quoted(&cluster.name))?;
    writeln!(out, "  listen: \"0.0.0.0:{}\"", names::CLUSTER_PORT)?;
    writeln!(out, "  routes: [{}]", routes.join(", "))?;
    if own.is_hidden {
        writeln!(out, "  no_advertise: true")?;
    }
    let mut tls_options = more.take(&["cluster", "tls"]);
    let path = names::CONFIG_PATH;
    let certificates = format!(
        "cert_file: \"{path}/{CERTIFICATE_FILE}\", key_file: \"{path}/{KEY_FILE}\", ca_file: \"{path}/{CA_FILE}\", verify: true"
    );
    // The pins come last, so that they take precedence over `configOverrides`.
    tls_options.push(format!("pinned_certs: {}", serde_json::json!(route_pins)));
    write_tls(out, "  ", certificates, tls_options)?;
    write_more(out, "  ", more.take(&["cluster"]))?;
    writeln!(out, "}}")?;
    write_more(out, "", more.take(&[]))
}

fn write_more(out: &mut String, indent: &str, options: Vec<String>) -> fmt::Result {
    let mut options = options.iter();
    options.try_for_each(|option| writeln!(out, "{indent}{option}"))
}

fn write_tls(
    out: &mut String,
    indent: &str,
    certificates: String,
    more: Vec<String>,
) -> fmt::Result {
    let options: Vec<String> = std::iter::once(certificates).chain(more).collect();
    writeln!(out, "{indent}tls {{ {} }}", options.join(", "))
}

/// Writes the trusted operator, the system account and the account resolver.
fn write_trust(out: &mut String, cluster: &ValidCluster) -> fmt::Result {
    let trust = &cluster.bootstrap;
    let accounts = quoted(&format!("{}/accounts", names::DATA_PATH));
    writeln!(out, "operator: {}", trust.operator_token)?;
    writeln!(out, "system_account: {}", trust.system_account)?;
    writeln!(
        out,
        "resolver {{ type: full, dir: {accounts}, allow_delete: true }}"
    )?;
    let (account, token) = (&trust.system_account, &trust.system_account_token);
    writeln!(out, "resolver_preload {{ {account}: {token} }}")
}

fn write_limits(out: &mut String, cluster: &ValidCluster) -> fmt::Result {
    let Some(limits) = &cluster.spec.limits else {
        return Ok(());
    };
    let numbers = [
        ("max_connections", limits.max_connections.map(u64::from)),
        ("max_payload", limits.max_payload.map(|size| size.bytes())),
        ("max_pending", limits.max_pending.map(|size| size.bytes())),
        ("max_subscriptions", limits.max_subscriptions.map(u64::from)),
    ];
    for (key, value) in numbers {
        if let Some(value) = value {
            writeln!(out, "{key}: {value}")?;
        }
    }
    if let Some(deadline) = limits.write_deadline {
        writeln!(out, "write_deadline: {}", time(deadline))?;
    }
    Ok(())
}

fn write_websocket(
    out: &mut String,
    cluster: &ValidCluster,
    address: &str,
    more: &mut Overrides,
) -> fmt::Result {
    let Some(websocket) = &cluster.spec.listeners.websocket else {
        return Ok(());
    };
    let port = names::WEBSOCKET_PORT;
    writeln!(out, "websocket {{")?;
    writeln!(out, "  listen: \"0.0.0.0:{port}\"")?;
    writeln!(out, "  advertise: {}", quoted(address))?;
    match &websocket.tls {
        Some(tls) => {
            let certificates = client_certificates(tls, names::WEBSOCKET_TLS_PATH);
            write_tls(out, "  ", certificates, more.take(&["websocket", "tls"]))?;
        }
        None => writeln!(out, "  no_tls: true")?,
    }
    if !websocket.allowed_origins.is_empty() {
        let origins: Vec<String> = websocket
            .allowed_origins
            .iter()
            .map(|origin| quoted(origin))
            .collect();
        writeln!(out, "  allowed_origins: [{}]", origins.join(", "))?;
    }
    if websocket.same_origin {
        writeln!(out, "  same_origin: true")?;
    }
    if websocket.compression {
        writeln!(out, "  compression: true")?;
    }
    write_more(out, "  ", more.take(&["websocket"]))?;
    writeln!(out, "}}")
}

fn write_mqtt(out: &mut String, cluster: &ValidCluster, more: &mut Overrides) -> fmt::Result {
    let Some(mqtt) = &cluster.spec.listeners.mqtt else {
        return Ok(());
    };
    writeln!(out, "mqtt {{")?;
    writeln!(out, "  listen: \"0.0.0.0:{}\"", names::mqtt_port(mqtt))?;
    if let Some(tls) = &mqtt.tls {
        let certificates = client_certificates(tls, names::MQTT_TLS_PATH);
        write_tls(out, "  ", certificates, more.take(&["mqtt", "tls"]))?;
    }
    let brokers = cluster.pools.iter().map(|pool| pool.replicas).sum();
    let domain = cluster.spec.jetstream.domain.as_deref();
    let mut mqtt = mqtt.clone();
    mqtt.wait_for_streams
        .get_or_insert(cluster.mqtt_waits_by_default);
    write_more(out, "  ", mqtt.statements(brokers, domain))?;
    write_more(out, "  ", more.take(&["mqtt"]))?;
    writeln!(out, "}}")
}

fn write_jetstream(
    out: &mut String,
    cluster: &ValidCluster,
    pool: &ValidPool,
    server: &str,
    more: &mut Overrides,
) -> fmt::Result {
    let jetstream = &cluster.spec.jetstream;
    // By default a tenth of the volume is left for Raft logs, which do not count as stream data.
    let file_store = jetstream
        .file_store
        .map_or_else(|| pool.volume.bytes() / 10 * 9, |size| size.bytes());
    writeln!(out, "jetstream {{")?;
    writeln!(out, "  store_dir: {}", quoted(names::DATA_PATH))?;
    writeln!(out, "  max_file_store: {file_store}")?;
    if let Some(memory) = jetstream.memory_store {
        writeln!(out, "  max_memory_store: {}", memory.bytes())?;
    }
    if let Some(domain) = &jetstream.domain {
        writeln!(out, "  domain: {}", quoted(domain))?;
    }
    if let Some(tag) = &jetstream.unique_tag {
        writeln!(out, "  unique_tag: {}", quoted(tag))?;
    }
    if let Some(interval) = jetstream.sync_interval {
        writeln!(out, "  sync_interval: {}", time(interval))?;
    }
    if cluster.hold.pins_level {
        writeln!(out, "  max_feature_level: {FLOOR}")?;
    }
    write_encryption(out, cluster)?;
    write_archive(out, cluster)?;
    write_more(out, "  ", Vec::from_iter(cluster.recovery.config(server)))?;
    let more_limits = more.take(&["jetstream", "limits"]);
    if jetstream.limits.is_some() || !more_limits.is_empty() {
        let ceilings = jetstream.limits.clone().unwrap_or_default();
        writeln!(out, "  limits {{")?;
        let numbers = [
            ("max_ack_pending", ceilings.max_ack_pending),
            ("max_ha_assets", ceilings.max_replicas_per_server),
            ("max_request_batch", ceilings.max_request_batch),
        ];
        for (key, value) in numbers {
            if let Some(value) = value {
                writeln!(out, "    {key}: {value}")?;
            }
        }
        if let Some(window) = ceilings.duplicate_window {
            writeln!(out, "    duplicate_window: {}", time(window))?;
        }
        write_more(out, "    ", more_limits)?;
        writeln!(out, "  }}")?;
    }
    write_more(out, "  ", more.take(&["jetstream"]))?;
    writeln!(out, "}}")
}

fn write_encryption(out: &mut String, cluster: &ValidCluster) -> fmt::Result {
    let encryption = cluster.spec.jetstream.encryption.as_ref();
    let Some((encryption, keys)) = encryption.zip(cluster.storage_keys.as_ref()) else {
        return Ok(());
    };
    writeln!(out, "  key: {}", quoted(keys.key.expose()))?;
    if let Some(previous) = &keys.previous {
        writeln!(out, "  prev_key: {}", quoted(previous.expose()))?;
    }
    let cipher = match encryption.cipher {
        Cipher::ChaCha => "chacha",
        Cipher::Aes => "aes",
    };
    writeln!(out, "  cipher: {cipher}")
}

fn write_archive(out: &mut String, cluster: &ValidCluster) -> fmt::Result {
    let Some(archive) = &cluster.spec.jetstream.archive else {
        return Ok(());
    };
    writeln!(out, "  archive {{")?;
    writeln!(out, "    url: {}", quoted(&archive.url()))?;
    for (key, text) in [("region", &archive.region), ("endpoint", &archive.endpoint)] {
        if let Some(text) = text {
            writeln!(out, "    {key}: {}", quoted(text))?;
        }
    }
    if let Some(keys) = &cluster.archive_keys {
        writeln!(out, "    access_key_id: {}", quoted(&keys.id))?;
        writeln!(
            out,
            "    secret_access_key: {}",
            quoted(keys.secret.expose())
        )?;
    }
    if let Some(after) = archive.after {
        writeln!(out, "    after: {}", time(after))?;
    }
    if !cluster.archive_approvals.is_empty() {
        let values = Vec::from_iter(cluster.archive_approvals.iter().map(|it| quoted(it)));
        writeln!(out, "    approve: [{}]", values.join(", "))?;
    }
    if let Some(size) = archive.max_cache {
        writeln!(out, "    max_cache: {}", size.bytes())?;
    }
    writeln!(out, "  }}")
}

/// The address that a server advertises to clients.
fn advertised(expose: Option<&Expose>, host: &str, port: i32) -> String {
    let configured = expose.and_then(|expose| expose.advertised(port));
    configured.unwrap_or_else(|| format!("{host}:{port}"))
}

fn client_certificates(tls: &ClientTls, path: &str) -> String {
    let pair = certificate(path);
    match tls.verify {
        true => format!("{pair}, ca_file: \"{path}/ca.crt\", verify: true"),
        false => pair,
    }
}

fn certificate(path: &str) -> String {
    format!("cert_file: \"{path}/tls.crt\", key_file: \"{path}/tls.key\"")
}

/// Formats a duration in a unit that the configuration syntax supports. It has no unit for days.
fn time(duration: api::Duration) -> String {
    let nanos = duration.as_nanos();
    match nanos % 1_000_000_000 {
        0 => quoted(&format!("{}s", nanos / 1_000_000_000)),
        _ => quoted(&format!("{nanos}ns")),
    }
}

fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
