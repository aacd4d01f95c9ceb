//! Makes this server run what the meta group assigns to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use consensus::{ChangeError, Group, NodeId, Start};
use jetstream::api::advisory::ActionKind;
use jetstream::api::{SUCCESS, refuse, respond};
use jetstream::command::Action;
use jetstream::config::{Retention, StreamConfig};

use super::{Engine, copied, supervisor};
use crate::api::Api;
use crate::api::{self, answer};
use crate::cluster::Cluster;
use crate::cluster::meta_group::Change;
use crate::cluster::meta_group::MetaGroup;
use crate::cluster::read_index::CatchingUp;
use crate::cluster::succession;
use crate::env::Env;
use crate::leader::LocalStream;
use crate::meta::{Assignment, MetaCommand, MetaEvent, ReplyTo, StreamKey};
use crate::peer::rpc;
use crate::replica::{Replica, is_volatile};
use crate::router::Job;
use crate::router::Router;

/// How long the meta leader may take to hear that a move is over; it is told again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a change that removes messages waits for the meta state to be current, before it is left for the next attempt.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);
const CATCH_UP_POLL: Duration = Duration::from_millis(10);

/// Follows one change of the meta state.
pub async fn follow(engine: &Engine, change: Change) {
    match change {
        Change::Replaced => reconcile(engine).await,
        Change::Applied(event) => applied(engine, event).await,
        Change::Refused(command) => refused(&engine.api.router, &command),
    }
}

/// Has the next leader do what this one could not.
fn refused(router: &Arc<Router>, command: &[u8]) {
    let command = MetaCommand::decode(command).ok();
    let reply = command.as_ref().and_then(MetaCommand::reply);
    if let Some(job) = reply.and_then(|reply| proposed(router, reply)) {
        router.forward(job);
    }
}

/// What was asked for here with this reply subject, if it has not been answered.
fn proposed(router: &Arc<Router>, reply: &ReplyTo) -> Option<Job> {
    let proposed = &router.proposed;
    proposed.take(&reply.account, &reply.subject)
}

/// Whether this server tells what became of a change: the leader does, also one that has just ceased to be it.
fn answers(api: &Arc<Api>, reply: &Option<ReplyTo>) -> bool {
    let was_asked = reply
        .as_ref()
        .and_then(|reply| proposed(&api.router, reply));
    was_asked.is_some() || api.cluster.meta.is_leader()
}

async fn applied(engine: &Engine, event: MetaEvent) {
    if matches!(
        event,
        MetaEvent::Removed { .. } | MetaEvent::Updated { .. } | MetaEvent::DirectoryChanged
    ) {
        engine.streams_changed.notify_one();
    }
    match event {
        MetaEvent::ServerChanged | MetaEvent::DirectoryChanged => {}
        MetaEvent::OwnershipChanged(key) => follow_ownership(&engine.cluster, &key),
        MetaEvent::ServerRemoved(node) => {
            crate::cluster::membership::removed(&engine.cluster, node)
        }
        MetaEvent::Added { key, group, reply } => added(engine, &key, group, reply).await,
        MetaEvent::Updated { key, group, reply } => updated(engine, &key, group, reply).await,
        MetaEvent::Moved { key, group, left } => moved(&engine.cluster, &key, group, &left).await,
        MetaEvent::Removed { stream, reply } => {
            let replica = engine
                .cluster
                .registry
                .of_group(stream.group)
                .filter(|replica| replica.is_leader());
            // For clients a stream that changes its cluster is not deleted.
            let is_deleted = reply.is_some() || !stream.is_changing_cluster();
            if let Some(replica) = replica.as_ref().filter(|_| is_deleted) {
                crate::replica::advisory::consumers_deleted(replica);
            }
            let leadership = replica.and_then(|replica| replica.leadership());
            if let Some(replica) = engine.cluster.registry.of_group(stream.group) {
                // How it ends depends on the last ownership, which it may not have heard of.
                replica.assignment.write().ownership = stream.ownership.clone();
            }
            remove(&engine.cluster, &stream).await;
            // Who is told that the stream is gone, and publishes to it, waits for no answer.
            if let Some(leadership) = leadership {
                leadership.over().await;
            }
            if is_deleted && answers(&engine.api, &reply) {
                answer(
                    engine.env(),
                    reply,
                    respond("stream_delete_response", &SUCCESS),
                );
                crate::replica::advisory::stream_action(
                    engine.env(),
                    &stream.account,
                    &stream.config.name,
                    ActionKind::Delete,
                );
            }
        }
        MetaEvent::AddRefused { reply, .. } if answers(&engine.api, &reply) => {
            let refusal = jetstream::ApiError::STREAM_NAME_EXIST;
            answer(
                engine.env(),
                reply,
                refuse("stream_create_response", &refusal),
            );
        }
        MetaEvent::Missing { reply, .. } if answers(&engine.api, &reply) => {
            let refusal = jetstream::ApiError::STREAM_NOT_FOUND;
            answer(
                engine.env(),
                reply,
                refuse("stream_update_response", &refusal),
            );
        }
        MetaEvent::AddRefused { .. } | MetaEvent::Missing { .. } => {}
    }
}

