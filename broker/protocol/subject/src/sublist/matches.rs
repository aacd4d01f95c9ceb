//! The answer of a [`super::Sublist`].

use std::slice;
use std::sync::{Arc, Weak};

use smallvec::SmallVec;

use super::interest::{Group, Interest, Location, Subscribers, find_group};

/// A cache holds longer lists weakly, so that it neither keeps an outdated one alive nor makes a change copy it. That
/// costs each hit a reference count.
const STRONG_MAX: usize = 32;

/// The subscriptions interested in one subject. It shares the index's list for each matching filter, so its size and
/// cost do not depend on the number of subscribers.
#[derive(Clone, Debug, smart_default::SmartDefault)]
pub struct Matches<T> {
    parts: SmallVec<Part<T>, 2>,
}

#[derive(Clone, Debug)]
enum Part<T> {
    One(T),
    Many(Arc<Subscribers<T>>),
    /// Only inside a cache.
    Weak(Weak<Subscribers<T>>),
}

impl<T> Part<T> {
    #[inline]
    fn plain(&self) -> &[T] {
        match self {
            Part::One(value) => slice::from_ref(value),
            Part::Many(all) => &all.plain,
            Part::Weak(_) => &[],
        }
    }

    #[inline]
    fn groups(&self) -> &[Group<T>] {
        match self {
            Part::Many(all) => &all.groups,
            Part::One(_) | Part::Weak(_) => &[],
        }
    }

    fn group(&self, name: &[u8]) -> Option<&Group<T>> {
        let groups = self.groups();
        find_group(groups, name).ok().map(|at| &groups[at])
    }

    fn is_long(&self) -> bool {
        matches!(self, Part::Many(all) if all.len > STRONG_MAX)
    }
}

impl<T> Matches<T> {
    /// Subscriptions outside any queue group; every one of them gets the message.
    #[inline]
    pub fn plain(&self) -> impl Iterator<Item = &T> {
        self.plain_lists().flatten()
    }

    /// [`Matches::plain`], by filter.
    #[inline]
    pub fn plain_lists(&self) -> impl Iterator<Item = &[T]> {
        self.parts.iter().map(Part::plain)
    }

    /// Queue groups, each named once even when its members subscribe with different filters.
    #[inline]
    pub fn queues(&self) -> impl Iterator<Item = QueueMatch<'_, T>> {
        let (parts, mut part, mut group) = (&self.parts[..], 0, 0);
        std::iter::from_fn(move || {
            loop {
                let Some(first) = parts.get(part)?.groups().get(group) else {
                    (part, group) = (part + 1, 0);
                    continue;
                };
                group += 1;
                if parts[..part]
                    .iter()
                    .all(|it| it.group(&first.name).is_none())
                {
                    let later = &parts[part + 1..];
                    return Some(QueueMatch { first, later });
                }
            }
        })
    }

    /// Whether nobody is interested.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The plain subscriptions and queue groups of all filters.
    pub(crate) fn receivers(&self) -> usize {
        self.parts
            .iter()
            .map(|it| it.plain().len() + it.groups().len())
            .sum()
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        usize::from(self.parts.spilled()) * self.parts.capacity() * size_of::<Part<T>>()
    }
}

impl<T: Clone> Matches<T> {
    #[inline]
    pub(super) fn add(&mut self, interest: &Interest<T>) {
        match interest {
            Interest::Empty => {}
            Interest::One(value) => self.parts.push(Part::One(value.clone())),
            Interest::Many(all) => self.parts.push(Part::Many(all.clone())),
        }
    }

    /// Keeps only some of the subscriptions outside queue groups. Copies the lists that it changes.
    pub fn retain_plain(&mut self, keep: impl Fn(&T) -> bool) {
        self.parts.retain_mut(|part| match part {
            Part::Many(all) if !all.plain.iter().all(&keep) => {
                let all = Arc::make_mut(all);
                for value in std::mem::take(&mut all.plain).iter() {
                    match keep(value) {
                        true => all.plain.push(value.clone()),
                        false => all.len -= 1,
                    }
                }
                all.len > 0
            }
            Part::One(value) => keep(value),
            Part::Many(_) | Part::Weak(_) => true,
        });
    }

    /// A copy that holds long lists weakly, if there are any. It is good for nothing but [`Matches::upgrade`].
    pub(crate) fn downgrade(&self) -> Option<Matches<T>> {
        let parts = self.parts.iter().map(|part| match part {
            Part::Many(all) if part.is_long() => Part::Weak(Arc::downgrade(all)),
            _ => part.clone(),
        });
        self.parts.iter().any(Part::is_long).then(|| Matches {
            parts: parts.collect(),
        })
    }

    /// `None` if a list has been replaced.
    pub(crate) fn upgrade(&self) -> Option<Matches<T>> {
        let mut parts = SmallVec::new();
        for part in &self.parts {
            parts.push(match part {
                Part::Weak(all) => Part::Many(all.upgrade()?),
                _ => part.clone(),
            });
        }
        Some(Matches { parts })
    }
}

/// The interested members of one queue group; exactly one of them gets the message.
pub struct QueueMatch<'a, T> {
    first: &'a Group<T>,
    /// These filters may have further members.
    later: &'a [Part<T>],
}

impl<'a, T> QueueMatch<'a, T> {
    #[inline]
    pub fn name(&self) -> &'a [u8] {
        &self.first.name
    }

    #[inline]
    fn groups(&self) -> impl Iterator<Item = &'a Group<T>> + Clone + use<'a, T> {
        let name = self.name();
        std::iter::once(self.first).chain(self.later.iter().filter_map(move |it| it.group(name)))
    }

    #[inline]
    pub fn members(&self, location: Location) -> impl Iterator<Item = &'a T> + Clone + use<'a, T> {
        self.groups()
            .flat_map(move |group| group.members[location as usize].iter())
    }

    /// The members that are not [`Location::Local`].
    pub fn remote(&self) -> impl Iterator<Item = &'a T> + use<'a, T> {
        self.members(Location::Mesh)
            .chain(self.members(Location::Leafnode))
    }

    pub fn all(&self) -> impl Iterator<Item = &'a T> + use<'a, T> {
        self.members(Location::Local).chain(self.remote())
    }

    #[inline]
    pub fn count(&self, location: Location) -> usize {
        let len = |group: &Group<T>| group.members[location as usize].len();
        match self.later {
            [] => len(self.first),
            _ => self.groups().map(len).sum(),
        }
    }

    /// The member at this position of [`QueueMatch::members`].
    #[inline]
    pub fn get(&self, location: Location, position: usize) -> Option<&'a T> {
        let first = self.first.members[location as usize].get(position);
        first.or_else(|| self.members(location).nth(position))
    }

    /// Chooses a member with a likelihood proportional to its weight, in logarithmic time. `weight` must be the same
    /// function in every call on one index.
    pub fn by_weight(
        &self,
        location: Location,
        weight: fn(&T) -> u64,
        random_below: impl FnOnce(u64) -> u64,
    ) -> Option<&'a T> {
        let mut lists = self.groups().map(|group| &group.members[location as usize]);
        let totals = lists
            .clone()
            .filter_map(|list| list.by_ticket(u64::MAX, weight).err());
        let total: u64 = totals.sum();
        let mut ticket = (total > 0).then(|| random_below(total))?;
        lists.find_map(|list| {
            list.by_ticket(ticket, weight)
                .map_err(|total| ticket -= total)
                .ok()
        })
    }
}
