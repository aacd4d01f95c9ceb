//! Adapts findings to brokers that resources describe. Their users set fields, not the options that the brokers name.

use crate::{Check, Finding, Observation};

pub fn refine(observation: &Observation, findings: &mut Vec<Finding>) {
    // A restart does not help a broker whose pod cannot run.
    let stopped = findings
        .iter()
        .filter(|it| it.check == Check::BrokerCannotRun);
    let stopped = Vec::from_iter(stopped.map(|it| it.object.clone()));
    findings.retain(|it| {
        !(matches!(it.check, Check::BrokerMissing | Check::BrokerRestarting)
            && stopped.contains(&it.object))
    });
    // The console sees no resources, but only accounts with a JWT have a name beside their key.
    let is_managed = !observation.resources.is_empty()
        || observation.renews_credentials && !observation.account_names().is_empty();
    for finding in findings {
        for (broker, error) in &observation.last_errors {
            if finding.check == Check::ClusterUnavailable
                || finding.object.strip_prefix("broker ") == Some(broker)
            {
                finding.evidence += &format!("; the log of {broker} ends with: {error}");
            }
        }
        if let Some(field) = field(finding).filter(|_| is_managed) {
            finding.remedy = format!("Raise {field}. Otherwise reduce the usage.");
        } else if finding.key == "stream_full" {
            Check::StreamFull.remedy().clone_into(&mut finding.remedy);
        }
    }
}

/// The field that sets the limit that a finding is about. Its key is a kind of usage, with any tier, or the reason of a refusal.
fn field(finding: &Finding) -> Option<String> {
    let (key, limits) = match finding.key.split_once(" of tier ") {
        Some((key, tier)) => (key, format!("jetstreamTiers.{tier}")),
        None => (&*finding.key, "jetstreamLimits".to_owned()),
    };
    let field = match key {
        "file_bytes" => "the Account's jetstreamLimits.fileStore",
        "memory_bytes" => "the Account's jetstreamLimits.memoryStore",
        "account_storage" => "the Account's jetstreamLimits.fileStore or memoryStore",
        "streams" | "max_streams" => "the Account's jetstreamLimits.streams",
        "consumers" | "max_consumers" => {
            "the Account's jetstreamLimits.consumers or the Stream's limits.maxConsumers"
        }
        "state_bytes" | "state_quota" => "the Account's limits.maxState",
        "connections" | "account_connections" => "the Account's limits.maxConnections",
        "reservation" => "the Account's jetstreamLimits.fileStore or the Cluster's storage.size",
        "file_store" | "server_storage" => {
            "the Cluster's storage.size, and jetstream.fileStore if it is set"
        }
        "memory_store" => "the Cluster's jetstream.memoryStore",
        "memory" | "queue_memory" | "catch_up_memory" => "the Cluster's resources.limits.memory",
        "replica_memory" => {
            "the Cluster's resources.limits.memory or the Account's limits.maxState"
        }
        "stream_full" => "the Stream's limits.maxMessages or limits.maxBytes",
        "max_connections" => "the Cluster's limits.maxConnections",
        "max_subscriptions" => "limits.maxSubscriptions of the Cluster, Account or User",
        "max_payload" => "limits.maxPayload of the Cluster, Account or User",
        _ => return None,
    };
    Some(field.replace("jetstreamLimits", &limits))
}
