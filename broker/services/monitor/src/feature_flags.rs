//! nats-server's feature flags, which switch behaviour that changes between versions.

use serde::Serialize;
use smart_default::SmartDefault;

/// The behaviour of this server. Only `js_ack_fc_v2` can be configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, SmartDefault)]
pub struct FeatureFlags {
    /// Subjects of acknowledgements begin with the domain and the account.
    pub js_ack_fc_v2: bool,
    /// The reply subjects on which servers await JetStream API responses also include the domain and the account.
    pub js_api_reply_v2: bool,
    /// A gap in a copied stream is one entry of its log.
    #[default(true)]
    pub js_raft_delete_range: bool,
    /// A stream's checkpoints include the positions of its sources.
    #[default(true)]
    pub js_snapshot_sources: bool,
}
