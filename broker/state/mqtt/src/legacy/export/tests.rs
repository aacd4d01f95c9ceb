use std::ops::Range;

use bytes::Bytes;

use super::*;
use crate::binary::pack;
use crate::session::{Message, NEVER, QoS, SubscriptionOptions};
use crate::store::log::{RETAINED, session_subject};
use crate::store::record::{Stored, seq_of};
use crate::store::{self, Commit, Record};

const NOW_MS: u64 = 5000;

#[derive(Default)]
struct Stream {
    last_seq: u64,
    /// Subjects and payloads.
    records: BTreeMap<u64, (Bytes, Bytes)>,
}

impl Stream {
    fn apply(&mut self, commit: Commit) {
        assert!(commit.changes.is_empty() || commit.after_seq == self.last_seq);
        for change in commit.changes {
            match change {
                store::Change::Put {
                    subject,
                    payload,
                    replaces,
                    ..
                } => {
                    self.records.retain(|_, it| !replaces || it.0 != subject);
                    self.last_seq += 1;
                    self.records.insert(self.last_seq, (subject, payload));
                }
                store::Change::Clear {
                    subject,
                    before_seq,
                } => (self.records).retain(|seq, it| *seq >= before_seq || it.0 != subject),
                store::Change::Remove(seqs) => self.records.retain(|seq, _| !seqs.contains(seq)),
            }
        }
    }

    fn session(&self, key: record::Key) -> record::Session {
        record::Session::decode(&self.last(&session_subject(key)).unwrap().payload).unwrap()
    }

    fn texts<'a>(&self, entries: impl IntoIterator<Item = &'a record::Entry>) -> Vec<String> {
        let text = |entry: &record::Entry| {
            let payload = self.get(seq_of(entry.position)).unwrap().payload;
            text_of(Stored::at(entry.position, &payload).unwrap())
        };
        entries.into_iter().map(text).collect()
    }
}

impl Log for Stream {
    fn last_seq(&self) -> u64 {
        self.last_seq
    }

    fn get(&self, seq: u64) -> Option<Record> {
        let payload = self.records.get(&seq)?.1.clone();
        Some(Record { seq, payload })
    }

    fn last(&self, subject: &[u8]) -> Option<Record> {
        let all = self.subjects(&[subject.to_vec()], 0..u64::MAX, usize::MAX);
        self.get(all.last()?.0)
    }

    fn read(&self, filters: &[Vec<u8>], seqs: Range<u64>, max: usize, _: usize) -> Vec<Record> {
        let found = self.subjects(filters, seqs, max).into_iter();
        found.filter_map(|(seq, _)| self.get(seq)).collect()
    }

    fn subjects(&self, filters: &[Vec<u8>], seqs: Range<u64>, max: usize) -> Vec<(u64, Bytes)> {
        let all = self.records.iter().map(|(seq, it)| (*seq, it.0.clone()));
        let matching = all.filter(|(seq, name)| {
            seqs.contains(seq) && filters.iter().any(|it| subject::matches(it, name))
        });
        matching.take(max).collect()
    }

    fn count(&self, filters: &[Vec<u8>], from_seq: u64) -> u64 {
        self.subjects(filters, from_seq..u64::MAX, usize::MAX).len() as u64
    }
}

fn text_of(stored: Stored<'_>) -> String {
    String::from_utf8(stored.message().unwrap().payload.to_vec()).unwrap()
}

/// Exports a journal that has one record for each change.
fn export(changes: Vec<Change>) -> Stream {
    let journal = Vec::from_iter(changes.iter().map(|change| {
        let mut record = state::Record::default();
        record.put(change);
        record.take(false)
    }));
    let mut state = State::default();
    for record in &journal {
        state.replay(record).unwrap();
    }
    let mut export = Export::new(state, NOW_MS);
    for record in &journal {
        export.count_messages(record).unwrap();
    }
    let mut stream = Stream::default();
    let mut importer = Importer::new(&stream, NOW_MS).unwrap();
    for record in &journal {
        export.import_messages(record, &mut importer).unwrap();
    }
    while export.import_next(&stream, &mut importer) {
        stream.apply(importer.take());
    }
    for commit in importer.finish() {
        stream.apply(commit);
    }
    stream
}

fn message(id: MessageId, text: &str) -> Change {
    let message = Message {
        subject: &b"t"[..],
        payload: text.as_bytes(),
        qos: QoS::AtLeastOnce,
        ..Message::default()
    };
    Change::Message(id, None, pack(&message))
}

