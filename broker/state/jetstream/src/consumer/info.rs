//! Derives a consumer's info from its state.

pub use jetstream_api::consumer::info::*;

use super::config::ConsumerConfig;
use super::state::{SequencePair, State};
use crate::timestamp::Timestamp;

/// The state that only the leader's delivery has; all zero on other servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LiveInfo {
    pub num_waiting: u64,
    pub num_pending: u64,
    pub push_bound: bool,
    pub last_delivered_ns: Option<i64>,
    pub last_acked_ns: Option<i64>,
    /// The pinned client of the priority group, and since when, nanoseconds since 1970.
    pub pinned: Option<(String, i64)>,
    /// Why the last attempt to copy dead letters failed.
    pub dead_letter_error: Option<String>,
}

pub fn describe<Cluster>(
    names: (&str, &str),
    created: Timestamp,
    config: &ConsumerConfig,
    state: &State,
    live: LiveInfo,
    now_ns: i64,
) -> ConsumerInfo<Cluster> {
    let paused = config.is_paused(now_ns);
    let until_ns = config.pause_until.map_or(now_ns, |until| until.0);
    let ack_floor = match state.lanes().is_some() && config.scheduling().is_some() {
        true => state.ack_floor(),
        false => state.ack_floor_in_stream_order(),
    };
    ConsumerInfo {
        stream_name: names.0.to_owned(),
        name: names.1.to_owned(),
        created,
        config: Some(config.clone()),
        delivered: sequence_info(state.delivered(), live.last_delivered_ns),
        ack_floor: sequence_info(ack_floor, live.last_acked_ns),
        num_ack_pending: (state.pending().len() + state.redriven_in_flight()) as u64,
        // With `max_deliver` 1, exhausted messages were never redelivered, so they are not counted.
        num_redelivered: if config.max_deliver == 1 {
            0
        } else {
            state.redelivered() as u64
        },
        num_waiting: live.num_waiting,
        num_pending: live.num_pending,
        cluster: None,
        push_bound: live.push_bound,
        paused,
        pause_remaining_ns: if paused { until_ns - now_ns } else { 0 },
        ts: Timestamp(now_ns),
        priority_groups: priority_groups(config, live.pinned),
        dead_letter: dead_letters(config, state, state, live.dead_letter_error),
        scheduling: None,
        delivery_rate: None,
    }
}

/// `None` if the consumer has no dead-letter stream. `error` is that of the last attempt to copy. Only the
/// `replicated` state has the dead letters of expired messages.
pub fn dead_letters(
    config: &ConsumerConfig,
    state: &State,
    replicated: &State,
    error: Option<String>,
) -> Option<DeadLetterInfo> {
    let detached = replicated.detached();
    let pending =
        (state.dead_letters_waiting() + detached.map_or(0, |it| it.letter_count())) as u64;
    let detached_copied = detached.map_or(0, |it| it.copied);
    let detached_dropped = detached.map_or(0, |it| it.dropped);
    Some(DeadLetterInfo {
        stream: config.dead_letter_stream()?.to_owned(),
        pending,
        copied: state.dead_letters().map_or(0, |dead| dead.copied) + detached_copied,
        dropped: state.dead_letters().map_or(0, |dead| dead.dropped) + detached_dropped,
        error: error.filter(|_| pending > 0),
    })
}

/// Only the first group has an effect.
fn priority_groups(
    config: &ConsumerConfig,
    pinned: Option<(String, i64)>,
) -> Vec<PriorityGroupState> {
    let (pinned_client_id, pinned_ts) = pinned
        .map(|(id, since_ns)| (id, Timestamp(since_ns)))
        .unwrap_or_default();
    let first = config.priority_groups.first();
    Vec::from_iter(first.map(|group| PriorityGroupState {
        group: group.clone(),
        pinned_client_id,
        pinned_ts,
    }))
}

fn sequence_info(at: SequencePair, last_ns: Option<i64>) -> SequenceInfo {
    SequenceInfo {
        consumer_seq: at.consumer_seq,
        stream_seq: at.stream_seq,
        last_active: last_ns.map(Timestamp),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_consumer_has_the_usual_json() {
        let config = ConsumerConfig {
            durable_name: "C".to_owned(),
            ..ConsumerConfig::default()
        };
        let info: ConsumerInfo = describe(
            ("S", "C"),
            Timestamp(0),
            &config,
            &State::starting_at(5),
            LiveInfo {
                num_pending: 3,
                ..LiveInfo::default()
            },
            1_500_000_000,
        );
        let expected = concat!(
            r#"{"stream_name":"S","name":"C","created":"1970-01-01T00:00:00Z","#,
            r#""config":{"durable_name":"C","deliver_policy":"all","ack_policy":"none","#,
            r#""replay_policy":"instant","num_replicas":0},"#,
            r#""delivered":{"consumer_seq":0,"stream_seq":4},"#,
            r#""ack_floor":{"consumer_seq":0,"stream_seq":4},"#,
            r#""num_ack_pending":0,"num_redelivered":0,"num_waiting":0,"num_pending":3,"#,
            r#""ts":"1970-01-01T00:00:01.5Z"}"#,
        );
        assert_eq!(serde_json::to_string(&info).unwrap(), expected);
    }

    #[test]
    fn a_paused_consumer_tells_how_long() {
        let config = ConsumerConfig {
            pause_until: Some(Timestamp(5)),
            ..ConsumerConfig::default()
        };
        let at = |now_ns| -> ConsumerInfo {
            let state = State::starting_at(1);
            let live = LiveInfo::default();
            describe(("S", "C"), Timestamp(0), &config, &state, live, now_ns)
        };
        assert_eq!((at(3).paused, at(3).pause_remaining_ns), (true, 2));
        assert_eq!((at(5).paused, at(5).pause_remaining_ns), (false, 0));
    }
}
