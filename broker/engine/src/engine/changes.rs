//! Makes this server run what the meta group assigns to it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::{ChangeError, Group, NodeId, Start};
use jetstream::api::advisory::ActionKind;
use jetstream::api::{SUCCESS, refuse, respond};
use jetstream::command::Action;
use jetstream::config::Retention;

use super::mending::Reason;
use super::{Engine, Shared, alone, company, copied, formation, succession};
use crate::api::{self, Job};
use crate::asset::{Asset, is_volatile};
use crate::bus::Outgoing;
use crate::env::Env;
use crate::lead;
use crate::meta::{Assignment, MetaCommand, MetaEvent, ReplyTo, StreamKey};
use crate::meta_group::Change;
use crate::peer::Question;

/// How long the meta leader may take to hear that a move is over; it is told again.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Follows one change of the meta state.
pub async fn follow(engine: &Engine, change: Change) {
    match change {
        Change::Replaced => engine.shared.reconcile(engine).await,
        Change::Applied(event) => applied(engine, event).await,
        Change::Refused(command) => refused(engine, &command),
    }
}

/// Has the next leader do what this one could not.
fn refused(engine: &Engine, command: &[u8]) {
    let command = MetaCommand::decode(command).ok();
    let reply = command.as_ref().and_then(MetaCommand::reply);
    if let Some(job) = reply.and_then(|reply| proposed(engine, reply)) {
        api::ask_next_leader(engine, job);
    }
}

/// What was asked for here with this reply subject, if it has not been answered.
fn proposed(engine: &Engine, reply: &ReplyTo) -> Option<Job> {
    let proposed = &engine.shared.proposed;
    proposed.take(&reply.account, &reply.subject)
}

/// Whether this server tells what became of a change: the leader does, also one that has just ceased to be it.
fn answers(engine: &Engine, reply: &Option<ReplyTo>) -> bool {
    let was_asked = reply.as_ref().and_then(|reply| proposed(engine, reply));
    was_asked.is_some() || engine.meta().is_leader()
}

async fn applied(engine: &Engine, event: MetaEvent) {
    let shared = &engine.shared;
    if matches!(event, MetaEvent::Removed { .. } | MetaEvent::Updated { .. }) {
        shared.streams_changed.notify_one();
    }
    match event {
        MetaEvent::ServerChanged => {}
        MetaEvent::ServerRemoved(node) => formation::removed(engine, node),
        MetaEvent::Added { key, group, reply } => added(engine, &key, group, reply).await,
        MetaEvent::Updated { key, group, reply } => updated(engine, &key, group, reply).await,
        MetaEvent::Moved { key, group, left } => moved(shared, &key, group, &left).await,
        MetaEvent::Removed { stream, reply } => {
            let asset = shared.asset_of(&stream).filter(|asset| asset.is_leader());
            if let Some(asset) = &asset {
                crate::advisory::consumers_deleted(asset);
            }
            let live = asset.and_then(|asset| asset.live());
            remove(shared, &stream).await;
            // Who is told that the stream is gone, and publishes to it, waits for no answer.
            if let Some(live) = live {
                live.over().await;
            }
            if answers(engine, &reply) {
                answer(engine, reply, respond("stream_delete_response", &SUCCESS));
                crate::advisory::stream_action(
                    engine,
                    &stream.account,
                    &stream.config.name,
                    ActionKind::Delete,
                );
            }
        }
        MetaEvent::AddRefused { reply, .. } if answers(engine, &reply) => {
            let refusal = jetstream::ApiError::STREAM_NAME_EXIST;
            answer(engine, reply, refuse("stream_create_response", &refusal));
        }
        MetaEvent::Missing { reply, .. } if answers(engine, &reply) => {
            let refusal = jetstream::ApiError::STREAM_NOT_FOUND;
            answer(engine, reply, refuse("stream_update_response", &refusal));
        }
        MetaEvent::AddRefused { .. } | MetaEvent::Missing { .. } => {}
    }
}

