//! Adds and removes subscriptions, and propagates each change.
//!
//! - `interest` (here): updates an account's index and decides what each link is sent.
//! - [`announce`]: writes interest to a link.
//! - [`shadows`]: mirrors subscriptions in the accounts that export streams to them.
//!
//! The parts are one unit because a shadow is itself a subscription: inserting one into an account can insert another
//! into an exporter. Announcements are made under the account's lock, so that each link receives the changes in order.

mod announce;
mod shadows;

use std::{
    collections::btree_map::Entry,
    sync::{Arc, atomic::Ordering},
};

use budget::Reason;
use identity::Permissions;

use crate::{
    memory::subscription_bytes,
    model::{
        account::{
            Account,
            index::{Index, key, split_key},
        },
        counts::{Counts, Holder, Label},
        link::{Link, Site},
        mesh::Mesh,
        subscription::Sub,
    },
    policy::LinkKind,
    reply_routes, reserved,
};

/// One change of the counts.
struct Change<'a> {
    subject: &'a [u8],
    queue: Option<&'a [u8]>,
    holder: Holder,
    site: Option<&'a Site>,
    weight: i64,
}

impl<'a> Change<'a> {
    fn of(sub: &'a Sub, weight: i64) -> Option<Change<'a>> {
        let (holder, site) = sub.holder()?;
        Some(Change {
            subject: sub.subject(),
            queue: sub.queue(),
            holder,
            site,
            weight,
        })
    }
}

impl Account {
    pub fn insert(&self, sub: &Sub) {
        if self.mesh.has_gateways()
            && sub
                .holder()
                .is_some_and(|(holder, _)| holder != Holder::Gateway)
        {
            let now = reply_routes::ticks();
            sub.since.store(now, Ordering::Relaxed);
            self.last_subscribed.store(now, Ordering::Relaxed);
        }
        self.memory.add(memory_of(sub));
        let mut index = self.index.write();
        index.insert(sub);
        self.count(&mut index, Change::of(sub, i64::from(sub.weight)));
        drop(index);
        self.cast_shadows(sub);
        self.watches.notify(sub.subject());
    }

    /// Returns whether the subscription was there.
    pub fn remove(&self, sub: &Sub) -> bool {
        let mut index = self.index.write();
        if !index.remove(sub) {
            return false;
        }
        self.count(&mut index, Change::of(sub, -i64::from(sub.weight)));
        drop(index);
        self.memory.release(memory_of(sub));
        self.drop_shadows(sub);
        self.watches.notify(sub.subject());
        true
    }

    /// Atomically replaces a remote subscription with one that differs only in its weight.
    pub(crate) fn replace(&self, old: &Sub, new: &Sub) {
        let mut index = self.index.write();
        if !index.remove(old) {
            // It was suspended, so there is nothing to replace.
            drop(index);
            return self.insert(new);
        }
        index.insert(new);
        let difference = i64::from(new.weight) - i64::from(old.weight);
        self.count(&mut index, Change::of(new, difference));
        drop(index);
        self.cast_shadows(new);
        self.drop_shadows(old);
    }

    /// Counts the source of a mapping as interest, so that leafnodes forward its messages although it has no
    /// subscription.
    pub(crate) fn count_ingress(&self, subject: &[u8], weight: i64) {
        let change = Change {
            subject,
            queue: None,
            holder: Holder::Ingress,
            site: None,
            weight,
        };
        self.count(&mut self.index.write(), Some(change));
    }

    fn count(&self, index: &mut Index, change: Option<Change<'_>>) {
        let Some(change) = change.filter(|change| index.counted.includes(change.holder)) else {
            return;
        };
        let mut entry = match index.counts.entry(key(change.subject, change.queue)) {
            Entry::Occupied(entry) => entry,
            Entry::Vacant(entry) => entry.insert_entry(Counts::default()),
        };
        let counts = entry.get_mut();
        counts.add(change.holder, change.site, change.weight);
        for link in self.mesh.listeners.read().iter() {
            if self.is_carried_by(link) {
                self.announce(link, counts, &change);
            }
        }
        let is_hidden = index.unisolated_leaves == 0 && change.holder.is_leafnode();
        let is_redundant =
            change.queue.is_none() && counts.is_redundant(change.holder, change.weight);
        if !is_hidden && !is_redundant {
            for link in &index.leaves {
                self.announce(link, counts, &change);
            }
        }
        if counts.is_empty() {
            entry.remove();
        }
    }

