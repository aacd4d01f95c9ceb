//! Ordered consumers on the streams that are administered.

use std::time::Duration;

use serde_json::json;

use super::ledger::Existence;
use super::{Administrator, Operation};
use crate::cluster::Cluster;
use crate::history::Recorder;
use crate::workload::ordering::Ordering;
use crate::{network, scenario};

/// How long the clients work on a stream before it is backed up.
const WORK_BEFORE_BACKUP: Duration = Duration::from_secs(1);

impl Administrator {
    /// Creates a stream with an ordered consumer on a healthy cluster. One that `is_mirrored` keeps all its messages.
    pub(super) async fn create_ordered(
        &mut self,
        stream: &'static str,
        replicas: u64,
        site: u64,
        is_mirrored: bool,
    ) {
        let mut ordering = Ordering::new(&self.world, &Recorder::default(), self.seed, stream);
        if is_mirrored {
            ordering.retention = "limits";
        }
        self.ledger.lock().stream(stream).ordered_retention = Some(ordering.retention);
        let create = Operation::Create {
            stream: stream.to_owned(),
            replicas,
            site,
            shared: None,
        };
        self.perform(create).await;
        tokio::time::sleep(network::PROPAGATION).await;
        // It keeps the messages of the ledger in an interest stream.
        let config =
            json!({ "durable_name": "idle", "ack_policy": "explicit", "filter_subject": stream });
        let request = json!({ "stream_name": stream, "config": config });
        let subject = format!("CONSUMER.CREATE.{stream}.idle");
        scenario::perform(&mut self.client().at_site(site), &subject, &request).await;
        ordering.create_consumer().await;
        self.orderings.push(ordering);
    }

    /// Leaves the keys of the streams so far half done. A restore returns to the backup, so nothing may be delivered after it.
    pub(super) async fn work_before_backup(&mut self) {
        for ordering in &mut self.orderings {
            ordering.start();
            tokio::time::sleep(WORK_BEFORE_BACKUP).await;
            ordering.stop().await;
            tokio::time::sleep(WORK_BEFORE_BACKUP).await;
        }
    }

    /// Starts the clients of the streams that are known to exist. A restore that is not acknowledged may still be undone.
    pub(super) fn start_orderings(&mut self) {
        for ordering in &mut self.orderings {
            if self.ledger.lock().stream(ordering.stream).existence == Existence::Present {
                ordering.start();
            }
        }
    }

    /// The violations of per-key order. If the brokers have converged, every key has to complete too.
    pub(super) async fn check_orderings(
        &mut self,
        cluster: &mut Cluster,
        has_converged: bool,
    ) -> Vec<String> {
        let mut violations = Vec::new();
        for ordering in &mut self.orderings {
            let (existence, lost_quorum) = {
                let mut records = self.ledger.lock();
                let record = records.stream(ordering.stream);
                (record.existence, record.lost_quorum)
            };
            if lost_quorum {
                continue;
            }
            if has_converged && existence == Existence::Present {
                violations.extend(ordering.complete(cluster).await);
            }
            violations.extend(ordering.violations());
        }
        violations
    }
}
