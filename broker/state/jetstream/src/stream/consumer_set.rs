//! The consumers of a stream, indexed by name and by filter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use messages::Filters;
use subject::FilterIndex;

use crate::config::StreamConfig;
use crate::consumer::{ConsumerConfig, Delivery, Fact, Pending, Progress, Scheduling, State};
use crate::invariant::Violation;
use crate::registry::Registry;

/// A consumer's configuration and replicated state.
#[derive(Clone, Debug)]
pub struct Consumer {
    pub config: ConsumerConfig,
    /// When it was created, nanoseconds since 1970.
    pub created_ns: i64,
    pub state: State,
    /// The subjects that the consumer selects.
    pub filters: Filters,
    /// Parsed from `config`.
    pub scheduling: Option<Arc<Scheduling>>,
    /// When this replica last applied a delivery and an ack, by the leader's clock. These times are only reported, not
    /// persisted.
    pub last_delivered_ns: Option<i64>,
    pub last_acked_ns: Option<i64>,
}

/// Compares the replicated fields.
impl PartialEq for Consumer {
    fn eq(&self, other: &Consumer) -> bool {
        (&self.config, self.created_ns, &self.state)
            == (&other.config, other.created_ns, &other.state)
    }
}

impl Consumer {
    pub(super) fn new(config: ConsumerConfig, created_ns: i64, state: State) -> Consumer {
        let filters = filters_of(&config);
        Consumer {
            scheduling: config.scheduling().map(Arc::new),
            config,
            created_ns,
            state,
            filters,
            last_delivered_ns: None,
            last_acked_ns: None,
        }
    }

    /// Whether the consumer still needs a message that matches its filters. `subject` is `None` if it was lost to
    /// corruption.
    pub fn needs(&self, seq: u64, subject: Option<&[u8]>) -> bool {
        let waits_in_lane = || {
            let (lanes, settings) = (self.state.lanes()?, self.scheduling.as_ref()?);
            let oldest = lanes.oldest_head().filter(|head| *head <= seq)?;
            let first_waiting = |subject: &[u8]| {
                let backlog = self
                    .state
                    .backlogs()
                    .and_then(|it| it.position(&settings.group_of(subject)));
                backlog
                    .into_iter()
                    .chain(lanes.head(&settings.lane_of(subject)))
                    .min()
            };
            Some(subject.map_or(Some(oldest), first_waiting)? <= seq)
        };
        self.state.needs(seq) || waits_in_lane() == Some(true)
    }
}

pub(super) fn filters_of(config: &ConsumerConfig) -> Filters {
    Filters::new(
        config
            .filters()
            .map(|filter| Bytes::copy_from_slice(filter.as_bytes())),
    )
}

/// The memory of all consumers' states.
#[derive(Debug, Default)]
struct StateSizes {
    replicated: u64,
    /// Including what a leader builds from them.
    on_leader: u64,
}

impl StateSizes {
    fn of(consumer: &Consumer) -> StateSizes {
        let state = &consumer.state;
        let replicated = state.memory_bytes();
        let takeover = Delivery::takeover_bytes(state, consumer.scheduling.is_some());
        StateSizes {
            replicated,
            on_leader: replicated + state.dead_letter_bytes() + takeover,
        }
    }

    fn add(&mut self, consumer: &Consumer) {
        let sizes = StateSizes::of(consumer);
        self.replicated += sizes.replicated;
        self.on_leader += sizes.on_leader;
    }

    fn remove(&mut self, consumer: &Consumer) {
        let sizes = StateSizes::of(consumer);
        self.replicated -= sizes.replicated;
        self.on_leader -= sizes.on_leader;
    }
}

#[derive(Debug, Default)]
pub struct ConsumerSet {
    all: Registry<String, Consumer>,
    by_filter: FilterIndex,
    /// The consumers that mirrors and sources read with.
    copying: BTreeSet<u32>,
    /// The consumers for which expired messages become dead letters.
    keeping_expired: BTreeSet<u32>,
    /// The consumers whose dead letters wait for the originals of expired messages.
    awaiting: BTreeSet<u32>,
    /// The number of direct consumers, which the API does not show.
    direct: usize,
    /// Consumer IDs, grouped by the two settings that determine the replica count: `num_replicas` and durability.
    by_replicas: BTreeMap<(i64, bool), BTreeSet<u32>>,
    /// The consumer that most recently needed a message. It is checked first, because it probably needs the next one too.
    slowest: u32,
    sizes: StateSizes,
    config_bytes: u64,
    /// The first invariant that a consumer broke.
    pub(super) violation: Option<Violation>,
}

