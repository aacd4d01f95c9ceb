//! Applies `configOverrides`, the raw options that users add to the servers' configuration, and checks that servers would start
//! with the complete configuration. Pure.
//!
//! Each option is inserted into its block, and the result is parsed as a broker would parse it. The options that the operator
//! manages are compared with and without the overrides, so it does not matter which alias of an option an override uses.

use std::io;
use std::path::Path;

use api::cluster::ClusterSpec;
use serde_json::{Map, Value};
use settings::options::{
    Authorization, HandshakeFirst, LeafAuthorization, ListenerAuthorization, Mqtt, Options, Tls,
};
use settings::{Problems, Source, unserved};

use super::certificates::Listener;
use super::floor::FLOOR;
use super::validate::{Invalid, ValidCluster};
use super::{build, route_tls};
use crate::names;

/// The file name under which the configuration is parsed for the check.
const FILE: &str = "weir.conf";

/// The overrides that have not been written yet.
pub struct Overrides(Map<String, Value>);

impl Overrides {
    pub fn of(spec: &ClusterSpec) -> Overrides {
        Overrides(spec.config_overrides.clone())
    }

    /// Removes the overrides under the path `block`, and returns them as configuration lines to insert into that block.
    pub fn take(&mut self, block: &[&str]) -> Vec<String> {
        let mut options = &mut self.0;
        for name in block {
            let Some(Value::Object(inner)) = options.get_mut(*name) else {
                return Vec::new();
            };
            options = inner;
        }
        let taken = std::mem::take(options);
        if let Some((name, around)) = block.split_last() {
            self.forget(around, name);
        }
        let statement = |(name, value): (String, Value)| format!("{}: {value}", Value::from(name));
        taken.into_iter().map(statement).collect()
    }

    fn forget(&mut self, around: &[&str], name: &str) {
        let mut options = &mut self.0;
        for name in around {
            let Some(Value::Object(inner)) = options.get_mut(*name) else {
                return;
            };
            options = inner;
        }
        options.remove(name);
    }
}

/// An option that cannot be overridden: its usual name, the alternative to suggest, and a function that extracts its value.
type Decided = (&'static str, &'static str, fn(&Options) -> String);

