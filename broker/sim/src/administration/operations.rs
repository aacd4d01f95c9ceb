//! The administrator's requests, and what their answers mean for the ledger.

use std::time::Duration;

use consensus::NodeId;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::ledger::{Existence, Stream};
use super::{Administrator, traffic};
use crate::backup::Backup;
use crate::broker::{ACCOUNT, SYSTEM_ACCOUNT};
use crate::workload::ordering;
use crate::{network, topology};

const TIMEOUT: Duration = Duration::from_secs(3);
/// More than a run publishes, so that no limit removes a message.
const MAX_MSGS: u64 = 10_000;
/// Messages that a stream is given before the faults begin.
const FIRST_MESSAGES: usize = 2;

/// An update of a stream's configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    AddSubject,
    RaiseLimit,
    DenyPurge,
    Seal,
    Scale(u64),
    /// Moves the stream to the brokers with this tag.
    Tag(&'static str),
    /// Turns a mirror into a regular stream.
    Promote,
    /// Moves the stream to another cluster.
    Site(u64),
}

#[derive(Debug, Clone)]
pub enum Operation {
    /// Creates a stream through one cluster. It listens on its name and on `shared`, which other streams may ask for too.
    Create {
        stream: String,
        replicas: u64,
        site: u64,
        shared: Option<String>,
    },
    CreateMirror {
        stream: String,
        origin: String,
    },
    Update {
        stream: String,
        change: Change,
    },
    Delete {
        stream: String,
    },
    /// Restores the stream that [`Administrator::back_up_and_delete`] was given.
    Restore {
        stream: String,
    },
    /// Only for a stream that denies it.
    Purge {
        stream: String,
    },
    Move {
        stream: String,
        from: NodeId,
    },
    CancelMove {
        stream: String,
    },
    RemovePeer {
        stream: String,
        peer: NodeId,
    },
    StepDown {
        stream: String,
        preferred: NodeId,
    },
    MetaStepDown {
        site: u64,
    },
    Evacuate {
        node: NodeId,
        cancel: bool,
    },
    RemoveServer {
        node: NodeId,
    },
    Fence {
        site: u64,
        peer_ids: Vec<String>,
    },
}

/// An API request.
struct Request {
    /// What it is counted as once it is acknowledged.
    label: &'static str,
    subject: String,
    body: Value,
    /// The cluster that it has to be sent in.
    site: Option<u64>,
    /// The revision that an acknowledgement puts in force.
    revision: Option<usize>,
}

impl Administrator {
    /// Sends a request once. The task tells whether it was acknowledged.
    pub fn submit(&mut self, operation: Operation) -> JoinHandle<bool> {
        let mut client = self.client();
        let (ledger, trace) = (self.ledger.clone(), self.world.trace.clone());
        let request = {
            let mut records = ledger.lock();
            records.requests_in_flight += 1;
            match operation.stream() {
                Some(name) => operation.request(records.stream(name), self.is_super_cluster),
                None => operation.request(&mut Stream::default(), self.is_super_cluster),
            }
        };
        if let Some(site) = request.site {
            client = client.at_site(site);
        }
        if ["SERVER.", "META.", "ACCOUNT."]
            .iter()
            .any(|it| request.subject.starts_with(it))
        {
            client = client.in_account(SYSTEM_ACCOUNT);
        }
        let revision = request.body["description"].as_str().unwrap_or("-");
        trace.say(format!(
            "{}: {operation:?}, revision {revision}",
            client.name()
        ));
        let backup = self.backup.clone();
        tokio::spawn(async move {
            let answer = match (&operation, backup) {
                (Operation::Restore { .. }, Some(backup)) => backup.restore(&mut client).await,
                _ => client.api(&request.subject, &request.body, TIMEOUT).await,
            };
            let error = match &answer {
                Some(answer) => answer.get("error").map(|it| it["description"].to_string()),
                None => Some("no answer".to_owned()),
            };
            trace.say(format!(
                "{}: {}",
                client.name(),
                error.as_deref().unwrap_or("ok")
            ));
            let mut records = ledger.lock();
            records.requests_in_flight -= 1;
            if let Some(name) = operation.stream() {
                operation.conclude(&request, error.is_none(), records.stream(name));
            }
            if error.is_none() {
                trace.count(request.label);
            }
            error.is_none()
        })
    }