/// Changes nothing else of the replica's assignment: later commands have their own events.
fn follow_ownership(cluster: &Arc<Cluster>, key: &StreamKey) {
    let Some(replica) = cluster.registry.get(&key.0, &key.1) else {
        return;
    };
    let known = replica.assignment.read().clone();
    if let Some(Assignment { ownership, .. }) = still_assigned(&cluster.meta, key, known.group)
        && ownership != known.ownership
    {
        replica.reassign(Assignment { ownership, ..known });
    }
}

async fn added(engine: &Engine, key: &StreamKey, group: u64, reply: Option<ReplyTo>) {
    let Some(assignment) = still_assigned(&engine.cluster.meta, key, group) else {
        return;
    };
    if !assignment.is_held_by(engine.cluster.env.node()) {
        return;
    }
    open(engine, assignment, Opening::Founding, reply).await;
}

async fn updated(engine: &Engine, key: &StreamKey, group: u64, reply: Option<ReplyTo>) {
    let Some(assignment) = still_assigned(&engine.cluster.meta, key, group) else {
        return;
    };
    let is_ours = assignment.is_held_by(engine.cluster.env.node());
    let replica = engine.cluster.registry.get(&key.0, &key.1);
    match replica {
        // A newer server leads the cluster. What is here stays as it is.
        Some(replica) if assignment.unsupported().is_some() => {
            engine.cluster.registry.remove(key);
            replica.close().await;
            open(engine, assignment, Opening::Joining, None).await;
        }
        Some(replica) => {
            replica.reassign(assignment);
            if replica.is_leader() {
                let engine = engine.clone();
                let leading = engine.clone();
                engine
                    .cluster
                    .tasks
                    .spawn(async move { lead_update(&leading.api, replica, reply).await });
            }
        }
        None if is_ours => open(engine, assignment, Opening::Joining, None).await,
        None => {}
    }
}

/// The stream's move is over: whoever does not hold it any more deletes what it has.
async fn moved(cluster: &Arc<Cluster>, key: &StreamKey, group: u64, left: &[NodeId]) {
    let Some(assignment) = still_assigned(&cluster.meta, key, group) else {
        return;
    };
    let here = cluster.env.node();
    if left.contains(&here) && !assignment.is_held_by(here) {
        tracing::info!(
            account = key.0,
            stream = key.1,
            "stream replica moved off this server"
        );
        remove(cluster, &assignment).await;
        return;
    }
    let replica = cluster.registry.get(&key.0, &key.1);
    if let Some(replica) = replica {
        replica.reassign(assignment);
    }
}

/// The leader applies the new configuration and answers, then brings the members in line.
async fn lead_update(api: &Arc<Api>, replica: Arc<LocalStream>, reply: Option<ReplyTo>) {
    conform_config(api, &replica).await;
    // Who is told of the change may publish to the new subjects at once.
    if let Some(leadership) = replica.leadership() {
        leadership.follows_config(&replica).await;
    }
    let info = api::stream_info(&api.cluster, &replica);
    answer(
        &api.cluster.env,
        reply,
        respond("stream_update_response", &info),
    );
    let (account, stream) = replica.key();
    crate::replica::advisory::stream_action(
        &api.cluster.env,
        &account,
        &stream,
        ActionKind::Modify,
    );
    conform(api, &replica).await;
}

