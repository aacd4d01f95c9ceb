//! Which member of a queue group gets a message.
//!
//! Each one in the cluster is as likely to as any other, on whatever server it is. Other servers choose among their own
//! members themselves, so here they count as many times as they have some.

use std::{
    cell::RefCell,
    sync::{Arc, atomic::Ordering},
};

use subject::QueueMatch;

use super::{Followed, Message, Remotes, add_remote, to_local};
use crate::{
    client::RESERVED_QUEUE,
    connection::Connection,
    subscription::{Sub, Target},
};

thread_local! {
    static RANDOM: RefCell<u64> = const { RefCell::new(0) };
}

/// Gives the message to one member: at once, or by adding its server to `remote`. Returns whether there is one that can
/// have it.
pub(super) fn to_one<'a, F: Followed>(
    message: &Message<'_>,
    queue: &'a QueueMatch<Sub>,
    remote: &mut Remotes<'a>,
    followed: F,
) -> bool {
    if queue.remote.is_empty() {
        return to_local_member(message, queue, followed);
    }
    let here = queue.members.len() as u64;
    let elsewhere = remote_members(message, queue);
    let candidates = match &queue.name[..] {
        // Members of the servers' own groups all do the same; the nearest is the quickest.
        RESERVED_QUEUE if here > 0 => here,
        _ => here + elsewhere,
    };
    let is_local = candidates > 0 && random_below(candidates) < here;
    if is_local && to_local_member(message, queue, followed) {
        return true;
    }
    to_remote_member(message, queue, elsewhere, remote)
        // The other servers may have gone in this moment.
        || (!is_local && to_local_member(message, queue, followed))
}

/// Tries the members of this server, starting anywhere, until one takes the message.
pub(super) fn to_local_member<F: Followed>(
    message: &Message<'_>,
    queue: &QueueMatch<Sub>,
    followed: F,
) -> bool {
    let members = &queue.members;
    if members.is_empty() {
        return false;
    }
    let start = random_below(members.len() as u64) as usize;
    let mut others = members[start + 1..].iter().chain(&members[..start]);
    to_local(message, &members[start], followed)
        || others.any(|sub| to_local(message, sub, followed))
}

/// Chooses another server for a message that another one sent here for a member that has left.
#[cold]
pub(super) fn pass_on<'a>(
    message: &Message<'_>,
    queue: &'a QueueMatch<Sub>,
    remote: &mut Remotes<'a>,
) {
    to_remote_member(message, queue, remote_members(message, queue), remote);
}

/// Adds the server of one of `members` remote members to `remote`.
fn to_remote_member<'a>(
    message: &Message<'_>,
    queue: &'a QueueMatch<Sub>,
    members: u64,
    remote: &mut Remotes<'a>,
) -> bool {
    if members == 0 {
        return false;
    }
    let mut ticket = random_below(members);
    for (route, weight) in servers(message, queue) {
        if ticket < weight {
            add_remote(remote, route, Some(&queue.name));
            return true;
        }
        ticket -= weight;
    }
    false
}

/// How many members there are on servers that the message can be sent to.
fn remote_members(message: &Message<'_>, queue: &QueueMatch<Sub>) -> u64 {
    servers(message, queue).map(|(_, weight)| weight).sum()
}

/// The servers that the message can be sent to, with the number of members on each.
fn servers<'a>(
    message: &Message<'_>,
    queue: &'a QueueMatch<Sub>,
) -> impl Iterator<Item = (&'a Arc<Connection>, u64)> {
    let all = queue
        .remote
        .iter()
        .filter_map(move |sub| match &sub.target {
            Target::Route(route) if !route.is_closed() && !sub.denies(&message.subject) => {
                Some((route, u64::from(sub.weight)))
            }
            _ => None,
        });
    // A leader that hangs stays a member until its route times out, long after another has been elected.
    let answers =
        |(route, _): &(&Arc<Connection>, u64)| !route.is_unresponsive.load(Ordering::Relaxed);
    let is_selective =
        queue.name[..] == *RESERVED_QUEUE && all.clone().any(|server| answers(&server));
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
