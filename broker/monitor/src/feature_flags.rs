//! nats-server's feature flags, which switch behaviour that changes between versions.

use serde::Serialize;

/// The behaviour of this server. Only `js_ack_fc_v2` can be configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct FeatureFlags {
    /// Subjects of acknowledgements begin with the domain and the account.
    pub js_ack_fc_v2: bool,
    /// The reply subjects on which servers await JetStream API responses also include the domain and the account.
    pub js_api_reply_v2: bool,
    /// A gap in a copied stream is one entry of its log.
    pub js_raft_delete_range: bool,
    /// A stream's checkpoints include the positions of its sources.
    pub js_snapshot_sources: bool,
}

impl Default for FeatureFlags {
    fn default() -> FeatureFlags {
        FeatureFlags {
            js_ack_fc_v2: false,
            js_api_reply_v2: false,
            js_raft_delete_range: true,
            js_snapshot_sources: true,
        }
    }
}
