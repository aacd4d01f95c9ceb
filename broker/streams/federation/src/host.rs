//! The interface to the server's API and quotas.

use bytes::Bytes;
use consensus::BoxFuture;
use replicas::meta::allowance::UsageByAccount;
use replicas::peer::EncodedInfo;

/// What the service needs from the server that runs it.
pub trait Host: Send + Sync {
    /// Whether the account may use JetStream in this cluster.
    fn has_jetstream(&self, account: &str) -> bool;

    /// The usage of all accounts in this cluster.
    fn usage(&self) -> UsageByAccount;

    /// The infos of an account's streams in this cluster, as the API returns them.
    fn stream_infos<'a>(
        &'a self,
        account: &'a str,
        names: &'a [String],
    ) -> BoxFuture<'a, Vec<EncodedInfo>>;

    /// Handles an API request that another cluster has relayed.
    fn take_relayed(&self, request: Bytes);
}
