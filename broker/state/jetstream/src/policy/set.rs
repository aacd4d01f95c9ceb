//! The policies of one account, indexed by their patterns.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::ties::{TieIndex, is_tie, specificity};
use super::{Policy, is_internal, pattern};
use crate::dead_letter::refusal;
use crate::error::ApiError;

/// Most policies of an account.
pub const MAX_POLICIES: usize = 16_384;
/// The estimated memory of a policy's map nodes, and of each of its settings, besides their texts.
const POLICY_BYTES: usize = 2048;
const SETTING_BYTES: usize = 64;
/// The estimated copies of each text: the policy, its index and a checkpoint.
const COPIES: usize = 3;

/// The names of policies by the anchor of their consumer pattern.
type ByConsumer = BTreeMap<String, BTreeSet<String>>;

/// It is stored as a list of policies.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PolicySet {
    by_name: BTreeMap<String, Policy>,
    /// By the anchor of the stream pattern.
    index: BTreeMap<String, ByConsumer>,
    ties: TieIndex,
    memory_bytes: u64,
}

/// The estimated memory of a policy on each server.
pub fn memory_bytes(policy: &Policy) -> u64 {
    let texts = crate::json::to_vec(policy).len() * COPIES;
    (POLICY_BYTES + policy.settings.len() * SETTING_BYTES + texts) as u64
}

impl PolicySet {
    pub fn get(&self, name: &str) -> Option<&Policy> {
        self.by_name.get(name)
    }

    /// All policies, ordered by name.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Policy> {
        self.by_name.values()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// Checks that a policy can be added, or can replace the one of its name.
    pub fn check_put(&self, policy: &Policy) -> Result<(), ApiError> {
        if self.by_name.len() >= MAX_POLICIES && self.get(&policy.name).is_none() {
            return Err(refusal(format!(
                "the account has reached its limit of {MAX_POLICIES} policies"
            )));
        }
        let candidates = self.ties.candidates(policy).into_iter();
        let names = candidates.filter(|name| **name != policy.name);
        let mut others = names.filter_map(|name| self.get(name));
        match others.find(|other| is_tie(policy, other)) {
            Some(other) => Err(refusal(format!(
                "policy {} can match the same names and is equally specific; change the patterns of one of them",
                other.name
            ))),
            None => Ok(()),
        }
    }

    pub fn insert(&mut self, policy: Policy) {
        self.remove(&policy.name);
        let streams = pattern::anchor(&policy.streams).to_owned();
        let consumers = pattern::anchor(&policy.consumers).to_owned();
        let by_consumer = self.index.entry(streams).or_default();
        let names = by_consumer.entry(consumers).or_default();
        names.insert(policy.name.clone());
        self.ties.insert(&policy);
        self.memory_bytes += memory_bytes(&policy);
        self.by_name.insert(policy.name.clone(), policy);
    }

    pub fn remove(&mut self, name: &str) {
        let Some(policy) = self.by_name.remove(name) else {
            return;
        };
        self.ties.remove(&policy);
        self.memory_bytes -= memory_bytes(&policy);
        let streams = pattern::anchor(&policy.streams);
        let consumers = pattern::anchor(&policy.consumers);
        if let Some(by_consumer) = self.index.get_mut(streams)
            && let Some(names) = by_consumer.get_mut(consumers)
        {
            names.remove(name);
            if names.is_empty() {
                by_consumer.remove(consumers);
            }
            if by_consumer.is_empty() {
                self.index.remove(streams);
            }
        }
    }

    /// The most specific policy of a stream, or of one of its [eligible](super::is_eligible) consumers.
    pub fn find(&self, stream: &str, consumer: Option<&str>) -> Option<&Policy> {
        if is_internal(stream) {
            return None;
        }
        let matches = |policy: &&Policy| {
            pattern::matches(&policy.streams, stream)
                && policy.consumers.is_empty() == consumer.is_none()
                && consumer.is_none_or(|name| pattern::matches(&policy.consumers, name))
        };
        let candidates = self.candidates(stream, consumer).into_iter();
        let policies = candidates.filter_map(|name| self.get(name));
        policies.filter(matches).max_by_key(|it| specificity(it))
    }

    /// The names of the policies whose anchors fit.
    pub(super) fn candidates(&self, stream: &str, consumer: Option<&str>) -> BTreeSet<&String> {
        let consumer_anchors: Vec<&str> = match consumer {
            Some(name) => pattern::anchors_of(name).collect(),
            None => vec![""],
        };
        let mut names = BTreeSet::new();
        for by_consumer in pattern::anchors_of(stream).filter_map(|it| self.index.get(it)) {
            for anchor in &consumer_anchors {
                names.extend(by_consumer.get(*anchor).into_iter().flatten());
            }
        }
        names
    }
}

impl Serialize for PolicySet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl<'de> Deserialize<'de> for PolicySet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut set = PolicySet::default();
        for policy in Vec::<Policy>::deserialize(deserializer)? {
            set.insert(policy);
        }
        Ok(set)
    }
}
