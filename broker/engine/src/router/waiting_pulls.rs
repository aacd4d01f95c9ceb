//! Who waits for messages at the leader of a stream, as the other replicas know it.
//!
//! A leader that is killed cannot tell its readers to ask the next one: they would wait until they miss its heartbeats, half a
//! minute later. So the next leader tells them. Requests that are served at once are never written down: under load this costs nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use jetstream::consumer::status;

use super::OFFER_TIMEOUT;
use crate::activity::Duty;
use crate::bus::Outgoing;
use crate::cluster::Cluster;
use crate::cluster::Registry;
use crate::leader::Leadership;
use crate::leader::LocalStream;
use crate::peer::{Rpc, WaitingPulls, rpc};
use crate::replica::Replica;

/// Time between two messages to the other replicas about who waits.
const TELL_EVERY: Duration = Duration::from_millis(250);
/// Readers of one consumer that are told; those on top notice by themselves that they wait in vain.
const READERS_MAX: usize = 1000;
/// Readers in one message to another server.
const MESSAGE_READERS_MAX: usize = 10_000;
/// How long a former leader has to say that it has told its readers itself.
const COURTESY: Duration = Duration::from_millis(200);

/// Takes note of what the leaders of streams say.
pub fn note(registry: &Registry, told: Vec<WaitingPulls>) {
    for waiting in told {
        if let Some(replica) = registry.of_group(waiting.group) {
            replica.remote_pulls.note(waiting.consumer, waiting.readers);
        }
    }
}

/// Keeps the other replicas of what this server leads informed. Never ends.
pub async fn run(cluster: Arc<Cluster>) {
    loop {
        tokio::time::sleep(TELL_EVERY).await;
        for (node, told) in news(&cluster.registry) {
            for part in parts(told) {
                tell(&cluster, node, rpc::ReportPulls { told: part });
            }
        }
    }
}

fn news(registry: &Registry) -> BTreeMap<NodeId, Vec<WaitingPulls>> {
    let mut news: BTreeMap<NodeId, Vec<WaitingPulls>> = BTreeMap::new();
    for local in registry.due(Duty::ReportPulls) {
        let (group, others) = others(&local.replica);
        let Some(leadership) = local.leadership().filter(|_| !others.is_empty()) else {
            continue;
        };
        for (consumer, readers) in leadership.waiting_pulls(READERS_MAX) {
            for node in &others {
                news.entry(*node).or_default().push(WaitingPulls {
                    group,
                    consumer: consumer.clone(),
                    readers: readers.clone(),
                });
            }
        }
    }
    news
}

/// The stream's group, and who has replicas of it besides this server.
fn others(replica: &Replica) -> (u64, Vec<NodeId>) {
    let here = replica.env.node();
    let assignment = replica.assignment.read();
    let others = assignment.holders().filter(|node| *node != here);
    (assignment.group, others.collect())
}

fn parts(told: Vec<WaitingPulls>) -> Vec<Vec<WaitingPulls>> {
    let (mut parts, mut count) = (vec![Vec::new()], 0);
    for waiting in told {
        count += waiting.readers.len();
        if count > MESSAGE_READERS_MAX {
            count = waiting.readers.len();
            parts.push(Vec::new());
        }
        parts.last_mut().expect("there is one").push(waiting);
    }
    parts
}

fn tell(cluster: &Cluster, node: NodeId, request: impl Rpc<Reply = ()> + 'static) {
    let call = rpc::call(&*cluster.env.peers, node, &request, OFFER_TIMEOUT);
    cluster.tasks.spawn(async move {
        call.await;
    });
}

/// On a leader that has just told its readers that it leads no more: nobody else has to.
pub fn dismissed(cluster: &Arc<Cluster>, replica: &Replica) {
    let (group, others) = others(replica);
    for node in others {
        tell(cluster, node, rpc::PullsDismissed { group });
    }
}

/// On a new leader: has the readers of the former one ask here, if that one is silent.
pub async fn invite(local: Arc<LocalStream>, leadership: Arc<Leadership>) {
    tokio::time::sleep(COURTESY).await;
    if !local
        .leadership()
        .is_some_and(|now| Arc::ptr_eq(&now, &leadership))
    {
        return;
    }
    let readers = local.remote_pulls.take(local.replica.now_ns()).into_iter();
    let headers = status::line(status::LEADERSHIP_CHANGE);
    let invitations = readers.map(|reader| Outgoing {
        headers: headers.clone(),
        ..Outgoing::new(reader.reply, "")
    });
    let invitations: Vec<Outgoing> = invitations.collect();
    local
        .replica
        .env
        .bus
        .publish(&local.replica.account(), &invitations);
}
