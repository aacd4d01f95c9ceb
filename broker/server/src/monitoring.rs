//! Starts the HTTP monitoring endpoints, and collects the facts that they and the system services report.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::bail;
use arc_swap::ArcSwap;
use engine::Engine;
use identity::creds::token_in;
use jetstream::ApiError;
use monitor::{
    CertificateEnds, Configuration, JetStreamConfig, JetStreamFacts, JetStreamLimits, Listener,
    ServerFacts, Sources, Unready, claims,
};
use pki::ocsp;
use pki::tls;
use settings::Options;
use settings::options::{self, SyncInterval};
use sockets::{Hub, Phase, host_and_port};
use tokio::net::TcpListener;

use crate::https::{self, Certificates, HttpsListener};
use crate::switch::Switch;
use crate::{listen, mqtt, routes, websocket, with_source};

/// The monitoring listener.
pub struct Endpoint {
    listener: TcpListener,
    pub address: SocketAddr,
    /// `None` without TLS.
    pub certificates: Option<Certificates>,
}

impl Endpoint {
    pub fn scheme(&self) -> &'static str {
        match self.certificates {
            Some(_) => "https",
            None => "http",
        }
    }
}

/// Collects the data sources of monitoring.
pub fn sources(
    options: &Options,
    hub: &Arc<Hub>,
    jetstream: &Arc<Switch>,
    endpoint: Option<&Endpoint>,
) -> Arc<Sources> {
    let port = |scheme: &str| {
        let of_scheme = endpoint.filter(|endpoint| endpoint.scheme() == scheme);
        of_scheme.map_or(0, |endpoint| endpoint.address.port())
    };
    let running = jetstream.running().clone();
    let facts = ServerFacts {
        http_port: port("http"),
        https_port: port("https"),
        jetstream: running
            .get()
            .map(|engine| jetstream_facts(options, &engine)),
        ..facts(options, hub)
    };
    let (state, jetstream) = (hub.clone(), jetstream.clone());
    let healthy = move || match state.shared.phase() {
        Phase::Running if let Some(reason) = jetstream.awaited_upgrade() => {
            Err(Unready::JetStream(reason))
        }
        Phase::Running if let Some(verdict) = jetstream.refusal() => Err(Unready::Store(verdict)),
        Phase::Running if jetstream.has_failed() => {
            Err(Unready::JetStream(ApiError::NOT_ENABLED.to_string()))
        }
        Phase::Running => jetstream.import_status().map_or(Ok(()), |status| {
            Err(Unready::Server(format!(
                "importing nats-server's store: {status}"
            )))
        }),
        Phase::LameDuck => Err(Unready::Server("server is in lame duck mode".to_owned())),
        Phase::Stopped => Err(Unready::Server("server is shutting down".to_owned())),
    };
    let sources = Sources::new(hub.clone(), running, facts, healthy);
    if let Some(file) = options.config_file.clone() {
        sources.show_configuration(move |facts| compare_configuration(&file, facts));
    }
    sources
}

/// Compares the configuration in effect with its file, the includes and the operator JWTs that it names.
fn compare_configuration(file: &Path, facts: &ServerFacts) -> Configuration {
    let Ok(written) = with_source(|source| Options::read(file, source)) else {
        return Configuration::Unreadable;
    };
    let operators = written.operators.iter();
    let operators: Vec<&str> = operators.map(|operator| token_in(&operator.text)).collect();
    match written.config_digest == facts.config_digest && operators == facts.trusted_operators_jwt {
        true => Configuration::Current,
        false => Configuration::Outdated,
    }
}

/// The server facts after a reload to these options. Ports are unchanged.
pub fn reloaded_facts(sources: &Sources, hub: &Hub, options: &Options) -> ServerFacts {
    let now = sources.facts();
    let engine = sources.engine();
    ServerFacts {
        http_port: now.http_port,
        https_port: now.https_port,
        jetstream: engine.map(|engine| jetstream_facts(options, &engine)),
        ..facts(options, hub)
    }
}

