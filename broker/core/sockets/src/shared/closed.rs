//! Snapshots of the most recently closed connections, limited in number and in size.

use std::collections::VecDeque;

use identity::Login;
use routing::snapshot::{ClosedRecord, ConnectionSnapshot, SubscriptionSnapshot};

/// The snapshots use at most the pool size divided by this. They are outside the pool.
const POOL_PER_SNAPSHOTS: u64 = 48;

#[derive(Default)]
pub(super) struct ClosedConnections {
    /// Oldest first.
    snapshots: VecDeque<ConnectionSnapshot>,
    size_bytes: u64,
}

impl ClosedConnections {
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &ConnectionSnapshot> {
        self.snapshots.iter()
    }

    pub(super) fn push(
        &mut self,
        mut snapshot: ConnectionSnapshot,
        count_max: usize,
        pool_bytes: u64,
    ) {
        // These can be large, and only a live connection needs them.
        if let Some(login) = &mut snapshot.login {
            (login.permissions, login.hash_results) = Default::default();
            (login.token, login.callout) = (None, None);
        }
        self.size_bytes += size_bytes(&snapshot);
        self.snapshots.push_back(snapshot);
        while (self.snapshots.len() > count_max
            || self.size_bytes > pool_bytes / POOL_PER_SNAPSHOTS)
            && let Some(oldest) = self.snapshots.pop_front()
        {
            self.size_bytes -= size_bytes(&oldest);
        }
    }
}

fn size_bytes(it: &ConnectionSnapshot) -> u64 {
    let of_client = [&it.name, &it.lang, &it.version, &it.user];
    let of_account = [
        &it.account,
        &it.account_tag,
        &it.refused_by,
        &it.refused_for,
    ];
    let mut bytes = size_of_val(it)
        + text_bytes(of_client)
        + text_bytes(of_account)
        + text_bytes(&it.mqtt_client);
    if let Some(login) = &it.login {
        bytes += size_of::<Login>() + text_bytes([&login.account, &login.user, &login.name_tag]);
        bytes += text_bytes(login.tags.iter().chain(&login.nkey).chain(&login.issuer));
    }
    if let Some(record) = &it.closed_record {
        // The login has a copy of the JWT.
        bytes += size_of::<ClosedRecord>() + 2 * text_bytes(&record.jwt);
        for sub in &record.subscriptions {
            bytes += size_of::<SubscriptionSnapshot>() + text_bytes(&sub.queue);
            bytes += text_bytes([&sub.account, &sub.account_tag, &sub.subject, &sub.sid]);
        }
    }
    bytes as u64
}

fn text_bytes<'a>(texts: impl IntoIterator<Item = &'a String>) -> usize {
    texts.into_iter().map(String::capacity).sum()
}
