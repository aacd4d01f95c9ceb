//! Options that a running server keeps as they are.

use super::{NotReloadable, show};
use crate::options::{Options, Resolver, SyncInterval};

/// The system account of those who name none.
const SYSTEM_ACCOUNT: &str = "$SYS";

/// An option by nats-server's name for it, and its value as people see it.
type Fixed = (&'static str, fn(&Options) -> String);

const FIXED: &[Fixed] = &[
    ("Host", |options| options.host.clone()),
    ("Port", |options| show::port(Some(options.port))),
    ("ServerName", |options| show::text(&options.server_name)),
    ("HTTPHost", |options| show::text(&options.monitoring.host)),
    ("HTTPPort", |options| {
        show::port(options.monitoring.http_port)
    }),
    ("HTTPSPort", |options| {
        show::port(options.monitoring.https_port)
    }),
    ("HTTPBasePath", |options| {
        options.monitoring.base_path.clone()
    }),
    ("ProfPort", |options| show::port(options.profile_port)),
    ("NoSystemAccount", |options| {
        options.no_system_account.to_string()
    }),
    ("NoSublistCache", |options| {
        options.disable_sublist_cache.to_string()
    }),
    ("FeatureFlags", |options| show::map(&options.feature_flags)),
    ("TrustedKeys", |options| options.trusted_keys.join(",")),
    ("TrustedOperators", |options| {
        let texts = options
            .operators
            .iter()
            .map(|operator| operator.text.as_str());
        texts.collect::<Vec<_>>().join(",")
    }),
    ("DefaultJSDomain", |options| {
        show::map(&options.default_jetstream_domain)
    }),
    ("websocket host", |options| {
        show::text(&options.websocket.host)
    }),
    ("websocket port", |options| {
        show::port(options.websocket.port)
    }),
    ("mqtt host", |options| show::text(&options.mqtt.host)),
    ("mqtt port", |options| show::port(options.mqtt.port)),
    ("mqtt js_domain", |options| {
        show::text(&options.mqtt.js_domain)
    }),
    ("cluster host", |options| {
        let host = show::text(&options.cluster.host);
        match options.cluster.port {
            Some(_) if host.is_empty() => "0.0.0.0".to_owned(),
            _ => host,
        }
    }),
    ("cluster port", |options| show::port(options.cluster.port)),
    ("leafnode host", |options| {
        show::text(&options.leafnodes.host)
    }),
    ("leafnode port", |options| {
        show::port(options.leafnodes.port)
    }),
    ("gateway name", |options| show::text(&options.gateway.name)),
    ("gateway host", |options| show::text(&options.gateway.host)),
    ("gateway port", |options| show::port(options.gateway.port)),
    ("jetstream storage directory", |options| {
        let dir = options.jetstream.store_dir.as_ref();
        dir.map(|dir| dir.display().to_string()).unwrap_or_default()
    }),
    ("jetstream archive", |options| {
        let archive = options.jetstream.archive.as_ref();
        archive
            .map(|archive| archive.url.clone())
            .unwrap_or_default()
    }),
    ("JetStreamDomain", |options| {
        show::text(&options.jetstream.domain)
    }),
    ("JetStreamUniqueTag", |options| {
        show::text(&options.jetstream.unique_tag)
    }),
    ("JetStreamExtHint", |options| {
        show::text(&options.jetstream.extension_hint)
    }),
    ("NoJetStreamStrict", |options| {
        (!options.jetstream.strict).to_string()
    }),
    ("SyncInterval", |options| {
        match options.jetstream.sync_interval {
            SyncInterval::Unset => "unset".to_owned(),
            SyncInterval::Always => "always".to_owned(),
            SyncInterval::Every(interval) => show::duration(interval),
        }
    }),
    ("JetStreamMaxRtt", |options| {
        options
            .jetstream
            .max_rtt
            .map_or_else(|| "unset".to_owned(), show::duration)
    }),
    ("JetStreamMaxCatchup", |options| {
        options.jetstream.max_outstanding_catchup_bytes.to_string()
    }),
    ("JetStreamRequestQueueLimit", |options| {
        options.jetstream.request_queue_limit.to_string()
    }),
];

pub fn check(old: &Options, new: &Options) -> Result<(), NotReloadable> {
    if let Some(block) = new.unserved.first() {
        return Err(NotReloadable(format!(
            "{}: {:?} is not supported by this version; remove it",
            block.position, block.block
        )));
    }
    check_resolver(&old.resolver, &new.resolver)?;
    check_system_account(&old.system_account, &new.system_account)?;
    for (name, value) in FIXED {
        let (old, new) = (value(old), value(new));
        if old != new {
            return Err(refused(name, &old, &new));
        }
    }
    Ok(())
}

/// There may be another one, but not none.
fn check_resolver(old: &Option<Resolver>, new: &Option<Resolver>) -> Result<(), NotReloadable> {
    if old.is_some() == new.is_some() {
        return Ok(());
    }
    let text = "config reload does not support moving to or from an account resolver";
    Err(NotReloadable(text.to_owned()))
}

/// Who has named the usual one may stop to.
fn check_system_account(old: &Option<String>, new: &Option<String>) -> Result<(), NotReloadable> {
    if old == new || (old.as_deref() == Some(SYSTEM_ACCOUNT) && new.is_none()) {
        return Ok(());
    }
    let (old, new) = (show::text(old), show::text(new));
    Err(refused("SystemAccount", &old, &new))
}

fn refused(name: &str, old: &str, new: &str) -> NotReloadable {
    NotReloadable(format!(
        "config reload not supported for {name}: old={old}, new={new}"
    ))
}
