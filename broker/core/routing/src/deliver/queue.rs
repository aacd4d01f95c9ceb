//! Chooses the member of a queue group that receives a message.
//!
//! All members in the cluster are equally likely, on whichever server. Another server chooses among its own members, so
//! here it is weighted by their number. Members behind leafnodes and gateways are chosen only if the cluster has none;
//! see [`Tier`].

use std::{cell::RefCell, sync::atomic::Ordering};

use subject::{Location, QueueMatch, work};

use super::{
    MaybeTrace,
    hops::{Hop, Hops},
    to_local,
};
use crate::{
    model::{
        message::{Message, PASSES_MAX},
        subscription::Sub,
    },
    policy::{self, Tier},
    reserved::SYSTEM_QUEUE,
};

/// Limit on the random leafnode picks for one message, before falling back to a scan of all leafnodes.
const DRAWS_MAX: usize = 16;

thread_local! {
    static RANDOM: RefCell<u64> = const { RefCell::new(0) };
}

/// Delivers the message to one member: at once, or by adding its link to `hops`. Returns whether there is an eligible
/// one.
pub(super) fn to_one<'a, F: MaybeTrace>(
    message: &Message<'_>,
    queue: &QueueMatch<'a, Sub>,
    hops: &mut Hops<'a>,
    traced: F,
) -> bool {
    if queue.count(Location::Mesh) + queue.count(Location::Leafnode) == 0 {
        return to_local_member(message, queue, traced);
    }
    let here = queue.count(Location::Local) as u64;
    let elsewhere = weight(message, queue, Tier::Cluster);
    let candidates = match queue.name() {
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
    queue: &QueueMatch<'_, Sub>,
    traced: F,
) -> bool {
    let count = queue.count(Location::Local);
    if count == 0 {
        return false;
    }
    let accepts = |at| {
        queue
            .get(Location::Local, at)
            .is_some_and(|sub| to_local(message, sub, traced))
    };
    let start = random_below(count as u64) as usize;
    accepts(start) || (start + 1..count).chain(0..start).any(accepts)
}

/// Picks leafnodes at random until one is eligible. This gives the same distribution as [`by_weight`] without visiting
/// each one.
fn draw_leafnode<'a>(message: &Message<'_>, queue: &QueueMatch<'a, Sub>) -> Option<Hop<'a>> {
    (0..queue.count(Location::Leafnode).min(DRAWS_MAX)).find_map(|_| {
        let sub = queue.by_weight(Location::Leafnode, |sub| sub.weight.into(), random_below)?;
        hop_in(Tier::Leafnode, message, sub)
            .filter(|hop| queue.name() != SYSTEM_QUEUE || is_responsive(hop))
    })
}

fn outside_cluster<'a>(message: &Message<'_>, queue: &QueueMatch<'a, Sub>) -> Option<Hop<'a>> {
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
    draw_leafnode(message, queue)
        .or_else(|| any_of(Tier::Leafnode))
        .or_else(nearest_gateway)
        .or_else(|| may_pass_on.then(|| any_of(Tier::Fallback)).flatten())
}

fn by_weight<'a>(
    message: &Message<'_>,
    queue: &QueueMatch<'a, Sub>,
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

fn weight(message: &Message<'_>, queue: &QueueMatch<'_, Sub>, tier: Tier) -> u64 {
    candidates(message, queue, tier)
        .map(|(_, weight)| weight)
        .sum()
}

/// The links of one tier that the message can be sent on, with the number of members behind each.
fn candidates<'a>(
    message: &Message<'_>,
    queue: &QueueMatch<'a, Sub>,
    tier: Tier,
) -> impl Iterator<Item = (Hop<'a>, u64)> {
    let leafnodes =
        matches!(tier, Tier::Leafnode | Tier::Fallback).then(|| queue.members(Location::Leafnode));
    let members = queue
        .members(Location::Mesh)
        .chain(leafnodes.into_iter().flatten());
    let all =
        members.filter_map(move |sub| Some((hop_in(tier, message, sub)?, u64::from(sub.weight))));
    let is_selective =
        queue.name() == SYSTEM_QUEUE && all.clone().any(|(hop, _)| is_responsive(&hop));
    all.filter(move |(hop, _)| !is_selective || is_responsive(hop))
}

/// The hop to a remote member, if it is in this tier and may receive the message.
fn hop_in<'a>(tier: Tier, message: &Message<'_>, sub: &'a Sub) -> Option<Hop<'a>> {
    work::add(1);
    let (remote, _) = sub.remote()?;
    let own_tier = match policy::rule(message.source(), remote.link.kind).queues {
        Tier::Cluster if remote.site.is_some() => Tier::Leafnode,
        tier => tier,
    };
    (own_tier == tier).then(|| Hop::to(message, sub))?
}

/// A leader that hangs stays a member until its route times out, long after another has been elected.
fn is_responsive(hop: &Hop<'_>) -> bool {
    !hop.link.connection.is_unresponsive.load(Ordering::Relaxed)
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
