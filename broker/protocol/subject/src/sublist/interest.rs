//! The subscriptions of one exact subject or filter.

use std::hash::Hash;
use std::sync::Arc;

use super::list::List;

/// Where a member of a queue group is. Matches list each location apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    Local,
    /// It stands for the members of another server of the cluster, or of another cluster.
    Mesh,
    /// It stands for the members behind a leafnode link. There may be thousands of those.
    Leafnode,
}

#[derive(Debug, Default)]
pub(super) enum Interest<T> {
    #[default]
    Empty,
    /// The usual case: one subscription, in no queue group.
    One(T),
    /// Shared with matches, and copied on write while one of them holds it.
    Many(Arc<Subscribers<T>>),
}

#[derive(Clone, Debug)]
pub(super) struct Subscribers<T> {
    pub plain: List<T>,
    /// Sorted by name.
    pub groups: Vec<Group<T>>,
    /// The subscriptions in both.
    pub len: usize,
}

/// The members of a queue group that use one filter.
#[derive(Clone, Debug)]
pub(super) struct Group<T> {
    pub name: Box<[u8]>,
    /// By [`Location`].
    pub members: [List<T>; 3],
}

impl<T> Interest<T> {
    pub fn is_empty(&self) -> bool {
        matches!(self, Interest::Empty)
    }

    pub fn for_each(&self, mut visit: impl FnMut(Option<&[u8]>, &T)) {
        match self {
            Interest::Empty => {}
            Interest::One(value) => visit(None, value),
            Interest::Many(all) => {
                all.plain.iter().for_each(|value| visit(None, value));
                for group in &all.groups {
                    let members = group.members.iter().flat_map(|list| list.iter());
                    members.for_each(|value| visit(Some(&group.name), value));
                }
            }
        }
    }
}

impl<T: Clone + PartialEq + Hash> Interest<T> {
    pub fn add(&mut self, queue: Option<(&[u8], Location)>, value: T) {
        let mut all = match std::mem::take(self) {
            Interest::Empty if queue.is_none() => {
                *self = Interest::One(value);
                return;
            }
            Interest::Empty => Subscribers::new(None),
            Interest::One(first) => Subscribers::new(Some(first)),
            Interest::Many(all) => all,
        };
        Arc::make_mut(&mut all).add(queue, value);
        *self = Interest::Many(all);
    }

    pub fn remove(&mut self, queue: Option<&[u8]>, value: &T) -> bool {
        let (is_removed, left) = match self {
            Interest::Empty => return false,
            Interest::One(only) => (queue.is_none() && only == value, 0),
            Interest::Many(all) => (Arc::make_mut(all).remove(queue, value), all.len),
        };
        if is_removed && left == 0 {
            *self = Interest::Empty;
        }
        is_removed
    }
}

/// The position of a queue group, or where it belongs.
pub(super) fn find_group<T>(groups: &[Group<T>], name: &[u8]) -> Result<usize, usize> {
    groups.binary_search_by(|group| (*group.name).cmp(name))
}

impl<T: PartialEq + Hash> Subscribers<T> {
    fn new(first: Option<T>) -> Arc<Subscribers<T>> {
        let mut plain = List::default();
        first.into_iter().for_each(|value| plain.push(value));
        Arc::new(Subscribers {
            len: plain.len(),
            plain,
            groups: Vec::new(),
        })
    }

    fn add(&mut self, queue: Option<(&[u8], Location)>, value: T) {
        self.len += 1;
        let Some((name, location)) = queue else {
            return self.plain.push(value);
        };
        let at = find_group(&self.groups, name).unwrap_or_else(|at| {
            // Few filters have a second group.
            self.groups
                .reserve_exact(usize::from(self.groups.is_empty()));
            let group = Group {
                name: name.into(),
                members: Default::default(),
            };
            self.groups.insert(at, group);
            at
        });
        self.groups[at].members[location as usize].push(value);
    }

    fn remove(&mut self, queue: Option<&[u8]>, value: &T) -> bool {
        let is_removed = match queue.map(|name| find_group(&self.groups, name)) {
            None => self.plain.remove(value),
            Some(Err(_)) => false,
            Some(Ok(at)) => {
                let members = &mut self.groups[at].members;
                let is_removed = members.iter_mut().any(|list| list.remove(value));
                if members.iter().all(|list| list.is_empty()) {
                    self.groups.remove(at);
                }
                is_removed
            }
        };
        self.len -= usize::from(is_removed);
        is_removed
    }
}