fn replica_class(config: &ConsumerConfig) -> (i64, bool) {
    (config.num_replicas, config.is_durable())
}

impl ConsumerSet {
    pub fn len(&self) -> usize {
        self.all.len()
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// An estimate of the memory that the consumers take besides their states.
    pub fn config_bytes(&self) -> u64 {
        self.config_bytes
    }

    /// Whether a consumer has backlogs.
    pub fn has_backlogs(&self) -> bool {
        self.iter().any(|(_, one)| one.state.backlogs().is_some())
    }

    /// The number of consumers that the API shows.
    pub fn public_len(&self) -> usize {
        self.len() - self.direct
    }

    /// The number of consumers, excluding those of mirrors and sources.
    pub fn own_len(&self) -> usize {
        self.len() - self.copying.len()
    }

    pub fn get(&self, name: &str) -> Option<&Consumer> {
        Some(self.all.get(self.all.id(name)?)?.1)
    }

    pub fn contains_key(&self, name: &str) -> bool {
        self.all.id(name).is_some()
    }

    /// All consumers, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Consumer)> {
        self.all.ids().filter_map(|id| self.all.get(id))
    }

    pub fn keys(&self) -> impl Iterator<Item = &String> {
        self.iter().map(|(name, _)| name)
    }

    /// The consumers that mirrors and sources read with.
    pub fn copying(&self) -> impl Iterator<Item = (&String, &Consumer)> {
        self.copying.iter().filter_map(|id| self.all.get(*id))
    }

    /// Pairs of a replica count and a number of consumers with that count. The same replica count may appear in several
    /// pairs.
    pub fn replica_counts(&self, stream: &StreamConfig) -> impl Iterator<Item = (u64, usize)> {
        self.by_replicas.values().filter_map(|ids| {
            Some((
                self.all.get(*ids.first()?)?.1.config.replicas(stream),
                ids.len(),
            ))
        })
    }

    /// Like [`ConsumerSet::own_len`], but also excludes the consumers that have `replicas` replicas.
    pub fn own_len_outside_tier(&self, stream: &StreamConfig, replicas: u64) -> usize {
        let others = self
            .replica_counts(stream)
            .filter(|(of, _)| *of != replicas);
        let copying = self
            .copying()
            .filter(|(_, it)| it.config.replicas(stream) != replicas);
        others.map(|(_, count)| count).sum::<usize>() - copying.count()
    }

    /// The consumers that share a subject with `filters`, in the order of their names.
    pub(super) fn overlapping(&self, filters: &Filters) -> BTreeMap<&String, &Consumer> {
        let ids = filters
            .each()
            .flat_map(|filter| self.by_filter.overlapping(filter))
            .flatten();
        ids.filter_map(|id| self.all.get(*id)).collect()
    }

    /// The consumers that match a subject, once for each matching filter.
    pub(super) fn matching<'a>(&'a self, subject: &'a [u8]) -> impl Iterator<Item = &'a Consumer> {
        self.by_filter
            .matching(subject)
            .flatten()
            .filter_map(|id| Some(self.all.get(*id)?.1))
    }

    /// Whether any consumer that matches the subject has not finished with the message.
    pub(super) fn is_needed(&mut self, subject: &[u8], seq: u64) -> bool {
        let slowest = self.slowest;
        let mut ids = self
            .by_filter
            .matching(subject)
            .flat_map(|ids| ids.range(slowest..).chain(ids.range(..slowest)));
        let found = ids.find(|id| {
            self.all
                .get(**id)
                .is_some_and(|(_, one)| one.needs(seq, Some(subject)))
        });
        self.slowest = found.copied().unwrap_or(slowest);
        found.is_some()
    }

    /// An estimate of the memory that unacknowledged messages and lanes take.
    pub fn state_bytes(&self) -> u64 {
        self.sizes.replicated
    }

    /// An estimate of all the memory that the consumers take on a leader. Any replica may have to lead.
    pub fn memory_bytes(&self) -> u64 {
        self.config_bytes + self.sizes.on_leader
    }

