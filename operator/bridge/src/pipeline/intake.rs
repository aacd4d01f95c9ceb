//! The source's side of the pipeline: mapped batches, of which the next fills while the sink works.

use std::convert::Infallible;

use anyhow::Result;

use crate::endpoint::{Batch, Source};
use crate::mapping::Mapping;
use crate::message::Message;

pub struct Intake {
    pub source: Box<dyn Source>,
    next: Batch,
    /// How many messages of `next` are mapped.
    mapped: usize,
}

impl Intake {
    pub fn new(source: Box<dyn Source>) -> Intake {
        Intake {
            source,
            next: Batch::default(),
            mapped: 0,
        }
    }

    /// Replaces `batch` with the next one.
    pub async fn receive(&mut self, batch: &mut Vec<Message>, mapping: &mut Mapping) -> Result<()> {
        batch.clear();
        if self.next.is_empty() {
            // Frees the capacity that a backlog has left.
            (*batch, self.next) = Default::default();
            self.next.messages = self.source.receive().await?;
        }
        self.map(mapping);
        *batch = self.next.take(std::mem::take(batch));
        self.mapped = 0;
        Ok(())
    }

    /// Fills the next batch until it is cancelled.
    pub async fn read_ahead(&mut self, mapping: &mut Mapping) -> Infallible {
        let mut more = true;
        while more && !self.next.is_full() {
            more = self.source.read_ahead(&mut self.next).await;
            self.map(mapping);
        }
        std::future::pending().await
    }

    fn map(&mut self, mapping: &mut Mapping) {
        for message in &mut self.next.messages[self.mapped..] {
            mapping.apply(message);
        }
        self.mapped = self.next.messages.len();
    }
}
