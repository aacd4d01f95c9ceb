//! Recognizes a source stream, and finds the messages that it removed before the bridge had read them.

use std::sync::Arc;

use anyhow::Result;
use client::StreamInfo;

use super::api::nanoseconds;
use super::connection::Connection;
use crate::endpoint::nonce;
use crate::history::{History, Log};
use crate::message::{Message, State};
use crate::position::{Position, Positions};
use crate::status::GapReason;

/// The bridge's consumer.
pub struct Consumer {
    /// The first unacknowledged sequence.
    pub next: u64,
    pub is_new: bool,
}

pub struct StreamLog {
    history: Arc<History>,
    stream: String,
    /// [`Position::log`] of its messages.
    pub name: Arc<str>,
    is_filtered: bool,
    /// The sink has what comes before. A work queue has removed some of that out of order.
    needed: u64,
    /// A sequence that the consumer has yet to deliver.
    expected: Option<u64>,
    /// `expected`, if the stream no longer had it at the last check.
    overdue: Option<u64>,
    /// The first and last sequence that deliveries have passed over since the last check.
    passed_over: Option<(u64, u64)>,
}

impl StreamLog {
    pub async fn open(
        connection: &Connection,
        history: Arc<History>,
        spec: &bridge_spec::StreamSource,
        info: &StreamInfo,
        held: Option<&Positions>,
        consumer: Consumer,
    ) -> Result<StreamLog> {
        let (stream, id) = (&spec.name, nanoseconds(&info.created).to_string());
        let (first, is_filtered) = (u128::from(info.state.first_seq), !spec.subjects.is_empty());
        let start = first.max(consumer.next.into());
        let known = history.log(stream);
        let known = known.or_else(|| Some(Log::at(&held?.get(stream)?, &id)));
        let mut log = known.unwrap_or_else(|| Log::new(stream.as_str(), &id, start));
        if let Some(last) = log.last {
            let sequence = u64::try_from(last.offset)?;
            let time = connection
                .get_sequence(stream, sequence)
                .await?
                .map(|it| nanoseconds(&it.time));
            if sequence > info.state.last_seq || time.is_some_and(|time| time != last.time) {
                // A stream that was restored with the consumer keeps its name: its new messages are later than the position,
                // and the sink holds the rest.
                let is_replaced = consumer.is_new || time.is_some_and(|time| time < last.time);
                let (reason, name) = if is_replaced {
                    (
                        GapReason::SourceReplaced,
                        format!("{stream}.{}", nonce()).into(),
                    )
                } else {
                    (GapReason::SourceRewound, log.name)
                };
                history.gap(reason, stream, format_args!("from {}", log.next));
                log = Log::new(name, &id, start);
            }
        } else if log.id != id {
            log.next = log.next.min(start);
        }
        log.id = id;
        let position = held.and_then(|held| held.get(&log.name));
        let needed = log.resume(position.as_ref());
        // Other retention policies also remove what other consumers, or a bridge that then crashed, have acknowledged.
        let is_conclusive = info.config["retention"] == "limits"
            || position.as_ref().is_some_and(|held| log.is_ahead_of(held))
            || (held.is_some() && !is_filtered);
        if needed < first {
            if is_conclusive && keeps_all_revisions(info) {
                history.gap(
                    GapReason::SourceTrimmed,
                    stream,
                    format_args!("{needed} to {}", first - 1),
                );
            }
            log.skip_to(first);
        }
        let name = log.name.clone();
        let needed = u64::try_from(needed.max(start))?.max(1);
        history.set_log(stream, log);
        Ok(StreamLog {
            history,
            stream: stream.clone(),
            name,
            is_filtered,
            needed,
            expected: (!is_filtered).then_some(needed),
            overdue: None,
            passed_over: None,
        })
    }

    /// Whether only the stream can tell which message comes next.
    pub fn needs_expectation(&self) -> bool {
        self.is_filtered && self.expected.is_none()
    }

    pub fn expect(&mut self, sequence: Option<u64>) {
        self.expected = sequence.filter(|sequence| *sequence >= self.needed);
    }

    pub fn delivered(&mut self, sequence: u64) {
        if let Some(expected) = self.expected.filter(|expected| *expected < sequence) {
            let first = self.passed_over.map_or(expected, |(first, _)| first);
            self.passed_over = Some((first, sequence - 1));
        }
        self.expected = (!self.is_filtered).then_some(self.needed.max(sequence + 1));
    }

    pub fn acknowledge(&self, messages: &[Message]) {
        if let Some(last) = messages.last() {
            self.history.acknowledge(&self.stream, last);
        }
        let confirmed = messages
            .iter()
            .rfind(|it| matches!(it.state, State::Confirmed(_)));
        if let Some(Position { offset, .. }) = confirmed.and_then(|it| it.position.as_ref()) {
            self.history.confirm(&self.stream, *offset);
        }
    }

    /// Reports what was passed over at the start of the stream. A message that was deleted from its middle is no gap.
    ///
    /// `is_drained` says that the consumer had nothing left after `info` was read.
    pub fn check(&mut self, info: &StreamInfo, is_drained: bool) {
        let state = &info.state;
        // Such a message may be on its way, so it counts as removed only at the second check.
        let overdue = self
            .expected
            .filter(|expected| is_drained && *expected < state.first_seq);
        if let Some(expected) =
            std::mem::replace(&mut self.overdue, overdue).filter(|it| overdue == Some(*it))
        {
            let first = self.passed_over.map_or(expected, |(first, _)| first);
            self.passed_over = Some((first, state.first_seq - 1));
            self.expected = (!self.is_filtered).then_some(state.first_seq);
        }
        if let Some((first, last)) = self.passed_over.take()
            && first < state.first_seq
            && keeps_all_revisions(info)
        {
            let last = last.min(state.first_seq - 1);
            self.history.gap(
                GapReason::SourceTrimmed,
                &self.stream,
                format_args!("{first} to {last}"),
            );
        }
        if is_drained && overdue.is_none() {
            self.history
                .pass(&self.stream, u128::from(state.last_seq) + 1);
        }
    }
}

/// In a bucket, a later value replaces a message by design.
fn keeps_all_revisions(info: &StreamInfo) -> bool {
    info.limit("max_msgs_per_subject").is_none()
}