    /// [`State::apply`] for the consumer of this name, if there is one.
    pub(super) fn apply(
        &mut self,
        name: &str,
        progress: &Progress,
        wall_ns: i64,
        done: &mut Vec<u64>,
    ) {
        let Some((_, consumer)) = self.all.id(name).and_then(|id| self.all.get_mut(id)) else {
            return;
        };
        for fact in progress.facts() {
            match fact {
                Fact::Delivered { .. } | Fact::HeadDelivered { .. } | Fact::Redelivered { .. } => {
                    consumer.last_delivered_ns = Some(wall_ns)
                }
                Fact::Acked { .. } | Fact::AckedThrough { .. } => {
                    consumer.last_acked_ns = Some(wall_ns)
                }
                Fact::Reset { .. } => {
                    (consumer.last_delivered_ns, consumer.last_acked_ns) = (None, None)
                }
                _ => {}
            }
        }
        let was_awaiting = consumer.state.awaits_originals();
        self.sizes.remove(consumer);
        let applied = consumer
            .state
            .apply(progress, consumer.config.ack_policy, done);
        if let Err(violation) = applied {
            self.violation
                .get_or_insert_with(|| violation.of_consumer(name));
        }
        self.sizes.add(consumer);
        if was_awaiting || consumer.state.awaits_originals() {
            self.change_expired(name, |state| state.forget_finished_originals(done));
        }
    }

    /// [`State::add_pending`] for the consumer of this name, if there is one.
    pub(super) fn add_pending(&mut self, name: &str, part: &BTreeMap<u64, Pending>, by_ns: i64) {
        if let Some((_, consumer)) = self.all.id(name).and_then(|id| self.all.get_mut(id)) {
            self.sizes.remove(consumer);
            consumer.state.add_pending(part, by_ns);
            self.sizes.add(consumer);
        }
    }

    /// Whether expired messages become dead letters for any consumer.
    pub(super) fn keeps_expired(&self) -> bool {
        !self.keeping_expired.is_empty()
    }

    /// The consumers for which an expired message with this subject can become a dead letter, by name.
    pub(super) fn keeping_expired(&self, subject: &[u8]) -> BTreeMap<&String, &Consumer> {
        let ids = self.by_filter.matching(subject).flatten();
        ids.filter(|id| self.keeping_expired.contains(*id))
            .filter_map(|id| self.all.get(*id))
            .collect()
    }

    /// Whether a dead letter that is not copied yet needs this expired message.
    pub(super) fn awaits_copy(&self, seq: u64) -> bool {
        let mut consumers = self.awaiting.iter().filter_map(|id| self.all.get(*id));
        consumers.any(|(_, it)| it.state.awaits_original(seq))
    }

    /// Changes the dead letters of expired messages for the consumer of this name, if there is one.
    pub(super) fn change_expired(&mut self, name: &str, change: impl FnOnce(&mut State)) {
        if let Some(id) = self.all.id(name)
            && let Some((_, consumer)) = self.all.get_mut(id)
        {
            self.sizes.remove(consumer);
            change(&mut consumer.state);
            self.sizes.add(consumer);
            match consumer.state.awaits_originals() {
                true => self.awaiting.insert(id),
                false => self.awaiting.remove(&id),
            };
        }
    }

    /// Adds a consumer, or replaces the one of this name.
    pub(super) fn insert(&mut self, name: String, consumer: Consumer) {
        self.remove(&name);
        self.sizes.add(&consumer);
        let (id, config, filters) = (self.all.next_id(), &consumer.config, &consumer.filters);
        filters
            .each()
            .for_each(|filter| self.by_filter.insert(filter, id));
        self.copying.extend(config.is_copying().then_some(id));
        self.keeping_expired
            .extend(config.dead_letters_expired().then_some(id));
        self.awaiting
            .extend(consumer.state.awaits_originals().then_some(id));
        self.direct += usize::from(config.direct);
        self.config_bytes += super::config_memory::of_consumer(config);
        self.by_replicas
            .entry(replica_class(config))
            .or_default()
            .insert(id);
        self.all.insert(name, consumer);
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Consumer> {
        let id = self.all.id(name)?;
        let (_, consumer) = self.all.remove(id)?;
        consumer
            .filters
            .each()
            .for_each(|filter| self.by_filter.remove(filter, id));
        self.sizes.remove(&consumer);
        self.copying.remove(&id);
        self.keeping_expired.remove(&id);
        self.awaiting.remove(&id);
        self.direct -= usize::from(consumer.config.direct);
        self.config_bytes -= super::config_memory::of_consumer(&consumer.config);
        self.by_replicas
            .entry(replica_class(&consumer.config))
            .or_default()
            .remove(&id);
        Some(consumer)
    }
}