async fn added(engine: &Engine, key: &StreamKey, group: u64, reply: Option<ReplyTo>) {
    let Some(assignment) = still_assigned(&engine.shared, key, group) else {
        return;
    };
    if !assignment.is_held_by(engine.shared.env.node()) {
        return;
    }
    open(engine, assignment, Opening::Founding, reply).await;
}

async fn updated(engine: &Engine, key: &StreamKey, group: u64, reply: Option<ReplyTo>) {
    let shared = &engine.shared;
    let Some(assignment) = still_assigned(shared, key, group) else {
        return;
    };
    let is_ours = assignment.is_held_by(shared.env.node());
    let asset = engine.asset(&key.0, &key.1);
    match asset {
        // A newer server leads the cluster. What is here stays as it is.
        Some(asset) if assignment.unsupported().is_some() => {
            shared.assets.write().remove(key);
            asset.close().await;
            open(engine, assignment, Opening::Joining, None).await;
        }
        Some(asset) => {
            asset.reassign(assignment);
            if asset.is_leader() {
                let engine = engine.clone();
                let leading = engine.clone();
                engine.spawn(async move { lead_update(&leading, asset, reply).await });
            }
        }
        None if is_ours => open(engine, assignment, Opening::Joining, None).await,
        None => {}
    }
}

/// The stream's move is over: whoever does not hold it any more deletes what it has.
async fn moved(shared: &Shared, key: &StreamKey, group: u64, left: &[NodeId]) {
    let Some(assignment) = still_assigned(shared, key, group) else {
        return;
    };
    let here = shared.env.node();
    if left.contains(&here) && !assignment.is_held_by(here) {
        tracing::info!(account = key.0, stream = key.1, "stream moved away");
        remove(shared, &assignment).await;
        return;
    }
    let asset = shared.assets.read().get(key).cloned();
    if let Some(asset) = asset {
        asset.reassign(assignment);
    }
}

/// The leader applies the new configuration and answers, then brings the members in line.
async fn lead_update(engine: &Engine, asset: Arc<Asset>, reply: Option<ReplyTo>) {
    conform_config(engine, &asset).await;
    // Who is told of the change may publish to the new subjects at once.
    if let Some(live) = asset.live() {
        live.follows_config(&asset).await;
    }
    let info = api::stream_info(engine, &asset);
    answer(engine, reply, respond("stream_update_response", &info));
    let (account, stream) = asset.key();
    crate::advisory::stream_action(engine, &account, &stream, ActionKind::Modify);
    conform(engine, &asset).await;
}

/// Whether the group is what the assignment says; else its leader has something to do.
pub fn conforms(asset: &Asset) -> bool {
    let assignment = asset.assignment.read();
    let has_members = asset.group().is_none_or(|group| {
        let members = group.members();
        members.learners.is_empty()
            && members.voters.len() == assignment.replicas.len()
            && assignment
                .replicas
                .iter()
                .all(|node| members.voters.contains(node))
    });
    let has_config = || asset.read(|machine| *machine.config() == assignment.config);
    assignment.moving.is_none() && has_members && has_config()
}

/// On the leader: makes the group's configuration and members those of the assignment.
pub async fn conform(engine: &Engine, asset: &Asset) {
    // A change of members takes as long as a new replica needs to catch up; one at a time.
    let Ok(_turn) = asset.conforming.try_lock() else {
        return;
    };
    conform_config(engine, asset).await;
    if let Some(group) = asset.group()
        && asset.env.is_clustered()
        && conform_members(engine, asset, group).await
    {
        report_moved(engine, asset).await;
    }
}

async fn conform_config(engine: &Engine, asset: &Asset) {
    if crate::promotion::prepare(asset).await.is_none() {
        return;
    }
    let config = asset.assignment.read().config.clone();
    if asset.config() != config {
        if config.retention != Retention::Limits {
            copied::keep_for_copies(engine, asset).await;
        }
        asset.request(Action::UpdateConfig(Box::new(config))).await;
    }
}

