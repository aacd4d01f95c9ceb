//! Options that a running server keeps as they are.

use super::{NotReloadable, show};
use crate::options::{Options, Resolver, SyncInterval};

/// The system account of those who name none.
const SYSTEM_ACCOUNT: &str = "$SYS";

/// Each option by nats-server's name for it, with its value as people see it.
fn values(options: &Options) -> Vec<(&'static str, String)> {
    let (jetstream, monitoring) = (&options.jetstream, &options.monitoring);
    vec![
        ("Host", options.host.clone()),
        ("Port", show::port(Some(options.port))),
        ("ServerName", show::text(&options.server_name)),
        ("HTTPHost", show::text(&monitoring.host)),
        ("HTTPPort", show::port(monitoring.http_port)),
        ("HTTPSPort", show::port(monitoring.https_port)),
        ("HTTPBasePath", monitoring.base_path.clone()),
        ("ProfPort", show::port(options.profile_port)),
        ("NoSystemAccount", options.no_system_account.to_string()),
        ("NoSublistCache", options.disable_sublist_cache.to_string()),
        ("FeatureFlags", show::map(&options.feature_flags)),
        ("TrustedKeys", options.trusted_keys.join(",")),
        ("TrustedOperators", {
            let texts = options
                .operators
                .iter()
                .map(|operator| operator.text.as_str());
            texts.collect::<Vec<_>>().join(",")
        }),
        (
            "DefaultJSDomain",
            show::map(&options.default_jetstream_domain),
        ),
        ("websocket host", show::text(&options.websocket.host)),
        ("websocket port", show::port(options.websocket.port)),
        ("mqtt host", show::text(&options.mqtt.host)),
        ("mqtt port", show::port(options.mqtt.port)),
        ("mqtt js_domain", show::text(&options.mqtt.js_domain)),
        ("cluster host", {
            let host = show::text(&options.cluster.host);
            match options.cluster.port {
                Some(_) if host.is_empty() => "0.0.0.0".to_owned(),
                _ => host,
            }
        }),
        ("cluster port", show::port(options.cluster.port)),
        ("leafnode host", show::text(&options.leafnodes.host)),
        ("leafnode port", show::port(options.leafnodes.port)),
        ("gateway name", show::text(&options.gateway.name)),
        ("gateway host", show::text(&options.gateway.host)),
        ("gateway port", show::port(options.gateway.port)),
        ("jetstream storage directory", {
            let dir = jetstream.store_dir.as_ref();
            dir.map(|dir| dir.display().to_string()).unwrap_or_default()
        }),
        ("jetstream archive", {
            let archive = jetstream.archive.as_ref();
            archive
                .map(|archive| archive.url.clone())
                .unwrap_or_default()
        }),
        ("JetStreamDomain", show::text(&jetstream.domain)),
        ("JetStreamUniqueTag", show::text(&jetstream.unique_tag)),
        ("JetStreamExtHint", show::text(&jetstream.extension_hint)),
        ("NoJetStreamStrict", (!jetstream.strict).to_string()),
        ("SyncInterval", {
            match jetstream.sync_interval {
                SyncInterval::Unset => "unset".to_owned(),
                SyncInterval::Always => "always".to_owned(),
                SyncInterval::Every(interval) => show::duration(interval),
            }
        }),
        (
            "JetStreamMaxRtt",
            jetstream
                .max_rtt
                .map_or_else(|| "unset".to_owned(), show::duration),
        ),
        (
            "JetStreamMaxCatchup",
            jetstream.max_outstanding_catchup_bytes.to_string(),
        ),
        (
            "JetStreamRequestQueueLimit",
            jetstream.request_queue_limit.to_string(),
        ),
    ]
}

pub fn check(old: &Options, new: &Options) -> Result<(), NotReloadable> {
    if let Some(reason) = crate::unserved::find(new) {
        return Err(NotReloadable(reason));
    }
    check_resolver(&old.resolver, &new.resolver)?;
    check_system_account(&old.system_account, &new.system_account)?;
    for ((name, old), (_, new)) in values(old).into_iter().zip(values(new)) {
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
