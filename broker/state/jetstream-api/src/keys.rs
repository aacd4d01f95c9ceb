//! The keys in the metadata of streams and consumers that brokers and tools share.
//!
//! Every setting is defined here. `e2e/tests/e2e/declarations.rs` fails for one that the tests of declarations lack.

/// The prefix of the keys that only servers write.
pub const SERVER_PREFIX: &str = "_nats.";
pub const WEIR_PREFIX: &str = "weir.dev/";
pub const ARCHIVE_PREFIX: &str = "weir.archive.";

/// Whether a key is one of Weir's. Such a key keeps its value if a request omits it, and an empty value removes it.
pub fn is_weir(key: &str) -> bool {
    key.starts_with(WEIR_PREFIX) || key.starts_with(ARCHIVE_PREFIX)
}

/// The resource that manages a stream or consumer.
pub const OWNER: &str = "weir.dev/owner";
/// The hash of the configuration that the operator applied last. If it applied a pause, a space and the deadline follow.
pub const APPLIED: &str = "weir.dev/applied";
/// On the stream of MQTT's sessions: the backup that it was restored from.
pub const RESTORED_FROM: &str = "weir.dev/restored-from";

/// The policy of a stream or consumer.
pub const POLICY: &str = "weir.dev/policy";
/// The keys whose values come from the policy, separated by commas.
pub const POLICY_KEYS: &str = "weir.dev/policy-keys";
/// The keys that differ from what the policy specifies, then `: ` and the reason.
pub const POLICY_ERROR: &str = "weir.dev/policy-error";
/// The own values that the policy overrides, as a JSON object.
pub const POLICY_OVERRIDDEN: &str = "weir.dev/policy-overridden";
/// Only brokers write these keys. In a request, they only tell the own values from a policy's.
pub const POLICY_RECORD: [&str; 4] = [POLICY, POLICY_KEYS, POLICY_ERROR, POLICY_OVERRIDDEN];
/// If this is `true` in a policy, the stream or consumer cannot be deleted.
pub const DENY_DELETE: &str = "weir.dev/deny-delete";
/// If this is `true` in a policy, the stream cannot be purged.
pub const DENY_PURGE: &str = "weir.dev/deny-purge";
/// The age at which a stream's messages are archived.
pub const ARCHIVE_AFTER: &str = "weir.archive.after";

/// If this is `true`, a stream's replicas serve direct gets without contacting the leader.
pub const STALE_READS: &str = "weir.dev/stale-reads";
/// If this is `true`, a write inherits the TTL of the value that it replaces, and a touch extends it.
pub const LEASES: &str = "weir.dev/leases";
pub const MESSAGE_RATE: &str = "weir.dev/max-messages-per-second";
pub const BYTE_RATE: &str = "weir.dev/max-bytes-per-second";
/// The streams whose dead letters a stream accepts, separated by commas, or `*`.
pub const DEAD_LETTERS_FROM: &str = "weir.dev/dead-letters-from";

/// The stream that gets a consumer's dead letters.
pub const DEAD_LETTER_STREAM: &str = "weir.dev/dead-letter-stream";
/// If `true`, a message that expires before the consumer has finished it becomes a dead letter.
pub const DEAD_LETTER_EXPIRED: &str = "weir.dev/dead-letter-expired";
pub const ORDER_BY: &str = "weir.dev/order-by";
pub const ON_MAX_DELIVER: &str = "weir.dev/on-max-deliver";
pub const FAIR_BY: &str = "weir.dev/fair-by";
pub const TENANT_CAP: &str = "weir.dev/max-in-flight-per-tenant";
pub const PRIORITIES: &str = "weir.dev/priorities";
pub const PRIORITY_MODE: &str = "weir.dev/priority-mode";
pub const MAX_DELAYED: &str = "weir.dev/max-delayed";
pub const SCHEDULING: [&str; 7] = [
    ORDER_BY,
    FAIR_BY,
    PRIORITIES,
    MAX_DELAYED,
    ON_MAX_DELIVER,
    TENANT_CAP,
    PRIORITY_MODE,
];
pub const RATE: &str = "weir.dev/max-deliveries";
pub const BURST: &str = "weir.dev/max-deliveries-burst";
pub const TENANT_RATE: &str = "weir.dev/max-deliveries-per-tenant";
pub const TENANT_BURST: &str = "weir.dev/max-deliveries-per-tenant-burst";
pub const DELIVERY_RATES: [&str; 4] = [RATE, BURST, TENANT_RATE, TENANT_BURST];
/// The bounds of the delay after a plain NAK, as Go durations.
pub const RETRY_MIN: &str = "weir.dev/retry-min";
pub const RETRY_MAX: &str = "weir.dev/retry-max";
pub const RETRY: [&str; 2] = [RETRY_MIN, RETRY_MAX];
