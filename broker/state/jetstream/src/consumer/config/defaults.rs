//! The defaults for the fields that a configuration leaves unset.

use super::{AckPolicy, ConsumerConfig, PriorityPolicy};
use crate::error::ApiError;

use super::validate::{CreateLimits, StreamFacts};

/// How long a delivery may stay unacknowledged: 30 s.
pub const DEFAULT_ACK_WAIT_NS: i64 = 30_000_000_000;
/// How many messages may be unacknowledged.
pub const DEFAULT_MAX_ACK_PENDING: i64 = 1000;
/// How many pull requests may wait.
pub const DEFAULT_MAX_WAITING: i64 = 512;

/// How long a pinned client may be silent: 2 min.
const DEFAULT_PRIORITY_TIMEOUT_NS: i64 = 120_000_000_000;

/// Whether the server may correct a request silently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Correct {
    Silently,
    /// Pedantic mode: a correction is an error.
    Never,
}

impl Correct {
    /// Allows a correction, or refuses it with `error`.
    pub(super) fn or(self, error: ApiError) -> Result<(), ApiError> {
        match self {
            Correct::Silently => Ok(()),
            Correct::Never => Err(error),
        }
    }

    /// Allows a correction, or refuses it with `reason`.
    fn allow(self, reason: &str) -> Result<(), ApiError> {
        self.or(ApiError::pedantic(reason))
    }
}

/// Fills in the defaults that clients expect to read back.
pub(super) fn complete(
    config: &mut ConsumerConfig,
    stream: &StreamFacts<'_>,
    limits: &CreateLimits,
    correct: Correct,
) -> Result<(), ApiError> {
    correct_negatives(config, correct)?;
    complete_acks(config, stream, limits, correct)?;
    let ceiling_ns = stream.config.consumer_limits.inactive_threshold_ns;
    let ends_unused = ceiling_ns > 0 && !config.is_kept_for_copying();
    if config.inactive_threshold_ns == 0 && ends_unused {
        correct.allow("inactive_threshold must be set if it's configured in stream limits")?;
        config.inactive_threshold_ns = ceiling_ns;
    }
    if !config.is_push() {
        if config.max_waiting == 0 {
            config.max_waiting = DEFAULT_MAX_WAITING;
        }
        if config.max_batch == 0 && limits.max_request_batch > 0 {
            correct.allow("max_request_batch must be set if it's JetStream limits are set")?;
            config.max_batch = limits.max_request_batch;
        }
    }
    Ok(())
}

fn correct_negatives(config: &mut ConsumerConfig, correct: Correct) -> Result<(), ApiError> {
    let minimums = [
        ("max_deliver", &mut config.max_deliver, -1),
        ("max_waiting", &mut config.max_waiting, 0),
        ("max_ack_pending", &mut config.max_ack_pending, -1),
        ("max_batch", &mut config.max_batch, 0),
        ("max_expires", &mut config.max_expires_ns, 0),
        ("max_bytes", &mut config.max_bytes, 0),
        ("idle_heartbeat", &mut config.idle_heartbeat_ns, 0),
        ("inactive_threshold", &mut config.inactive_threshold_ns, 0),
        ("priority_timeout", &mut config.priority_timeout_ns, 0),
    ];
    for (name, value, minimum) in minimums {
        if *value < minimum {
            correct.allow(&match minimum {
                0 => format!("{name} must not be negative"),
                _ => format!("{name} must be set to {minimum}"),
            })?;
            *value = minimum;
        }
    }
    if config.max_deliver == 0 {
        config.max_deliver = -1;
    }
    if config.priority_policy == PriorityPolicy::PinnedClient && config.priority_timeout_ns == 0 {
        config.priority_timeout_ns = DEFAULT_PRIORITY_TIMEOUT_NS;
    }
    Ok(())
}

fn complete_acks(
    config: &mut ConsumerConfig,
    stream: &StreamFacts<'_>,
    limits: &CreateLimits,
    correct: Correct,
) -> Result<(), ApiError> {
    let waits = matches!(config.ack_policy, AckPolicy::Explicit | AckPolicy::All);
    if config.ack_wait_ns == 0 && waits {
        config.ack_wait_ns = DEFAULT_ACK_WAIT_NS;
    }
    if let Some(&first_ns) = config.backoff_ns.first() {
        if config.ack_wait_ns != first_ns {
            correct.allow("first backoff value has to equal batch AckWait")?;
        }
        config.ack_wait_ns = first_ns;
    }
    let ceiling = stream.config.consumer_limits.max_ack_pending;
    if config.max_ack_pending == 0 && ceiling > 0 {
        correct.allow("max_ack_pending must be set if it's configured in stream limits")?;
        config.max_ack_pending = ceiling;
    }
    if config.max_ack_pending == 0 && config.ack_policy != AckPolicy::None {
        config.max_ack_pending = [
            limits.server_max_ack_pending,
            limits.account_max_ack_pending,
        ]
        .into_iter()
        .filter(|&limit| limit > 0)
        .fold(DEFAULT_MAX_ACK_PENDING, i64::min);
    }
    Ok(())
}
