//! Applies the `Nats-TTL` headers that a mirror or source copied before `allow_msg_ttl` was turned on.
//!
//! The leader reads them before it writes the configuration, so that the next leader repeats an interrupted scan, and
//! once more afterwards for the messages that arrived in between.

use jetstream::StreamConfig;
use jetstream::command::{Action, MAX_BATCH_IDS};
use messages::Filters;

use super::Replica;

/// Whether the update needs a scan. Only mirrors and sources do, because other streams have refused the header.
pub fn needs_scan(replica: &Replica, desired: &StreamConfig) -> bool {
    let current = replica.config();
    desired.allow_msg_ttl
        && !current.allow_msg_ttl
        && (current.mirror.is_some() || !current.sources.is_empty())
}

/// Commits the TTLs of the messages after `after_seq`, except archived and corrupt ones. Returns the sequence that it
/// has reached, or `None` if a proposal failed.
pub async fn scan(replica: &Replica, mut after_seq: u64) -> Option<u64> {
    let everything = Filters::everything();
    let last_seq = replica.read(|machine| machine.store().last_seq());
    loop {
        let mut ttls = Vec::new();
        while ttls.len() < MAX_BATCH_IDS
            && let Some(seq) =
                replica.read(|machine| machine.store().next_matching(&everything, after_seq + 1))
            && seq <= last_seq
        {
            after_seq = seq;
            if let Ok(Some(message)) = replica.message_in_background(seq).await
                && let Some(deadline_ns) = replica.read(|machine| machine.ttl_deadline_ns(&message))
            {
                ttls.push((seq, deadline_ns));
            }
            tokio::task::consume_budget().await;
        }
        if ttls.is_empty() {
            return Some(last_seq);
        }
        replica.request(Action::SetTtls(ttls)).await?.ok()?;
    }
}
