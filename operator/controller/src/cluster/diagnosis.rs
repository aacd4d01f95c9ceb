//! Causes that Kubernetes reports only in Events: pods that cannot be created, volumes that are not provisioned, and
//! mounts that fail.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::api::ListParams;
use kube::{Api, Client};

use super::claim_settings;
use super::dereference::Found;
use super::fleet::{PodState, Server};
use super::trouble::{Trouble, reason};
use super::validate::ValidCluster;
use crate::explain::chain;
use crate::names;

/// How many objects' Events are read in one reconciliation. Conditions name only the first broker that is not ready.
const MAX_OBJECTS: usize = 3;
/// A rejection that lasts this long needs a user's action.
const REJECTION_GRACE: SignedDuration = SignedDuration::from_secs(15);

/// Uses Events to refine the problems of brokers that are not running.
pub async fn explain(
    client: &Client,
    cluster: &ValidCluster,
    found: &Found,
    servers: &mut [Server],
    now: Timestamp,
) {
    let api: Api<Event> = Api::namespaced(client.clone(), &cluster.namespace);
    let mut read = BTreeMap::new();
    for server in servers {
        let Some((object, subject)) = subject(cluster, found, server) else {
            continue;
        };
        let uid = object.uid.clone().unwrap_or_default();
        if !read.contains_key(&uid) && read.len() < MAX_OBJECTS {
            read.insert(uid.clone(), events(&api, &uid).await);
        }
        let events = read.get(&uid).map(Vec::as_slice).unwrap_or_default();
        server.trouble = trouble(subject, events, now).or(server.trouble.take());
    }
}

/// The object that a broker waits for.
enum Subject {
    StatefulSet,
    Claim(String),
    Pod,
}

fn subject<'a>(
    cluster: &ValidCluster,
    found: &'a Found,
    server: &Server,
) -> Option<(&'a ObjectMeta, Subject)> {
    let name = names::claim(&server.name);
    let claim = found.claims.get(&name);
    let unbound = claim.filter(|claim| !claim_settings::is_bound(claim));
    match (server.pod, unbound, &server.trouble) {
        (PodState::Missing, ..) => {
            let set = names::stateful_set(&cluster.name, &server.pool);
            Some((
                &found.stateful_sets.get(&set)?.metadata,
                Subject::StatefulSet,
            ))
        }
        (PodState::Down, Some(claim), _) => Some((&claim.metadata, Subject::Claim(name))),
        (PodState::Down, None, None) => {
            Some((&found.pods.get(&server.name)?.metadata, Subject::Pod))
        }
        _ => None,
    }
}

/// Lists an object's Events. A failure is ignored, because it only makes the condition less precise.
async fn events(api: &Api<Event>, uid: &str) -> Vec<Event> {
    let params = ListParams::default().fields(&format!("involvedObject.uid={uid}"));
    match api.list(&params).await {
        Ok(list) => list.items,
        Err(error) => {
            tracing::debug!(error = chain(&error), "cannot read Events");
            Vec::new()
        }
    }
}

/// Derives the problem from the latest Event only, because an older warning may be resolved.
fn trouble(subject: Subject, events: &[Event], now: Timestamp) -> Option<Trouble> {
    let is_warning = |event: &&Event| event.type_.as_deref() == Some("Warning");
    // `ExternalProvisioning` is repeated for as long as a PVC is pending, and would hide the provisioner's failures.
    let relevant = events
        .iter()
        .filter(|event| event.reason.as_deref() != Some("ExternalProvisioning"));
    let latest = relevant.max_by_key(|event| (event.last_timestamp.clone(), is_warning(event)));
    let latest = latest.filter(is_warning)?;
    let message = latest.message.as_deref();
    match (subject, latest.reason.as_deref()?) {
        (Subject::StatefulSet, "FailedCreate") => {
            // Drop the message's prefix, which only repeats the names of the pod and the StatefulSet.
            let cause =
                message.map(|text| text.split_once(" error: ").map_or(text, |parts| parts.1));
            let since = latest.first_timestamp.as_ref();
            Some(Trouble::Rejected {
                message: reason(cause),
                lasts: since.is_some_and(|since| now.duration_since(since.0) >= REJECTION_GRACE),
            })
        }
        (Subject::Claim(claim), _) => Some(Trouble::NoVolume {
            claim,
            why: reason(message),
        }),
        (Subject::Pod, "FailedMount" | "FailedAttachVolume" | "FailedCreatePodSandBox") => {
            Some(Trouble::CannotStart(reason(message)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const QUOTA: &str = "create Pod main-0 in StatefulSet main failed error: pods \"main-0\" is forbidden: failed quota: q: \
                         must specify limits.cpu for: broker";

    fn at(second: i64) -> Timestamp {
        Timestamp::constant(second, 0)
    }

    fn event(type_: &str, reason: &str, message: &str, second: i64) -> Event {
        let time = at(second).to_string();
        let event = json!({
            "type": type_, "reason": reason, "message": message, "firstTimestamp": time, "lastTimestamp": time,
        });
        serde_json::from_value(event).expect("an Event")
    }

    #[test]
    fn a_rejected_pod_stalls_until_one_is_created() {
        let stalls = |events: &[Event], now| {
            trouble(Subject::StatefulSet, events, at(now)).map(|one| one.stalls())
        };
        let mut events = vec![event("Warning", "FailedCreate", QUOTA, 100)];
        let text = trouble(Subject::StatefulSet, &events, at(101))
            .expect("a trouble")
            .to_string();
        assert!(
            text.starts_with("its pod cannot be created: pods \"main-0\" is forbidden"),
            "{text}"
        );
        assert_eq!(stalls(&events, 101), Some(None));
        assert_eq!(
            stalls(&events, 200),
            Some(Some(api::Reason::ResourceQuotaExceeded))
        );
        events.push(event("Warning", "FailedCreate", "denied by policy", 110));
        assert_eq!(stalls(&events, 200), Some(Some(api::Reason::PodRejected)));
        events.push(event("Normal", "SuccessfulCreate", "", 120));
        assert_eq!(stalls(&events, 200), None);
    }

    #[test]
    fn an_unbound_claim_reports_its_provisioning_error() {
        let events = [
            event("Warning", "ProvisioningFailed", "no capacity", 1),
            event("Normal", "ExternalProvisioning", "waiting", 2),
        ];
        let found = trouble(Subject::Claim("data-main-0".to_owned()), &events, at(3));
        assert_eq!(
            found.expect("a trouble").to_string(),
            "PVC data-main-0 is not bound: no capacity"
        );
    }
}
