//! Subscriptions to imported streams.
//!
//! For every subscription that overlaps an imported stream, the exporting account gets a shadow of it. Routes announce
//! shadows like any other interest, so a message crosses into the importing account on the server where its subscriber
//! is.

use std::{
    borrow::Cow,
    collections::{BTreeSet, HashMap},
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use subject::{FilterIndex, Renaming, work};
use wire::Field;

use crate::{
    deliver::{self, Message, NoTrace},
    model::{
        account::Account,
        subscription::{NewSub, Sub, Target},
        trace::Trace,
    },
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
    links: HashMap<u32, Arc<StreamLink>>,
    /// The keys of the links, by their local filters.
    by_filter: FilterIndex,
    last_key: u32,
    /// By the address of the importer's subscription, and sorted by link.
    cast: HashMap<usize, Vec<Cast>>,
}

struct Cast {
    link: u32,
    account: Arc<Account>,
    sub: Sub,
}

impl Account {
    /// Creates the shadows of a new subscription.
    #[inline]
    pub fn cast_shadows(&self, sub: &Sub) {
        if self.shadows.any.load(Ordering::Acquire) && has_shadows(sub) {
            self.shadows.table.lock().cast(sub, None);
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

    /// Adds imported streams, and shadows for the subscriptions that overlap with them.
    pub(crate) fn add_stream_links(&self, links: Vec<Arc<StreamLink>>) {
        if links.is_empty() {
            return;
        }
        let mut table = self.shadows.table.lock();
        let mut added = FilterIndex::default();
        for link in links {
            added.insert(&link.local, table.insert(&link));
        }
        // Before the subscriptions are listed: one that is entered later sees it.
        self.shadows.any.store(true, Ordering::Release);
        let mut subs = Vec::new();
        self.with_list(|list| {
            list.for_each(|_, _, sub| {
                if has_shadows(sub) {
                    subs.push(sub.clone());
                }
            });
        });
        for sub in &subs {
            table.cast(sub, Some(&added));
        }
    }

    /// Removes imported streams and their shadows.
    pub(crate) fn remove_stream_links(&self, links: &[Arc<StreamLink>]) {
        if links.is_empty() {
            return;
        }
        let mut table = self.shadows.table.lock();
        let keys: BTreeSet<u32> = links.iter().filter_map(|link| table.remove(link)).collect();
        let mut ended = Vec::new();
        table.cast.retain(|_, cast| {
            ended.extend(cast.extract_if(.., |it| keys.contains(&it.link)));
            !cast.is_empty()
        });
        self.shadows
            .any
            .store(!table.links.is_empty(), Ordering::Release);
        drop(table);
        end(ended.into_iter());
    }
}

impl Table {
    fn insert(&mut self, link: &Arc<StreamLink>) -> u32 {
        while self.links.contains_key(&self.last_key) {
            self.last_key = self.last_key.wrapping_add(1);
        }
        self.by_filter.insert(&link.local, self.last_key);
        self.links.insert(self.last_key, link.clone());
        self.last_key
    }

    fn remove(&mut self, link: &Arc<StreamLink>) -> Option<u32> {
        let is_same = |key: &&u32| Arc::ptr_eq(&self.links[*key], link);
        let key = *self
            .by_filter
            .matching(&link.local)
            .flatten()
            .find(is_same)?;
        self.by_filter.remove(&link.local, key);
        self.links.remove(&key);
        Some(key)
    }

    /// Creates the shadows that a subscription lacks, for all links or `only` some.
    fn cast(&mut self, sub: &Sub, only: Option<&FilterIndex>) {
        if sub.is_closed() {
            return;
        }
        let overlapping = only.unwrap_or(&self.by_filter).overlapping(sub.subject());
        let mut cast = self.cast.remove(&sub.address()).unwrap_or_default();
        for &key in BTreeSet::from_iter(overlapping.flatten()) {
            work::add(1);
            let Err(position) = cast.binary_search_by_key(&key, |it| it.link) else {
                continue;
            };
            let link = &self.links[&key];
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
            cast.insert(
                position,
                Cast {
                    link: key,
                    account: link.exporter.clone(),
                    sub: shadow,
                },
            );
        }
        if !cast.is_empty() {
            self.cast.insert(sub.address(), cast);
        }
    }
}

fn end(cast: impl Iterator<Item = Cast>) {
    for Cast { account, sub, .. } in cast {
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

/// Delivers a message of the exporting account to the importer's subscription, whose shadow is `exported`.
pub fn deliver(
    message: &Message<'_>,
    shadow: &Shadow,
    exported: &Sub,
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
        export: Some((message.account, exported)),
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
    trace.set_exported_subject(exported.subject());
    delivered
}
