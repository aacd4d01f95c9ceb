//! Events about streams and consumers, published in the account they belong to.

use jetstream::api::advisory::{
    ActionKind, Advisory, ApiAudit, ApiLimitReached, BatchAbandoned, ConsumerAction, ConsumerPause,
    Delivery, Pin, RestoreComplete, RestoreCreate, SnapshotComplete, SnapshotCreate, StreamAction,
};
use jetstream::api::stream::StreamState;
use jetstream::consumer;
use jetstream::staging::Abandoned;
use jetstream::timestamp::Timestamp;
use serde_json::Value;

use crate::bus::Outgoing;
use crate::env::Env;
use crate::replica::Replica;

pub fn stream_action(env: &Env, account: &str, stream: &str, action: ActionKind) {
    let domain = env.options.domain.clone();
    let event = StreamAction {
        stream: stream.to_owned(),
        action,
        domain,
    };
    publish(env, account, &Advisory::StreamAction(event));
}

/// Announces a new consumer. Updates are not announced.
pub fn consumer_created(replica: &Replica, consumer: &str) {
    let event = consumer_action(replica, consumer, ActionKind::Create);
    replica.send(&[event]);
}

/// Publishes the advisories for the consumers that were restored from a backup.
pub fn consumers_created(replica: &Replica) {
    of_all_consumers(replica, ActionKind::Create);
}

/// Publishes the advisories for the consumers that are deleted with their stream.
pub fn consumers_deleted(replica: &Replica) {
    of_all_consumers(replica, ActionKind::Delete);
}

fn of_all_consumers(replica: &Replica, action: ActionKind) {
    let names: Vec<String> = replica.read(|machine| machine.consumers().keys().cloned().collect());
    let events: Vec<Outgoing> = names
        .iter()
        .map(|name| consumer_action(replica, name, action))
        .collect();
    replica.send(&events);
}

/// The event about a consumer that is gone.
pub(crate) fn consumer_deleted(replica: &Replica, consumer: &str) -> Outgoing {
    consumer_action(replica, consumer, ActionKind::Delete)
}

fn consumer_action(replica: &Replica, consumer: &str, action: ActionKind) -> Outgoing {
    let event = ConsumerAction {
        stream: replica.name(),
        consumer: consumer.to_owned(),
        action,
        domain: replica.env.options.domain.clone(),
    };
    message(&replica.env, &Advisory::ConsumerAction(event))
}

/// Publishes the advisory that a consumer pauses until a given time, or resumes.
pub(crate) fn consumer_paused(
    replica: &Replica,
    consumer: &str,
    until: Option<Timestamp>,
) -> Outgoing {
    let now_ns = replica.env.now_ns();
    let event = ConsumerPause {
        stream: replica.name(),
        consumer: consumer.to_owned(),
        paused: until.is_some_and(|until| until.0 > now_ns),
        pause_until: until.unwrap_or_default(),
        domain: replica.env.options.domain.clone(),
    };
    message(&replica.env, &Advisory::ConsumerPause(event))
}

/// Repeats the pause advisory when a create request names an existing, paused consumer.
pub fn consumer_still_paused(replica: &Replica, consumer: &str) {
    let until = replica.read(|machine| machine.consumers().get(consumer)?.config.pause_until);
    if until.is_some_and(|until| until.0 > replica.env.now_ns()) {
        let paused = consumer_paused(replica, consumer, until);
        replica.send(&[paused]);
    }
}

/// Notifies the account and the system account of an atomic batch that will not be stored.
pub(crate) fn batch_abandoned(replica: &Replica, batch: Abandoned) {
    let (account, stream) = replica.key();
    let event = BatchAbandoned {
        account: String::new(),
        stream,
        domain: replica.env.options.domain.clone(),
        batch: batch.id,
        reason: batch.reason.to_owned(),
    };
    let system = replica.env.system_account();
    if account != system {
        let own = Advisory::BatchAbandoned(event.clone());
        publish(&replica.env, &account, &own);
    }
    if !system.is_empty() {
        let told = Advisory::BatchAbandoned(BatchAbandoned { account, ..event });
        publish(&replica.env, system, &told);
    }
}

/// A backup that is being transferred.
#[derive(Debug, Clone)]
pub struct Transfer {
    begun_ns: i64,
    /// The requesting client, in the server's format for client info.
    client: Value,
    /// How much was received.
    pub bytes: u64,
}

impl Transfer {
    pub fn new(begun_ns: i64, client: Value) -> Self {
        Transfer {
            begun_ns,
            client,
            bytes: 0,
        }
    }
}

/// Publishes the audit advisory with an API request and its response.
pub fn api_audit(env: &Env, account: &str, event: ApiAudit) {
    publish(env, account, &Advisory::ApiAudit(event));
}

