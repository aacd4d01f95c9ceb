//! What the gateway protocol adds to that of a [`crate::route`]: commands in `INFO` lines.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::{ServerInfo, encode};

/// `gateway_cmd` of an `INFO` that tells of a third cluster.
pub const GOSSIP: u64 = 1;
const ALL_SUBSCRIPTIONS_START: u64 = 2;
const ALL_SUBSCRIPTIONS_COMPLETE: u64 = 3;

/// Tells the peer that all interest of an account is announced from now on. nats-server ignores plain interest before
/// that.
pub fn switch_to_interest_only(out: &mut Vec<u8>, gateway: &str, account: &str) {
    for command in [ALL_SUBSCRIPTIONS_START, ALL_SUBSCRIPTIONS_COMPLETE] {
        let info = ServerInfo {
            gateway: gateway.to_owned(),
            gateway_cmd: command,
            gateway_cmd_payload: STANDARD.encode(account),
            ..ServerInfo::default()
        };
        encode::info(out, &info);
    }
}