fn facts(options: &Options, hub: &Hub) -> ServerFacts {
    let tls = options.tls.as_ref();
    let leaf_tls = options.leafnodes.tls.as_ref();
    let operators = options.operators.iter();
    let operators: Vec<&str> = operators.map(|operator| token_in(&operator.text)).collect();
    ServerFacts {
        feature_flags: monitor::FeatureFlags {
            js_ack_fc_v2: options.has_scoped_acks(),
            ..Default::default()
        },
        // True also if INFO does not announce it because there is a `no_auth_user`.
        auth_required: hub.shared.is_auth_required() || options.users().next().is_some(),
        tls_required: tls.is_some() && !options.allow_non_tls,
        tls_verify: tls.is_some_and(|tls| tls.verify || tls.verify_and_map),
        tls_ocsp_peer_verify: !options.allow_non_tls && tls.is_some_and(ocsp::clients::is_enabled),
        tls_timeout: tls.map_or(Duration::from_secs(2), |tls| tls.timeout),
        certificate_ends: CertificateEnds {
            client: tls.and_then(tls::not_after),
            cluster: options.cluster.tls.as_ref().and_then(tls::not_after),
            websocket: options.websocket.tls.as_ref().and_then(tls::not_after),
            mqtt: mqtt::tls(options).and_then(tls::not_after),
            leafnode: leaf_tls.and_then(tls::not_after),
            gateway: options.gateway.tls.as_ref().and_then(tls::not_after),
        },
        http_host: http_host(options),
        http_base_path: options.monitoring.base_path.clone(),
        config_load_time: SystemTime::now(),
        config_digest: options.config_digest.clone(),
        trusted_proxies: options.trusted_proxies.clone(),
        tags: options.server_tags.clone(),
        websocket: websocket::varz(options),
        mqtt: mqtt::varz(options),
        metadata: options.server_metadata.clone(),
        has_account_jwts: options.has_account_jwts(),
        has_account_server: matches!(options.resolver, Some(options::Resolver::Url(_))),
        trusted_operators_claim: operators.iter().filter_map(|text| claims(text)).collect(),
        trusted_operators_jwt: operators.into_iter().map(str::to_owned).collect(),
        cluster_urls: routes::urls(options)
            .unwrap_or_default()
            .into_iter()
            .map(|url| format!("{}:{}", url.host, url.port))
            .collect(),
        leaf_ocsp_peer_verify: leaf_tls.is_some_and(ocsp::clients::is_enabled),
        ..ServerFacts::default()
    }
}

fn jetstream_facts(options: &Options, engine: &Engine) -> JetStreamFacts {
    let env = engine.env();
    let (offered, offer) = (&env.options, env.offer());
    let sync_interval = match options.jetstream.sync_interval {
        SyncInterval::Unset | SyncInterval::Always => Duration::ZERO,
        SyncInterval::Every(interval) => interval,
    };
    let config = JetStreamConfig {
        store_dir: offered.store_dir.display().to_string(),
        max_memory: offer.max_memory_bytes,
        max_storage: offer.max_file_bytes,
        sync_interval: i64::try_from(sync_interval.as_nanos()).unwrap_or(i64::MAX),
        sync_always: sync_interval.is_zero(),
        strict: options.jetstream.strict,
        domain: offered.domain.clone(),
        unique_tag: offered.unique_tag.clone().unwrap_or_default(),
    };
    JetStreamFacts {
        config,
        limits: limits(&options.jetstream.limits),
    }
}

