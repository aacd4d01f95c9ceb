//! Takes back the deliveries that a server refused to pass on, because their receiver may not use this consumer.

use bytes::Bytes;

use super::Delivery;
use crate::consumer::ack::AckToken;
use crate::consumer::action::Action;
use crate::consumer::config::AckPolicy;
use crate::consumer::source::MessageSource;

/// The latest deliveries, as far back as they all went to one subject.
pub(super) struct Series {
    to: Bytes,
    first: AckToken,
}

/// The latest refusals, as far back as no other delivery lies between them.
pub(super) struct RefusedRun {
    first_stream_seq: u64,
    last_consumer_seq: u64,
}

impl Delivery {
    /// Starts a new series, unless this delivery continues the current one.
    #[inline]
    pub(super) fn note_destination(&mut self, to: &Bytes, token: &AckToken) {
        if self.series.as_ref().is_none_or(|series| series.to != *to) {
            self.series = Some(Series {
                to: to.clone(),
                first: *token,
            });
        }
    }

    /// Stops sending to a subject, and takes back the refused delivery. The later ones are reported only if the
    /// subscription remains, so they are taken back too, provided that no other receiver got any of them.
    pub fn refused(
        &mut self,
        now_ns: i64,
        to: &[u8],
        token: &AckToken,
        source: &dyn MessageSource,
        out: &mut Vec<Action>,
    ) {
        self.end_withdrawn_pulls(&[to], out);
        if self.config.deliver_subject.as_bytes() == to {
            self.set_push_interest(now_ns, false);
        }
        let series = self
            .series
            .take_if(|series| series.to == to && series.first.consumer_seq <= token.consumer_seq);
        match self.config.ack_policy {
            AckPolicy::None => {
                // Nothing is pending, so only the position can go back.
                let next_seq = self.scheduler.next_seq();
                let was_sent = |series: Series| {
                    (series.first.stream_seq..next_seq).contains(&token.stream_seq)
                };
                let first_stream_seq = self.extend_refused_run(token);
                if series.is_some_and(was_sent) {
                    self.reset(now_ns, first_stream_seq, source);
                }
            }
            AckPolicy::Explicit | AckPolicy::All => {
                self.queue_refused(now_ns, to, token, series.is_some());
            }
            // The reader resets the consumer.
            AckPolicy::FlowControl => {}
        }
    }

    /// Returns the first message of the run. Several pulls of one receiver take turns, so it can span their subjects.
    fn extend_refused_run(&mut self, token: &AckToken) -> u64 {
        let earlier = self.refused_run.take();
        let first_stream_seq = earlier
            .filter(|run| run.last_consumer_seq.checked_add(1) == Some(token.consumer_seq))
            .map_or(token.stream_seq, |run| run.first_stream_seq);
        self.refused_run = Some(RefusedRun {
            first_stream_seq,
            last_consumer_seq: token.consumer_seq,
        });
        first_stream_seq
    }

    fn queue_refused(&mut self, now_ns: i64, to: &[u8], token: &AckToken, includes_later: bool) {
        let last_seq = match includes_later {
            true => u64::MAX,
            false => token.stream_seq,
        };
        let candidates = self.state.pending().range(token.stream_seq..=last_seq);
        let refused: Vec<u64> = candidates
            .filter(
                |(stream_seq, pending)| match **stream_seq == token.stream_seq {
                    // With a higher count, it has been sent again since.
                    true => u64::from(pending.deliveries) <= token.deliveries,
                    false => pending.consumer_seq > token.consumer_seq,
                },
            )
            .map(|(stream_seq, _)| *stream_seq)
            .collect();
        for stream_seq in refused {
            if !self.redelivery.is_queued(stream_seq) {
                self.undelivered(now_ns, to, stream_seq);
            }
            self.redelivery.mark_refused(stream_seq);
        }
    }
}
