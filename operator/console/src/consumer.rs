//! One consumer, and the messages that it has yet to deliver or to get an ack for.

use std::ops::RangeInclusive;
use std::sync::Arc;

use client::ConsumerInfo;
use client::codes::NOT_EMPTY_REQUEST;
use futures::{StreamExt as _, TryStreamExt as _};
use jetstream_api::consumer::{config::DeliverPolicy, info::SequenceInfo};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::jetstream;
use crate::json::{items, number};
use crate::messages::{Message, PAGE, READS_IN_FLIGHT};
use crate::query::{Filter, Name, Query};
use crate::session::Session;

/// Listing a consumer's messages costs a request for each of its filters.
const FILTERS_MAX: usize = 256;

pub struct Consumer {
    pub session: Arc<Session>,
    pub stream: Name,
    pub name: Name,
}

impl Consumer {
    pub async fn detail(&self) -> Result<Value, Failure> {
        let info = self.info().await?;
        let config = info.config.json();
        let position = |at: SequenceInfo| {
            // As text, since JavaScript would round large numbers.
            json!({"sequence": at.stream_seq.to_string(), "at": at.last_active})
        };
        Ok(json!({
            "consumer": jetstream::consumer(&info),
            "ackFloor": position(info.ack_floor),
            "delivered": position(info.delivered),
            "waitingPulls": info.num_waiting,
            "isBound": info.push_bound,
            "filters": filters(&info),
            "settings": {
                "deliverSubject": config["deliver_subject"],
                "deliverPolicy": config["deliver_policy"],
                "ackPolicy": config["ack_policy"],
                "ackWait": config["ack_wait"],
                "backoff": items(&config["backoff"]).collect::<Vec<_>>(),
                "maxDeliver": config["max_deliver"],
                "maxAckPending": config["max_ack_pending"],
                "pauseUntil": config["pause_until"],
            },
            "scheduling": scheduling(&info),
            "deliveryRate": info.delivery_rate,
            "effective": crate::settings::effective(config),
            "config": format!("{config:#}"),
        }))
    }

    /// The messages that it will deliver next, from a sequence.
    pub async fn undelivered(&self, from: u64) -> Result<Value, Failure> {
        let info = self.info().await?;
        let first = info.delivered.stream_seq.saturating_add(1);
        let mut page = self.matching(&info, first.max(from)..=u64::MAX).await?;
        if info.config.deliver_policy == DeliverPolicy::LastPerSubject {
            page["note"] = json!(
                "Of the messages that existed when it was created, this consumer gets only the last of each subject."
            );
        } else if info.scheduling.is_some() {
            page["note"] = json!(format!(
                "In stream order from sequence {first}. Earlier messages that wait behind a key or for their turn are not listed."
            ));
        }
        Ok(page)
    }

    /// The messages that it has delivered and that have no ack, from a sequence.
    pub async fn unacknowledged(&self, from: u64) -> Result<Value, Failure> {
        let query = Query::Unacked(&self.stream, &self.name, from);
        if let Some(page) = self.listed(query).await? {
            return Ok(page);
        }
        let info = self.info().await?;
        if info.num_ack_pending == 0 {
            return Ok(json!({"rows": [], "next": null}));
        }
        let first = info.ack_floor.stream_seq.saturating_add(1);
        let last = info.delivered.stream_seq;
        let mut page = self.matching(&info, first.max(from)..=last).await?;
        page["note"] = json!(
            "These servers do not say which messages lack an ack. Listed are all that were delivered after the ack floor."
        );
        Ok(page)
    }

    /// Those of them that were delivered more than once.
    pub async fn redelivered(&self, from: u64) -> Result<Value, Failure> {
        let query = Query::Redelivered(&self.stream, &self.name, from);
        let note = "These servers do not say which messages were redelivered. That needs Weir 0.2.0 or later.";
        let page = self.listed(query).await?;
        page.ok_or_else(|| Failure::Unavailable(note.to_owned()))
    }