const DECIDED: &[Decided] = &[
    ("logins", "use spec.logins", |options| {
        format!("{:?}", options.logins)
    }),
    ("token_issuers", "use spec.tokenLogin", |options| {
        format!("{:?}", options.token_issuers)
    }),
    (
        "server_name",
        "brokers are named after their pods; remove it",
        |options| format!("{:?}", options.server_name),
    ),
    ("server_tags", "use serverTags", |options| {
        format!("{:?}", options.server_tags)
    }),
    (
        "server_metadata",
        "it is reserved for the operator; remove it",
        |options| format!("{:?}", options.server_metadata),
    ),
    (
        "listen",
        "the client port is always 4222; remove it, or use listeners.client.expose",
        |options| format!("{} {:?}", options.host, options.port),
    ),
    (
        "client_advertise",
        "use listeners.client.expose.advertise",
        |options| format!("{:?}", options.client_advertise),
    ),
    (
        "http",
        "the operator and the probes need the monitoring port 8222; remove it",
        |options| format!("{:?}", options.monitoring),
    ),
    ("debug and trace", "use logLevel", |options| {
        format!("{} {}", options.logging.debug, options.logging.trace)
    }),
    (
        "log_file, pid_file and ports_file_dir",
        "brokers write only to their volume and log to stderr; remove them",
        |options| {
            let files = [&options.pid_file, &options.ports_file_dir];
            format!("{:?} {files:?}", options.logging.file)
        },
    ),
    (
        "operator, resolver, accounts and authorization",
        "use Account and User resources instead; remove them",
        |options| {
            // Only the authorization timeout may be overridden.
            let authorization = Authorization {
                timeout: None,
                has_block: false,
                ..options.authorization.clone()
            };
            let trust = (&options.operators, &options.trusted_keys);
            let system = (&options.system_account, options.no_system_account);
            let resolver = (&options.resolver, &options.resolver_preload);
            let accounts = (&options.accounts, &options.resolver_pinned_accounts);
            format!("{trust:?} {system:?} {resolver:?} {accounts:?} {authorization:?}")
        },
    ),
    ("max_connections", "use limits.maxConnections", |options| {
        options.limits.max_connections.to_string()
    }),
    ("max_payload", "use limits.maxPayload", |options| {
        options.limits.max_payload.to_string()
    }),
    ("max_pending", "use limits.maxPending", |options| {
        options.limits.max_pending.to_string()
    }),
    (
        "max_subscriptions",
        "use limits.maxSubscriptions",
        |options| format!("{:?}", options.limits.max_subscriptions),
    ),
    ("write_deadline", "use limits.writeDeadline", |options| {
        format!("{:?}", options.limits.write_deadline)
    }),
    (
        "proxy_protocol",
        "the operator and in-cluster clients connect without a proxy; remove it",
        |options| options.proxy_protocol.to_string(),
    ),
    (
        "certificates in tls",
        "use listeners.client.tls",
        |options| certificates(options.tls.as_ref()),
    ),
    (
        "tls.handshake_first: true",
        "the operator expects INFO before the TLS handshake; set a fallback delay instead, such as 300ms",
        |options| {
            let tls = options.tls.as_ref();
            let is_first = tls.is_some_and(|tls| tls.handshake_first == HandshakeFirst::Always);
            is_first.to_string()
        },
    ),
    (
        "jetstream.recovery",
        "the operator runs forced recoveries; approve the one that status.recovery offers",
        |options| format!("{:?}", options.jetstream.recovery),
    ),
    (
        "jetstream.store_dir",
        "streams are stored on the brokers' volumes; remove it, or use storage",
        |options| {
            let jetstream = &options.jetstream;
            format!("{} {:?}", jetstream.enabled, jetstream.store_dir)
        },
    ),
    (
        "max_file_store and max_memory_store of jetstream",
        "use jetstream.fileStore and jetstream.memoryStore",
        |options| {
            let jetstream = &options.jetstream;
            format!(
                "{:?} {:?}",
                jetstream.max_store_bytes, jetstream.max_memory_bytes
            )
        },
    ),
    (
        "domain, unique_tag and sync_interval of jetstream",
        "use jetstream.domain, jetstream.uniqueTag and jetstream.syncInterval",
        |options| {
            let jetstream = &options.jetstream;
            let interval = jetstream.sync_interval;
            format!(
                "{:?} {:?} {interval:?}",
                jetstream.domain, jetstream.unique_tag
            )
        },
    ),
    (
        "key, prev_key and cipher of jetstream",
        "use jetstream.encryption",
        |options| {
            let jetstream = &options.jetstream;
            let keys = (
                &jetstream.encryption_key,
                &jetstream.previous_encryption_key,
            );
            format!("{keys:?} {:?}", jetstream.cipher)
        },
    ),
    ("archive in jetstream", "use jetstream.archive", |options| {
        format!("{:?}", options.jetstream.archive)
    }),
    (
        "jetstream.limits",
        "use jetstream.limits for the limits that have a field there",
        |options| {
            let limits = &options.jetstream.limits;
            let numbers = (
                limits.max_ack_pending,
                limits.max_ha_assets,
                limits.max_request_batch,
            );
            format!("{numbers:?} {:?}", limits.duplicate_window)
        },
    ),
    (
        "cluster",
        "the operator configures the routes; use listeners.cluster.tls or listeners.client.noAdvertise, or \
         remove it",
        |options| {
            let cluster = &options.cluster;
            let place = (&cluster.name, &cluster.host, cluster.port);
            let found = (&cluster.routes, &cluster.advertise, cluster.no_advertise);
            let tls = certificates(cluster.tls.as_ref());
            let pins = cluster.tls.as_ref().map(|tls| &tls.pinned_certs);
            format!(
                "{place:?} {found:?} {:?} {tls} {pins:?}",
                cluster.authorization
            )
        },
    ),
    (
        "websocket",
        "use the fields of listeners.websocket",
        |options| {
            let websocket = &options.websocket;
            let place = (&websocket.host, websocket.port, &websocket.advertise);
            let origins = (websocket.same_origin, &websocket.allowed_origins);
            let tls = certificates(websocket.tls.as_ref());
            let flags = (websocket.no_tls, websocket.compression);
            format!("{place:?} {origins:?} {tls} {flags:?}")
        },
    ),
    (
        "the listener, authorization and limits of mqtt",
        "use the fields of listeners.mqtt",
        |options| {
            let mqtt = Mqtt {
                tls: None,
                authorization: ListenerAuthorization {
                    timeout: None,
                    ..options.mqtt.authorization.clone()
                },
                js_api_timeout: None,
                ..options.mqtt.clone()
            };
            format!("{mqtt:?} {}", certificates(options.mqtt.tls.as_ref()))
        },
    ),
    (
        "the listener, authorization and remotes of leafnodes",
        "use listeners.leafnode and leafnodeRemotes",
        |options| {
            let leafnodes = &options.leafnodes;
            let place = (&leafnodes.host, leafnodes.port, &leafnodes.advertise);
            let authorization = LeafAuthorization {
                timeout: None,
                ..leafnodes.authorization.clone()
            };
            let flags = (leafnodes.require_connection_type, leafnodes.isolate);
            let tls = certificates(leafnodes.tls.as_ref());
            let remotes = &leafnodes.remotes;
            format!("{place:?} {authorization:?} {flags:?} {tls} {remotes:?}")
        },
    ),
    (
        "the listener, authorization and remotes of gateway",
        "use the fields of gateway",
        |options| {
            let gateway = &options.gateway;
            let place = (
                &gateway.name,
                &gateway.host,
                gateway.port,
                &gateway.advertise,
            );
            let login = (&gateway.user, &gateway.password, gateway.reject_unknown);
            let tls = certificates(gateway.tls.as_ref());
            format!("{place:?} {login:?} {tls} {:?}", gateway.remotes)
        },
    ),
];

