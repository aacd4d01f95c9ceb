//! The engine's queries for monitoring.

mod groups;

use std::time::Duration;

use coordination::info::MetaCluster;
pub use groups::{Queue, RaftGroup};
use jetstream::StreamConfig;
use jetstream::api::ClusterInfo;
use jetstream::api::stream::StreamInfo;
use jetstream::consumer::delivery::Unfinished;
use jetstream::consumer::{
    ConsumerInfo, DeadLetterInfo, Delivery, DeliveryRateInfo, SchedulingInfo,
};
use replicas::leader::LocalStream;
use replicas::replica::Replica;

use crate::Engine;

/// The backlog and progress of one consumer, for monitoring.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerNumbers {
    pub name: String,
    /// Messages not delivered yet.
    pub num_pending: u64,
    /// Messages delivered and not acknowledged.
    pub num_ack_pending: u64,
    /// Unacknowledged messages that were delivered more than once.
    pub num_redelivered: u64,
    /// Pull requests that wait for messages.
    pub num_waiting: u64,
    /// Present if it has a dead-letter stream.
    pub dead_letter: Option<DeadLetterInfo>,
    /// Present if it orders by key, or has tenants or priorities.
    pub scheduling: Option<SchedulingInfo>,
    pub delivery_rate: Option<DeliveryRateInfo>,
    /// See [`jetstream::consumer::delivery::Liveness`].
    pub acks: u64,
    pub ignored_acks: u64,
    pub abandoned: u64,
    pub isolated: u64,
    /// The time since a message was last abandoned.
    pub abandoned_age: Option<Duration>,
    /// How long the consumer has had waiting messages without receiving an ack; zero if no message waits.
    pub stalled: Duration,
    /// See [`Delivery::oldest_in_flight`]; zero if there is none.
    pub oldest_seq: u64,
    pub oldest_deliveries: u64,
    /// The age of the oldest message that the consumer has not finished, delivered or not; zero if there is none.
    pub unfinished_age: Duration,
}

/// How long a consumer has been stalled: messages wait for its clients, and no ack arrives. The time counts from when
/// the delivery began to wait or the oldest waiting message was stored, whichever is later.
fn stalled(replica: &Replica, name: &str, delivery: &Delivery, now_ns: i64) -> Duration {
    let Some(from_seq) = delivery.awaits_workers(now_ns) else {
        return Duration::ZERO;
    };
    // Take the message's timestamp from the index. If that needs a disk read, the message is old and its timestamp is
    // ignored.
    let stored_ns = replica.read(|machine| {
        let (store, filters) = (machine.store(), &machine.consumers().get(name)?.filters);
        let oldest = || {
            store
                .time_of(store.next_matching(filters, from_seq)?)
                .ok()?
        };
        messages::collect_cold(oldest).ok()?
    });
    let since_ns = delivery.waiting_since_ns().max(stored_ns.unwrap_or(0));
    elapsed(since_ns, delivery.wall_ns(now_ns))
}

/// When the oldest of a consumer's unfinished messages was stored. This waits for the disk if that part of the index is
/// paged out, so call it without the lock of the consumers.
fn oldest_stored_ns(replica: &Replica, name: &str, unfinished: Unfinished) -> Option<i64> {
    let in_stream = replica.query(|machine| {
        let store = machine.store();
        let filters = &machine.consumers().get(name)?.filters;
        let seq = store.next_matching(filters, unfinished.from_seq?)?;
        let time_ns = store.time_of(seq).ok()??;
        // Stream time does not count a step of the clock as age.
        let timeline = machine.timeline();
        Some(
            timeline
                .stored_at(seq, time_ns)
                .saturating_add(timeline.offset_ns()),
        )
    });
    in_stream.into_iter().chain(unfinished.redriven_ns).min()
}

fn elapsed(since_ns: i64, now_ns: i64) -> Duration {
    Duration::from_nanos(now_ns.saturating_sub(since_ns).max(0).unsigned_abs())
}

impl Engine {
    /// The API's stream info, as this replica knows it.
    pub fn stream_info(&self, replica: &LocalStream) -> StreamInfo {
        self.api.infos.stream_info(replica)
    }

    /// [`Engine::stream_info`] with only the name in its configuration, whose copy would be most of the work.
    pub fn stream_status(&self, replica: &LocalStream) -> StreamInfo {
        self.api
            .infos
            .stream_info_with(replica, |config| StreamConfig {
                name: config.name.clone(),
                ..StreamConfig::default()
            })
    }

    /// The API's consumer info, as this replica knows it. Only the leader knows the waiting pull requests and whether a
    /// push consumer is bound.
    pub fn consumer_info(
        &self,
        replica: &LocalStream,
        name: &str,
    ) -> Option<ConsumerInfo<ClusterInfo>> {
        self.api.infos.consumer_info(replica, name)
    }