    /// Sends a request to a healthy cluster, which has to acknowledge it.
    pub async fn perform(&mut self, operation: Operation) {
        let is_acknowledged = self.submit(operation.clone()).await.unwrap_or(false);
        let lines = self.world.trace.lines();
        assert!(
            is_acknowledged,
            "a healthy cluster failed {operation:?}: {:?}",
            lines.last()
        );
    }

    /// Creates a stream with a few messages on a healthy cluster.
    pub async fn create(&mut self, stream: &str, replicas: u64, site: u64) {
        let create = Operation::Create {
            stream: stream.to_owned(),
            replicas,
            site,
            shared: None,
        };
        self.perform(create).await;
        // The publisher may be connected to another broker than the creator.
        tokio::time::sleep(network::PROPAGATION).await;
        let mut client = self.client().at_site(site);
        for _ in 0..FIRST_MESSAGES {
            let published = traffic::publish(&mut client, &self.ledger, stream).await;
            published.expect("a new stream takes messages");
        }
    }

    /// Leaves only a backup of a stream, for [`Operation::Restore`].
    pub async fn back_up_and_delete(&mut self, stream: &str) {
        let backup = Backup::take(&mut self.client(), stream).await;
        self.backup = Some(backup.expect("a healthy cluster sends a backup"));
        let stream = stream.to_owned();
        self.perform(Operation::Delete { stream }).await;
    }
}

impl Operation {
    pub fn stream(&self) -> Option<&str> {
        use Operation::*;
        match self {
            Create { stream, .. }
            | CreateMirror { stream, .. }
            | Update { stream, .. }
            | Delete { stream }
            | Restore { stream }
            | Purge { stream }
            | Move { stream, .. }
            | CancelMove { stream }
            | RemovePeer { stream, .. }
            | StepDown { stream, .. } => Some(stream),
            MetaStepDown { .. } | Evacuate { .. } | RemoveServer { .. } | Fence { .. } => None,
        }
    }

    /// Builds the request, and records what may happen from now on.
    fn request(&self, record: &mut Stream, is_super_cluster: bool) -> Request {
        use Operation::*;
        record.is_busy = true;
        let name = self.stream().unwrap_or_default();
        let of_stream = |label, verb: &str, body| Request {
            label,
            subject: format!("STREAM.{verb}.{name}"),
            body,
            site: None,
            revision: None,
        };
        let of_cluster = |label, subject: &str, site, body| Request {
            label,
            subject: subject.to_owned(),
            body,
            site: Some(site),
            revision: None,
        };
        let configure = |record: &mut Stream, label, verb, mut config| Request {
            revision: Some(record.request(&mut config)),
            ..of_stream(label, verb, config)
        };
        match self {
            Create {
                replicas,
                site,
                shared,
                ..
            } => {
                let ordered = record.ordered_retention.map(|_| ordering::subjects(name));
                let others = shared.iter().chain(&ordered).map(String::as_str);
                let subjects = [name].into_iter().chain(others).collect();
                let mut config = first_config(name, *replicas, subjects);
                if let Some(retention) = record.ordered_retention {
                    config["retention"] = json!(retention);
                }
                Request {
                    site: Some(*site),
                    ..configure(record, "creations", "CREATE", config)
                }
            }
            CreateMirror { origin, .. } => {
                let mut config = first_config(name, 3, Vec::new());
                config["mirror"] = json!({ "name": origin });
                configure(record, "creations", "CREATE", config)
            }
            Update { change, .. } => {
                let mut config = record.next_config();
                let label = change.apply(&mut config);
                let request = configure(record, label, "UPDATE", config);
                // The answer says only that a move to another cluster has begun. It is cancelled if it cannot succeed.
                let may_leave = matches!(change, Change::Site(_))
                    || is_super_cluster && matches!(change, Change::Tag(_));
                let revision = request.revision.filter(|_| !may_leave);
                Request {
                    revision,
                    ..request
                }
            }
            Delete { .. } => {
                record.existence = Existence::Unknown;
                of_stream("deletions", "DELETE", json!({}))
            }
            Restore { .. } => {
                record.existence = Existence::Unknown;
                of_stream("restores", "RESTORE", json!({}))
            }
            Purge { .. } => of_stream("purges", "PURGE", json!({})),
            Move { from, .. } => {
                let subject = format!("ACCOUNT.STREAM.MOVE.{ACCOUNT}.{name}");
                let body = json!({ "server": topology::name(*from) });
                of_cluster("moves by request", &subject, topology::site(*from), body)
            }
            CancelMove { .. } => {
                record.may_be_cancelled = true;
                of_stream("moves cancelled", "CANCEL_MOVE", json!({}))
            }
            RemovePeer { peer, .. } => {
                let body = json!({ "peer": topology::name(*peer) });
                of_stream("peers removed", "PEER.REMOVE", body)
            }
            StepDown { preferred, .. } => {
                let body = json!({ "placement": { "preferred": topology::name(*preferred) } });
                of_stream("step-downs", "LEADER.STEPDOWN", body)
            }
            MetaStepDown { site } => {
                of_cluster("step-downs", "META.LEADER.STEPDOWN", *site, json!({}))
            }
            Evacuate { node, cancel } => {
                let label = if *cancel {
                    "evacuations cancelled"
                } else {
                    "evacuations"
                };
                let body = json!({ "peer_id": node.to_string(), "cancel": cancel });
                of_cluster(label, "SERVER.EVACUATE", topology::site(*node), body)
            }
            RemoveServer { node } => {
                let body = json!({ "peer_id": node.to_string() });
                of_cluster(
                    "servers removed",
                    "SERVER.REMOVE",
                    topology::site(*node),
                    body,
                )
            }
            Fence { site, peer_ids } => of_cluster(
                "fences",
                "SERVER.FENCE",
                *site,
                json!({ "peer_ids": peer_ids }),
            ),
        }
    }

