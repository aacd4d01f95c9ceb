//! Copies the dead letters of a led stream's consumers to their targets.
//!
//! Only dead letters in the origin's log are sent, in the order of their numbers, and a message is done only when the
//! target's log has it. The target skips numbers that it has stored, so any step may be repeated by any leader.

mod detached;
pub(crate) mod target;

use std::collections::BTreeMap;
use std::time::Duration;

use budget::Backoff;
use consensus::NodeId;
use coordination::Registry;
use coordination::meta_group::MetaGroup;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use jetstream::StreamMachine;
use jetstream::command::{DeadLetterBatch, MAX_BATCH_BYTES, MAX_BATCH_MESSAGES};
use jetstream::consumer::State;
use jetstream::consumer::detached::Reason;
use jetstream::dead_letter::Failure;
use replicas::env::Env;
use replicas::holders;
use replicas::leader::Leadership;
use replicas::peer::{DeadLetterReceipt, rpc};
use replicas::replica::Replica;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// Batches of one stream that are in flight at a time.
const BATCHES_IN_FLIGHT_MAX: usize = 8;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));

/// Runs as long as the leadership, and does nothing until a consumer has a dead letter.
pub(crate) async fn run(
    env: &Env,
    meta: &MetaGroup,
    registry: &Registry,
    replica: &Replica,
    leadership: &Leadership,
) {
    let mut names = leadership.dead_letters().await;
    let slots = Semaphore::new(BATCHES_IN_FLIGHT_MAX);
    let mut copiers = FuturesUnordered::new();
    let mut running = Running::default();
    loop {
        names.retain(|name| running.start(name));
        for name in std::mem::take(&mut names) {
            let copier = Copier {
                env,
                meta,
                registry,
                replica,
                leadership,
                name,
                target_leader: None,
                loaded: None,
            };
            copiers.push(copier.run(&slots));
        }
        tokio::select! {
            biased;
            Some(name) = copiers.next() => names.extend(running.finish(name)),
            more = leadership.dead_letters() => names = more,
        }
    }
}

/// The consumers with a running copier, and whether each got more dead letters since its copier started.
#[derive(Default)]
struct Running(BTreeMap<String, bool>);

impl Running {
    /// Whether a consumer with new dead letters needs a copier.
    fn start(&mut self, name: &str) -> bool {
        let entry = self.0.entry(name.to_owned());
        !*entry.and_modify(|has_more| *has_more = true).or_default()
    }

    /// Returns the name if the consumer needs another copier.
    fn finish(&mut self, name: String) -> Option<String> {
        self.0.remove(&name)?.then_some(name)
    }
}

/// Copies the dead letters of one consumer.
struct Copier<'a> {
    env: &'a Env,
    meta: &'a MetaGroup,
    registry: &'a Registry,
    replica: &'a Replica,
    leadership: &'a Leadership,
    name: String,
    /// The server that answered last.
    target_leader: Option<NodeId>,
    /// Keeps the result of the latest disk read in memory.
    loaded: Option<messages::Loaded>,
}

/// The next dead letters of a consumer.
struct Next {
    target: String,
    batch: DeadLetterBatch,
    /// The stream sequence of each letter in the batch.
    seqs: Vec<u64>,
    /// The dead letters whose message has left the stream.
    gone: Vec<u64>,
    /// Why the next dead letter after this batch could not be read.
    unreadable: Option<messages::Error>,
}

