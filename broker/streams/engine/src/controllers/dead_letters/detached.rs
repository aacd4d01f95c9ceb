//! Copies the dead letters whose messages a consumer [keeps itself](jetstream::consumer::detached).
//!
//! They have numbers of their own, so the target knows them as another sender, whose epoch is the consumer's creation time.

use jetstream::StreamMachine;
use jetstream::command::{DeadLetterBatch, MAX_BATCH_BYTES};
use jetstream::dead_letter::Failure;
use jetstream::stream::Consumer;
use replicas::peer::DeadLetterReceipt;

use super::Copier;

impl Copier<'_> {
    /// The target, and at most `most` committed dead letters that it has not confirmed.
    pub(super) fn read_detached(&self, most: usize) -> Option<(String, DeadLetterBatch)> {
        self.leadership.with_consumers(self.replica, |consumers| {
            let after = consumers.delivery(&self.name)?.detached_through();
            self.replica
                .read(|machine| next(machine, &self.name, after, most))
        })
    }

    pub(super) async fn copy_detached(
        &mut self,
        target: String,
        batch: DeadLetterBatch,
    ) -> Result<(), String> {
        let sent_epoch = batch.epoch;
        let numbers = Vec::from_iter(batch.letters.iter().map(|(number, _)| *number));
        let DeadLetterReceipt { through, error } = self.send(target, batch).await?;
        if let Some(last) = numbers.into_iter().rfind(|number| *number <= through) {
            self.leadership.with_consumers(self.replica, |consumers| {
                let current = self
                    .replica
                    .read(|machine| machine.consumers().get(&self.name).map(epoch));
                if current == Some(sent_epoch) {
                    consumers.with_delivery(self.replica, &self.name, |delivery| {
                        delivery.detached_stored(last);
                    });
                }
            });
        }
        error.map_or(Ok(()), Err)
    }
}

fn epoch(consumer: &Consumer) -> u64 {
    consumer.created_ns.unsigned_abs()
}

fn next(
    machine: &StreamMachine,
    name: &str,
    after: u64,
    most: usize,
) -> Option<(String, DeadLetterBatch)> {
    let consumer = machine.consumers().get(name)?;
    let letters = consumer.state.detached()?.letters();
    let target = consumer.config.dead_letter_stream()?;
    let stream = &machine.config().name;
    let mut batch = DeadLetterBatch {
        stream: stream.clone(),
        consumer: name.to_owned(),
        epoch: epoch(consumer),
        letters: Vec::new(),
    };
    let first = letters.partition_point(|letter| letter.number <= after);
    let mut bytes = 0;
    for letter in letters.range(first..).take(most) {
        let failure = Failure {
            stream,
            consumer: name,
            deliveries: letter.deliveries,
            reason: &letter.reason,
        };
        let message = failure.message(&letter.message);
        bytes += message.size();
        if bytes > MAX_BATCH_BYTES && !batch.letters.is_empty() {
            break;
        }
        batch.letters.push((letter.number, message));
    }
    (!batch.letters.is_empty()).then(|| (target.to_owned(), batch))
}
