//! Subscriptions to imported streams.
//!
//! For every subscription that overlaps an imported stream, the exporting account gets a shadow of it. Routes announce
//! shadows like any other interest, so a message crosses into the importing account on the server where its subscriber
//! is.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use subject::{FilterIndex, work};

use crate::model::{
    account::Account,
    imports::StreamLink,
    shadows::{Cast, Shadow, ShadowTable},
    subscription::{NewSub, Sub, Target},
};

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
        // Set before the subscriptions are listed, so that a subscription added later creates its own shadows.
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

impl ShadowTable {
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
