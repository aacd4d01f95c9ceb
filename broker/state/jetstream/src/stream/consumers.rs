//! Applies consumer commands, and removes the messages that no consumer needs any more.

use messages::{Erase, Filters};

use super::StreamMachine;
use super::consumer_set::{Consumer, filters_of};
use super::effect::{Answer, Changes, Effect};
use super::manage::Outcome;
use crate::command::ConsumerProgress;
use crate::config::Retention;
use crate::consumer::config::{check_filters_unique, check_new_filters};
use crate::consumer::source::{Gaps, Reach, StoreSource};
use crate::consumer::{ConsumerConfig, Fact, State, StreamFacts};
use crate::error::ApiError;

impl StreamMachine {
    pub(super) fn create_consumer(
        &mut self,
        name: &str,
        config: &ConsumerConfig,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, messages::Error> {
        if let Some(existing) = self.consumers.get(name) {
            return Ok(match existing.config == *config {
                true => Ok(Answer::ConsumerCreated { created: false }),
                false => Err(ApiError::CONSUMER_ALREADY_EXISTS),
            });
        }
        let limit = usize::try_from(self.config.max_consumers).unwrap_or(usize::MAX);
        if limit > 0 && !config.is_copying() && self.consumers.own_len() >= limit {
            return Ok(Err(ApiError::MAXIMUM_CONSUMERS_LIMIT));
        }
        if let Err(error) = self.check_others(name, config, check_new_filters) {
            return Ok(Err(error));
        }
        let filters = filters_of(config);
        let source = StoreSource {
            store: &*self.store,
            timeline: &self.timeline,
            deadlines: None,
            held: &self.held,
            filters: &filters,
            gaps: Gaps::UNKNOWN,
            reach: &|_| Reach::Nobody,
        };
        let state = State::start(config, &source)?;
        let consumer = Consumer::new(config.clone(), self.timeline.wall_ns(), state);
        self.consumers.insert(name.to_owned(), consumer);
        effects.push(Effect::ConsumerCreated {
            name: name.to_owned(),
        });
        Ok(Ok(Answer::ConsumerCreated { created: true }))
    }

    pub(super) fn update_consumer(
        &mut self,
        name: &str,
        config: &ConsumerConfig,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, messages::Error> {
        if !self.consumers.contains_key(name) {
            return Ok(Err(ApiError::CONSUMER_DOES_NOT_EXIST));
        }
        if let Err(error) = self.check_others(name, config, check_filters_unique) {
            return Ok(Err(error));
        }
        let filters = filters_of(config);
        let mut former = None;
        if let Some(mut consumer) = self.consumers.remove(name) {
            former = (filters != consumer.filters).then(|| consumer.clone());
            consumer.config = config.clone();
            consumer.filters = filters;
            consumer.scheduling = config.scheduling().map(Into::into);
            self.consumers.insert(name.to_owned(), consumer);
        }
        if config.dead_letter_stream().is_none()
            && let Some(consumer) = self.consumers.get(name)
            && consumer.state.awaits_originals()
        {
            let awaited = consumer.state.awaited_originals();
            self.consumers.change_expired(name, State::drop_expired);
            for seqs in awaited {
                self.release_held(seqs, changes)?;
            }
        }
        if let Some(former) = former {
            self.remove_released(&former, changes)?;
        }
        effects.push(Effect::ConsumerUpdated {
            name: name.to_owned(),
        });
        Ok(Ok(Answer::ConsumerUpdated))
    }

    pub(super) fn delete_consumer(
        &mut self,
        name: &str,
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, messages::Error> {
        let Some(former) = self.consumers.remove(name) else {
            return Ok(Err(ApiError::CONSUMER_NOT_FOUND));
        };
        self.remove_released(&former, changes)?;
        effects.push(Effect::ConsumerDeleted {
            name: name.to_owned(),
        });
        Ok(Ok(Answer::ConsumerDeleted))
    }

    /// On a work queue, the other consumers that share a subject with this one.
    pub fn competing_consumers(&self, name: &str, config: &ConsumerConfig) -> Vec<&ConsumerConfig> {
        if self.config.retention != Retention::WorkQueue {
            return Vec::new();
        }
        let others = self
            .consumers
            .overlapping(&filters_of(config))
            .into_iter()
            .filter(|(other, _)| *other != name);
        others.map(|(_, other)| &other.config).collect()
    }

    /// Validates a work queue consumer's filters against the other consumers, which may have changed since the proposal.
    fn check_others(
        &self,
        name: &str,
        config: &ConsumerConfig,
        check: impl FnOnce(&ConsumerConfig, &StreamFacts<'_>) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        if self.config.retention != Retention::WorkQueue || config.is_copying() {
            return Ok(());
        }
        let others = self.competing_consumers(name, config);
        let facts = StreamFacts {
            config: &self.config,
            consumer_count: self.consumers.own_len() as u64,
            others: &others,
        };
        check(config, &facts)
    }

    /// Applies consumer progress, and removes the messages that no consumer needs any more. Progress of a deleted
    /// consumer is ignored.
    pub(super) fn consumer_progress(
        &mut self,
        progress: &[ConsumerProgress],
        changes: &mut Changes,
        effects: &mut Vec<Effect>,
    ) -> Result<(), messages::Error> {
        let mut done = Vec::new();
        for ConsumerProgress { consumer, progress } in progress {
            // A consumer that is reset forwards skips messages, which it may have been the last to need.
            let starts_anew = |fact: &Fact| matches!(fact, Fact::Reset { .. });
            let is_reset = progress.facts().iter().any(starts_anew);
            let former = is_reset
                .then(|| self.consumers.get(consumer).cloned())
                .flatten();
            let copied = self.originals_copied_by(consumer, progress);
            self.consumers
                .apply(consumer, progress, self.timeline.wall_ns(), &mut done);
            for seqs in copied {
                self.release_held(seqs, changes)?;
            }
            if (progress.facts().iter()).any(Fact::adds_dead_letter) {
                let name = consumer.clone();
                effects.push(Effect::DeadLettersWaiting { name });
            }
            let barriers = progress.facts().iter().filter_map(|fact| match *fact {
                Fact::Barrier { number } => Some(Effect::BarrierCommitted {
                    name: consumer.clone(),
                    number,
                }),
                _ => None,
            });
            effects.extend(barriers);
            for seq in done.drain(..) {
                self.remove_if_done(seq, changes)?;
            }
            if let Some(former) = former {
                self.remove_released(&former, changes)?;
            }
        }
        Ok(())
    }

    fn remove_if_done(&mut self, seq: u64, changes: &mut Changes) -> Result<(), messages::Error> {
        if self.held.seqs.contains(seq) {
            return self.release_held(seq..seq + 1, changes);
        }
        let done = match self.config.retention {
            Retention::Limits => false,
            // Workers never share a message, but a mirror or source may still need one that its worker has acknowledged.
            Retention::WorkQueue => !self.is_copied() || !self.is_wanted(seq),
            Retention::Interest => !self.is_wanted(seq),
        };
        if done {
            self.remove(seq, Erase::No, changes)?;
        }
        Ok(())
    }

    /// Whether a mirror or source reads the stream.
    fn is_copied(&self) -> bool {
        self.consumers.own_len() < self.consumers.len()
    }

    /// Whether the message exists and some consumer still needs it.
    fn is_wanted(&mut self, seq: u64) -> bool {
        match self.store.subject_of(seq) {
            Some(subject) => self.consumers.is_needed(subject, seq),
            None => self
                .readers_of(seq)
                .any(|consumer| consumer.needs(seq, None)),
        }
    }

    /// The consumers whose filters match a message. Only unfiltered ones match a subject that was lost to corruption.
    fn readers_of(&self, seq: u64) -> impl Iterator<Item = &Consumer> {
        let subject = self.store.subject_of(seq);
        let exists = subject.is_some() || self.store.contains(seq);
        let matching = self
            .consumers
            .matching(subject.unwrap_or_default())
            .take_while(move |_| exists);
        matching.filter(move |consumer| subject.is_some() || consumer.filters.is_everything())
    }

    /// Removes the messages that no consumer needs after `former` was deleted, reset or given other filters.
    fn remove_released(
        &mut self,
        former: &Consumer,
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        self.release_held_for(former, changes)?;
        match self.config.retention {
            Retention::Interest => {}
            Retention::WorkQueue if former.config.is_copying() => {
                return self.remove_worked_off(former, changes);
            }
            Retention::WorkQueue | Retention::Limits => return Ok(()),
        }
        if self.consumers.is_empty() {
            return self.remove_unwanted(changes);
        }
        let Consumer { state, filters, .. } = former;
        for seq in state.pending().keys().chain(state.exhausted().keys()) {
            self.remove_if_done(*seq, changes)?;
        }
        let mut next = self.store.next_matching(filters, state.first_undelivered());
        while let Some(seq) = next {
            self.remove_if_done(seq, changes)?;
            next = self.store.next_matching(filters, seq + 1);
        }
        Ok(())
    }

    /// On a work queue, removes the messages that a worker has acknowledged and that only the former consumer `copier`
    /// still needed.
    fn remove_worked_off(
        &mut self,
        copier: &Consumer,
        changes: &mut Changes,
    ) -> Result<(), messages::Error> {
        let Consumer { state, filters, .. } = copier;
        for seq in state.pending().keys() {
            if self.is_worked_off(*seq) {
                self.remove_if_done(*seq, changes)?;
            }
        }
        let mut next = self.store.next_matching(filters, state.next_seq());
        while let Some(seq) = next {
            if self.is_worked_off(seq) {
                self.remove_if_done(seq, changes)?;
            }
            next = self.store.next_matching(filters, seq + 1);
        }
        Ok(())
    }

    fn is_worked_off(&self, seq: u64) -> bool {
        self.readers_of(seq).any(|worker| {
            !worker.config.is_copying() && !worker.needs(seq, self.store.subject_of(seq))
        })
    }

    /// On a stream with interest retention, removes the messages that consumers have finished with, or all if there are no
    /// consumers. A message that matches no consumer was stored under other rules, and stays until limits or a purge
    /// remove it.
    pub(super) fn remove_unwanted(&mut self, changes: &mut Changes) -> Result<(), messages::Error> {
        if self.config.retention != Retention::Interest {
            return Ok(());
        }
        if self.consumers.is_empty() {
            let before = self.store.state();
            if self.store.compact(before.last_seq + 1)? > 0 {
                changes.removed(before.first_seq, before.last_seq);
                self.recount_held()?;
            }
            return Ok(());
        }
        let everything = Filters::everything();
        let mut next = self.store.next_matching(&everything, 0);
        while let Some(seq) = next {
            if self.is_worked_off(seq) {
                self.remove_if_done(seq, changes)?;
            }
            next = self.store.next_matching(&everything, seq + 1);
        }
        Ok(())
    }
}
