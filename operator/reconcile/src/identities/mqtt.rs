//! Whether an account's JetStream limits allow the stream in which brokers keep its MQTT sessions.

use api::Reason;
use api::cluster::MQTT_STREAM;
use client::StreamInfo;
use identity::jwt::{JetStreamLimits, OperatorLimits};
use jetstream_api::account::Tier;
use serde_json::Value;

use super::{Registry, accounts, usage};
use crate::broker::{Caller, call};
use crate::status::MqttUnavailable;
use crate::validate::ValidatedAccount;

/// The state that the brokers reported. A field is `None` if its request failed.
#[derive(Default)]
struct Found {
    /// Replicas of the session stream, if it exists.
    replicas: Option<u64>,
    /// The usage of the account, or of the relevant tier.
    info: Option<Tier>,
}

/// Checks the limits that an account was granted. `replicas` is the replica count that a new session stream would have.
pub(crate) async fn check(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
    limits: &OperatorLimits,
    replicas: u16,
) -> Result<(), MqttUnavailable> {
    let mut found = Found::default();
    if has_jetstream(limits)
        && let Ok(Some(key)) = accounts::key(registry, &desired.place).await
    {
        let caller = Caller::Account(Box::new(key.clone()));
        let subject = format!("$JS.API.STREAM.INFO.{MQTT_STREAM}");
        let stream = call(registry.broker, &caller, &subject, &Value::Null).await;
        if let Ok(info) = stream.and_then(|it| client::decode::<StreamInfo>(&subject, it)) {
            found.replicas = client::limit(info.config.num_replicas);
        }
        let account = usage::jetstream(registry, key).await;
        found.info = account.and_then(|mut info| match limits.tiered_limits.is_empty() {
            true => Some(info.total),
            false => info.tiers.remove(&tier_name(&found, replicas)),
        });
    }
    check_limits(limits, replicas, &found)
}

fn has_jetstream(limits: &OperatorLimits) -> bool {
    limits.jetstream.is_enabled() || !limits.tiered_limits.is_empty()
}

fn tier_name(found: &Found, replicas: u16) -> String {
    format!("R{}", found.replicas.unwrap_or(replicas.into()))
}

fn check_limits(
    limits: &OperatorLimits,
    replicas: u16,
    found: &Found,
) -> Result<(), MqttUnavailable> {
    let refuse = |reason, problem: &str| {
        let message = format!("MQTT needs the stream {MQTT_STREAM}, but {problem}");
        Err(MqttUnavailable { reason, message })
    };
    if !has_jetstream(limits) {
        return refuse(
            Reason::JetStreamDisabled,
            "the account has no JetStream; set jetstreamLimits.fileStore",
        );
    }
    let name = tier_name(found, replicas);
    let tier: &JetStreamLimits = match limits.tiered_limits.get(&name) {
        Some(tier) => tier,
        None if limits.tiered_limits.is_empty() => &limits.jetstream,
        None => {
            return refuse(
                Reason::TierMissing,
                &format!("jetstreamTiers has no tier {name}; add it"),
            );
        }
    };
    let used = found.info.clone().unwrap_or_default();
    let reaches = |used: u64, limit: i64| client::limit(limit).is_some_and(|it| used >= it);
    if tier.disk_storage == 0 {
        refuse(
            Reason::NoFileStorage,
            "the account has no file storage; set fileStore",
        )
    } else if reaches(used.storage, tier.disk_storage) {
        refuse(
            Reason::StorageFull,
            "the account's file storage is full; raise fileStore",
        )
    } else if found.replicas.is_some() {
        Ok(())
    } else if tier.max_bytes_required {
        refuse(
            Reason::MaxBytesRequired,
            "it has no size limit; turn maxBytesRequired off",
        )
    } else if reaches(used.streams as u64, tier.streams) {
        refuse(
            Reason::StreamLimitReached,
            "the account may have no more streams; raise streams",
        )
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_limit_that_prevents_the_stream_is_named() {
        let reason = |limits: Value, replicas| {
            let limits = serde_json::from_value(limits).expect("limits");
            let info = Some(Tier {
                streams: 2,
                storage: 50,
                ..Tier::default()
            });
            let checked = check_limits(&limits, 3, &Found { replicas, info });
            checked
                .err()
                .map_or("", |unavailable| unavailable.reason.as_str())
        };
        let tiers = json!({"tiered_limits": {"R1": {"disk_storage": 99}}});
        let required = json!({"disk_storage": 99, "max_bytes_required": true});
        let full = json!({"disk_storage": 99, "streams": 2});
        // Each case has the expected result before the stream exists, and after it exists with one replica.
        for (limits, before, after) in [
            (json!({}), "JetStreamDisabled", "JetStreamDisabled"),
            (json!({"mem_storage": 9}), "NoFileStorage", "NoFileStorage"),
            (json!({"disk_storage": 50}), "StorageFull", "StorageFull"),
            (json!({"disk_storage": 99, "streams": -1}), "", ""),
            (tiers, "TierMissing", ""),
            (required, "MaxBytesRequired", ""),
            (full, "StreamLimitReached", ""),
        ] {
            assert_eq!(reason(limits.clone(), None), before, "{limits}");
            assert_eq!(reason(limits.clone(), Some(1)), after, "{limits}");
        }
    }
}
