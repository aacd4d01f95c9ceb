//! Picks the next message from the queues or at the cursor, and notes its delivery.

use super::{LaneScheduler, Status, first_place};
use crate::consumer::progress::{Fact, LaneKey};
use crate::consumer::scheduler::cursor::Cursor;
use crate::consumer::scheduler::queues::{Choice, Entry, Kind, Place};
use crate::consumer::scheduler::{Admission, Context, Pick, Sent, Wait};

impl LaneScheduler {
    pub(in crate::consumer::scheduler) fn pick(
        &mut self,
        admission: Admission,
        cursor: &mut Cursor,
        cx: &mut Context<'_>,
    ) -> Result<Pick, Wait> {
        let (admitted, mut wait) = match (admission.takes_new, self.rebuilt_at) {
            (true, None) => (Kind::First, Wait::Input),
            (true, Some(_)) => (Kind::Return, Wait::Input),
            (false, _) if admission.has_slot => (Kind::Return, Wait::Acks),
            (false, _) => (Kind::Redelivery, Wait::Acks),
        };
        if !self.changed.is_empty() || !self.refill(cursor.next_seq(), cx) {
            return Err(Wait::Turn);
        }
        let looks_ahead = self.settings.looks_ahead();
        if admitted == Kind::First && looks_ahead {
            wait = self.look_ahead(cursor, cx).ok_or(Wait::Turn)?;
            if wait == Wait::Input && self.groups.has_due() {
                wait = Wait::Turn;
            } else if wait == Wait::Input && self.groups.shortage().is_some() {
                wait = Wait::Memory;
            }
        }
        let choice = self.choose(admitted, cx);
        let is_turn_of_new = choice.as_ref().is_none_or(|it| it.skips_first);
        if admitted == Kind::First && !looks_ahead && is_turn_of_new {
            match self.scan(cursor, cx) {
                Ok(stream_seq) => return Ok(Pick::Next(stream_seq)),
                Err(reason) => wait = reason,
            }
        }
        let Choice { place, entry, .. } = choice.ok_or(wait)?;
        Ok(match entry {
            Entry::Pending(stream_seq) => Pick::Redelivery(stream_seq),
            Entry::Head(lane) => Pick::Head {
                stream_seq: place.order,
                next_seq: self.find(&lane, place.order + 1, true, cx),
                lane,
            },
        })
    }

    /// The first entry of the queues, after adding the redeliveries that have become due.
    fn choose(&mut self, admitted: Kind, cx: &mut Context<'_>) -> Option<Choice> {
        while let Some(stream_seq) = cx.redelivery.next_announced() {
            let Some(tracked) = self.tracked.get_mut(&stream_seq) else {
                cx.redelivery.take(stream_seq);
                continue;
            };
            self.due_count += 1;
            let place = *tracked.place.get_or_insert(Place {
                class: tracked.class,
                kind: match tracked.is_in_flight {
                    true => Kind::Redelivery,
                    false => Kind::Return,
                },
                order: self.due_count,
            });
            let entry = Entry::Pending(stream_seq);
            self.queues.push(&tracked.tenant, place, entry);
        }
        loop {
            let choice = self.queues.choose(admitted)?;
            match choice.entry {
                // A NAK with a delay arrived after the message was queued, so it is no longer due.
                Entry::Pending(seq) if !cx.redelivery.is_queued(seq) => self.unqueue(seq),
                _ => return Some(choice),
            }
        }
    }

    /// Moves the cursor towards the end of the stream, and returns why it stopped. Returns `None` while messages that
    /// existed at the start of the look-ahead remain unscanned. Newer messages do not delay deliveries.
    fn look_ahead(&mut self, cursor: &mut Cursor, cx: &mut Context<'_>) -> Option<Wait> {
        // Each delivery may have made space for another lane.
        if self.looked_ahead.is_none_or(|stop| stop == Wait::Memory) {
            self.looked_ahead = None;
            let horizon = *self.horizon.get_or_insert(cx.source.last_seq());
            let stop = self.scan(cursor, cx).err().unwrap_or(Wait::Input);
            if stop != Wait::Turn || cursor.next_seq() > horizon {
                (self.horizon, self.looked_ahead) = (None, Some(stop));
            }
        }
        self.looked_ahead
    }

