//! The consumer requests through which a client receives messages, kept so that they can be authorized again.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    sync::atomic::Ordering,
};

use budget::{Holding, Purpose};
use memchr::memmem;
use serde::Deserialize;
use wire::{client::Publish, withdrawn_pulls};

use crate::model::account::Account;

/// Memory for the reads of one client, about 1,500. Beyond it, at least half of them are forgotten.
const BYTES_MAX: u64 = 256 << 10;
/// The bytes charged for a read besides its subjects.
const READ_OVERHEAD_BYTES: u64 = 64;
/// Separates the two subjects in the key of a read. No subject contains it.
const SEPARATOR: u8 = b' ';

/// One read: the pulls on a consumer that share a reply subject, or the creation of a push consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Read<'a> {
    /// The subject of the request, as the client published it.
    pub request: &'a [u8],
    /// The reply subject of a pull, or the deliver subject of a push consumer.
    pub destination: &'a [u8],
}

impl<'a> Read<'a> {
    fn of_key(key: &'a [u8]) -> Read<'a> {
        let mut parts = key.splitn(2, |byte| *byte == SEPARATOR);
        Read {
            request: parts.next().unwrap_or_default(),
            destination: parts.next().unwrap_or_default(),
        }
    }

    pub fn is_pull(self) -> bool {
        withdrawn_pulls::is_pull(self.request)
    }
}

/// The reads of one client. Most clients have none, and then take no memory for them.
#[derive(Default)]
pub(super) struct Reads(Option<Box<Table>>);

struct Table {
    /// The serial number of each read's latest request.
    serials: HashMap<Box<[u8]>, u64>,
    last_serial: u64,
    memory: Holding,
}

#[derive(Deserialize)]
struct CreateRequest {
    config: PushConfig,
}

#[derive(Deserialize)]
struct PushConfig {
    deliver_subject: String,
}

impl Reads {
    /// Records an authorized message if it is a read. Only an import gives the API a prefix outside `$JS`.
    #[inline]
    pub fn note(&mut self, account: &Account, publish: &Publish<'_>) {
        if let Some(reply) = publish.reply.as_deref()
            && (publish.subject.starts_with(b"$JS.")
                || account.has_imported_services.load(Ordering::Relaxed))
        {
            let payload = &publish.message[publish.header_len..];
            self.note_request(account, &publish.subject, reply, payload);
        }
    }

    #[inline(never)]
    fn note_request(&mut self, account: &Account, subject: &[u8], reply: &[u8], payload: &[u8]) {
        if withdrawn_pulls::is_pull(subject) {
            self.insert(account, &[subject, reply].join(&SEPARATOR));
        } else if let Some(deliver_subject) = deliver_subject(subject, payload) {
            let key = [subject, deliver_subject.as_bytes()].join(&SEPARATOR);
            self.insert(account, &key);
        }
    }

    fn insert(&mut self, account: &Account, key: &[u8]) {
        let table = self.0.get_or_insert_with(|| {
            Box::new(Table {
                serials: HashMap::new(),
                last_serial: 0,
                memory: account.share().holding(Purpose::Sessions),
            })
        });
        table.last_serial += 1;
        if let Some(serial) = table.serials.get_mut(key) {
            *serial = table.last_serial;
            return;
        }
        if table.memory.amount() + cost(key) > BYTES_MAX {
            table.shrink(account);
        }
        table.memory.add(cost(key));
        table.serials.insert(key.into(), table.last_serial);
    }

