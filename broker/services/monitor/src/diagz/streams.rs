//! The part of `diagz` about streams and consumers.

use diagnostics::{ArchiveLoss, Consumer, Replica, Report, Stream};
use engine::{ConsumerNumbers, Engine, LocalStream, ReplicaProblem};
use serde_json::{Value, json};

use super::{LISTED_MAX, limit};
use crate::troubled::is_troubled;

/// An origin that is this far behind, or this long silent, is reported.
const ORIGIN_LAG_MIN: u64 = 1000;
const ORIGIN_SILENCE_NS_MIN: i64 = 10_000_000_000;
/// The reported origins of one stream.
const ORIGINS_MAX: usize = 16;

fn is_held_up(numbers: &ConsumerNumbers) -> bool {
    (numbers.scheduling.as_ref()).is_some_and(|it| it.blocked_keys > 0 || it.error.is_some())
        || numbers
            .dead_letter
            .as_ref()
            .is_some_and(|it| it.error.is_some())
}

fn archive_loss(local: &LocalStream) -> Option<ArchiveLoss> {
    let loss = engine::archive_loss(&local.replica)?;
    let (account, stream) = local.replica.key();
    Some(ArchiveLoss {
        account,
        stream,
        objects: loss.objects,
        first_seq: *loss.seqs.start(),
        last_seq: *loss.seqs.end(),
        approval: loss.approval,
    })
}

/// Whether a problem ends by itself. A broker that is not ready yet is still opening its replicas.
fn is_catching_up(problem: &ReplicaProblem, is_ready: bool) -> bool {
    use ReplicaProblem::{CatchingUp, Lagging, Missing};
    matches!(problem, CatchingUp | Lagging(_)) || *problem == Missing && !is_ready
}

pub(super) fn fill(engine: &Engine, only: Option<&str>, report: &mut Report) {
    let is_ready = engine.is_ready();
    let problems = engine.replica_problems().into_iter();
    let problems = problems.filter(|((account, _), _)| only.is_none_or(|only| only == account));
    let replicas = problems.map(|((account, stream), problem)| Replica {
        account,
        stream,
        has_leader: problem != ReplicaProblem::NoLeader,
        is_catching_up: is_catching_up(&problem, is_ready),
        is_elsewhere: false,
        problem: problem.to_string(),
    });
    report.replicas = replicas.collect();
    let unreachable = engine.unreachable_streams().into_iter();
    let unreachable =
        unreachable.filter(|((account, _), _)| only.is_none_or(|only| only == account));
    report
        .replicas
        .extend(unreachable.map(|((account, stream), servers)| Replica {
            account,
            stream,
            problem: format!(
                "is unavailable: it has replicas only on {}",
                servers.join(", ")
            ),
            is_elsewhere: true,
            ..Replica::default()
        }));
    limit(&mut report.replicas, &mut report.omitted);

    let mut led = only.map_or_else(
        || engine.replicas(),
        |account| engine.account_replicas(account),
    );
    led.retain(|local| local.replica.is_leader());
    report.archive_losses = led.iter().filter_map(|it| archive_loss(it)).collect();
    limit(&mut report.archive_losses, &mut report.omitted);
    let mut consumers = Vec::new();
    for local in &led {
        report.streams.extend(stream(engine, local));
        let all = engine.consumer_numbers(local).into_iter();
        consumers.extend(
            all.filter(|it| is_troubled(it) || is_held_up(it))
                .map(|it| (local, it)),
        );
    }
    // A missing broker puts every stream on the list, and must not push out those with other problems.
    report.streams.sort_by_key(|Stream { info, .. }| {
        info["mirror"].is_null()
            && info["sources"] == json!([])
            && info["config"]["discard"] != "new"
    });
    limit(&mut report.streams, &mut report.omitted);
    consumers.sort_by_key(|(_, it)| {
        std::cmp::Reverse((is_held_up(it), it.abandoned > 0, it.num_pending))
    });
    report.omitted += consumers.len().saturating_sub(LISTED_MAX);
    let consumers = consumers.iter().take(LISTED_MAX);
    report.consumers = consumers
        .filter_map(|(local, it)| consumer(engine, local, it))
        .collect();
}

fn stream(engine: &Engine, local: &LocalStream) -> Option<Stream> {
    let mut origins = engine.origins(local);
    origins.retain(|it| {
        it.error.is_some()
            || it.gap.is_some()
            || it.lag >= ORIGIN_LAG_MIN
            || !(0..ORIGIN_SILENCE_NS_MIN).contains(&it.active_ns)
    });
    origins.truncate(ORIGINS_MAX);
    let replicas = local
        .replica
        .group()
        .map(|it| it.replicas())
        .unwrap_or_default();
    let is_full = local.replica.read(|machine| {
        let (config, state) = (machine.config(), machine.store().state());
        config.discard == jetstream::config::Discard::New
            && diagnostics::is_stream_full(
                (state.messages, config.max_msgs),
                (state.bytes, config.max_bytes),
            )
    });
    if !is_full && origins.is_empty() && replicas.iter().all(|it| it.current && it.is_responsive) {
        return None;
    }
    let info = engine.stream_info(local);
    let config = &info.config;
    let mirror = config.mirror.as_ref().and_then(|_| origins.pop());
    Some(Stream {
        account: local.replica.account(),
        info: json!({
            "config": {"name": config.name, "discard": config.discard, "max_msgs": config.max_msgs, "max_bytes": config.max_bytes},
            "state": {"messages": info.state.messages, "bytes": info.state.bytes},
            "cluster": info.cluster, "mirror": mirror, "sources": origins,
        }),
    })
}

fn consumer(engine: &Engine, local: &LocalStream, numbers: &ConsumerNumbers) -> Option<Consumer> {
    let mut info = json!(engine.consumer_info(local, &numbers.name)?);
    if let Value::Object(config) = &mut info["config"] {
        config.retain(|key, _| {
            matches!(
                key.as_str(),
                "ack_wait" | "max_ack_pending" | "max_deliver" | "deliver_subject"
            )
        });
    }
    Some(Consumer {
        account: local.replica.account(),
        info,
        stalled: numbers.stalled.as_secs_f64(),
        abandoned: numbers.abandoned,
        oldest_seq: numbers.oldest_seq,
        oldest_deliveries: numbers.oldest_deliveries,
        abandoned_age: numbers.abandoned_age.map(|age| age.as_secs_f64()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_excuses_an_unopened_replica_but_not_a_failed_one() {
        assert!(is_catching_up(&ReplicaProblem::Missing, false));
        assert!(!is_catching_up(&ReplicaProblem::Missing, true));
        for failure in [ReplicaProblem::Offline, ReplicaProblem::Failed] {
            assert!(!is_catching_up(&failure("I/O error".into()), false));
        }
    }
}
