use api::APPROVE_ANNOTATION;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::*;
use crate::cluster::build::tests::{found, valid};
use crate::cluster::observe::ServerReport;

const LISTENERS: [Listener; 5] = [
    Listener::Client,
    Listener::WebSocket,
    Listener::Mqtt,
    Listener::Leafnode,
    Listener::Gateway,
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Past {
    New,
    Running,
    Recreated,
    Restored,
}

/// A Cluster in which one listener has this block, and the client listener otherwise has its own certificate.
fn cluster(listener: Listener, block: &Value, is_approved: bool) -> Cluster {
    let mut spec = json!({"listeners": {"client": {"tls": {"secretName": "own"}}}});
    match listener {
        _ if block.is_null() => {}
        Listener::Gateway => spec["gateway"] = block.clone(),
        _ => spec["listeners"][listener.name()] = block.clone(),
    }
    let mut cluster = Cluster::new("shop", serde_json::from_value(spec).unwrap());
    if is_approved {
        let approvals = format!("other,{ENABLE_TLS}");
        cluster
            .annotations_mut()
            .insert(APPROVE_ANNOTATION.into(), approvals);
    }
    cluster
}

fn secret(entry: (String, ByteString)) -> Option<Secret> {
    Some(Secret {
        data: Some([entry].into()),
        ..Secret::default()
    })
}

/// What the operator finds of a Cluster that ran `before`. Without `is_recorded`, 0.4.0 ran it.
fn remains(past: Past, before: &ClusterSpec, is_recorded: bool) -> Found {
    let mut found = found();
    if matches!(past, Past::Running | Past::Recreated) {
        found
            .claims
            .insert("data-shop-0".into(), PersistentVolumeClaim::default());
    }
    if is_recorded {
        found.client_ca = secret(record(before));
    }
    if is_recorded && past == Past::Running {
        let mut last = LastApplied::of(&valid("minimal"), 1);
        last.spec = before.clone();
        found.config = secret(last.file().unwrap());
    }
    found
}

#[test]
fn only_a_request_or_possible_plaintext_clients_keep_a_listener_from_tls() {
    let unset = json!({});
    let managed = json!({"tls": {"managed": true}});
    let plaintext = json!({"plaintext": true});
    let earlier_blocks = [&Value::Null, &unset, &managed, &plaintext];
    for listener in LISTENERS {
        for past in [Past::New, Past::Running, Past::Recreated, Past::Restored] {
            for (earlier, is_recorded) in earlier_blocks
                .into_iter()
                .flat_map(|it| [(it, true), (it, false)])
            {
                let found = remains(past, &cluster(listener, earlier, false).spec, is_recorded);
                let was_plaintext = !is_recorded || *earlier == unset || *earlier == plaintext;
                for is_approved in [false, true] {
                    let is_free = past == Past::New || !was_plaintext || is_approved;
                    for (block, expected) in
                        [(&unset, is_free), (&managed, true), (&plaintext, false)]
                    {
                        let mut cluster = cluster(listener, block, is_approved);
                        if past == Past::Restored {
                            let bootstrap = json!({"restoreRef": {"name": "r"}});
                            cluster.spec.bootstrap = serde_json::from_value(bootstrap).unwrap();
                        }
                        let case = format!(
                            "{listener:?} {past:?} {earlier} {is_recorded} {is_approved} {block}"
                        );
                        let completed = complete(&cluster, &found);
                        assert_eq!(listener.is_managed(&completed.spec), expected, "{case}");
                        completed.validate_cel().expect(&case);
                        let state = condition(&completed, &completed.spec, &Observed::default());
                        let reason = match expected {
                            true => Reason::Encrypted,
                            false if *block == plaintext => Reason::PlaintextRequested,
                            false => Reason::TlsAwaitsApproval,
                        };
                        assert_eq!(
                            (state.holds, state.reason),
                            (Some(expected), reason),
                            "{case}"
                        );
                    }
                }
            }
        }
    }
}

#[test]
fn listeners_count_as_encrypted_only_when_every_broker_has_restarted() {
    let approved = cluster(Listener::Client, &json!({}), true);
    let completed = complete(&approved, &found());
    let mut observed = Observed::default();
    observed
        .servers
        .insert("shop-0".into(), ServerReport::default());
    // First the restart is postponed, and then it is under way.
    for served in [&approved.spec, &completed.spec] {
        let state = condition(&approved, served, &observed);
        assert_eq!(
            (state.holds, state.reason),
            (Some(false), Reason::RestartRequired)
        );
    }
    let report = observed.servers.get_mut("shop-0").unwrap();
    report
        .certificate_ends
        .insert(Listener::Client, Default::default());
    assert_eq!(
        condition(&approved, &completed.spec, &observed).holds,
        Some(true)
    );
}
