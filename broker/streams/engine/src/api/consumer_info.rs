//! A consumer as the API and the monitoring endpoints show it.

use jetstream::api::ClusterInfo;
use jetstream::consumer::{AckPolicy, ConsumerInfo, Delivery, info};
use jetstream::level;
use jetstream::timestamp::Timestamp;
use replicas::env::Env;
use replicas::leader::LocalStream;
use replicas::replica::Replica;

use super::Infos;

type Info = ConsumerInfo<ClusterInfo>;

impl Infos {
    pub(crate) fn consumer_info(&self, local: &LocalStream, name: &str) -> Option<Info> {
        let replica = &local.replica;
        let info = match local.leadership() {
            Some(leadership) => leadership.with_settled_consumers(replica, |consumers| {
                describe(&self.env, replica, name, consumers.inspect(replica, name))
            }),
            None => describe(&self.env, replica, name, None),
        }?;
        Some(self.complete(local, info))
    }

    /// Adds the fields that depend on the cluster.
    pub(super) fn complete(&self, local: &LocalStream, mut info: Info) -> Info {
        info.cluster = coordination::info::cluster_info(&self.servers, local);
        if let Some(dead_letter) = &mut info.dead_letter {
            let origin = local.replica.key();
            coordination::dead_letters::check_route(&self.meta, &origin, dead_letter);
        }
        info
    }
}

/// The fields that the replica knows. Only a leader has the `delivery`.
pub(super) fn describe(
    env: &Env,
    replica: &Replica,
    name: &str,
    delivery: Option<&Delivery>,
) -> Option<Info> {
    let (now_ns, stream_ns) = (env.now_ns(), replica.now_ns());
    replica.read(|machine| {
        let consumer = machine.consumers().get(name)?;
        // Prefer the running delivery's state, so that deliveries show before they are committed.
        let state = delivery.map_or(&consumer.state, Delivery::state);
        let mut live = delivery.map(Delivery::live_info).unwrap_or_default();
        if env.is_clustered() && state.delivered().consumer_seq > 0 {
            live.last_delivered_ns = live.last_delivered_ns.or(consumer.last_delivered_ns);
            live.last_acked_ns = live.last_acked_ns.or(consumer.last_acked_ns);
        }
        let names = (machine.config().name.as_str(), name);
        let created = Timestamp(consumer.created_ns);
        let error = live.dead_letter_error.clone();
        let mut info = info::describe(names, created, &consumer.config, state, live, now_ns);
        info.dead_letter = info::dead_letters(&consumer.config, state, &consumer.state, error);
        info.scheduling = delivery.and_then(|it| it.scheduling_info(stream_ns, machine.store()));
        info.delivery_rate = delivery.and_then(|it| it.delivery_rate_info(stream_ns));
        // nats-server counts skipped messages as delivered only for replicated consumers. Consumers with lanes are
        // excluded, because their cursor also passes undelivered messages.
        if consumer.config.replicas(machine.config()) > 1 && state.lanes().is_none() {
            info.delivered.stream_seq = delivery
                .map_or(0, Delivery::skipped_seq)
                .max(state.next_seq() - 1);
            if consumer.config.ack_policy == AckPolicy::None {
                info.ack_floor.stream_seq = info.delivered.stream_seq;
            }
        }
        info.config = info.config.map(|mut config| {
            level::add_server(&mut config.metadata);
            config.with_replicas_of(machine.config())
        });
        Some(info)
    })
}
