//! Subscriptions to imported streams.
//!
//! For every subscription that overlaps an imported stream, the exporting account gets a shadow of it. Routes announce
//! shadows like any other interest, so a message crosses into the importing account on the server where its subscriber
//! is.

use std::{
    borrow::Cow,
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use subject::Renaming;
use wire::Field;

use crate::{
    account::Account,
    deliver::{self, Message, NoTrace},
    subscription::{NewSub, Sub, Target},
    trace::Trace,
};

/// An imported stream.
pub struct StreamLink {
    pub importer: Weak<Account>,
    pub exporter: Arc<Account>,
    /// The filter by which the importing account names it.
    pub local: Vec<u8>,
    /// From the exporter's names to the importer's.
    pub renaming: Option<Renaming>,
    pub allow_trace: bool,
}

impl StreamLink {
    /// The subject that a message has in the importing account. `None` for a request or answer that came in through a
    /// service import: it is not passed on.
    pub(crate) fn imported<'a>(&self, message: &Message<'a>) -> Option<Cow<'a, [u8]>> {
        match &self.renaming {
            _ if message.chain.is_some() => None,
            None => Some(Cow::Borrowed(message.subject.as_bytes())),
            Some(renaming) => renaming.rename(&message.subject).map(Cow::Owned),
        }
    }

    /// The part of a subscription that overlaps this stream, as the exporting account names it.
    fn part_of(&self, filter: &[u8]) -> Option<Vec<u8>> {
        let common = subject::intersection(filter, &self.local)?;
        match &self.renaming {
            None => Some(common),
            Some(renaming) => renaming.undo(&common),
        }
    }
}

/// The importer's subscription that a subscription in the exporting account stands for.
pub struct Shadow {
    pub of: Sub,
    pub link: Arc<StreamLink>,
}

/// The shadows of one account's subscriptions, which are in other accounts.
#[derive(Default)]
pub struct Shadows {
    /// Whether there can be any; read without the lock.
    any: AtomicBool,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    links: Vec<Arc<StreamLink>>,
    /// By the address of the importer's subscription.
    cast: HashMap<usize, Vec<Cast>>,
}

struct Cast {
    account: Arc<Account>,
    sub: Sub,
}

impl Account {
    /// Creates the shadows of a new subscription.
    #[inline]
    pub fn cast_shadows(&self, sub: &Sub) {
        if self.shadows.any.load(Ordering::Acquire) && has_shadows(sub) {
            self.shadows.table.lock().cast(sub);
        }
    }

    /// Removes the shadows of a removed subscription.
    #[inline]
    pub fn drop_shadows(&self, sub: &Sub) {
        if !self.shadows.any.load(Ordering::Acquire) || !has_shadows(sub) {
            return;
        }
        let cast = self.shadows.table.lock().cast.remove(&sub.address());
        end(cast.into_iter().flatten());
    }

    /// Replaces the imported streams.
    pub fn set_stream_links(&self, links: Vec<Arc<StreamLink>>) {
        let mut table = self.shadows.table.lock();
        let old = std::mem::take(&mut table.cast);
        // Before the subscriptions are listed: one that is entered later sees it.
        self.shadows.any.store(!links.is_empty(), Ordering::Release);
        table.links = links;
        let mut subs = Vec::new();
        self.with_list(|list| {
            list.for_each(|_, _, sub| {
                if has_shadows(sub) {
                    subs.push(sub.clone());
                }
            });
        });
        for sub in &subs {
            table.cast(sub);
        }
        drop(table);
        // The new ones first, so that no message is missed.
        end(old.into_values().flatten());
    }
}

impl Table {
    fn cast(&mut self, sub: &Sub) {
        if self.cast.contains_key(&sub.address()) || sub.is_closed() {
            return;
        }
        let mut cast = Vec::new();
        for link in &self.links {
            let Some(subject) = link.part_of(sub.subject()) else {
                continue;
            };
            let shadow = Sub::new(NewSub {
                target: Target::Shadow(Shadow {
                    of: sub.clone(),
                    link: link.clone(),
                }),
                subject: &subject,
                queue: sub.queue().unwrap_or_default(),
                sid: b"",
                deny: None,
                weight: sub.weight,
                gossip: true,
            });
            link.exporter.insert(&shadow);
            cast.push(Cast {
                account: link.exporter.clone(),
                sub: shadow,
            });
        }
        if !cast.is_empty() {
            self.cast.insert(sub.address(), cast);
        }
    }
}

fn end(cast: impl Iterator<Item = Cast>) {
    for Cast { account, sub } in cast {
        sub.close();
        account.remove(&sub);
    }
}

/// Whether a subscription receives imported streams. In-process services serve only their own account, and imported
/// messages are not exported again.
fn has_shadows(sub: &Sub) -> bool {
    match &sub.target {
        Target::Client(_) | Target::Encoded(_) => true,
        Target::Handler(_) => {
            !sub.subject().starts_with(b"$") && !sub.subject().starts_with(b"_R_.")
        }
        Target::Link(remote) => {
            remote.link.kind.is_ingress() && !crate::reserved::is_link_control(sub.subject())
        }
        Target::Shadow(_) | Target::Service(_) => false,
    }
}

/// Delivers a message of the exporting account to the importer's subscription, whose shadow has the subject `exported`.
pub fn deliver(
    message: &Message<'_>,
    shadow: &Shadow,
    exported: &[u8],
    trace: Option<&Arc<Trace>>,
) -> bool {
    let (Some(importer), Some(subject)) = (
        shadow.link.importer.upgrade(),
        shadow.link.imported(message),
    ) else {
        return false;
    };
    let Some(subject) = Field::new(&subject) else {
        return false;
    };
    let local = Message {
        account: &importer,
        subject,
        ..*message
    };
    let Some(trace) = trace else {
        return deliver::to_local(&local, &shadow.of, NoTrace);
    };
    trace.exported(&importer, &subject);
    if trace.is_dry_run() && !shadow.link.allow_trace {
        return true;
    }
    if !shadow.link.allow_trace {
        return deliver::to_local(&local, &shadow.of, NoTrace);
    }
    let delivered = deliver::to_local(&local, &shadow.of, Some(trace));
    trace.set_exported_subject(exported);
    delivered
}