fn entry(message: MessageId, share: Option<&Arc<Filter>>) -> state::Entry {
    state::Entry {
        message,
        size: 10,
        qos: QoS::AtLeastOnce,
        retain: false,
        identifiers: Vec::new(),
        share: share.cloned(),
    }
}

fn session(client_id: &str, queue: Vec<state::Entry>) -> Box<state::Session> {
    Box::new(state::Session {
        client_id: client_id.as_bytes().into(),
        status: state::Status {
            expiry_seconds: NEVER,
            ..state::Status::default()
        },
        queue: queue.into(),
        ..state::Session::default()
    })
}

#[test]
fn a_reused_id_means_its_last_message_which_is_stored_once() {
    let stream = export(vec![
        message(1, "obsolete"),
        message(2, "unused"),
        message(1, "current"),
        Change::Session(1, session("a", vec![entry(1, None), entry(9, None)])),
        Change::Session(2, session("b", vec![entry(1, None)])),
        Change::Retained(b"t"[..].into(), Some(1)),
    ]);
    let [a, b] = [b"a", b"b"].map(|id| stream.session(session_key(id)));
    assert_eq!(stream.texts(&a.listed), ["current"]);
    assert_eq!(a.listed, b.listed);
    assert_eq!(a.user, None);
    let retained = stream.last(format!("{RETAINED}t").as_bytes()).unwrap();
    let texts = Stored::all(retained.seq, &retained.payload).map(|(_, it)| text_of(it));
    assert_eq!(Vec::from_iter(texts), ["current"]);
}

#[test]
fn a_group_gets_the_queues_of_its_members_in_order() {
    let filter = Arc::new(Filter {
        subject: b"t"[..].into(),
        share: b"g"[..].into(),
    });
    let queue = |ids: &[u64]| Vec::from_iter(ids.iter().map(|id| entry(*id, Some(&filter))));
    let member = |client_id, ids: &[u64]| {
        let options = SubscriptionOptions {
            qos: QoS::AtLeastOnce,
            ..SubscriptionOptions::default()
        };
        let mut member = session(client_id, queue(ids));
        member.subscriptions.push((filter.clone(), options));
        member
    };
    let mut changes = Vec::from_iter((1..=4).map(|id| message(id, &id.to_string())));
    changes.extend([
        Change::Session(1, member("a", &[1, 3])),
        Change::Session(2, member("b", &[2])),
        Change::Session(3, session("former", queue(&[4]))),
    ]);
    let stream = export(changes);
    let listed = |key| stream.texts(&stream.session(key).listed);
    assert_eq!(listed(group_key(&filter)), ["1", "2", "3"]);
    assert_eq!(listed(session_key(b"former")), ["4"]);
    assert!(listed(session_key(b"a")).is_empty());
}

#[test]
fn a_connection_keeps_its_flights_unless_its_edge_is_gone() {
    let connected = |client_id, edge| {
        let mut session = session(client_id, Vec::new());
        session.status.owner = Some(state::Owner {
            edge,
            connection: 3,
            window: 4,
            resend_ms: 0,
            is_present: true,
        });
        session.sent = 70_000;
        session.unreleased.insert(77);
        session.flights.push_back(state::Flight {
            number: 69_999,
            entry: entry(1, None),
            is_received: false,
        });
        session
    };
    let stream = export(vec![
        message(1, "sent"),
        Change::Edge(7, Some(state::Progress::default())),
        Change::Session(1, connected("a", 7)),
        Change::Alter(1, state::Alteration::Ticket(77, Some(9))),
        Change::Session(2, connected("b", 8)),
    ]);
    let [a, b] = [b"a", b"b"].map(|id| stream.session(session_key(id)));
    assert_eq!(
        a.status.owner.map(|it| (it.edge, it.connection)),
        Some((7, 3))
    );
    assert_eq!(a.progress.tickets, BTreeMap::from([(77, 9)]));
    assert_eq!((b.status.owner, b.status.detached_ms), (None, NOW_MS));
    for progress in [a.progress, b.progress] {
        assert_eq!(
            (progress.sent, progress.flights[0].number),
            (70_000, 69_999)
        );
        assert_eq!(stream.texts([&progress.flights[0].entry]), ["sent"]);
        assert_eq!(progress.unreleased, BTreeSet::from([77]));
    }
}