    fn announce(&self, link: &Link, counts: &Counts, change: &Change<'_>) {
        subject::work::add(1);
        let Some(label) = change.holder.label(change.site, link, change.subject) else {
            return;
        };
        let now = counts.weight(link, label, change.subject);
        if link.must_announce(change.queue.is_some(), change.weight, now)
            && self.mesh.may_announce(link, change.subject)
        {
            link.announce(self, change.subject, change.queue, label, now);
        }
    }

    /// Announces the current interest on a link. `decide` says for each subject whether to announce it, withdraw it, or
    /// neither.
    pub(crate) fn announce_all(&self, link: &Link, decide: impl Fn(&[u8]) -> Option<bool>) {
        if self.is_carried_by(link) {
            self.announce_counts(&self.index.read(), link, decide);
        }
    }

    fn announce_counts(&self, index: &Index, link: &Link, decide: impl Fn(&[u8]) -> Option<bool>) {
        for (key, counts) in &index.counts {
            let (subject, queue) = split_key(key);
            let Some(is_announced) = decide(subject) else {
                continue;
            };
            counts.for_link(link, subject, |label, weight| {
                link.announce(
                    self,
                    subject,
                    queue,
                    label,
                    weight * u64::from(is_announced),
                );
            });
        }
    }

    /// Binds a leafnode link to this account and announces the interest. False if the account is at its leafnode limit.
    pub fn attach_leaf(&self, link: &Arc<Link>) -> bool {
        let max = usize::try_from(self.limits().max_leafnodes).unwrap_or(usize::MAX);
        let mut index = self.index.write();
        if index.leaves.len() + self.remote_leaves.total() >= max {
            self.share().refuse(Reason::AccountConnections, 1);
            return false;
        }
        index.count_all();
        index.leaves.push(link.clone());
        index.unisolated_leaves += usize::from(!link.is_isolated());
        let own = |subject: &[u8]| link.announce(self, subject, None, Label::Plain, 1);
        own(self.loop_marker().as_bytes());
        if self.mesh.has_gateways() {
            own(&[reserved::GATEWAY_REPLY, b">"].concat());
        }
        self.announce_counts(&index, link, |_| Some(true));
        true
    }

    pub fn detach_leaf(&self, link: &Arc<Link>) {
        let mut index = self.index.write();
        if let Some(at) = index
            .leaves
            .iter()
            .position(|known| Arc::ptr_eq(known, link))
        {
            index.leaves.remove(at);
            index.unisolated_leaves -= usize::from(!link.is_isolated());
        }
    }
}

fn memory_of(sub: &Sub) -> u64 {
    subscription_bytes(
        sub.subject(),
        sub.queue().map_or(0, <[u8]>::len) + sub.sid().len(),
    )
}

impl Mesh {
    pub fn announce_all(&self, link: &Link, accounts: &[Arc<Account>]) {
        for account in accounts {
            account.announce_all(link, |subject| {
                self.may_announce(link, subject).then_some(true)
            });
        }
    }

    /// Replaces the route permissions, and announces or withdraws the interest that this affects.
    pub fn set_route_permissions(&self, new: Permissions, accounts: &[Arc<Account>]) {
        let old = std::mem::replace(&mut *self.route_permissions.write(), new.clone());
        if old.rules() == new.rules() {
            return;
        }
        let listeners = self.listeners.read().clone();
        for route in listeners.iter().filter(|link| link.kind == LinkKind::Route) {
            for account in accounts {
                account.announce_all(route, |subject| {
                    let may = new.can_publish(subject);
                    (may != old.can_publish(subject)).then_some(may)
                });
            }
        }
    }
}
