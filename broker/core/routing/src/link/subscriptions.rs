//! The interest that the server at the other end of a link has announced.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use identity::Permissions;
use wire::{Field, route::Interest};

use crate::model::{
    account::Account,
    link::{Link, Site, pause::Pause},
    subscription::{NewSub, Remote, Sub, Target},
};

pub struct RemoteSubscriptions {
    link: Arc<Link>,
    /// By site, account, subject and queue.
    entries: HashMap<Box<[u8]>, Entry>,
    /// The pauses that the peer has not ended, by the same key. They outlive their interest, so that the publishers of a
    /// stream wait for its next leader.
    pauses: HashMap<Box<[u8]>, Arc<Pause>>,
    /// Interest is served only for subjects that these permissions allow subscribing to. Unlike the link's filter, they
    /// can change.
    permissions: Permissions,
}

/// nats-server's origin for the interest of a leafnode without a cluster name.
const NO_SITE: &[u8] = b"_";

struct Entry {
    account: Arc<Account>,
    sub: Sub,
    is_served: bool,
}

impl RemoteSubscriptions {
    pub fn new(link: Arc<Link>) -> RemoteSubscriptions {
        RemoteSubscriptions {
            link,
            entries: HashMap::new(),
            pauses: HashMap::new(),
            permissions: Permissions::default(),
        }
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn contains(&self, interest: &Interest<'_>) -> bool {
        self.entries.contains_key(&key(interest))
    }

    /// Adds an interest or changes its weight. One that is invalid, or that the link's filter rules out, is ignored.
    pub fn add(&mut self, account: &Arc<Account>, interest: &Interest<'_>) {
        let queue = interest.queue.map(|queue| queue.name.as_bytes());
        let weight = interest.queue.map_or(1, |queue| queue.weight.max(1));
        if !subject::is_valid_subscribe(&interest.subject)
            || !self.link.filter.allows_interest(&interest.subject, queue)
        {
            return;
        }
        let key = key(interest);
        let known = self.entries.get(&key);
        if known.is_some_and(|known| known.sub.weight == weight) {
            return;
        }
        let is_unnamed =
            |site: &Field<'_>| self.link.is_nats_server_route() && site.as_bytes() == NO_SITE;
        let named = || {
            interest
                .origin
                .filter(|site| !is_unnamed(site))
                .map(|site| Site::new(&site))
        };
        let sub = Sub::new(NewSub {
            target: Target::Link(Remote {
                link: self.link.clone(),
                site: self.link.site().cloned().or_else(named),
            }),
            subject: &interest.subject,
            queue: queue.unwrap_or_default(),
            sid: b"",
            deny: None,
            weight,
            gossip: true,
        });
        let is_served = permit(&sub, &self.link, &self.permissions);
        match known {
            Some(known) if is_served => account.replace(&known.sub, &sub),
            None if is_served => account.insert(&sub),
            _ => {}
        }
        let entry = Entry {
            account: account.clone(),
            sub,
            is_served,
        };
        if let Some(replaced) = self.entries.insert(key, entry) {
            replaced.sub.close();
            account.pauses.remove(&replaced.sub);
        }
        self.count();
    }

    pub fn remove(&mut self, interest: &Interest<'_>) {
        if let Some(entry) = self.entries.remove(&key(interest)) {
            entry.end();
        }
        self.count();
    }

    /// Pauses or resumes the publishers to an interest. Ignored for a leafnode that dialled this server, because any
    /// user with permission to subscribe could be behind it.
    pub fn set_paused(&mut self, interest: &Interest<'_>, is_paused: bool) {
        let key = key(interest);
        let mut pause = self.pauses.remove(&key);
        if let Some(entry) = self.entries.get(&key).filter(|_| self.link.is_trusted()) {
            entry.sub.is_paused.store(is_paused, Ordering::Relaxed);
            pause = Some(entry.account.pauses.of(&entry.sub));
        }
        if let Some(pause) = pause {
            pause.0.lock().set(is_paused, Instant::now());
            self.pauses.extend(is_paused.then_some((key, pause)));
        }
    }

    pub fn set_permissions(&mut self, permissions: Permissions) {
        for entry in self.entries.values_mut() {
            let is_served = permit(&entry.sub, &self.link, &permissions);
            match (entry.is_served, is_served) {
                (false, true) => entry.account.insert(&entry.sub),
                (true, false) => drop(entry.account.remove(&entry.sub)),
                _ => {}
            }
            entry.is_served = is_served;
        }
        self.permissions = permissions;
    }

    /// Removes all interest when the link has ended.
    pub fn clear(&mut self) {
        for (_, entry) in self.entries.drain() {
            entry.end();
        }
    }

    fn count(&self) {
        let count = &self.link.connection.remote_interest;
        count.store(self.entries.len(), Ordering::Relaxed);
    }
}

impl Entry {
    fn end(&self) {
        self.sub.close();
        self.account.pauses.remove(&self.sub);
        if self.is_served {
            self.account.remove(&self.sub);
        }
    }
}

/// Limits a subscription to the permitted subjects. Returns whether it is permitted at all.
fn permit(sub: &Sub, link: &Link, permissions: &Permissions) -> bool {
    let (subject, queue) = (sub.subject(), sub.queue());
    // Only a leafnode has private inboxes, and only a route has `permissions`.
    let of_inboxes = link.filter.permissions.inbox_filter(subject);
    sub.set_deny(of_inboxes.or_else(|| permissions.delivery_filter(subject, queue)));
    permissions.can_subscribe(subject, queue)
}

fn key(interest: &Interest<'_>) -> Box<[u8]> {
    let queue = interest.queue.map(|queue| queue.name);
    let parts = [
        interest.origin,
        interest.account,
        Some(interest.subject),
        queue,
    ];
    let parts = parts.map(|part| part.map(Field::as_bytes).unwrap_or_default());
    parts.join(&b' ').into_boxed_slice()
}
