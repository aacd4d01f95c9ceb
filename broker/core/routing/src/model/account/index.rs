//! An account's interest index: its subscriptions, their counts and the leafnode links that they are announced on.

use std::{collections::BTreeMap, sync::Arc};

use subject::{Changes, Location, Sublist};

use super::Account;
use crate::model::{
    counts::{Counts, Holder},
    link::Link,
    mesh::Mesh,
    subscription::Sub,
};

pub(crate) struct Index {
    pub list: Sublist<Sub>,
    pub changes: Arc<Changes>,
    /// By subject and queue.
    pub counts: BTreeMap<Box<[u8]>, Counts>,
    pub counted: Counted,
    pub leaves: Vec<Arc<Link>>,
    /// The number of `leaves` that are sent the interest of other leafnodes.
    pub unisolated_leaves: usize,
    pub inserts: u64,
    pub removes: u64,
}

/// Which subscriptions are counted. To save memory, a server counts only those that a link could need.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counted {
    None,
    Local,
    All,
}

impl Counted {
    pub(crate) fn includes(self, holder: Holder) -> bool {
        match holder {
            Holder::Local => self != Counted::None,
            Holder::Route | Holder::RoutedSpoke => self == Counted::All,
            Holder::Ingress | Holder::Spoke | Holder::Hub | Holder::Gateway => true,
        }
    }
}

impl Index {
    pub fn new(mesh: &Mesh) -> Index {
        Index {
            list: Sublist::new(),
            changes: Arc::default(),
            counts: BTreeMap::new(),
            counted: match (mesh.has_gateways(), mesh.is_clustered) {
                (true, _) => Counted::All,
                (false, true) => Counted::Local,
                (false, false) => Counted::None,
            },
            leaves: Vec::new(),
            unisolated_leaves: 0,
            inserts: 0,
            removes: 0,
        }
    }

    pub(crate) fn insert(&mut self, sub: &Sub) {
        let location = match sub.remote() {
            None => Location::Local,
            Some((remote, _)) if remote.site.is_some() => Location::Leafnode,
            Some(_) => Location::Mesh,
        };
        let queue = sub.queue().map(|name| (name, location));
        self.list.insert_at(sub.subject(), queue, sub.clone());
        self.changes.record(sub.subject());
        self.inserts += 1;
    }

    pub(crate) fn remove(&mut self, sub: &Sub) -> bool {
        let was_there = self.list.remove(sub.subject(), sub.queue(), sub);
        self.changes.record(sub.subject());
        self.removes += u64::from(was_there);
        was_there
    }

    pub(crate) fn count_all(&mut self) {
        let before = std::mem::replace(&mut self.counted, Counted::All);
        if before == Counted::All {
            return;
        }
        self.list.for_each(|subject, queue, sub| {
            if let Some((holder, site)) =
                sub.holder().filter(|(holder, _)| !before.includes(*holder))
            {
                let counts = self.counts.entry(key(subject, queue)).or_default();
                counts.add(holder, site, i64::from(sub.weight));
            }
        });
    }
}

impl Account {
    pub(crate) fn is_carried_by(&self, link: &Link) -> bool {
        link.carries(&self.name, self.name_hash)
    }

    pub fn leaf_count(&self) -> usize {
        self.index.read().leaves.len()
    }

    pub fn leaves(&self) -> Vec<Arc<Link>> {
        self.index.read().leaves.clone()
    }
}

/// Joins subject and queue into one key: neither can contain a space.
pub(crate) fn key(subject: &[u8], queue: Option<&[u8]>) -> Box<[u8]> {
    match queue {
        Some(queue) => [subject, queue].join(&b' ').into_boxed_slice(),
        None => subject.into(),
    }
}

pub(crate) fn split_key(key: &[u8]) -> (&[u8], Option<&[u8]>) {
    match memchr::memchr(b' ', key) {
        Some(space) => (&key[..space], Some(&key[space + 1..])),
        None => (key, None),
    }
}
