//! Finds the policies that may tie with a new one, so that adding a policy does not visit all others.

use std::collections::{BTreeMap, BTreeSet};

use super::{Policy, pattern};

pub(super) type Specificity = [(bool, usize); 2];

/// A policy's specificity, and the lengths of the [ends](pattern::ends) of its two patterns.
type Shape = (Specificity, [usize; 4]);

/// For each shape, the joined ends and the name of each policy.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TieIndex(BTreeMap<Shape, BTreeSet<(String, String)>>);

/// The stream pattern decides first, and then the consumer pattern.
pub(super) fn specificity(policy: &Policy) -> Specificity {
    [&policy.streams, &policy.consumers].map(|it| pattern::specificity(it))
}

/// Whether two policies can match the same stream or consumer, and neither is more specific.
pub(super) fn is_tie(one: &Policy, other: &Policy) -> bool {
    one.consumers.is_empty() == other.consumers.is_empty()
        && pattern::overlap(&one.streams, &other.streams)
        && pattern::overlap(&one.consumers, &other.consumers)
        && specificity(one) == specificity(other)
}

fn shape_and_ends(policy: &Policy) -> (Shape, String) {
    let [stream_head, stream_tail] = pattern::ends(&policy.streams);
    let [consumer_head, consumer_tail] = pattern::ends(&policy.consumers);
    let ends = [stream_head, stream_tail, consumer_head, consumer_tail];
    ((specificity(policy), ends.map(str::len)), ends.concat())
}

impl TieIndex {
    pub(super) fn insert(&mut self, policy: &Policy) {
        let (shape, ends) = shape_and_ends(policy);
        let entries = self.0.entry(shape).or_default();
        entries.insert((ends, policy.name.clone()));
    }

    pub(super) fn remove(&mut self, policy: &Policy) {
        let (shape, ends) = shape_and_ends(policy);
        if let Some(entries) = self.0.get_mut(&shape) {
            entries.remove(&(ends, policy.name.clone()));
            if entries.is_empty() {
                self.0.remove(&shape);
            }
        }
    }

    /// The names of the equally specific policies. Of those with the same shape, only the ones with the same ends are
    /// included, because the others cannot overlap.
    pub(super) fn candidates(&self, policy: &Policy) -> Vec<&String> {
        let (shape, ends) = shape_and_ends(policy);
        let equally_specific = (shape.0, [0; 4])..=(shape.0, [usize::MAX; 4]);
        let mut names = Vec::new();
        for (other, entries) in self.0.range(equally_specific) {
            if *other == shape {
                let later = entries.range((ends.clone(), String::new())..);
                let same = later.take_while(|entry| entry.0 == ends);
                names.extend(same.map(|entry| &entry.1));
            } else {
                names.extend(entries.iter().map(|entry| &entry.1));
            }
        }
        names
    }
}