/// Whether the group is what the assignment says; else its leader has something to do.
pub fn conforms(replica: &LocalStream) -> bool {
    let assignment = replica.assignment.read();
    let has_members = replica.group().is_none_or(|group| {
        let members = group.members();
        members.learners.is_empty()
            && members.voters.len() == assignment.replicas.len()
            && assignment
                .replicas
                .iter()
                .all(|node| members.voters.contains(node))
    });
    let has_config = || replica.read(|machine| *machine.config() == assignment.config);
    assignment.moving.is_none() && has_members && has_config()
}

/// On the leader: makes the group's configuration and members those of the assignment.
pub async fn conform(api: &Arc<Api>, replica: &LocalStream) {
    // A change of members takes as long as a new replica needs to catch up; one at a time.
    let Ok(_turn) = replica.conforming.try_lock() else {
        return;
    };
    conform_config(api, replica).await;
    if let Some(group) = replica.group()
        && replica.env.is_clustered()
        && conform_members(&api.cluster, replica, group).await
    {
        report_moved(&api.cluster, replica).await;
    }
}

async fn conform_config(api: &Arc<Api>, replica: &LocalStream) {
    if crate::replica::promotion::prepare(replica).await.is_none() {
        return;
    }
    let config = replica.assignment.read().config.clone();
    let current = replica.config();
    if current != config {
        // A lagging meta state still has limits that were raised since. Going back to them would remove messages.
        if keeps_less(&config, &current) && !is_current(&api.cluster, replica, &config).await {
            return;
        }
        if config.retention != Retention::Limits {
            copied::keep_for_copies(api, replica).await;
        }
        replica
            .request(Action::UpdateConfig(Box::new(config)))
            .await;
    }
}

/// Whether a change from `old` to `new` may remove messages.
fn keeps_less(new: &StreamConfig, old: &StreamConfig) -> bool {
    let limits = |it: &StreamConfig| {
        [
            it.max_msgs,
            it.max_bytes,
            it.max_age_ns,
            it.max_msgs_per_subject,
        ]
    };
    let is_lower = |(new, old): (i64, i64)| new > 0 && (old <= 0 || new < old);
    new.retention != old.retention
        || new.discard != old.discard
        || limits(new).into_iter().zip(limits(old)).any(is_lower)
}

