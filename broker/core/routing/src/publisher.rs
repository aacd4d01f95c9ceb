//! Messages that code of this process publishes.

use std::{
    cell::RefCell,
    collections::VecDeque,
    mem,
    sync::{Arc, atomic::Ordering},
};

use subject::Matches;
use wire::{Escaped, Field};

use crate::{
    batch,
    deliver::{self, NoTrace},
    ingress::{Envelope, Principal, authorize},
    model::{
        account::Account,
        delivery::{Origin, Publish},
        message::Message,
        subscription::Sub,
    },
    router::Router,
};

/// The reused body buffer is shrunk to this size.
const BODY_KEEP_BYTES: usize = 64 * 1024;
/// The messages whose subjects are looked up under one acquisition of the account's lock.
const LOOKAHEAD: usize = 64;

thread_local! {
    static BODY: RefCell<Vec<u8>> = RefCell::default();
}

/// Publishes a sequence of messages. Consecutive messages on one subject share a lookup, unless the interest changes
/// meanwhile.
pub struct Publisher<'a> {
    principal: Principal<'a>,
    account: &'a Arc<Account>,
    /// Header block and payload of one message.
    body: Vec<u8>,
    latest: Option<Lookup<'a>>,
}

struct Lookup<'a> {
    subject: &'a [u8],
    generation: u64,
    matches: Matches<Sub>,
}

impl<'a> Publisher<'a> {
    pub fn new(account: &'a Arc<Account>) -> Publisher<'a> {
        Publisher::as_principal(account, Principal::Server)
    }

    /// A publisher for MQTT wills, whose permissions were checked when the device submitted them.
    pub fn deferred(account: &'a Arc<Account>) -> Publisher<'a> {
        Publisher::as_principal(account, Principal::Deferred)
    }

    fn as_principal(account: &'a Arc<Account>, principal: Principal<'a>) -> Publisher<'a> {
        Publisher {
            principal,
            account,
            // Taken, not borrowed: a handler may publish from inside its delivery.
            body: BODY.take(),
            latest: None,
        }
    }

    /// Publishes the messages as one batch. Returns the positions of those without interest.
    pub fn publish_all<M>(
        &mut self,
        messages: &'a [M],
        convert: impl Fn(&'a M) -> Publish<'a>,
    ) -> Vec<usize> {
        let (mut missed, mut ahead) = (Vec::new(), VecDeque::new());
        batch::run(|| {
            for (position, message) in messages.iter().enumerate() {
                if position % LOOKAHEAD == 0 && messages.len() > 1 {
                    let next = messages[position..].iter().take(LOOKAHEAD);
                    self.look_up(next.map(|it| convert(it).subject), &mut ahead);
                }
                let publish = convert(message);
                if let Some(next) = ahead.pop_front_if(|it| it.subject == publish.subject) {
                    self.latest = Some(next);
                }
                if !self.publish(&publish) {
                    missed.push(position);
                }
            }
        });
        missed
    }

    /// Fills an empty queue with one lookup for each run of equal subjects.
    fn look_up(&self, subjects: impl Iterator<Item = &'a [u8]>, found: &mut VecDeque<Lookup<'a>>) {
        let generation = self.account.changes.generation();
        self.account.with_list(|list| {
            for subject in subjects {
                if found.back().is_none_or(|last| last.subject != subject) {
                    let matches = list.matches(subject);
                    found.push_back(Lookup {
                        subject,
                        generation,
                        matches,
                    });
                }
            }
        });
        self.account
            .uncached_matches
            .fetch_add(found.len() as u64, Ordering::Relaxed);
    }

    /// Returns whether there was interest, here or on another server. A subject with whitespace never has any.
    pub fn publish(&mut self, publish: &Publish<'a>) -> bool {
        let Some(subject) = Field::new(publish.subject) else {
            return false;
        };
        let (shown, reply) = (Escaped::new(publish.shown), Escaped::new(publish.reply));
        let envelope = Envelope::of_subjects(
            publish.subject,
            Some(publish.reply).filter(|reply| !reply.is_empty()),
        );
        if authorize(self.principal, envelope).is_err() {
            return false;
        }
        let (changes, body) = (&self.account.changes, &mut self.body);
        let generation = changes.generation();
        self.latest.take_if(|it| {
            it.subject != publish.subject
                || it.generation != generation && changes.affect(it.subject, it.generation)
        });
        let Lookup { matches, .. } = self.latest.get_or_insert_with(|| Lookup {
            subject: publish.subject,
            generation,
            matches: self.account.matches(publish.subject),
        });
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
            export: None,
        };
        batch::run(|| deliver::deliver(&message, matches, NoTrace))
    }
}

impl Drop for Publisher<'_> {
    fn drop(&mut self) {
        self.body.clear();
        self.body.shrink_to(BODY_KEEP_BYTES);
        BODY.set(mem::take(&mut self.body));
    }
}

impl Router {
    /// Publishes a message. Returns whether there was interest, here or on another server.
    pub fn publish(&self, account: &Arc<Account>, publish: &Publish<'_>) -> bool {
        Publisher::new(account).publish(publish)
    }
}