    fn conclude(&self, request: &Request, is_acknowledged: bool, record: &mut Stream) {
        use Operation::*;
        record.is_busy = false;
        if !is_acknowledged {
            return;
        }
        if let Some(revision) = request.revision {
            record.acknowledge(revision);
        }
        match self {
            Create { .. } | CreateMirror { .. } | Restore { .. } => {
                record.existence = Existence::Present
            }
            Delete { .. } => record.existence = Existence::Deleted,
            _ => {}
        }
    }
}

fn first_config(name: &str, replicas: u64, subjects: Vec<&str>) -> Value {
    json!({
        "name": name, "subjects": subjects, "num_replicas": replicas, "max_msgs": MAX_MSGS,
        "sealed": false, "deny_purge": false, "placement": { "tags": [] },
    })
}

impl Change {
    /// Returns what the update is counted as.
    fn apply(self, config: &mut Value) -> &'static str {
        let name = config["name"].as_str().unwrap_or_default().to_owned();
        match self {
            Change::AddSubject => {
                if let Some(subjects) = config["subjects"]
                    .as_array_mut()
                    .filter(|it| !it.is_empty())
                {
                    subjects.push(json!(format!("{name}.{}", subjects.len())));
                }
                "updates"
            }
            Change::RaiseLimit => {
                config["max_msgs"] = json!(config["max_msgs"].as_u64().unwrap_or(0) + MAX_MSGS);
                "updates"
            }
            Change::DenyPurge => {
                config["deny_purge"] = json!(true);
                "updates"
            }
            Change::Seal => {
                config["deny_purge"] = json!(true);
                config["deny_delete"] = json!(true);
                config["sealed"] = json!(true);
                "seals"
            }
            Change::Scale(replicas) => {
                let before = std::mem::replace(&mut config["num_replicas"], json!(replicas));
                match before.as_u64().cmp(&Some(replicas)) {
                    std::cmp::Ordering::Less => "scale-ups",
                    std::cmp::Ordering::Equal => "updates",
                    std::cmp::Ordering::Greater => "scale-downs",
                }
            }
            Change::Tag(tag) => {
                config["placement"]["tags"] = json!([tag]);
                "moves by tag"
            }
            Change::Promote => {
                config["mirror"] = Value::Null;
                config["subjects"] = json!([name]);
                "promotions"
            }
            Change::Site(site) => {
                config["placement"]["cluster"] = json!(topology::cluster_name(site));
                "moves between clusters"
            }
        }
    }
}