fn limits(configured: &options::JetStreamLimits) -> JetStreamLimits {
    let count = |limit: Option<u64>| i64::try_from(limit.unwrap_or(0)).unwrap_or(i64::MAX);
    let nanoseconds = |time: Option<Duration>| {
        let time = time.unwrap_or_default().as_nanos();
        i64::try_from(time).unwrap_or(i64::MAX)
    };
    let batch = &configured.batch;
    JetStreamLimits {
        max_request_batch: count(configured.max_request_batch),
        max_ack_pending: count(configured.max_ack_pending),
        max_ha_assets: count(configured.max_ha_assets),
        max_duplicate_window: nanoseconds(configured.duplicate_window),
        max_batch_inflight_per_stream: count(batch.max_inflight_per_stream),
        max_batch_inflight_total: count(batch.max_inflight_total),
        max_batch_size: count(batch.max_messages),
        max_batch_timeout: nanoseconds(batch.timeout),
        default_max_consumers: match configured.default_max_consumers {
            Some(max) => count(Some(max)),
            None => -1,
        },
    }
}

/// The monitoring port, with its certificates if it uses TLS.
pub fn configured(
    options: &Options,
) -> anyhow::Result<Option<(options::Port, Option<Certificates>)>> {
    let monitoring = &options.monitoring;
    let (port, certificates) = match (monitoring.http_port, monitoring.https_port) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => bail!("can't specify both http_port and https_port; remove one"),
        (Some(port), None) => (port, None),
        (None, Some(port)) => {
            let config = https::config(options.tls.as_ref())?;
            (port, Some(Arc::new(ArcSwap::new(config))))
        }
    };
    Ok(Some((port, certificates)))
}

/// The monitoring listener, if one is configured.
pub async fn bind(options: &Options) -> anyhow::Result<Option<Endpoint>> {
    let Some((port, certificates)) = configured(options)? else {
        return Ok(None);
    };
    let listener = listen::bind(&http_host(options), port, "monitoring").await?;
    Ok(Some(Endpoint {
        address: listener.local_addr()?,
        listener,
        certificates,
    }))
}

fn http_host(options: &Options) -> String {
    options
        .monitoring
        .host
        .clone()
        .unwrap_or_else(|| options.host.clone())
}

/// Serves the endpoints until the hub stops.
pub fn serve(
    endpoint: Endpoint,
    sources: Arc<Sources>,
    options: &Options,
    hub: &Arc<Hub>,
) -> io::Result<()> {
    tracing::info!(
        "Starting {} monitor on {}",
        endpoint.scheme(),
        host_and_port(&http_host(options), endpoint.address.port())
    );
    let base_path = options.monitoring.base_path.clone();
    match endpoint.certificates {
        None => spawn(endpoint.listener, sources, base_path, hub),
        Some(certificates) => {
            let listener = HttpsListener::new(endpoint.listener, certificates)?;
            spawn(listener, sources, base_path, hub);
        }
    }
    Ok(())
}

fn spawn(
    listener: impl Listener<Addr = SocketAddr>,
    sources: Arc<Sources>,
    base_path: String,
    hub: &Arc<Hub>,
) {
    let stopped = stopped(hub);
    task_cpu::spawn("monitor", async move {
        if let Err(error) = monitor::serve(listener, sources, &base_path, stopped).await {
            tracing::error!(%error, "monitoring server failed");
        }
    });
}

/// Serves profiles until the hub stops, if a port is configured for them. Returns its address.
pub async fn profile(options: &Options, hub: &Arc<Hub>) -> anyhow::Result<Option<SocketAddr>> {
    let Some(port) = options.profile_port else {
        return Ok(None);
    };
    let listener = listen::bind(&options.host, port, "profiling").await?;
    let address = listener.local_addr()?;
    tracing::info!("profiling port: {}", address.port());
    let stopped = stopped(hub);
    task_cpu::spawn("monitor", async move {
        if let Err(error) = monitor::serve_profiles(listener, stopped).await {
            tracing::error!(%error, "profiling server failed");
        }
    });
    Ok(Some(address))
}

fn stopped(hub: &Arc<Hub>) -> impl Future<Output = ()> + Send + 'static {
    let hub = hub.clone();
    async move { hub.shared.reached(Phase::Stopped).await }
}
