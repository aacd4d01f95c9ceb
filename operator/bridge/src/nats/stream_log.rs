//! Recognizes a source stream, and finds the messages that it removed before the bridge had read them.

use std::sync::Arc;

use anyhow::Result;
use client::StreamInfo;

use super::api::nanoseconds;
use super::connection::Connection;
use crate::endpoint::nonce;
use crate::history::{History, Log, Mark, range};
use crate::message::Message;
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
    /// The first sequence that the sink needs, if the consumer is past it.
    pub behind: Option<u64>,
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
        let position_in = |log: &Log| held?.get(&log.name);
        // After a crash, the sink is ahead of the record.
        if let Some(position) =
            position_in(&log).filter(|it| it.offset >= log.next && log.is_current(it))
        {
            log.move_to(position.offset + 1);
            log.last = Some(Mark::at(&position));
        }
        if let Some(last) = log.last {
            let sequence = u64::try_from(last.offset)?;
            let time = connection
                .get_sequence(stream, sequence)
                .await?
                .map(|it| nanoseconds(&it.time));
            let has_new_id = log.id != id;
            let lost_new = match has_new_id {
                true => removed_since_creation(connection, info, consumer.is_new).await?,
                false => None,
            };
            // Without the marked message, only a consumer that has passed it by itself shows that this is the same log.
            let is_unproven =
                has_new_id && (consumer.is_new || consumer.next <= sequence || lost_new.is_some());
            if sequence > info.state.last_seq || time.map_or(is_unproven, |time| time != last.time)
            {
                let lost = format!("from {}", log.next);
                if consumer.is_new || time.is_some_and(|time| time < last.time) {
                    history.gap(GapReason::SourceReplaced, stream, lost);
                    history.retire(stream, log.name);
                    log = Log::new(format!("{stream}.{}", nonce()), &id, start);
                } else {
                    // A stream that was restored with the consumer keeps its name: its new messages are later than the
                    // position, and the sink holds the rest.
                    history.gap(GapReason::SourceRewound, stream, lost);
                    log.fork(start, last);
                }
                if let Some(last) = lost_new {
                    history.gap(GapReason::SourceTrimmed, stream, range(None, last));
                    log.skip_to(first.max(log.next));
                }
            }
        } else if log.id != id {
            log.next = log.next.min(start);
            if let Some(position) = position_in(&log).filter(|it| it.offset >= start) {
                log.fork(start, Mark::at(&position));
            }
        }
        log.id = id;
        let position = position_in(&log);
        report_removed(
            &history,
            stream,
            &mut log,
            info,
            held.is_some() && !is_filtered,
        );
        let subjects = log.subjects.replace(spec.subjects.clone());
        if subjects.is_some_and(|subjects| subjects != spec.subjects) {
            apply_edit(&history, stream, &mut log, position.as_ref(), start);
        } else if !log.has_started() && position.is_none() {
            log.move_to(start);
        }
        let resume = u64::try_from(log.resume(position.as_ref()))?;
        let behind = (held.is_some() && resume < consumer.next).then_some(resume);
        let needed = resume.max(start.try_into()?).max(1);
        let name = log.name.clone();
        history.set_log(stream, log);
        Ok(StreamLog {
            history,
            stream: stream.clone(),
            name,
            behind,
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
    }

    /// Reports messages that the sink needs, but to which the consumer cannot go back.
    pub fn give_up(&self, first: u64, next: u64) {
        let refill = self.history.log(&self.stream).and_then(|log| log.refill);
        let reason = refill.map_or(GapReason::SinkRewound, |refill| refill.reason);
        let lost = range(Some(first.into()), (next - 1).into());
        self.history.gap(reason, &self.stream, lost);
        self.history.pass(&self.stream, next.into());
    }

    /// Records that the consumer was moved back.
    pub fn went_back(&mut self, sequence: u64) {
        self.needed = sequence;
        self.expected = (!self.is_filtered).then_some(sequence);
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

/// The last sequence that a recreated or restored stream has removed from its start, if that may have been published to it.
async fn removed_since_creation(
    connection: &Connection,
    info: &StreamInfo,
    is_consumer_new: bool,
) -> Result<Option<u128>> {
    let first = info.state.first_seq;
    let own_first = info.config.first_seq.max(1);
    // Other retention policies keep a message for a consumer that exists.
    let may_remove = is_consumer_new || info.has_limits_retention();
    if first <= own_first || !may_remove || !keeps_all_revisions(info) {
        return Ok(None);
    }
    // Only restored messages are older than their stream.
    let is_new = match connection.get_sequence(info.name(), first).await? {
        Some(message) => nanoseconds(&message.time) >= nanoseconds(&info.created),
        None => is_consumer_new,
    };
    Ok(is_new.then(|| u128::from(first - 1)))
}

/// Reports what the sink needs and the stream has removed, and moves past it. `sink_tells` says that the sink's position
/// shows exactly what was delivered.
fn report_removed(
    history: &History,
    stream: &str,
    log: &mut Log,
    info: &StreamInfo,
    sink_tells: bool,
) {
    let (state, first) = (&info.state, u128::from(info.state.first_seq));
    // Other retention policies also remove what other consumers, or a bridge that then crashed, have acknowledged.
    let keeps_acknowledged = info.has_limits_retention();
    let is_conclusive = keeps_acknowledged || sink_tells || log.refill.is_some();
    let mut last = (log.next < first && is_conclusive).then(|| first - 1);
    // They also remove from the middle, where the consumer finds nothing amiss.
    let has_holes = state.messages + state.first_seq.max(1) <= state.last_seq;
    if let Some(refill) = log.refill.take_if(|_| has_holes && !keeps_acknowledged) {
        last = last.max(Some(refill.through));
    }
    if let Some(last) = last.filter(|_| keeps_all_revisions(info)) {
        history.gap(
            GapReason::SourceTrimmed,
            stream,
            range(Some(log.next), last),
        );
    }
    if log.next < first {
        log.skip_to(first);
    }
}

/// New subjects apply after the last message that was delivered or, without a position, where the consumer is.
fn apply_edit(
    history: &History,
    stream: &str,
    log: &mut Log,
    position: Option<&Position>,
    consumer: u128,
) {
    if let Some((reason, lost)) = log.cancel_refill() {
        history.gap(reason, stream, lost);
        log.restart_at(log.next, position.is_some());
    } else {
        let after = position
            .filter(|it| log.is_current(it))
            .map(|it| it.offset + 1);
        // An earlier gap may lie between the position and the last message.
        let after = after.map(|after| after.max(log.last.map_or(log.next, |last| last.offset + 1)));
        log.restart_at(after.unwrap_or(consumer), position.is_some());
    }
}

/// In a bucket, a later value replaces a message by design.
fn keeps_all_revisions(info: &StreamInfo) -> bool {
    info.config.max_msgs_per_subject <= 0
}