/// The TLS options that have their own fields in the Cluster spec.
fn certificates(tls: Option<&Tls>) -> String {
    let shown = tls.map(|tls| {
        let files = (&tls.cert_file, &tls.key_file, &tls.ca_file);
        let verifies = (tls.verify, tls.verify_and_map, tls.insecure);
        (files, &tls.certificates, verifies)
    });
    format!("{shown:?}")
}

/// Returns the cluster if brokers could start with its configuration and the operator could still manage them.
///
/// # Errors
/// If the configuration is invalid or overrides a managed option.
pub fn checked(cluster: ValidCluster) -> Result<ValidCluster, Invalid> {
    let mut plain = cluster.clone();
    plain.spec.config_overrides.clear();
    let without = read(&build::sample_config(&plain));
    let without = without.map_err(|found| Invalid::Settings(reasons(&found)))?;
    check_access(&without).map_err(Invalid::Settings)?;
    if cluster.spec.config_overrides.is_empty() {
        return Ok(cluster);
    }
    let with = read(&build::sample_config(&cluster));
    let with = with.map_err(|found| Invalid::Config(reasons(&found)))?;
    if let Some(reason) = unserved::find(&with) {
        return Err(Invalid::Config(reason));
    }
    if let Some(pin) = with.jetstream.max_feature_level.filter(|pin| *pin < FLOOR) {
        return Err(Invalid::Config(format!(
            "max_feature_level is {pin}, and this release needs {FLOOR}; remove it, which ends the chance to roll back \
             to a release before 0.4.0"
        )));
    }
    let changed = DECIDED
        .iter()
        .find(|(_, _, value)| value(&without) != value(&with));
    match changed {
        Some((name, instead, _)) => Err(Invalid::Config(format!(
            "{name} cannot be overridden: {instead}"
        ))),
        None => check_access(&with)
            .map(|()| cluster)
            .map_err(Invalid::Config),
    }
}

/// Refuses client limits under which the operator, which is a client too, could not request reloads or revoke users.
fn check_access(options: &Options) -> Result<(), String> {
    // The operator's `CONNECT` with its JWT.
    const CONNECT_BYTES: usize = 1000;
    // A request whose subject has a public key.
    const REQUEST_LINE_BYTES: usize = 200;
    // A signed request to delete an account. Larger account JWTs are sent in pieces.
    const PAYLOAD_BYTES: usize = 700;
    const INBOX_TOKENS: usize = 3;
    if options.no_header_support {
        return Err("no_header_support would lock the operator out; remove it".to_owned());
    }
    let limits = &options.limits;
    let (connect_option, connect_bytes) = match options.max_connect_line_bytes {
        Some(bytes) => (
            "max_connect_line",
            usize::try_from(bytes).unwrap_or(usize::MAX),
        ),
        None => ("max_control_line", limits.max_control_line),
    };
    let tokens = limits
        .max_subscription_tokens
        .map_or(usize::MAX, usize::from);
    for (option, value, min) in [
        (connect_option, connect_bytes, CONNECT_BYTES),
        (
            "max_control_line",
            limits.max_control_line,
            REQUEST_LINE_BYTES,
        ),
        ("max_subscription_tokens", tokens, INBOX_TOKENS),
        ("limits.maxPayload", limits.max_payload, PAYLOAD_BYTES),
    ] {
        if value < min {
            return Err(format!(
                "{option} of {value} would lock the operator out; the minimum is {min}"
            ));
        }
    }
    Ok(())
}

/// Parses a configuration as a server would, assuming that its certificate files exist.
///
/// # Errors
/// If the server would reject the configuration.
pub fn read(text: &str) -> Result<Options, Problems> {
    let source = Source {
        read_file: &|path: &Path| match path {
            path if path == Path::new(FILE) => Ok(text.to_owned()),
            path if is_certificate(path) => Ok(String::new()),
            _ => Err(io::ErrorKind::NotFound.into()),
        },
        environment: &|_| None,
    };
    let options = Options::read(Path::new(FILE), &source)?;
    options.validate()?;
    Ok(options)
}

fn is_certificate(path: &Path) -> bool {
    let mut folders = Listener::ALL.into_iter().filter_map(Listener::directory);
    let of_remotes = format!("{}/{}", names::CONFIG_PATH, names::REMOTE_FILES);
    let route_files = [
        route_tls::CERTIFICATE_FILE,
        route_tls::KEY_FILE,
        route_tls::CA_FILE,
    ];
    folders.any(|folder| path.starts_with(folder))
        || path.to_string_lossy().starts_with(&of_remotes)
        || route_files
            .iter()
            .any(|file| path == Path::new(names::CONFIG_PATH).join(file))
}

/// Joins the reasons without their positions, which refer to a generated file that users have not seen.
fn reasons(problems: &Problems) -> String {
    let reasons: Vec<&str> = problems
        .0
        .iter()
        .map(|found| found.reason.as_str())
        .collect();
    reasons.join("; ")
}