impl Copier<'_> {
    /// Returns the consumer's name once nothing is left to copy.
    async fn run(mut self, slots: &Semaphore) -> String {
        let mut failures = 0;
        loop {
            let slot = slots.acquire().await;
            let most = batch_size(failures);
            let error = if let Some(next) = messages::without_waiting(|| self.read_detached(most)) {
                self.copy_detached(next).await.err()
            } else if let Some(next) = messages::without_waiting(|| self.read(most)) {
                self.copy(next).await.err()
            } else {
                self.report(None);
                return self.name;
            };
            drop(slot);
            let has_failed = error.is_some();
            self.report(error);
            if has_failed {
                sleep(BACKOFF.delay(failures)).await;
                failures += 1;
            } else {
                failures = 0;
                task_cpu::yield_now().await;
            }
        }
    }

    fn read(&self, most: usize) -> Option<Next> {
        self.leadership.with_consumers(self.replica, |consumers| {
            let working = consumers.delivery(&self.name)?.state();
            self.replica
                .read(|machine| next(machine, &self.name, working, most))
        })
    }

    async fn copy(&mut self, next: Next) -> Result<(), String> {
        let (batch, seqs) = (next.batch, next.seqs);
        let epoch = batch.epoch;
        self.finish(epoch, &[], &next.gone);
        if !seqs.is_empty() {
            let numbers = Vec::from_iter(batch.letters.iter().map(|(number, _)| *number));
            let DeadLetterReceipt { through, error } = self.send(next.target, batch).await?;
            self.finish(epoch, confirmed(&seqs, &numbers, through), &[]);
            return error.map_or(Ok(()), Err);
        }
        self.make_readable(next.unreadable).await
    }

    /// Loads, fetches or repairs an original that could not be read.
    async fn make_readable(&mut self, failure: Option<messages::Error>) -> Result<(), String> {
        match failure {
            None => Ok(()),
            Some(messages::Error::Cold(read)) => {
                let loaded = self.replica.load(*read).await;
                self.loaded = Some(loaded.map_err(|timeout| timeout.to_string())?);
                Ok(())
            }
            Some(messages::Error::Archived { seq }) => (self.replica.bring_back(seq).await)
                .map_err(|error| format!("cannot fetch message {seq} from the archive: {error}")),
            Some(error) => {
                if let Some(seq) = error.seq_to_repair() {
                    replicas::replica::repair::request(self.replica, seq);
                }
                Err(format!("cannot read the original: {error}"))
            }
        }
    }

    /// Offers the batch to the servers that hold the target, until its leader answers.
    async fn send(
        &mut self,
        target: String,
        batch: DeadLetterBatch,
    ) -> Result<DeadLetterReceipt, String> {
        let env = self.env;
        let origin = self.replica.key();
        let mut holders = coordination::dead_letters::route(self.meta, &origin, &target)?;
        let local = self.registry.get(&origin.0, &target);
        let likely = local
            .and_then(|local| local.replica.leader())
            .or(self.target_leader);
        holders.sort_by_key(|node| Some(*node) != likely);
        let request = rpc::StoreDeadLetters {
            account: origin.0,
            target,
            batch,
        };
        for node in holders {
            let here = async { target::store(self.registry, request.clone()).await };
            if let Some(receipt) = holders::offer(env, node, &request, here).await {
                self.target_leader = Some(node);
                return Ok(receipt);
            }
        }
        Err("the stream has no leader, or is offline".to_owned())
    }

    /// Marks these dead letters as done, unless the consumer was replaced by another of the same name.
    fn finish(&self, epoch: u64, stored: &[u64], gone: &[u64]) {
        if stored.is_empty() && gone.is_empty() {
            return;
        }
        self.leadership.with_consumers(self.replica, |consumers| {
            let current = self.replica.read(|machine| {
                let consumer = machine.consumers().get(&self.name)?;
                Some(consumer.state.dead_letters()?.epoch())
            });
            if current == Some(epoch) {
                consumers.with_delivery(self.replica, &self.name, |delivery| {
                    stored
                        .iter()
                        .for_each(|seq| delivery.dead_letter_stored(*seq));
                    gone.iter().for_each(|seq| delivery.dead_letter_gone(*seq));
                });
            }
        });
    }

    fn report(&self, error: Option<String>) {
        let is_news = self.leadership.with_consumers(self.replica, |consumers| {
            consumers.with_delivery(self.replica, &self.name, |delivery| {
                delivery.set_dead_letter_error(error.clone())
            })
        });
        if let (Some(true), Some(error)) = (is_news, error) {
            let ((account, stream), consumer) = (self.replica.key(), &self.name);
            tracing::warn!(
                account,
                stream,
                consumer,
                error,
                "cannot copy dead letters; will retry"
            );
        }
    }
}

