//! Tells a topic that has lost records from one whose position has only expired, by the ends of its partitions.

use anyhow::Result;
use jiff::SignedDuration;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::metadata::Metadata;
use rdkafka::{Offset, TopicPartitionList};

use super::source::offsets;
use super::{Cluster, Events};
use crate::endpoint::PEER_TIMEOUT;
use crate::history::{Ends, History};
use crate::position::Position;
use crate::status::GapReason;

/// Kafka's default `offsets.retention.minutes`, after which an idle sink's position is gone.
const OFFSET_RETENTION: SignedDuration = SignedDuration::from_hours(7 * 24);

/// A client that reads the ends of partitions.
pub struct Watermarks(BaseConsumer<Events>);

impl Watermarks {
    pub fn new(cluster: &Cluster) -> Result<Watermarks> {
        let mut config = cluster.config.clone();
        // Otherwise a partition ends before any producer's open transaction.
        config.set("isolation.level", "read_uncommitted");
        Ok(Watermarks(cluster.consumer(&config)?))
    }

    /// Of the partitions that have had a record. `metadata` is of one topic.
    pub fn read(&self, metadata: &Metadata) -> Result<Ends> {
        // Nothing else empties the client's queue of errors.
        while self.0.poll(std::time::Duration::ZERO).is_some() {}
        let mut query = TopicPartitionList::new();
        for topic in metadata.topics() {
            for partition in topic.partitions() {
                query.add_partition_offset(topic.name(), partition.id(), Offset::End)?;
            }
        }
        let found = self.0.offsets_for_times(query, PEER_TIMEOUT)?;
        found.elements().iter().try_for_each(|it| it.error())?;
        let ends = offsets(&found).into_iter().filter(|(_, end)| *end > 0);
        Ok(ends.map(|((_, number), end)| (number, end)).collect())
    }
}

/// How many of the partitions in `known` now end earlier.
pub fn count_shorter(known: &Ends, now: &Ends) -> usize {
    let shorter = known.iter().filter(|(it, end)| now.get(it) < Some(end));
    shorter.count()
}

/// The position of a sink that opens with `stored` in Kafka. `ends` is `None` if messages choose their topics.
///
/// It is `None`, which refills the topic, only if every partition has lost its records.
pub fn position(
    history: &History,
    stored: Option<Position>,
    ends: Option<Ends>,
) -> Option<Position> {
    let known = history.ends();
    let shorter = ends.as_ref().map_or(0, |now| count_shorter(&known, now));
    // A position can outlive its topic, but says nothing about one that has never had a record.
    let stored = stored.filter(|_| !ends.as_ref().is_some_and(Ends::is_empty));
    let is_emptied = ends.is_some() && shorter == known.len();
    if let Some(ends) = ends.filter(|_| shorter > 0 || known.is_empty()) {
        history.set_ends(ends);
    }
    let Some(confirmed) = history.last_confirmed() else {
        return stored;
    };
    match stored {
        Some(stored) => {
            // An earlier position has gone back together with the records.
            if shorter > 0 && stored.time >= confirmed.time {
                history.gap_up_to(GapReason::SinkRewound, &stored);
            }
            Some(stored)
        }
        None if is_emptied => None,
        None => {
            if history.take_is_recent(OFFSET_RETENTION) || shorter > 0 {
                history.gap_up_to(GapReason::SinkReplaced, &confirmed);
            }
            Some(confirmed)
        }
    }
}
