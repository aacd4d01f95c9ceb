//! Turns the messages that a session would find through its cursor into entries, which can move to another stream.

use super::{MALFORMED, Reader};
use crate::session::QoS;
use crate::store::Log;
use crate::store::log::{MESSAGES, prefixed};
use crate::store::record::{Entry, Key, NO_KEY, Position, Session, Stored, Subscription, seq_of};

/// Appends the withheld messages and those after the cursor to the listed ones.
pub(super) fn list_backlog(log: &dyn Log, session: &mut Session) -> Result<(), &'static str> {
    let subjects = session
        .own_subscriptions()
        .flat_map(|(filter, _)| filter.subjects());
    let filters: Vec<_> = subjects.map(|it| prefixed(MESSAGES, it)).collect();
    if filters.is_empty() {
        return Ok(());
    }
    let withheld = session.withheld.values().copied();
    let first = withheld.fold(session.progress.cursor, Position::min);
    let key = session.key();
    let mut reader = Reader::new(filters, seq_of(first));
    while let Some(record) = reader.read(log) {
        for (position, stored) in Stored::all(record.seq, &record.payload) {
            let entry = entry_for(session, key, position, &stored)?;
            session.listed.extend(entry);
        }
    }
    session.withheld.clear();
    Ok(())
}

/// `None` unless the session has yet to get the message at QoS 1 or 2.
fn entry_for(
    session: &Session,
    key: Key,
    position: Position,
    stored: &Stored<'_>,
) -> Result<Option<Entry>, &'static str> {
    let message = stored.message().ok_or(MALFORMED)?;
    let withheld = session.withheld.get(message.subject);
    let is_sent = || {
        let mut flights = session.progress.flights.iter();
        session.sent_ahead.contains(&position)
            || flights.any(|it| it.entry.position == position && it.entry.group == NO_KEY)
    };
    let is_due = position >= session.progress.cursor
        || withheld.is_some_and(|at| position >= *at && !is_sent());
    if !is_due || session.is_peer && stored.publisher == NO_KEY {
        return Ok(None);
    }
    let mut entry = Entry {
        position,
        size: stored.packed.len() as u32,
        ..Entry::default()
    };
    for (filter, Subscription { options, since }) in session.own_subscriptions() {
        let is_echo = options.no_local && stored.publisher == key;
        if position < *since || is_echo || !filter.matches(message.subject) {
            continue;
        }
        // A group's members apply their own options.
        let is_group = session.members.is_some();
        let granted = if is_group { message.qos } else { options.qos };
        entry.qos = entry.qos.max(granted.min(message.qos));
        entry.retain |= message.retain && (is_group || options.retain_as_published);
        if options.identifier != 0 {
            entry.identifiers.push(options.identifier);
        }
    }
    Ok((entry.qos > QoS::AtMostOnce).then_some(entry))
}
