//! The table of one account's pending responses to other accounts.

use std::{
    collections::{BTreeMap, HashMap},
    ops::Bound,
    sync::Arc,
    time::{Duration, Instant},
};

use budget::{Holding, Priority, Purpose, Reason};

use super::{
    account::Account,
    latency::{Measurement, RemoteLatency},
};
use crate::{import_chain::Service, sharing_rules::ResponseKind};

/// Limit on one account's pending responses. Each requesting account has an equal share; a request beyond it gets no
/// responders.
const PENDING_MAX: usize = 262_144;
/// Estimated memory of an entry without its subjects.
const ENTRY_BYTES: usize = 192;
/// Limit on the entries that one expiry pass checks.
const CHECKED_AT_ONCE: usize = 8192;

/// Identifies a pending response within its account.
pub type Token = u64;

/// A pending response.
pub struct PendingResponse {
    /// The requesting account.
    pub account: Arc<Account>,
    pub reply: Box<[u8]>,
    /// The requested service.
    pub service: Arc<Service>,
    /// The subject that the import gave the request. The response is forwarded only while an import covers it.
    pub request: Arc<[u8]>,
    /// The exporting account awaits it, because its own response had a reply subject.
    pub is_reverse: bool,
    pub kind: ResponseKind,
    /// The timeout for the next response message.
    pub threshold: Duration,
    /// The requester's details are shared with the responder.
    pub share: bool,
    pub measure: Option<Box<Measurement>>,
}

impl PendingResponse {
    fn memory_bytes(&self) -> u64 {
        (ENTRY_BYTES + self.reply.len() + self.request.len()) as u64
    }

    fn requester_key(&self) -> usize {
        Arc::as_ptr(&self.account).addr()
    }
}

/// The pending responses by token.
#[derive(Default)]
pub(crate) struct PendingTable {
    expected: BTreeMap<Token, (PendingResponse, Instant)>,
    /// The number of pending responses of each requesting account and their memory, by its address.
    per_requester: HashMap<usize, (usize, Holding)>,
    /// The last token that an expiry pass checked.
    checked: Option<Token>,
}

/// The destination of a pending response.
pub(crate) struct Destination {
    pub token: Token,
    pub account: Arc<Account>,
    pub reply: Box<[u8]>,
}

impl PendingTable {
    /// Registers a pending response, unless the requesting account has used up its share or its memory.
    pub fn insert(&mut self, expected: PendingResponse) -> Option<Token> {
        let (requester_key, share) = (expected.requester_key(), expected.account.share());
        let count = self.per_requester.get(&requester_key).map(|it| it.0);
        let others = self.per_requester.len() - usize::from(count.is_some());
        if count.unwrap_or(0) >= PENDING_MAX / (others + 1) {
            share.refuse(Reason::PendingResponses, 1);
            return None;
        }
        // The JetStream API may be imported, so one request at a time must get through.
        let priority = count.map_or(Priority::Connection, |_| Priority::Ordinary);
        if !share.admits_session(priority) {
            share.refuse(Reason::Memory, 1);
            return None;
        }
        let requester = self.per_requester.entry(requester_key);
        let (count, memory) = requester.or_insert_with(|| (0, share.holding(Purpose::Sessions)));
        *count += 1;
        memory.add(expected.memory_bytes());
        let mut token: Token = rand::random();
        while self.expected.contains_key(&token) {
            token = rand::random();
        }
        self.expected.insert(token, (expected, Instant::now()));
        Some(token)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Token, &PendingResponse)> {
        let expected = self.expected.iter();
        expected.map(|(token, (expected, _))| (*token, expected))
    }

    pub fn get(&self, token: Token) -> Option<&PendingResponse> {
        self.expected.get(&token).map(|(expected, _)| expected)
    }

    pub fn remove(&mut self, token: Token) -> Option<PendingResponse> {
        let (expected, _) = self.expected.remove(&token)?;
        let requester_key = expected.requester_key();
        if let Some((count, memory)) = self.per_requester.get_mut(&requester_key) {
            memory.release(expected.memory_bytes());
            *count -= 1;
            if *count == 0 {
                self.per_requester.remove(&requester_key);
            }
        }
        Some(expected)
    }

