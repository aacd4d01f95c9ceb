//! An account's pending responses, and the reply subjects that identify them: `_R_.<account's prefix>.<token>`.

use std::sync::Arc;

use parking_lot::Mutex;
use wire::headers::SERVICE_REPLY;

use super::{
    account::Account,
    latency,
    pending::{PendingResponse, PendingTable, Token},
};
use crate::{reserved, worklist::Reminder};

/// The lengths of an account's prefix and of a token.
const PREFIX_LEN: usize = 6;
const TOKEN_LEN: usize = 11;
/// The limit on the imports through which a reply subject is followed back to its requester.
const MAX_REPLY_HOPS: usize = 8;
const ALPHABET: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// The pending responses of one account.
pub struct Responses {
    pub(crate) prefix: String,
    pub(crate) table: Mutex<PendingTable>,
    pub(crate) expiry: Arc<Reminder<String>>,
}

impl Account {
    /// Whether a message on `subject` reaches a subscriber. The reply subject of a request that this
    /// server imported counts only while the requester still listens.
    pub fn has_recipient(&self, subject: &[u8]) -> bool {
        let is_reachable = |account: &Account, subject: &[u8]| {
            account.has_interest(subject) || account.reply_routes.get(subject).is_some()
        };
        self.at_recipient(subject, is_reachable) == Some(true)
    }

    /// Follows `subject` through pending responses, and calls `ask` with the final account and subject on this server.
    /// Returns `None` if the response is no longer expected.
    pub fn at_recipient<T>(
        &self,
        subject: &[u8],
        ask: impl FnOnce(&Account, &[u8]) -> T,
    ) -> Option<T> {
        self.follow_reply(subject, MAX_REPLY_HOPS, ask)
    }

    fn follow_reply<T>(
        &self,
        subject: &[u8],
        hops: usize,
        ask: impl FnOnce(&Account, &[u8]) -> T,
    ) -> Option<T> {
        let responses = self.response_table.get().filter(|_| hops > 0);
        let Some((responses, token)) =
            responses.and_then(|table| Some((table, table.token(subject)?)))
        else {
            return Some(ask(self, subject));
        };
        let requester =
            |expected: &PendingResponse| (expected.account.clone(), expected.reply.clone());
        let requester = responses.table.lock().get(token).map(requester);
        requester.and_then(|(account, reply)| {
            let mapped = account.mapped(&reply);
            account.follow_reply(mapped.as_deref().unwrap_or(&reply), hops - 1, ask)
        })
    }
}

impl Responses {
    /// Creates an empty table with a random prefix.
    pub(crate) fn new(expiry: Arc<Reminder<String>>) -> Responses {
        let letter = || char::from(ALPHABET[rand::random_range(..ALPHABET.len())]);
        let prefix: String = (0..PREFIX_LEN).map(|_| letter()).collect();
        Responses {
            prefix: format!("{SERVICE_REPLY}{prefix}."),
            expiry,
            table: Mutex::default(),
        }
    }

    /// Registers a pending response; `None` if that is refused.
    pub fn expect(&self, expected: PendingResponse) -> Option<Token> {
        let token = self.table.lock().insert(expected);
        self.expiry.set();
        token
    }

    /// Calls `show` with every pending response.
    pub fn with_each<R>(&self, mut show: impl FnMut(Token, &PendingResponse) -> R) -> Vec<R> {
        let table = self.table.lock();
        table
            .iter()
            .map(|(token, expected)| show(token, expected))
            .collect()
    }

    /// The reply subject of a measured request.
    pub fn measured_subject(&self, token: Token) -> Vec<u8> {
        let mut subject = self.subject(token);
        subject.extend_from_slice(latency::MARK);
        subject
    }

    /// The reply subject for a token.
    pub fn subject(&self, token: Token) -> Vec<u8> {
        let mut subject = self.prefix.clone().into_bytes();
        let mut rest = token;
        for _ in 0..TOKEN_LEN {
            subject.push(ALPHABET[(rest % ALPHABET.len() as u64) as usize]);
            rest /= ALPHABET.len() as u64;
        }
        subject
    }

    pub(crate) fn token(&self, subject: &[u8]) -> Option<Token> {
        let rest = subject.strip_prefix(self.prefix.as_bytes())?;
        let (letters, mark) = rest.split_at_checked(TOKEN_LEN)?;
        if !matches!(mark, b"" | latency::MARK | reserved::MEASUREMENT) {
            return None;
        }
        letters.iter().rev().try_fold(0, |token: Token, letter| {
            let digit = ALPHABET.iter().position(|known| known == letter)?;
            token
                .checked_mul(ALPHABET.len() as u64)?
                .checked_add(digit as u64)
        })
    }

    pub fn forget(&self, token: Token) {
        self.table.lock().remove(token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::worklist::Worklist;

    #[test]
    fn a_token_is_read_back_from_its_subject() {
        let responses = Responses {
            prefix: "_R_.AbCdEf.".to_owned(),
            expiry: Arc::new(Arc::new(Worklist::default()).reminder(String::new())),
            table: Mutex::default(),
        };
        for token in [0, 1, 61, 62, u64::MAX, 0x0123_4567_89ab_cdef] {
            assert_eq!(responses.token(&responses.subject(token)), Some(token));
            let measured = responses.measured_subject(token);
            assert!(latency::is_measured(&measured));
            assert_eq!(responses.token(&measured), Some(token));
        }
        for subject in [
            "_R_.AbCdEf.",
            "_R_.AbCdEf.x",
            "_R_.AbCdEf.00000000000.X",
            "_R_.other.00000000000",
            "_R_.AbCdEf.0000000000!",
            "_R_.AbCdEf.zzzzzzzzzzz",
        ] {
            assert_eq!(responses.token(subject.as_bytes()), None, "{subject}");
        }
    }
}
