//! Advisories about leaders and servers.

use consensus::NodeId;
use jetstream::StreamConfig;
use jetstream::api::PeerInfo;
use jetstream::api::advisory::{Advisory, DomainLeader, Leader, ServerEvent};
use jetstream::consumer::ConsumerConfig;
use replicas::env::Env;
use replicas::leader::LocalStream;
use replicas::replica::Replica;
use replicas::replica::advisory::message;

use crate::Servers;

/// Publishes the advisories that this server now leads a replicated stream and its consumers.
pub fn leader_elected(servers: &Servers, local: &LocalStream) {
    if let Some(event) = leader(servers, local) {
        publish_with_consumers(&servers.env, local, event, Advisory::LeaderElected);
    }
}

/// Publishes the advisory that a new consumer of a replicated stream has a leader, which is the
/// stream's.
pub fn consumer_led(servers: &Servers, local: &LocalStream, consumer: &str) {
    let is_led = local.replica.read(|machine| {
        let consumer = machine.consumers().get(consumer);
        consumer.is_some_and(|consumer| has_leader(&consumer.config, machine.config()))
    });
    if let Some(event) = leader(servers, local).filter(|_| is_led) {
        let consumer = consumer.to_owned();
        let event = Leader { consumer, ..event };
        tell(&servers.env, &event, Advisory::LeaderElected);
    }
}

/// Publishes the advisories that a stream and its consumers have lost their quorum.
pub fn quorum_lost(servers: &Servers, local: &LocalStream) {
    if let Some(mut event) = leader(servers, local) {
        event.leader.clear();
        publish_with_consumers(&servers.env, local, event, Advisory::QuorumLost);
    }
}

fn publish_with_consumers(
    env: &Env,
    local: &LocalStream,
    mut event: Leader,
    advisory: fn(Leader) -> Advisory,
) {
    tell(env, &event, advisory);
    for consumer in consumers(&local.replica) {
        event.consumer = consumer;
        tell(env, &event, advisory);
    }
}

/// Notifies the system account that this server now leads the meta group.
pub fn domain_leader_elected(servers: &Servers) {
    let Some(info) = servers.meta_info(0) else {
        return;
    };
    let event = DomainLeader {
        leader: info.leader_peer,
        replicas: with_leader(servers, info.replicas, Some(servers.env.node())),
        cluster: info.name,
        domain: servers.env.options.domain.clone(),
    };
    publish_to_system(&servers.env, &Advisory::DomainLeaderElected(event));
}

/// Notifies the system account that a server was removed from the cluster.
pub(crate) fn server_removed(servers: &Servers, server: String, node: NodeId) {
    let event = ServerEvent {
        server,
        // A removed server cannot be asked for its public key, so use its node ID.
        server_id: node.to_string(),
        ..here(servers)
    };
    publish_to_system(&servers.env, &Advisory::ServerRemoved(event));
}

/// Notifies the system account that this server is out of storage. `stream` names the stream that
/// noticed it, if any.
pub fn out_of_storage(servers: &Servers, stream: String) {
    let event = ServerEvent {
        stream,
        ..here(servers)
    };
    publish_to_system(&servers.env, &Advisory::ServerOutOfStorage(event));
}

fn here(servers: &Servers) -> ServerEvent {
    let options = &servers.env.options;
    ServerEvent {
        server: options.server_name.clone(),
        server_id: options.server_id.clone(),
        stream: String::new(),
        cluster: servers.cluster_name().unwrap_or_default(),
        domain: options.domain.clone(),
    }
}

/// The leader of a replicated stream; `None` if the stream has only one server.
fn leader(servers: &Servers, local: &LocalStream) -> Option<Leader> {
    let mut info = crate::info::cluster_info(servers, local)?;
    // Stream info shows no leader once a quorum is offline, which may be just after the election.
    let leader = local.replica.leader();
    let name = leader.map(|node| servers.server_name(node));
    (info.replicas).retain(|peer| Some(&peer.name) != name.as_ref());
    if info.replicas.is_empty() {
        return None;
    }
    let (account, stream) = local.replica.key();
    Some(Leader {
        account,
        stream,
        leader: name.unwrap_or_default(),
        replicas: with_leader(servers, info.replicas, leader),
        domain: servers.env.options.domain.clone(),
        ..Leader::default()
    })
}

/// Adds the leader to the replicas. Advisories list it among them, whereas infos do not.
fn with_leader(
    servers: &Servers,
    mut replicas: Vec<PeerInfo>,
    leader: Option<NodeId>,
) -> Vec<PeerInfo> {
    replicas.extend(leader.map(|node| PeerInfo {
        name: servers.server_name(node),
        current: true,
        peer: node.to_string(),
        ..PeerInfo::default()
    }));
    replicas
}

/// The consumers that get leader advisories.
fn consumers(replica: &Replica) -> Vec<String> {
    replica.read(|machine| {
        machine
            .public_consumers()
            .filter(|(_, consumer)| has_leader(&consumer.config, machine.config()))
            .map(|(name, _)| name.clone())
            .collect()
    })
}

/// A consumer that requests a single replica, as ephemeral ones do, has no leader as far as clients
/// know.
fn has_leader(consumer: &ConsumerConfig, stream: &StreamConfig) -> bool {
    consumer.replicas(stream) > 1
}

/// Publishes an advisory in the stream's account, without the account's name, and in the system account,
/// with it.
fn tell(env: &Env, event: &Leader, advisory: impl Fn(Leader) -> Advisory) {
    let own = advisory(Leader {
        account: String::new(),
        ..event.clone()
    });
    if event.account != env.system_account() {
        publish_if_subscribed(env, &event.account, &own);
    }
    publish_to_system(env, &advisory(event.clone()));
}

fn publish_to_system(env: &Env, event: &Advisory) {
    let account = env.system_account();
    if !account.is_empty() {
        publish_if_subscribed(env, account, event);
    }
}

/// Publishes an advisory only if it has a subscriber. That saves encoding one for each of a stream's many consumers.
fn publish_if_subscribed(env: &Env, account: &str, event: &Advisory) {
    let bus = &env.bus;
    if bus.has_interest(account, &event.subject()) {
        bus.publish(account, &[message(env, event)]);
    }
}
