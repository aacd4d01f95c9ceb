//! Account usage. It is rounded to steps, so that small fluctuations do not cause status updates.

use api::Quantity;
use api::account::AccountUsage;
use identity::nkey::KeyPair;
use jetstream_api::account::AccountInfo;
use serde_json::{Value, json};

use super::{Registry, accounts};
use crate::broker::{Caller, call};
use crate::steps::{BYTES, NUMBERS};
use crate::validate::ValidatedAccount;

/// The usage to report, given the previously reported one. A value that the servers do not return stays unchanged, and does not
/// affect the account's conditions.
pub(crate) async fn follow(
    registry: Registry<'_>,
    desired: &ValidatedAccount,
    before: Option<&AccountUsage>,
) -> Option<AccountUsage> {
    let Ok(Some(key)) = accounts::key(registry, &desired.place).await else {
        return before.cloned();
    };
    let account = key.public_key();
    // Request this first, because the subscription of its connection is counted below.
    let jetstream = match desired.has_jetstream() {
        true => jetstream(registry, key).await,
        false => None,
    };
    let clients = clients(registry, &account).await;
    Some(rounded_usage(before, clients, jetstream.as_ref()))
}

/// The numbers of connections and subscriptions, summed over all servers.
async fn clients(registry: Registry<'_>, account: &str) -> Option<(u64, u64)> {
    let subject = format!("$SYS.REQ.ACCOUNT.{account}.STATZ");
    let system = registry.roots.system_caller();
    // Makes servers respond even if the account has no clients on them.
    let all = json!({ "include_unused": true }).to_string().into_bytes();
    let responses = registry.broker.gather(&system, &subject, all).await.ok()?;
    let mut sum = (0, 0);
    for response in responses {
        let response: Value = serde_json::from_slice(&response).ok()?;
        for found in response["data"]["account_statz"].as_array()? {
            if found["acc"] == account {
                sum.0 += found["conns"].as_u64().unwrap_or_default();
                sum.1 += found["num_subscriptions"].as_u64().unwrap_or_default();
            }
        }
    }
    Some(sum)
}

/// The response to `$JS.API.INFO` in an account.
pub(super) async fn jetstream(registry: Registry<'_>, key: KeyPair) -> Option<AccountInfo> {
    let caller = Caller::Account(Box::new(key));
    let response = call(registry.broker, &caller, "$JS.API.INFO", &Value::Null);
    client::decode_with_counts("INFO", response.await.ok()?, &["streams", "storage"]).ok()
}

fn rounded_usage(
    before: Option<&AccountUsage>,
    clients: Option<(u64, u64)>,
    jetstream: Option<&AccountInfo>,
) -> AccountUsage {
    let before = before.cloned().unwrap_or_default();
    let count = |former: Option<u64>, now: Option<u64>| {
        now.map_or(former, |now| Some(NUMBERS.follow(former, now)))
    };
    let used = jetstream.map(|info| &info.total);
    let stored = |former: Option<Quantity>, now: Option<u64>| match now {
        Some(now) => {
            let bytes = BYTES.follow(former.map(Quantity::bytes), now);
            Some(Quantity::from_bytes(bytes))
        }
        None => former,
    };
    AccountUsage {
        connections: count(before.connections, clients.map(|clients| clients.0)),
        subscriptions: count(before.subscriptions, clients.map(|clients| clients.1)),
        streams: count(before.streams, used.map(|it| it.streams as u64)),
        consumers: count(before.consumers, used.map(|it| it.consumers as u64)),
        file_store: stored(before.file_store, used.map(|it| it.storage)),
        memory_store: stored(before.memory_store, used.map(|it| it.memory)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreported_usage_keeps_its_previous_value() {
        let info = json!({"streams": 3, "consumers": 2, "storage": 5, "memory": 0});
        let info = serde_json::from_value(info).unwrap();
        let all = rounded_usage(None, Some((4, 9)), Some(&info));
        assert_eq!((all.connections, all.streams), (Some(4), Some(3)));
        assert_eq!(all.file_store, Some(Quantity::from_bytes(1 << 20)));
        assert_eq!(rounded_usage(Some(&all), None, None), all);
        assert_eq!(rounded_usage(None, None, None), AccountUsage::default());
    }

    #[test]
    fn small_fluctuations_do_not_change_the_usage() {
        let info = |streams: u64, bytes: u64| {
            serde_json::from_value::<AccountInfo>(json!({"streams": streams, "storage": bytes}))
                .unwrap()
        };
        let first = rounded_usage(None, Some((40, 200)), Some(&info(5, 9_000_000)));
        let next = rounded_usage(Some(&first), Some((39, 190)), Some(&info(5, 8_500_000)));
        assert_eq!(next, first);
        let grown = rounded_usage(Some(&first), Some((90, 200)), Some(&info(6, 9_000_000)));
        assert_eq!((grown.connections, grown.streams), (Some(96), Some(6)));
    }
}