/// After a failure, the target is probed with a single dead letter.
fn batch_size(failures: u64) -> usize {
    if failures == 0 { MAX_BATCH_MESSAGES } else { 1 }
}

/// The next batch: at most `most` dead letters that are committed and are still pending in the leader's `working` state.
fn next(machine: &StreamMachine, name: &str, working: &State, most: usize) -> Option<Next> {
    let consumer = machine.consumers().get(name)?;
    let dead = consumer.state.dead_letters()?;
    let waiting = dead.in_order().filter(|(seq, _)| working.is_dead(*seq));
    let mut waiting = waiting.take(most).peekable();
    waiting.peek()?;
    let stream = &machine.config().name;
    let mut next = Next {
        target: consumer.config.dead_letter_stream()?.to_owned(),
        batch: DeadLetterBatch {
            stream: stream.clone(),
            consumer: name.to_owned(),
            epoch: dead.epoch(),
            letters: Vec::new(),
        },
        seqs: Vec::new(),
        gone: Vec::new(),
        unreadable: None,
    };
    let mut bytes = 0;
    for (seq, letter) in waiting {
        let original = match machine.original_for(consumer, seq) {
            Ok(Some(original)) => original,
            Ok(None) => {
                next.gone.push(seq);
                continue;
            }
            Err(error) => {
                next.unreadable = Some(error);
                break;
            }
        };
        let pending = consumer.state.pending().get(&seq);
        let failure = Failure {
            stream,
            consumer: name,
            deliveries: pending.map_or(1, |pending| pending.deliveries),
            reason: &(letter.termination.clone()).map_or(Reason::MaxDeliver, Reason::Terminated),
        };
        let message = failure.message(&original);
        bytes += message.size();
        if bytes > MAX_BATCH_BYTES && !next.seqs.is_empty() {
            break;
        }
        next.batch.letters.push((letter.number, message));
        next.seqs.push(seq);
    }
    Some(next)
}

/// The sequences of the letters whose numbers a receipt covers.
fn confirmed<'a>(seqs: &'a [u64], numbers: &[u64], through: u64) -> &'a [u64] {
    &seqs[..numbers.partition_point(|number| *number <= through)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_target_is_probed_with_single_letters_at_growing_intervals() {
        assert_eq!([0, 1, 9].map(batch_size), [MAX_BATCH_MESSAGES, 1, 1]);
        let pauses = [0, 1, 9].map(|failures| BACKOFF.delay(failures).as_millis());
        assert_eq!(pauses, [50, 100, 2000]);
    }

    #[test]
    fn only_letters_that_the_target_has_stored_are_done() {
        for batch in 0..64u64 {
            let numbers = Vec::from_iter((1..=6u64).filter(|it| (batch >> (it - 1)) & 1 == 1));
            let seqs = Vec::from_iter(numbers.iter().map(|number| 100 - number));
            for through in 0..8 {
                let done = confirmed(&seqs, &numbers, through);
                for (seq, number) in seqs.iter().zip(&numbers) {
                    assert_eq!(done.contains(seq), *number <= through);
                }
            }
        }
    }

    #[test]
    fn a_consumer_has_one_copier_and_misses_no_notification() {
        let mut running = Running::default();
        assert!(running.start("bystander"));
        for notifications in [0, 1, 3, 0] {
            assert!(running.start("C"));
            for _ in 0..notifications {
                assert!(!running.start("C"));
            }
            assert_eq!(running.finish("C".into()).is_some(), notifications > 0);
        }
        assert_eq!(running.finish("bystander".into()), None);
    }
}