/// Notifies the system account that requests were dropped because too many were queued.
pub fn api_limit_reached(env: &Env, dropped: u64) {
    let options = &env.options;
    let event = ApiLimitReached {
        server: options.server_name.clone(),
        domain: options.domain.clone(),
        dropped,
    };
    let event = Advisory::ApiLimitReached(event);
    publish(env, env.system_account(), &event);
}

pub fn snapshot_begun(replica: &Replica, state: &StreamState, transfer: &Transfer) {
    let event = SnapshotCreate {
        stream: replica.name(),
        state: state.clone(),
        client: transfer.client.clone(),
        domain: replica.env.options.domain.clone(),
    };
    replica.send(&[message(&replica.env, &Advisory::SnapshotCreate(event))]);
}

/// Publishes the advisory that a backup has ended. `error` is the reason if it ended early, and
/// empty otherwise.
pub fn snapshot_complete(replica: &Replica, transfer: &Transfer, error: String) {
    let event = SnapshotComplete {
        stream: replica.name(),
        start: Timestamp(transfer.begun_ns),
        end: Timestamp(replica.env.now_ns()),
        client: transfer.client.clone(),
        domain: replica.env.options.domain.clone(),
        error,
    };
    replica.send(&[message(&replica.env, &Advisory::SnapshotComplete(event))]);
}

pub fn restore_begun(replica: &Replica, transfer: &Transfer) {
    let event = RestoreCreate {
        stream: replica.name(),
        client: transfer.client.clone(),
        domain: replica.env.options.domain.clone(),
    };
    replica.send(&[message(&replica.env, &Advisory::RestoreCreate(event))]);
}

pub fn restore_complete(replica: &Replica, transfer: &Transfer) {
    let event = RestoreComplete {
        stream: replica.name(),
        start: Timestamp(transfer.begun_ns),
        end: Timestamp(replica.env.now_ns()),
        bytes: transfer.bytes,
        client: transfer.client.clone(),
        domain: replica.env.options.domain.clone(),
    };
    replica.send(&[message(&replica.env, &Advisory::RestoreComplete(event))]);
}

/// The advisory about one delivery of a consumer.
pub(crate) fn of_consumer(
    replica: &Replica,
    consumer: &str,
    advisory: &consumer::Advisory,
) -> Outgoing {
    let (account, stream) = replica.key();
    let pin = |stream, group| Pin {
        account,
        stream,
        consumer: consumer.to_owned(),
        domain: replica.env.options.domain.clone(),
        group,
        ..Pin::default()
    };
    let delivery = |stream, stream_seq, consumer_seq, deliveries| Delivery {
        stream_seq,
        consumer_seq,
        deliveries,
        stream,
        consumer: consumer.to_owned(),
        domain: replica.env.options.domain.clone(),
        ..Delivery::default()
    };
    let event = match advisory.clone() {
        consumer::Advisory::MaxDeliveries {
            stream_seq,
            deliveries,
        } => Advisory::MaxDeliveries(delivery(stream, stream_seq, None, deliveries)),
        consumer::Advisory::Nak {
            stream_seq,
            consumer_seq,
            deliveries,
        } => Advisory::Nak(delivery(stream, stream_seq, Some(consumer_seq), deliveries)),
        consumer::Advisory::Terminated {
            stream_seq,
            consumer_seq,
            deliveries,
            reason,
        } => Advisory::Terminated(Delivery {
            reason,
            ..delivery(stream, stream_seq, Some(consumer_seq), deliveries)
        }),
        consumer::Advisory::Pinned { group, id } => Advisory::Pinned(Pin {
            pinned_id: id,
            ..pin(stream, group)
        }),
        consumer::Advisory::Unpinned { group, reason } => Advisory::Unpinned(Pin {
            reason: reason.to_owned(),
            ..pin(stream, group)
        }),
        consumer::Advisory::Acked {
            stream_seq,
            consumer_seq,
            deliveries,
            ack_time_ns,
        } => Advisory::AckMetric(Delivery {
            ack_time_ns: Some(ack_time_ns),
            ..delivery(stream, stream_seq, Some(consumer_seq), deliveries)
        }),
    };
    message(&replica.env, &event)
}

fn publish(env: &Env, account: &str, event: &Advisory) {
    env.bus.publish(account, &[message(env, event)]);
}

pub fn message(env: &Env, event: &Advisory) -> Outgoing {
    let id = format!("{:016x}{:06x}", env.random.draw(), env.now_ns() & 0xff_ffff);
    Outgoing::new(event.subject(), event.encode(id, Timestamp(env.now_ns())))
}
