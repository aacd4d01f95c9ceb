//! Chooses the member of a queue group that receives a message.
//!
//! All members in the cluster are equally likely, on whichever server. Another server chooses among its own members, so
//! here it is weighted by their number. Members behind leafnodes and gateways are chosen only if the cluster has none;
//! see [`Tier`].

use std::{cell::RefCell, sync::atomic::Ordering};

use subject::QueueMatch;

use super::{
    MaybeTrace, Message, PASSES_MAX,
    hops::{Hop, Hops},
    to_local,
};
use crate::{
    policy::{self, Tier},
    reserved::SYSTEM_QUEUE,
    subscription::Sub,
};

thread_local! {
    static RANDOM: RefCell<u64> = const { RefCell::new(0) };
}

/// Delivers the message to one member: at once, or by adding its link to `hops`. Returns whether there is an eligible
/// one.
pub(super) fn to_one<'a, F: MaybeTrace>(
    message: &Message<'_>,
    queue: &'a QueueMatch<Sub>,
    hops: &mut Hops<'a>,
    traced: F,
) -> bool {
    if queue.remote.is_empty() {
        return to_local_member(message, queue, traced);
    }
    let here = queue.members.len() as u64;
    let elsewhere = weight(message, queue, Tier::Cluster);
    let candidates = match &queue.name[..] {
        // Members of the system queue group are interchangeable, and a local one is the fastest.
        SYSTEM_QUEUE if here > 0 => here,
        _ => here + elsewhere,
    };
    let is_local = candidates > 0 && random_below(candidates) < here;
    if is_local && to_local_member(message, queue, traced) {
        return true;
    }
    let mut hop = by_weight(message, queue, Tier::Cluster, elsewhere);
    if hop.is_none() {
        // The other servers may have just disconnected.
        if !is_local && to_local_member(message, queue, traced) {
            return true;
        }
        hop = outside_cluster(message, queue);
    }
    hop.map(|hop| hops.push(hop)).is_some()
}

/// Tries the local members, from a random start, until one accepts the message.
fn to_local_member<F: MaybeTrace>(
    message: &Message<'_>,
    queue: &QueueMatch<Sub>,
    traced: F,
) -> bool {
    let members = &queue.members;
    if members.is_empty() {
        return false;
    }
    let start = random_below(members.len() as u64) as usize;
    let mut others = members[start + 1..].iter().chain(&members[..start]);
    to_local(message, &members[start], traced) || others.any(|sub| to_local(message, sub, traced))
}

fn outside_cluster<'a>(message: &Message<'_>, queue: &'a QueueMatch<Sub>) -> Option<Hop<'a>> {
    let any_of = |tier| by_weight(message, queue, tier, weight(message, queue, tier));
    let nearest_gateway = || {
        let gateways = candidates(message, queue, Tier::Gateway).map(|(hop, _)| hop);
        // A gateway without a measured round trip comes last.
        gateways.min_by_key(|hop| {
            hop.link
                .connection
                .rtt_us
                .load(Ordering::Relaxed)
                .wrapping_sub(1)
        })
    };
    let may_pass_on = message
        .relayed
        .is_some_and(|relayed| relayed.passes < PASSES_MAX);
    any_of(Tier::Leafnode)
        .or_else(nearest_gateway)
        .or_else(|| may_pass_on.then(|| any_of(Tier::Fallback)).flatten())
}

fn by_weight<'a>(
    message: &Message<'_>,
    queue: &'a QueueMatch<Sub>,
    tier: Tier,
    total: u64,
) -> Option<Hop<'a>> {
    if total == 0 {
        return None;
    }
    let mut ticket = random_below(total);
    for (hop, weight) in candidates(message, queue, tier) {
        if ticket < weight {
            return Some(hop);
        }
        ticket -= weight;
    }
    None
}

fn weight(message: &Message<'_>, queue: &QueueMatch<Sub>, tier: Tier) -> u64 {
    candidates(message, queue, tier)
        .map(|(_, weight)| weight)
        .sum()
}

/// The links of one tier that the message can be sent on, with the number of members behind each.
fn candidates<'a>(
    message: &Message<'_>,
    queue: &'a QueueMatch<Sub>,
    tier: Tier,
) -> impl Iterator<Item = (Hop<'a>, u64)> {
    let source = message.source();
    let all = queue.remote.iter().filter_map(move |sub| {
        let (remote, _) = sub.remote()?;
        let own_tier = match policy::rule(source, remote.link.kind).queues {
            Tier::Cluster if remote.site.is_some() => Tier::Leafnode,
            tier => tier,
        };
        let hop = (own_tier == tier).then(|| Hop::to(message, sub))??;
        Some((hop, u64::from(sub.weight)))
    });
    // A leader that hangs stays a member until its route times out, long after another has been elected.
    let answers =
        |(hop, _): &(Hop<'_>, u64)| !hop.link.connection.is_unresponsive.load(Ordering::Relaxed);
    let is_selective =
        queue.name[..] == *SYSTEM_QUEUE && all.clone().any(|server| answers(&server));
    all.filter(move |server| !is_selective || answers(server))
}

/// A number below `bound`, which is not 0. Spreads load; not for secrets.
fn random_below(bound: u64) -> u64 {
    RANDOM.with_borrow_mut(|state| {
        if *state == 0 {
            *state = rand::random::<u64>() | 1;
        }
        // xorshift64*: one multiplication, no lock, no allocation.
        *state ^= *state >> 12;
        *state ^= *state << 25;
        *state ^= *state >> 27;
        let mixed = state.wrapping_mul(0x2545_F491_4F6C_DD1D);
        ((u128::from(mixed) * u128::from(bound)) >> 64) as u64
    })
}
