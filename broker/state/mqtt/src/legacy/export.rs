//! Hands the state of a journal to an [`Importer`], without holding its messages in memory.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::state::{self, Change, MessageId, SessionKey};
use super::{ReplayError, State};
use crate::binary::Binary;
use crate::session::Filter;
use crate::store::record::{self, NO_KEY, Position, group_key, session_key};
use crate::store::{Importer, Log};

/// After the journal's [first pass](State::replay), pass all its records to [`Export::count_messages`], and then to
/// [`Export::import_messages`]. Then repeat [`Export::import_next`].
pub struct Export {
    state: State,
    now_ms: u64,
    messages: BTreeMap<MessageId, Use>,
    /// The sessions that are left, oldest first.
    sessions: Vec<SessionKey>,
    /// The sessions that are done, by their new keys.
    imported: BTreeSet<record::Key>,
    /// The queued entries of shared subscriptions, in the order of their messages.
    shared: BTreeMap<(MessageId, SessionKey, usize), (Arc<Filter>, record::Entry)>,
}

/// A message that the state refers to.
#[derive(Default)]
struct Use {
    is_queued: bool,
    is_retained: bool,
    /// How many messages with this id are still to come in the journal. Only the last one counts, because a store
    /// reuses ids after a failover.
    remaining: usize,
    /// `None` until it is imported. A journal that a user has purged can lack it.
    position: Option<Position>,
}

impl Export {
    pub fn new(mut state: State, now_ms: u64) -> Export {
        let mut messages = BTreeMap::<MessageId, Use>::new();
        for entry in state.sessions.values().flat_map(|it| it.entries()) {
            messages.entry(entry.message).or_default().is_queued = true;
        }
        for id in std::mem::take(&mut state.retained).into_values() {
            messages.entry(id).or_default().is_retained = true;
        }
        Export {
            sessions: state.sessions.iter().map(|(key, _)| key).collect(),
            state,
            now_ms,
            messages,
            imported: BTreeSet::new(),
            shared: BTreeMap::new(),
        }
    }

    pub fn count_messages(&mut self, record: &[u8]) -> Result<(), ReplayError> {
        self.visit_messages(record, |message, _, _| message.remaining += 1)
    }

    pub fn import_messages(
        &mut self,
        record: &[u8],
        importer: &mut Importer,
    ) -> Result<(), ReplayError> {
        self.visit_messages(record, |message, expires_ms, packed| {
            message.remaining = message.remaining.saturating_sub(1);
            if message.remaining > 0 {
                return;
            }
            if message.is_queued {
                message.position = Some(importer.message(packed, expires_ms));
            }
            if message.is_retained {
                importer.retained(packed, expires_ms);
            }
        })
    }

    /// Imports one session, entry of a shared subscription or edge. False if none is left.
    pub fn import_next(&mut self, log: &dyn Log, importer: &mut Importer) -> bool {
        if let Some(key) = self.sessions.pop() {
            // Of two sessions with one client id, the store has used the newer.
            if let Some(session) = self.state.sessions.remove(&key)
                && self.imported.insert(session_key(&session.client_id))
            {
                importer.session(log, self.convert_session(key, *session));
            }
        } else if let Some((_, (filter, entry))) = self.shared.pop_first() {
            importer.shared(log, &filter, entry);
        } else if let Some((id, edge)) = self.state.edges.pop_first() {
            let progress = record::EdgeProgress {
                is_remote: edge.is_remote,
                applied: edge.applied,
                outcomes: edge.outcomes,
            };
            importer.edge(id, progress);
        } else {
            return false;
        }
        true
    }

    /// Visits those messages of a record that are in use, each with its expiry and its packed form.
    fn visit_messages(
        &mut self,
        mut record: &[u8],
        mut visit: impl FnMut(&mut Use, Option<u64>, &[u8]),
    ) -> Result<(), ReplayError> {
        // The first pass has checked the format.
        u16::take(&mut record).ok_or(ReplayError::Malformed)?;
        while !record.is_empty() {
            let change = Change::take(&mut record).ok_or(ReplayError::Malformed)?;
            if let Change::Message(id, expires_ms, packed) = change
                && let Some(message) = self.messages.get_mut(&id)
            {
                visit(message, expires_ms, &packed);
            }
        }
        Ok(())
    }

    fn convert_session(&mut self, key: SessionKey, mut old: state::Session) -> record::Session {
        let mut listed = VecDeque::new();
        for (index, mut entry) in std::mem::take(&mut old.queue).into_iter().enumerate() {
            let id = entry.message;
            let Some(position) = self.position(id) else {
                continue;
            };
            // A session that has left a group keeps what it was given, because that group may have no members now.
            let share = entry.share.take().filter(|it| old.find(it).is_ok());
            let entry = convert_entry(entry, position);
            match share {
                Some(filter) => drop(self.shared.insert((id, key, index), (filter, entry))),
                None => listed.push_back(entry),
            }
        }
        let flights = old.flights.into_iter().filter_map(|flight| {
            // Only PUBREL follows a PUBREC, and that needs no message.
            let position = self.position(flight.entry.message);
            let position = position.or(flight.is_received.then_some(0))?;
            Some(record::Flight {
                number: flight.number,
                entry: convert_entry(flight.entry, position),
                is_received: flight.is_received,
            })
        });
        let subscriptions = old.subscriptions.into_iter().map(|(filter, options)| {
            let subscription = record::Subscription { options, since: 0 };
            (Arc::unwrap_or_clone(filter), subscription)
        });
        record::Session {
            client_id: old.client_id,
            status: self.convert_status(old.status),
            subscriptions: subscriptions.collect(),
            progress: record::Progress {
                listed: listed.len(),
                sent: old.sent,
                flights: flights.collect(),
                unreleased: old.unreleased,
                tickets: old.tickets,
                committed: old.committed,
                ..record::Progress::default()
            },
            listed,
            ..record::Session::default()
        }
    }

    fn convert_status(&self, old: state::Status) -> record::Status {
        // The journal can end while the sessions of a failed edge are being detached.
        let owner = (old.owner).filter(|it| self.state.edges.contains_key(&it.edge));
        record::Status {
            detached_ms: match owner == old.owner {
                true => old.detached_ms,
                false => self.now_ms,
            },
            owner: owner.map(|it| record::Owner {
                edge: it.edge,
                connection: it.connection,
                window: it.window,
                resend_ms: it.resend_ms,
                is_present: it.is_present,
            }),
            expiry_seconds: old.expiry_seconds,
            will: old.will,
            ..record::Status::default()
        }
    }

    fn position(&self, id: MessageId) -> Option<Position> {
        self.messages.get(&id)?.position
    }
}

fn convert_entry(old: state::Entry, position: Position) -> record::Entry {
    record::Entry {
        position,
        size: old.size,
        qos: old.qos,
        retain: old.retain,
        identifiers: old.identifiers,
        group: old.share.as_deref().map_or(NO_KEY, group_key),
    }
}