    /// Moves the cursor forward, and puts the messages that it passes into their lanes. Unless the consumer looks
    /// ahead, the scan stops at the first message whose key is free and returns it, because that message needs no lane.
    fn scan(&mut self, cursor: &mut Cursor, cx: &mut Context<'_>) -> Result<u64, Wait> {
        let (source, looks_ahead) = (cx.source, self.settings.looks_ahead());
        self.shortage = None;
        let outcome = loop {
            let stream_seq = match cursor.peek(cx) {
                Ok(stream_seq) => stream_seq,
                Err(wait) => break Err(wait),
            };
            let subject = source.subject_of(stream_seq).unwrap_or_default();
            let key = self.settings.lane_of(subject);
            let has_budget = match self.lanes.get_mut(&*key).map(|lane| &mut lane.waiting) {
                _ if self.groups.is_in_backlog(stream_seq, subject) => cx.budget.spend(1),
                Some(Some(waiting)) => {
                    waiting.last = stream_seq;
                    cx.budget.spend(1)
                }
                None if !looks_ahead => break Ok(stream_seq),
                _ => {
                    self.shortage = self.defer(&key, stream_seq, subject, cx).err();
                    if self.shortage.is_some() {
                        break Err(Wait::Memory);
                    }
                    cx.budget.spend_on_fact()
                }
            };
            cursor.take(stream_seq);
            self.waiting += 1;
            if !has_budget {
                break Err(Wait::Turn);
            }
        };
        cursor.report(cx);
        outcome
    }

    /// Moves a lane past its picked head, which is not sent.
    pub(in crate::consumer::scheduler) fn skip_head(
        &mut self,
        lane: &LaneKey,
        stream_seq: u64,
        next_seq: Option<u64>,
        cx: &mut Context<'_>,
    ) {
        let source = cx.source;
        let subject = source.subject_of(stream_seq).unwrap_or_default();
        let place = first_place(&self.settings, stream_seq, subject);
        self.queues.remove(self.settings.tenant_of(subject), place);
        self.groups.head_left(subject);
        self.waiting = self.waiting.saturating_sub(1);
        self.advance(lane, next_seq);
        cx.record(Fact::HeadSkipped {
            stream_seq,
            next_seq,
        });
        self.queue_head(lane, source);
    }

    /// Notes that the picked message is being sent.
    pub(in crate::consumer::scheduler) fn dispatch(&mut self, pick: &Pick, sent: &Sent<'_>) {
        let stream_seq = pick.stream_seq();
        if let Pick::Redelivery(_) = pick {
            if let Some(tracked) = self.tracked.get_mut(&stream_seq)
                && let Some(place) = tracked.place.take()
            {
                (tracked.is_in_flight, tracked.has_worker) = (true, true);
                self.queues.serve(&tracked.tenant, place, sent.time_ns);
            }
            return;
        }
        let place = first_place(&self.settings, stream_seq, sent.subject);
        let name = self.settings.tenant_of(sent.subject);
        let tenant = self.queues.serve(name, place, sent.time_ns);
        self.track(stream_seq, sent.subject, tenant);
        let Pick::Head { lane, next_seq, .. } = pick else {
            return;
        };
        self.waiting = self.waiting.saturating_sub(1);
        self.advance(lane, *next_seq);
        self.groups.head_left(sent.subject);
        // Without a key order the lane is free at once, and all its messages have one class and tenant.
        if self.settings.order_by.is_none()
            && let Some(waiting) = self.lanes.get_mut(lane).and_then(|it| it.waiting.as_mut())
        {
            waiting.status = Status::Queued;
            let (order, entry) = (waiting.head, Entry::Head(lane.clone()));
            self.queues.push(name, Place { order, ..place }, entry);
        }
    }
}