/// Whether the cluster wants this configuration now, as confirmed by the meta leader.
async fn is_current(cluster: &Arc<Cluster>, replica: &LocalStream, config: &StreamConfig) -> bool {
    if !cluster.env.is_clustered() {
        return true;
    }
    let mut catching_up = CatchingUp::default();
    let caught_up = async {
        while !catching_up.is_done(cluster).await {
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
    };
    let (account, name) = replica.key();
    tokio::time::timeout(CATCH_UP_MAX, caught_up).await.is_ok()
        && cluster.meta.read(|meta| {
            meta.stream(&account, &name)
                .is_some_and(|it| it.config == *config)
        })
}

/// True once the members are those assigned.
async fn conform_members(cluster: &Arc<Cluster>, replica: &LocalStream, group: &Group) -> bool {
    let wanted: BTreeSet<NodeId> = replica.assignment.read().replicas.iter().copied().collect();
    let here = replica.env.node();
    let mut with_leader = wanted.clone();
    with_leader.insert(here);
    let members = group.members();
    if members.voters != with_leader || !members.learners.is_empty() {
        let away = wanted.iter().filter(|node| !cluster.is_online(**node));
        let away = away.copied().collect();
        if let Err(error) = group.change_members_without(with_leader, &away).await {
            return not_yet(replica, &error);
        }
    }
    if wanted.contains(&here) {
        return true;
    }
    // Who leaves hands over first, so that nobody waits for an election; the next leader goes on.
    let next = succession::successor(cluster, group, |node| wanted.contains(&node));
    let Some(next) = next else {
        return not_yet(replica, &ChangeError::NoTarget);
    };
    match group.transfer_leader(Some(next)).await {
        Ok(_) => false,
        Err(error) => not_yet(replica, &error),
    }
}

fn not_yet(replica: &LocalStream, error: &ChangeError) -> bool {
    let (account, stream) = replica.key();
    match error {
        // The stream's info tells who is away, and the loss of a quorum is logged by itself.
        ChangeError::Away(_) | ChangeError::NotLeader { .. } | ChangeError::Closed => {
            tracing::debug!(account, stream, %error, "stream membership change is pending")
        }
        _ => tracing::warn!(account, stream, %error, "stream membership change failed; will retry"),
    }
    false
}

/// Has the meta leader write down that the move is over, if there is one.
async fn report_moved(cluster: &Arc<Cluster>, replica: &LocalStream) {
    let assignment = replica.assignment.read().clone();
    if assignment.moving.is_none() {
        return;
    }
    let Assignment {
        account,
        config,
        group,
        replicas,
        ..
    } = assignment;
    let name = config.name;
    if cluster.meta.is_leader() {
        cluster.finish_move(account, name, group, replicas);
    } else if let Some(leader) = cluster.meta_leader() {
        let query = rpc::ReportMoved {
            account,
            name,
            group,
            replicas,
        };
        let peers = &*cluster.env.peers;
        rpc::call(peers, leader, &query, REPORT_TIMEOUT).await;
    }
}

/// How a replica begins when nothing is stored for it here.
#[derive(Clone, Copy)]
pub(super) enum Opening {
    Founding,
    Joining,
}

impl Opening {
    pub(super) fn start(self, assignment: &Assignment) -> Start {
        match self {
            Opening::Founding => Start::Founding(assignment.founders.iter().copied().collect()),
            Opening::Joining => Start::Join,
        }
    }
}

async fn open(engine: &Engine, assignment: Assignment, opening: Opening, reply: Option<ReplyTo>) {
    let key = assignment.key();
    if engine.cluster.registry.get(&key.0, &key.1).is_some()
        || engine.cluster.registry.offline.reason(&key).is_some()
    {
        return;
    }
    let group_id = assignment.group_id();
    let start = opening.start(&assignment);
    let volatile = is_volatile(&engine.cluster.env, &assignment);
    if let Err(reason) =
        crate::recovery::replica::convert_group(&engine.cluster.env, &assignment).await
    {
        return engine
            .cluster
            .registry
            .offline
            .note(&key, group_id.0, reason);
    }
    let replica = match Replica::open(engine.cluster.env.clone(), assignment) {
        Ok(replica) => replica,
        Err(error) => {
            return engine
                .cluster
                .registry
                .offline
                .note(&key, group_id.0, error);
        }
    };
    if let Some(reply) = reply {
        replica.announce(reply);
    }
    let local = LocalStream::new(replica.clone());
    engine.cluster.registry.insert(&local);
    let consensus = &engine.cluster.env.consensus;
    let group = if volatile {
        replica.attach_volatile();
        None
    } else if engine.cluster.env.is_clustered() {
        Some(consensus.replicated(group_id, start, replica.clone()).await)
    } else {
        Some(consensus.local(group_id, replica.clone()).await)
    };
    match group {
        Some(Ok(group)) => replica.attach(group),
        Some(Err(error)) => {
            return engine
                .cluster
                .registry
                .offline
                .note(&key, group_id.0, error.to_string());
        }
        None => {}
    }
    super::usage::share_room(&engine.quotas, &local);
    engine
        .cluster
        .tasks
        .spawn(supervisor::run(engine.api.clone(), local));
}

/// Stops and deletes a replica, also one that is out of service. A later stream of the same name stays.
async fn remove(cluster: &Arc<Cluster>, stream: &Assignment) {
    let key = stream.key();
    let was_in_trouble = cluster.registry.offline.forget(&key, stream.group);
    if let Some(replica) = cluster.registry.of_group(stream.group) {
        cluster.registry.remove(&key);
        return replica.remove().await;
    }
    if !was_in_trouble {
        return;
    }
    let deleted = Replica::discard(&cluster.env, stream).await;
    let removed = cluster.env.consensus.remove(stream.group_id());
    let error = removed
        .err()
        .map(|error| error.to_string())
        .or(deleted.err().map(|error| error.to_string()));
    if let Some(error) = error {
        let (account, stream) = &key;
        tracing::warn!(account, stream, error, "cannot delete all stream data");
    }
}

/// What is assigned, unless the stream that had this group is gone.
fn still_assigned(meta: &MetaGroup, key: &StreamKey, group: u64) -> Option<Assignment> {
    meta.assignment(key)
        .filter(|assignment| assignment.group == group)
}

/// Opens what is assigned and not open, removes what is open and not assigned any more.
pub(super) async fn reconcile(engine: &Engine) {
    let node = engine.cluster.env.node();
    let assigned: Vec<Assignment> = engine.cluster.meta.read(|meta| {
        meta.streams()
            .iter()
            .filter(|stream| stream.is_held_by(node))
            .cloned()
            .collect()
    });
    let groups: BTreeSet<u64> = assigned.iter().map(|stream| stream.group).collect();
    let open_now: Vec<Arc<LocalStream>> = engine.cluster.registry.all();
    for replica in open_now {
        let stream = replica.assignment.read().clone();
        if !groups.contains(&stream.group) {
            remove(&engine.cluster, &stream).await;
        }
    }
    for assignment in assigned {
        follow_ownership(&engine.cluster, &assignment.key());
        let opening = opening_of(engine.env(), &assignment);
        open(engine, assignment, opening, None).await;
    }
}

/// Every replica of a new stream is a founder; one that is added later has no say in that.
/// Both look alike after a restart before the first entry, where founding again is harmless:
/// the members given are those the group was founded with.
pub(super) fn opening_of(env: &Env, assignment: &Assignment) -> Opening {
    match assignment.founders.contains(&env.node()) {
        true => Opening::Founding,
        false => Opening::Joining,
    }
}
#[cfg(test)]
mod tests {
    use consensus::Machine;
    use jetstream::StreamConfig;
    use jetstream::config::Storage;

    use super::*;
    use crate::meta::MetaCommand;
    use crate::testing;

    #[tokio::test]
    async fn the_history_of_a_name_does_not_touch_the_stream_that_has_it_now() {
        let (engine, mut start) = testing::lone_server();
        let add = MetaCommand::AddStream {
            stream: Box::new(testing::assignment(StreamConfig {
                name: "S".into(),
                storage: Storage::Memory,
                ..StreamConfig::default()
            })),
            reply: None,
        };
        let remove = MetaCommand::RemoveStream {
            account: testing::ACCOUNT.into(),
            name: "S".into(),
            reply: None,
        };
        for (index, command) in (1..).zip([&add, &remove, &add]) {
            engine.meta().apply(index, command.encode());
        }
        reconcile(&engine).await;
        let replica = engine
            .cluster
            .registry
            .get(testing::ACCOUNT, "S")
            .expect("it is open");
        while let Ok(change) = start.changes.try_recv() {
            follow(&engine, change).await;
        }
        let after = engine.cluster.registry.get(testing::ACCOUNT, "S");
        assert!(after.is_some_and(|after| Arc::ptr_eq(&after, &replica)));
        assert!(!replica.has_ended());
    }

    #[tokio::test]
    async fn a_stream_of_a_newer_server_is_offline_alone_and_can_be_deleted() {
        let (engine, _start) = testing::lone_server();
        let stream = testing::assignment(StreamConfig {
            name: "S".into(),
            storage: Storage::Memory,
            ..StreamConfig::default()
        });
        let (stream, reply) = (Box::new(stream), None);
        let add = MetaCommand::AddStream { stream, reply };
        engine.meta().apply(1, add.encode());
        engine.meta().apply(2, testing::add_newer_stream("NEWER"));
        reconcile(&engine).await;
        assert!(engine.cluster.registry.get(testing::ACCOUNT, "S").is_some());
        let offline = engine.cluster.registry.offline.list();
        assert_eq!(offline.len(), 1);
        assert_eq!(
            (offline[0].stream.as_str(), offline[0].reason.as_str()),
            (
                "NEWER",
                r#"unsupported - config error: unknown field "colour""#
            )
        );
        let stored = engine
            .meta()
            .read(|meta| serde_json::to_value(meta).unwrap());
        let config = &stored["streams"][testing::ACCOUNT]["NEWER"]["config"];
        assert_eq!(config["colour"], "red", "a newer server will want it");

        let key = (testing::ACCOUNT.to_owned(), "NEWER".to_owned());
        let stream = engine
            .cluster
            .meta
            .assignment(&key)
            .expect("it is assigned");
        remove(&engine.cluster, &stream).await;
        assert_eq!(engine.cluster.registry.offline.list(), []);
    }
}
