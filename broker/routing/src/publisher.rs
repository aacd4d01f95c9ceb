//! Messages that code of this process publishes.

use std::{cell::RefCell, mem, sync::Arc};

use subject::Matches;
use wire::{Escaped, Field};

use crate::{
    account::Account,
    batch,
    deliver::{self, Message, NoTrace},
    delivery::{Origin, Publish},
    ingress::{Envelope, Principal, authorize},
    subscription::Sub,
};

/// The reused body buffer is shrunk to this size.
const BODY_KEEP_BYTES: usize = 64 * 1024;

thread_local! {
    static BUFFERS: RefCell<Buffers> = RefCell::default();
}

/// Publishes a sequence of messages. Consecutive messages on one subject share a lookup, unless the interest changes
/// meanwhile.
pub struct Publisher<'a> {
    principal: Principal<'a>,
    account: &'a Arc<Account>,
    buffers: Buffers,
    /// The latest subject, and the generation of the account's subscriptions in which it was looked up.
    matched: Option<(u64, &'a [u8])>,
}

#[derive(Default)]
struct Buffers {
    matches: Matches<Sub>,
    /// Header block and payload of one message.
    body: Vec<u8>,
}

impl<'a> Publisher<'a> {
    pub fn new(account: &'a Arc<Account>) -> Publisher<'a> {
        Publisher::as_principal(account, Principal::Server)
    }

    /// For the wills of devices.
    pub fn deferred(account: &'a Arc<Account>) -> Publisher<'a> {
        Publisher::as_principal(account, Principal::Deferred)
    }

    fn as_principal(account: &'a Arc<Account>, principal: Principal<'a>) -> Publisher<'a> {
        Publisher {
            principal,
            account,
            // Taken, not borrowed: a handler may publish from inside its delivery.
            buffers: BUFFERS.take(),
            matched: None,
        }
    }

    /// Returns whether there was interest, here or on another server. A subject with whitespace never has any.
    pub fn publish(&mut self, publish: &Publish<'a>) -> bool {
        let Some(subject) = Field::new(publish.subject) else {
            return false;
        };
        let (shown, reply) = (Escaped::new(publish.shown), Escaped::new(publish.reply));
        let envelope = Envelope {
            subject: publish.subject,
            reply: Some(publish.reply).filter(|reply| !reply.is_empty()),
            shown: None,
        };
        if authorize(self.principal, envelope).is_err() {
            return false;
        }
        let Buffers { matches, body } = &mut self.buffers;
        let wanted = Some((self.account.generation(), publish.subject));
        if self.matched != wanted {
            matches.clear();
            self.account.match_into(publish.subject, matches);
            self.matched = wanted;
        }
        let body = match publish.headers {
            b"" => publish.payload,
            headers => {
                body.clear();
                body.extend_from_slice(headers);
                body.extend_from_slice(publish.payload);
                body
            }
        };
        let message = Message {
            account: self.account,
            subject,
            shown: shown.field(),
            reply: reply.field(),
            header_len: publish.headers.len(),
            body,
            origin: Origin::SYSTEM,
            chain: None,
            relayed: None,
        };
        batch::run(|| deliver::deliver(&message, matches, NoTrace))
    }
}

impl Drop for Publisher<'_> {
    fn drop(&mut self) {
        let mut buffers = mem::take(&mut self.buffers);
        buffers.matches.clear();
        buffers.body.clear();
        buffers.body.shrink_to(BODY_KEEP_BYTES);
        BUFFERS.set(buffers);
    }
}