    async fn info(&self) -> Result<ConsumerInfo, Failure> {
        let query = Query::Consumer(&self.stream, &self.name);
        let info = self.session.ask(query).await?;
        Ok(client::decode("CONSUMER.INFO", info)?)
    }

    /// A page of the messages that the servers list; `None` if they do not know the request.
    async fn listed(&self, query: Query<'_>) -> Result<Option<Value>, Failure> {
        let info = match self.session.ask(query).await {
            Err(Failure::Refused(error)) if error.code() == Some(NOT_EMPTY_REQUEST) => {
                return Ok(None);
            }
            info => info?,
        };
        let entries: Vec<Value> = items(&info["unacked"]).take(PAGE + 1).cloned().collect();
        let next = entries.get(PAGE).map(|it| number(&it["seq"]).to_string());
        let rows = futures::stream::iter(entries).take(PAGE);
        let rows = rows.map(|entry| async move {
            let query = Query::Message(&self.stream, number(&entry["seq"]));
            let message = Message::read(&self.session, query).await?;
            Ok::<_, Failure>(message.map(|message| {
                let mut row = message.row();
                row["delivery"] = json!({"count": entry["deliveries"], "state": entry["state"]});
                row
            }))
        });
        let rows: Vec<_> = rows.buffered(READS_IN_FLIGHT).try_collect().await?;
        let rows: Vec<Value> = rows.into_iter().flatten().collect();
        Ok(Some(json!({"rows": rows, "next": next})))
    }

    /// A page of the messages in a range that match the consumer's filters, oldest first.
    async fn matching(
        &self,
        info: &ConsumerInfo,
        range: RangeInclusive<u64>,
    ) -> Result<Value, Failure> {
        let filters = filters(info).into_iter().map(Filter::new);
        let filters = filters.collect::<Result<Vec<_>, _>>()?;
        if filters.len() > FILTERS_MAX {
            let reason = format!("Messages are listed for up to {FILTERS_MAX} filter subjects.");
            return Err(Failure::Unavailable(reason));
        }
        // The next match of each filter. Filters do not overlap.
        let mut heads: Vec<(u64, Value, &Filter)> = Vec::new();
        for filter in &filters {
            heads.extend(self.head(filter, *range.start()).await?);
        }
        let mut rows = Vec::new();
        loop {
            heads.sort_unstable_by_key(|(sequence, ..)| std::cmp::Reverse(*sequence));
            let lowest = heads.pop().filter(|(it, ..)| range.contains(it));
            match lowest {
                Some((sequence, row, filter)) if rows.len() < PAGE => {
                    rows.push(row);
                    heads.extend(self.head(filter, sequence.saturating_add(1)).await?);
                }
                rest => {
                    let next = rest.map(|(sequence, ..)| sequence.to_string());
                    return Ok(json!({"rows": rows, "next": next}));
                }
            }
        }
    }

    async fn head<'f>(
        &self,
        filter: &'f Filter,
        from: u64,
    ) -> Result<Option<(u64, Value, &'f Filter)>, Failure> {
        let query = Query::NextMessage(&self.stream, filter, from);
        let message = Message::read(&self.session, query).await?;
        Ok(message.map(|message| (message.sequence(), message.row(), filter)))
    }
}

/// The `scheduling` of consumer info, with sequences as text.
fn scheduling(info: &ConsumerInfo) -> Value {
    let mut scheduling = json!(info.scheduling);
    let blocked = scheduling.get_mut("oldest_blocked");
    for key in blocked.and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(sequence) = key.get_mut("stream_seq") {
            *sequence = json!(sequence.to_string());
        }
    }
    scheduling
}

/// At least one.
fn filters(info: &ConsumerInfo) -> Vec<&str> {
    let all: Vec<&str> = info.config.filters().collect();
    if all.is_empty() { vec![">"] } else { all }
}