    /// Removes and returns the entries for which `ends` holds.
    pub fn remove_if(
        &mut self,
        ends: impl Fn(&PendingResponse) -> bool,
    ) -> Vec<(Token, PendingResponse)> {
        let ended = self.iter().filter(|(_, expected)| ends(expected));
        let tokens: Vec<Token> = ended.map(|(token, _)| token).collect();
        let remove = |token: Token| Some((token, self.remove(token)?));
        tokens.into_iter().filter_map(remove).collect()
    }

    /// Removes the entry for a response, or copies it if more responses may follow.
    pub fn take(&mut self, token: Token, is_last: bool) -> Option<PendingResponse> {
        let (expected, since) = self.expected.get_mut(&token)?;
        if expected.kind == ResponseKind::Singleton || is_last {
            return self.remove(token);
        }
        *since = Instant::now();
        Some(PendingResponse {
            account: expected.account.clone(),
            reply: expected.reply.clone(),
            service: expected.service.clone(),
            request: expected.request.clone(),
            is_reverse: expected.is_reverse,
            kind: expected.kind,
            threshold: expected.threshold,
            share: expected.share,
            measure: expected.measure.take(),
        })
    }

    /// Stores another server's measurement of the response that arrives next.
    pub fn complete(&mut self, token: Token, part: RemoteLatency) {
        let expected = self.expected.get_mut(&token);
        if let Some(measure) = expected.and_then(|(expected, _)| expected.measure.as_mut()) {
            measure.remote = Some(part);
        }
    }

    /// Removes the entries that have timed out, and returns the destinations of the others. A large table is checked in
    /// slices, one per call.
    pub fn check(&mut self, now: Instant) -> (Vec<PendingResponse>, Vec<Destination>) {
        let (mut late, mut others) = (Vec::new(), Vec::new());
        let start = self.checked.map_or(Bound::Unbounded, Bound::Excluded);
        let next = self.expected.range((start, Bound::Unbounded));
        for (token, (expected, since)) in next.take(CHECKED_AT_ONCE) {
            match now.saturating_duration_since(*since) > expected.threshold {
                true => late.push(*token),
                false => others.push(Destination {
                    token: *token,
                    account: expected.account.clone(),
                    reply: expected.reply.clone(),
                }),
            }
        }
        let is_end = late.len() + others.len() < CHECKED_AT_ONCE;
        let last = others
            .last()
            .map(|other| other.token)
            .max(late.last().copied());
        self.checked = last.filter(|_| !is_end);
        let late = late.into_iter().filter_map(|token| self.remove(token));
        (late.collect(), others)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(name: &str) -> Arc<Account> {
        Account::new(name, Arc::default(), &Default::default(), &Arc::default())
    }

    fn expected(account: &Arc<Account>) -> PendingResponse {
        PendingResponse {
            account: account.clone(),
            reply: (*b"inbox").into(),
            service: Arc::new(Service {
                account: "B".to_owned(),
                subject: "req".to_owned(),
            }),
            request: Arc::from(&b"req"[..]),
            is_reverse: false,
            kind: ResponseKind::Singleton,
            threshold: Duration::from_secs(1),
            share: false,
            measure: None,
        }
    }

    #[test]
    fn a_greedy_requester_leaves_a_share_for_others() {
        let (greedy, modest) = (account("A"), account("B"));
        let mut table = PendingTable::default();
        let tokens: Vec<Token> = std::iter::from_fn(|| table.insert(expected(&greedy))).collect();
        assert_eq!(tokens.len(), PENDING_MAX);
        assert!(greedy.share().used(Purpose::Sessions) > (PENDING_MAX * ENTRY_BYTES) as u64);
        assert!(table.insert(expected(&modest)).is_some());
        table.remove(tokens[0]);
        // There is half as much for each of them now.
        assert!(table.insert(expected(&greedy)).is_none());
        assert_eq!(greedy.share().refusals(), [(Reason::PendingResponses, 2)]);
    }

    #[test]
    fn timeouts_are_found_in_a_large_table() {
        let requester = account("A");
        let mut table = PendingTable::default();
        for _ in 0..2 * CHECKED_AT_ONCE + 1 {
            table.insert(expected(&requester)).unwrap();
        }
        let now = Instant::now();
        let (late, others) = table.check(now);
        assert_eq!((late.len(), others.len()), (0, CHECKED_AT_ONCE));
        let later = now + Duration::from_secs(2);
        let counts = [(); 4].map(|()| table.check(later).0.len());
        assert_eq!(counts, [CHECKED_AT_ONCE, 1, CHECKED_AT_ONCE, 0]);
        assert!(table.per_requester.is_empty());
    }
}
