//! Copies the dead letters whose messages a consumer [keeps itself](jetstream::consumer::detached), and those of
//! expired messages.
//!
//! They have numbers of their own, so the target knows them as another sender, whose epoch is the consumer's creation time.

use jetstream::StreamMachine;
use jetstream::command::{DeadLetterBatch, MAX_BATCH_BYTES};
use jetstream::consumer::detached::{Reason, Uncopied};
use jetstream::dead_letter::Failure;
use jetstream::stream::Consumer;
use replicas::peer::DeadLetterReceipt;

use super::Copier;

/// The next dead letters of a consumer.
pub(super) struct Next {
    target: String,
    batch: DeadLetterBatch,
    /// The numbers of the dead letters whose originals were purged or deleted.
    gone: Vec<u64>,
    /// Why the next dead letter after this batch could not be read.
    unreadable: Option<messages::Error>,
}

impl Copier<'_> {
    /// At most `most` committed dead letters that the target has not confirmed.
    pub(super) fn read_detached(&self, most: usize) -> Option<Next> {
        self.leadership.with_consumers(self.replica, |consumers| {
            let after = consumers.delivery(&self.name)?.detached_through();
            self.replica
                .read(|machine| next(machine, &self.name, after, most))
        })
    }

    pub(super) async fn copy_detached(&mut self, next: Next) -> Result<(), String> {
        let sent_epoch = next.batch.epoch;
        let numbers = Vec::from_iter(next.batch.letters.iter().map(|(number, _)| *number));
        let (through, error) = match numbers.is_empty() {
            true => (0, None),
            false => {
                let DeadLetterReceipt { through, error } =
                    self.send(next.target, next.batch).await?;
                (through, error)
            }
        };
        if let Some((last, dropped)) = finished(&numbers, &next.gone, through) {
            self.leadership.with_consumers(self.replica, |consumers| {
                let current = self
                    .replica
                    .read(|machine| machine.consumers().get(&self.name).map(epoch));
                if current == Some(sent_epoch) {
                    consumers.with_delivery(self.replica, &self.name, |delivery| {
                        delivery.detached_stored(last, dropped);
                    });
                }
            });
        }
        match error {
            Some(error) => Err(error),
            None if numbers.is_empty() => self.make_readable(next.unreadable).await,
            None => Ok(()),
        }
    }
}

/// The number up to which all dead letters are stored or gone once the target has those up to `through`, and how many
/// of them are gone.
fn finished(sent: &[u64], gone: &[u64], through: u64) -> Option<(u64, u64)> {
    let stored = sent.partition_point(|number| *number <= through);
    let refused = sent.get(stored).copied().unwrap_or(u64::MAX);
    let dropped = gone.partition_point(|number| *number < refused);
    let last = sent[..stored].last().max(gone[..dropped].last())?;
    Some((*last, dropped as u64))
}

fn epoch(consumer: &Consumer) -> u64 {
    consumer.created_ns.unsigned_abs()
}

fn next(machine: &StreamMachine, name: &str, after: u64, most: usize) -> Option<Next> {
    let consumer = machine.consumers().get(name)?;
    let mut letters = consumer
        .state
        .detached()?
        .uncopied(after)
        .take(most)
        .peekable();
    letters.peek()?;
    let stream = &machine.config().name;
    let mut next = Next {
        target: consumer.config.dead_letter_stream()?.to_owned(),
        batch: DeadLetterBatch {
            stream: stream.clone(),
            consumer: name.to_owned(),
            epoch: epoch(consumer),
            letters: Vec::new(),
        },
        gone: Vec::new(),
        unreadable: None,
    };
    let mut bytes = 0;
    for letter in letters {
        let (number, deliveries, reason, original) = match letter {
            Uncopied::Kept(it) => (
                it.number,
                it.deliveries,
                it.reason.clone(),
                it.message.clone(),
            ),
            Uncopied::Expired {
                number,
                stream_seq,
                deliveries,
            } => match machine.store().get(stream_seq) {
                Ok(Some(original)) => (number, deliveries, Reason::Expired, original),
                Ok(None) => {
                    next.gone.push(number);
                    continue;
                }
                Err(error) => {
                    next.unreadable = Some(error);
                    break;
                }
            },
        };
        let failure = Failure {
            stream,
            consumer: name,
            deliveries,
            reason: &reason,
        };
        let message = failure.message(&original);
        bytes += message.size();
        if bytes > MAX_BATCH_BYTES && !next.batch.letters.is_empty() {
            break;
        }
        next.batch.letters.push((number, message));
    }
    Some(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_beyond_a_refused_letter_is_finished() {
        for bits in 0..64u64 {
            let (sent, gone): (Vec<u64>, Vec<u64>) =
                (1..=6u64).partition(|it| (bits >> (it - 1)) & 1 == 1);
            for through in 0..8 {
                let done = (1..=6u64).take_while(|it| gone.contains(it) || *it <= through);
                let dropped = done.clone().filter(|it| gone.contains(it)).count() as u64;
                let expected = done.last().map(|last| (last, dropped));
                assert_eq!(finished(&sent, &gone, through), expected);
            }
        }
    }
}
