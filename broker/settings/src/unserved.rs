//! Options that are understood but that this version cannot serve. A server that is told one of
//! them says so and does not start: an option must never be ignored, least of all one of security. Whoever writes
//! configurations for servers finds out here before they do.

use crate::options::{Account, ClusterTraffic, DirectoryKind, JetStream, Options, Resolver};

/// The signature algorithms that are verified: those of version 1 and version 2 JWTs.
pub(crate) const ED25519: [&str; 2] = ["ed25519", "ed25519-nkey"];

/// The first such option, and what to do instead.
pub fn find(options: &Options) -> Option<String> {
    let block = options.unserved.first()?;
    Some(format!(
        "{}: {:?} is not supported by this version; remove it",
        block.position, block.block
    ))
}

/// Options that are set, harmless, and do nothing, and why.
pub fn without_effect(options: &Options) -> Vec<String> {
    let (set, usual) = (&options.jetstream, JetStream::default());
    let is_owner = |account: &Account| {
        let jetstream = account.jetstream.as_ref();
        jetstream.is_some_and(|own| own.cluster_traffic == ClusterTraffic::Owner)
    };
    let compacts =
        set.meta_compact.is_some() || set.meta_compact_bytes.is_some() || set.meta_compact_sync;
    let algorithms = &options.allowed_algorithms;
    let has_others = algorithms
        .iter()
        .any(|name| !ED25519.contains(&name.as_str()));
    let excludes_version_1 =
        !algorithms.is_empty() && algorithms.iter().all(|name| name != "ed25519");
    let bounds_cache = matches!(
        &options.resolver,
        Some(Resolver::Directory { kind: DirectoryKind::Cache, limit, ttl, .. }) if limit.is_some() || ttl.is_some()
    );
    let idle = [
        (
            bounds_cache,
            "resolver limit or ttl",
            "a cache stores every account, as a full resolver does",
        ),
        (
            has_others || excludes_version_1,
            "allowed_algorithms",
            "ed25519 and ed25519-nkey are always accepted, and no other algorithm is",
        ),
        (
            options.ocsp.allowed_clock_skew.is_some(),
            "ocsp allowed_clockskew",
            "the tolerance is fixed",
        ),
        (
            options.profile_block_rate > 0,
            "prof_block_rate",
            "block profiling is not supported",
        ),
        (
            options
                .feature_flags
                .keys()
                .any(|flag| flag != Options::SCOPED_ACKS_FLAG),
            "feature_flags",
            "no flag other than js_ack_fc_v2 is supported",
        ),
        (
            options.gateway.has_permissions,
            "gateway authorization permissions",
            "permissions do not apply to gateways",
        ),
        (
            set.info_queue_limit.is_some(),
            "jetstream info_queue_limit",
            "all API requests share one queue, see request_queue_limit",
        ),
        (
            set.max_outstanding_catchup_bytes != usual.max_outstanding_catchup_bytes,
            "jetstream max_outstanding_catchup",
            "replica catch-up uses built-in limits",
        ),
        (
            compacts,
            "jetstream meta_compact",
            "the meta log is compacted automatically",
        ),
        (
            set.max_concurrent_io != usual.max_concurrent_io,
            "jetstream max_concurrent_io",
            "a single thread writes the WAL for all streams",
        ),
        (
            options.mqtt.consumer_memory_storage,
            "mqtt consumer_memory_storage",
            "MQTT sessions do not use consumers",
        ),
        (
            options.accounts.iter().any(is_owner),
            "cluster_traffic",
            "replication uses dedicated connections",
        ),
    ];
    let idle = idle.into_iter().filter(|(is_set, ..)| *is_set);
    idle.map(|(_, option, why)| format!("{option} has no effect: {why}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Position;
    use crate::options::Unserved;

    #[test]
    fn what_would_be_ignored_is_named() {
        assert_eq!(find(&Options::default()), None);
        let options = Options {
            unserved: vec![Unserved {
                block: "jetstream.tpm".to_owned(),
                position: Position {
                    file: "nats.conf".into(),
                    line: 1,
                    column: 1,
                },
            }],
            ..Options::default()
        };
        assert!(find(&options).is_some_and(|text| text.contains("tpm\" is not supported")));
    }

    #[test]
    fn what_does_nothing_is_named() {
        let mut options = Options::default();
        assert!(without_effect(&options).is_empty());
        options.jetstream.max_concurrent_io = 7;
        options.feature_flags.insert("x".to_owned(), true);
        let named = without_effect(&options);
        assert_eq!(named.len(), 2, "{named:?}");
        assert!(named[0].starts_with("feature_flags has no effect: "));
    }
}