    /// The state of a stream's mirror or sources; empty unless this server leads it.
    pub fn origins(&self, local: &LocalStream) -> Vec<jetstream::api::source::SourceInfo> {
        let infos = local
            .leadership()
            .map(|it| it.copying.lock().infos(&local.replica));
        infos.unwrap_or_default()
    }

    /// The monitoring numbers of a stream's consumers; empty unless this server leads the stream. Much cheaper than
    /// their full infos.
    pub fn consumer_numbers(&self, local: &LocalStream) -> Vec<ConsumerNumbers> {
        let Some(leadership) = local.leadership() else {
            return Vec::new();
        };
        let mut numbers: Vec<_> = local.replica.read(|machine| {
            let consumers = machine.consumers().iter();
            consumers
                .map(|(name, consumer)| ConsumerNumbers {
                    name: name.clone(),
                    num_ack_pending: consumer.state.pending().len() as u64,
                    num_redelivered: consumer.state.redelivered() as u64,
                    ..ConsumerNumbers::default()
                })
                .collect()
        });
        let now_ns = local.replica.now_ns();
        let mut unfinished = Vec::new();
        leadership.with_consumers(&local.replica, |consumers| {
            for (at, numbers) in numbers.iter_mut().enumerate() {
                if let Some(delivery) = consumers.inspect(&local.replica, &numbers.name) {
                    let info = delivery.live_info();
                    numbers.num_pending = info.num_pending;
                    numbers.num_waiting = info.num_waiting;
                    let liveness = delivery.liveness();
                    (numbers.acks, numbers.abandoned) = (liveness.acks, liveness.abandoned);
                    numbers.isolated = liveness.isolated;
                    numbers.ignored_acks = liveness.ignored_acks;
                    numbers.abandoned_age = (liveness.abandoned > 0)
                        .then(|| elapsed(liveness.last_abandoned_ns, now_ns));
                    (numbers.oldest_seq, numbers.oldest_deliveries) =
                        delivery.oldest_in_flight().unwrap_or_default();
                    let wall_ns = delivery.wall_ns(now_ns);
                    unfinished.extend(delivery.unfinished(now_ns).map(|it| (at, it, wall_ns)));
                    numbers.stalled = stalled(&local.replica, &numbers.name, delivery, now_ns);
                    numbers.scheduling = (local.replica)
                        .read(|machine| delivery.scheduling_info(now_ns, machine.store()));
                    numbers.delivery_rate = delivery.delivery_rate_info(now_ns);
                    numbers.dead_letter = local.replica.read(|machine| {
                        jetstream::consumer::info::dead_letters(
                            delivery.config(),
                            delivery.state(),
                            &machine.consumers().get(&numbers.name)?.state,
                            info.dead_letter_error,
                        )
                    });
                }
            }
        });
        for (at, unfinished, wall_ns) in unfinished {
            let numbers = &mut numbers[at];
            if let Some(stored_ns) = oldest_stored_ns(&local.replica, &numbers.name, unfinished) {
                numbers.unfinished_age = elapsed(stored_ns, wall_ns);
            }
        }
        for info in numbers.iter_mut().flat_map(|one| &mut one.dead_letter) {
            let origin = local.replica.key();
            coordination::dead_letters::check_route(self.meta(), &origin, info);
        }
        numbers
    }

    /// What this server's replicas store and reserve.
    pub fn totals(&self) -> coordination::Totals {
        self.cluster.registry.totals()
    }

    /// The JetStream quotas of the accounts that have streams, with their use in this cluster.
    pub fn quota_uses(&self) -> Vec<crate::QuotaUse> {
        let usage = self.quotas.cluster_usage();
        let uses = usage.iter().filter_map(|(account, used)| {
            Some(self.api.accounts.allowance(account)?.uses(account, used))
        });
        uses.flatten().collect()
    }

    /// The bytes of an account that its quotas count, in memory and in files.
    pub fn account_bytes(&self, account: &str) -> (u64, u64) {
        let used = replicas::meta::allowance::total(&self.quotas.usage_of(account));
        (used.memory_bytes, used.file_bytes)
    }

    /// The name of each member of the cluster, and whether this server is connected to it.
    pub fn members(&self) -> Vec<(String, bool)> {
        let servers = &self.cluster.servers;
        let group = self.meta().group().filter(|_| self.env().is_clustered());
        let mut members = std::collections::BTreeMap::new();
        // While a server's store is being replaced, two voters have its name.
        for node in group.iter().flat_map(|group| group.members().voters) {
            *members.entry(servers.server_name(node)).or_default() |= servers.is_online(node);
        }
        members.into_iter().collect()
    }

    /// The MQTT session stores that run on this server, by account.
    pub fn mqtt_stats(&self) -> Vec<(String, mqtt::limits::Stats)> {
        self.api.mqtt_stores.stats()
    }

    /// `None` on a standalone server.
    pub fn meta_cluster(&self) -> Option<MetaCluster> {
        self.cluster.servers.meta_info(self.waiting_requests())
    }

    fn waiting_requests(&self) -> usize {
        self.api.router.queue.waiting()
    }
}
