//! Connects the super-cluster service to this server's API and quotas.

use std::sync::Arc;

use bytes::Bytes;
use consensus::BoxFuture;
use federation::Membership;
use federation::{Host, service};
use replicas::meta::allowance::UsageByAccount;
use replicas::peer::EncodedInfo;

use super::Engine;
use crate::router::Job;

impl Engine {
    /// Shares the stream namespace with the Weir clusters that the system account reaches. May be called again when the
    /// configuration changes. Without this call the server neither listens for other clusters nor sends them anything.
    pub fn federate(&self, membership: Membership) {
        if self.api.federation.join(membership) {
            let engine = self.clone();
            self.cluster.tasks.spawn(async move {
                engine.ready().await;
                service::run(engine.api.federation.clone(), Arc::new(engine)).await;
            });
        }
    }
}

impl Host for Engine {
    fn has_jetstream(&self, account: &str) -> bool {
        self.api.accounts.allowance(account).is_some()
    }

    fn usage(&self) -> UsageByAccount {
        self.quotas.cluster_usage()
    }

    fn stream_infos<'a>(
        &'a self,
        account: &'a str,
        names: &'a [String],
    ) -> BoxFuture<'a, Vec<EncodedInfo>> {
        Box::pin(self.api.infos.gather_infos(account, names))
    }

    fn take_relayed(&self, request: Bytes) {
        if let Some(job) = Job::decode_relayed(request) {
            self.api.router.take_relayed(job);
        }
    }
}