    /// Calls `keep` with every read, and forgets those for which it returns false.
    pub fn retain(&mut self, mut keep: impl FnMut(Read<'_>) -> bool) {
        let Some(table) = &mut self.0 else {
            return;
        };
        table.serials.retain(|key, _| keep(Read::of_key(key)));
        let bytes: u64 = table.serials.keys().map(|key| cost(key)).sum();
        table.memory.set(bytes);
    }
}

impl Table {
    /// Forgets the reads without a subscriber, and then the oldest until half of the memory is free. Pulls that are not
    /// their consumer's latest go first, so that a busy consumer does not displace an idle one.
    fn shrink(&mut self, account: &Account) {
        let is_running = |key: &[u8]| {
            let read = Read::of_key(key);
            match read.is_pull() {
                true => account.has_interest(read.destination),
                false => account.has_literal_interest(read.destination),
            }
        };
        let mut reads: Vec<(Box<[u8]>, u64)> = self.serials.drain().collect();
        reads.retain(|(key, _)| is_running(key));
        reads.sort_unstable_by_key(|(_, serial)| Reverse(*serial));
        let mut consumers: HashSet<Vec<u8>> = HashSet::new();
        let (latest, earlier): (Vec<_>, Vec<_>) = reads.into_iter().partition(|(key, _)| {
            let read = Read::of_key(key);
            !read.is_pull() || consumers.insert(read.request.to_vec())
        });
        let mut bytes = 0;
        for (key, serial) in latest.into_iter().chain(earlier) {
            if bytes + cost(&key) > BYTES_MAX / 2 {
                break;
            }
            bytes += cost(&key);
            self.serials.insert(key, serial);
        }
        self.memory.set(bytes);
    }
}

fn cost(key: &[u8]) -> u64 {
    key.len() as u64 + READ_OVERHEAD_BYTES
}

/// The deliver subject, if a request creates a push consumer.
fn deliver_subject(subject: &[u8], payload: &[u8]) -> Option<String> {
    let position = memmem::find(subject, b".CONSUMER.")?;
    let call = &subject[position..];
    if !call.starts_with(b".CONSUMER.CREATE.") && !call.starts_with(b".CONSUMER.DURABLE.CREATE.") {
        return None;
    }
    let request: CreateRequest = serde_json::from_slice(payload).ok()?;
    let deliver_subject = request.config.deliver_subject;
    let is_valid = !deliver_subject.is_empty() && cost(deliver_subject.as_bytes()) < BYTES_MAX / 4;
    is_valid.then_some(deliver_subject)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const PULL: &[u8] = b"$JS.API.CONSUMER.MSG.NEXT.S.C";
    const CREATE: &[u8] = b"$JS.API.CONSUMER.CREATE.S.C";

    fn account() -> Arc<Account> {
        Account::new("A", Arc::default(), &Default::default(), &Arc::default())
    }

    fn has(reads: &mut Reads, request: &[u8], destination: &[u8]) -> bool {
        let mut is_found = false;
        reads.retain(|read| {
            is_found |= read.request == request && read.destination == destination;
            true
        });
        is_found
    }

    #[test]
    fn only_pulls_and_push_consumers_are_reads() {
        let account = account();
        let mut reads = Reads::default();
        let push = br#"{"config": {"deliver_subject": "to"}}"#;
        reads.note_request(&account, CREATE, b"inbox", br#"{"config": {}}"#);
        reads.note_request(&account, CREATE, b"inbox", b"{");
        reads.note_request(&account, b"$JS.API.CONSUMER.INFO.S.C", b"inbox", push);
        assert!(reads.0.is_none());
        reads.note_request(&account, CREATE, b"inbox", push);
        reads.note_request(&account, PULL, b"first", b"1");
        reads.note_request(&account, PULL, b"second", b"1");
        assert!(has(&mut reads, CREATE, b"to"));
        assert!(has(&mut reads, PULL, b"first"));
        assert!(has(&mut reads, PULL, b"second"));
        reads.retain(|_| false);
        assert_eq!(reads.0.unwrap().memory.amount(), 0);
    }

    #[test]
    fn the_limit_keeps_a_consumer_that_is_in_use() {
        let account = account();
        // The account subscribes to all reply subjects of its pending responses.
        let reply = account.responses().subject(0);
        let mut reads = Reads::default();
        for number in 0..10_000 {
            let other = format!("$JS.API.CONSUMER.MSG.NEXT.S.{number}");
            reads.note_request(&account, other.as_bytes(), &reply, b"1");
            if number % 500 == 0 {
                reads.note_request(&account, PULL, &reply, b"1");
            }
        }
        assert!(has(&mut reads, PULL, &reply));
        assert!(!has(&mut reads, b"$JS.API.CONSUMER.MSG.NEXT.S.0", &reply));
        assert!(reads.0.unwrap().memory.amount() <= BYTES_MAX);
    }

    #[test]
    fn a_busy_consumer_does_not_displace_an_idle_one() {
        let account = account();
        let responses = account.responses();
        let mut reads = Reads::default();
        reads.note_request(&account, PULL, &responses.subject(0), b"1");
        for token in 1..10_000 {
            let busy = b"$JS.API.CONSUMER.MSG.NEXT.S.busy";
            reads.note_request(&account, busy, &responses.subject(token), b"1");
        }
        assert!(has(&mut reads, PULL, &responses.subject(0)));
    }
}