/// True once the members are those assigned.
async fn conform_members(engine: &Engine, asset: &Asset, group: &Group) -> bool {
    let wanted: BTreeSet<NodeId> = asset.assignment.read().replicas.iter().copied().collect();
    let here = asset.env.node();
    let mut with_leader = wanted.clone();
    with_leader.insert(here);
    let members = group.members();
    if members.voters != with_leader || !members.learners.is_empty() {
        let away = wanted.iter().filter(|node| !engine.is_online(**node));
        let away = away.copied().collect();
        if let Err(error) = group.change_members_without(with_leader, &away).await {
            return not_yet(asset, &error);
        }
    }
    if wanted.contains(&here) {
        return true;
    }
    // Who leaves hands over first, so that nobody waits for an election; the next leader goes on.
    let next = succession::successor(engine, group, |node| wanted.contains(&node));
    let Some(next) = next else {
        return not_yet(asset, &ChangeError::NoTarget);
    };
    match group.transfer_leader(Some(next)).await {
        Ok(_) => false,
        Err(error) => not_yet(asset, &error),
    }
}

fn not_yet(asset: &Asset, error: &ChangeError) -> bool {
    let (account, stream) = asset.key();
    match error {
        // It takes as long as they are away, and the stream's info tells who they are.
        ChangeError::Away(_) => {
            tracing::debug!(account, stream, %error, "replicas not changed yet")
        }
        _ => tracing::warn!(account, stream, %error, "replicas could not be changed yet"),
    }
    false
}

/// Has the meta leader write down that the move is over, if there is one.
async fn report_moved(engine: &Engine, asset: &Asset) {
    let assignment = asset.assignment.read().clone();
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
    if engine.meta().is_leader() {
        engine.shared.finish_move(account, name, group, replicas);
    } else if let Some(leader) = engine.shared.meta_leader() {
        let question = Question::Moved {
            account,
            name,
            group,
            replicas,
        };
        let peers = &engine.env().peers;
        peers.call(leader, question.encode(), REPORT_TIMEOUT).await;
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

/// Has the group of a stream, which is not open, be of the kind that this server keeps now: its own, or one that it has in common
/// with others.
pub(super) async fn suit(env: &Arc<Env>, assignment: &Assignment) -> Result<(), Reason> {
    alone::keep_stream(env, assignment).await?;
    company::bring_stream(env, assignment).await
}

async fn open(engine: &Engine, assignment: Assignment, opening: Opening, reply: Option<ReplyTo>) {
    let shared = &engine.shared;
    let key = assignment.key();
    if shared.assets.read().contains_key(&key) || shared.troubles.reason(&key).is_some() {
        return;
    }
    let group_id = assignment.group_id();
    let start = opening.start(&assignment);
    let volatile = is_volatile(&shared.env, &assignment);
    if let Err(reason) = suit(&shared.env, &assignment).await {
        return shared.troubles.note(&key, group_id.0, reason);
    }
    let asset = match Asset::open(shared.env.clone(), assignment) {
        Ok(asset) => asset,
        Err(error) => return shared.troubles.note(&key, group_id.0, error),
    };
    if let Some(reply) = reply {
        asset.announce(reply);
    }
    shared.assets.write().insert(key.clone(), asset.clone());
    let consensus = &shared.env.consensus;
    let group = if volatile {
        asset.attach_volatile();
        None
    } else if shared.env.is_clustered() {
        Some(consensus.replicated(group_id, start, asset.clone()).await)
    } else {
        Some(consensus.local(group_id, asset.clone()).await)
    };
    match group {
        Some(Ok(group)) => asset.attach(group),
        Some(Err(error)) => {
            return shared.troubles.note(&key, group_id.0, error.to_string());
        }
        None => {}
    }
    super::usage::share_room(engine, &asset);
    engine.spawn(lead::supervise(engine.clone(), asset));
}

/// Stops and deletes a replica, also one that is out of service. A later stream of the same name stays.
async fn remove(shared: &Shared, stream: &Assignment) {
    let key = stream.key();
    let was_in_trouble = shared.troubles.forget(&key, stream.group);
    if let Some(asset) = shared.asset_of(stream) {
        shared.assets.write().remove(&key);
        return asset.remove().await;
    }
    if !was_in_trouble {
        return;
    }
    let deleted = Asset::discard(&shared.env, stream).await;
    let removed = shared.env.consensus.remove(stream.group_id());
    let error = removed
        .err()
        .map(|error| error.to_string())
        .or(deleted.err().map(|error| error.to_string()));
    if let Some(error) = error {
        let (account, stream) = &key;
        tracing::warn!(account, stream, error, "could not delete all of the stream");
    }
}

/// What is assigned, unless the stream that had this group is gone.
fn still_assigned(shared: &Shared, key: &StreamKey, group: u64) -> Option<Assignment> {
    assignment(shared, key).filter(|assignment| assignment.group == group)
}

pub(super) fn assignment(shared: &Shared, key: &StreamKey) -> Option<Assignment> {
    shared
        .meta
        .read(|meta| meta.stream(&key.0, &key.1).cloned())
}

/// Sends an API answer to where it was asked for.
pub fn answer(engine: &Engine, reply: Option<ReplyTo>, response: Vec<u8>) {
    if let Some(reply) = reply {
        let response = Bytes::from(response);
        let message = Outgoing::new(reply.subject.clone(), response.clone());
        engine.env().bus.publish(&reply.account, &[message]);
        crate::audit::tell_late(engine, &reply, &response);
    }
}

impl Shared {
    /// Opens what is assigned and not open, removes what is open and not assigned any more.
    pub(super) async fn reconcile(&self, engine: &Engine) {
        let node = self.env.node();
        let assigned: Vec<Assignment> = self.meta.read(|meta| {
            meta.streams()
                .iter()
                .filter(|stream| stream.is_held_by(node))
                .cloned()
                .collect()
        });
        let groups: BTreeSet<u64> = assigned.iter().map(|stream| stream.group).collect();
        let open_now: Vec<Arc<Asset>> = self.assets.read().values().cloned().collect();
        for asset in open_now {
            let stream = asset.assignment.read().clone();
            if !groups.contains(&stream.group) {
                remove(self, &stream).await;
            }
        }
        for assignment in assigned {
            let opening = self.opening_of(&assignment);
            open(engine, assignment, opening, None).await;
        }
    }

    /// Every replica of a new stream is a founder; one that is added later has no say in that.
    /// Both look alike after a restart before the first entry, where founding again is harmless:
    /// the members given are those the group was founded with.
    pub(super) fn was_founded_here(&self, assignment: &Assignment) -> bool {
        assignment.founders.contains(&self.env.node())
    }

    /// The open replica of exactly this stream.
    fn asset_of(&self, stream: &Assignment) -> Option<Arc<Asset>> {
        let assets = self.assets.read();
        let asset = assets.get(&stream.key())?;
        (asset.assignment.read().group == stream.group).then(|| asset.clone())
    }
}

impl Shared {
    /// Why this server cannot serve a stream that a newer one created or changed.
    pub(crate) fn unsupported(&self, key: &StreamKey) -> Option<String> {
        let here = self.troubles.reason(key);
        let here = here.filter(|reason| reason.is_unsupported);
        match here {
            Some(reason) => Some(reason.text),
            None => assignment(self, key)?.unsupported(),
        }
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
        engine.shared.reconcile(&engine).await;
        let asset = engine.asset(testing::ACCOUNT, "S").expect("it is open");
        while let Ok(change) = start.changes.try_recv() {
            follow(&engine, change).await;
        }
        let after = engine.asset(testing::ACCOUNT, "S");
        assert!(after.is_some_and(|after| Arc::ptr_eq(&after, &asset)));
        assert!(!asset.has_ended());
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
        engine.shared.reconcile(&engine).await;
        assert!(engine.asset(testing::ACCOUNT, "S").is_some());
        let offline = engine.offline_replicas();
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
        let stream = assignment(&engine.shared, &key).expect("it is assigned");
        remove(&engine.shared, &stream).await;
        assert_eq!(engine.offline_replicas(), []);
    }
}
