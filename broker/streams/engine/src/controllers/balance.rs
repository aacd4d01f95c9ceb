//! Spreads leaderships over the servers: otherwise they pile up on the servers that restarted first.
//!
//! Each server compares itself with the other members of its groups, and transfers its surplus leaderships a few at a
//! time. Small differences are tolerated, so that a manually chosen leader is kept.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::{Group, NodeId};
use coordination::{Registry, Servers, leader_transfer};
use replicas::activity::Duty;
use replicas::env::Env;
use replicas::leader::{Leadership, LocalStream};

use super::uplinks::Uplinks;

/// The tolerated surplus of leaderships over another server: `SURPLUS_MIN`, or this server's count divided by
/// `SURPLUS_PARTS` if that is more.
const SURPLUS_MIN: usize = 2;
const SURPLUS_PARTS: usize = 8;
/// The minimum age of a leadership before it is transferred, in nanoseconds.
const SETTLED_NS: i64 = 60_000_000_000;
/// The maximum number of leaderships transferred in one round.
const HAND_OVERS_MAX: usize = 16;

/// The leaders and replicas of this server's groups.
#[derive(Default)]
pub(super) struct Leaders {
    by_group: BTreeMap<u64, (NodeId, Vec<NodeId>)>,
    led: Led,
}

impl Leaders {
    fn update(&mut self, env: &Env, registry: &Registry) {
        let mut has_changed = false;
        for (group, local) in registry.changes(Duty::Balance) {
            let now = local.and_then(|local| {
                let replicas = local.replica.assignment().replicas.clone();
                Some((local.replica.leader()?, replicas))
            });
            has_changed |= self.by_group.remove(&group) != now;
            self.by_group.extend(now.map(|now| (group, now)));
        }
        if has_changed {
            self.led = compare(env.node(), self.by_group.values().cloned());
        }
    }

    /// Hands over some leaderships if this server has more than others.
    pub(super) async fn spread(
        &mut self,
        env: &Env,
        servers: &Servers,
        registry: &Registry,
        uplinks: &Uplinks,
    ) {
        self.update(env, registry);
        let mut led = self.led.clone();
        if servers.is_evacuating() || !led.values().any(|(own, theirs)| has_surplus(*own, *theirs))
        {
            return;
        }
        let mut handed_over = 0;
        for local in registry.all() {
            if !is_at_rest(&local, env.now_ns()) {
                continue;
            }
            let group = local.replica.group();
            let Some(next) = group.and_then(|group| relieved_by(servers, group, &led)) else {
                continue;
            };
            let account = local.replica.account();
            if !uplinks.may_lead(&*env.peers, next, &account).await {
                continue;
            }
            let reason = "this server leads more than its share";
            if local.transfer_leader(next, None, reason).await.is_ok() {
                let replicas = local.replica.assignment().replicas.clone();
                for (node, (own, theirs)) in &mut led {
                    *own = own.saturating_sub(usize::from(replicas.contains(node)));
                    *theirs += usize::from(*node == next);
                }
            }
            handed_over += 1;
            if handed_over == HAND_OVERS_MAX {
                return;
            }
        }
    }
}

/// The replica whose server has the fewest leaderships, if this server's surplus over it is too large.
fn relieved_by(servers: &Servers, group: &Group, led: &Led) -> Option<NodeId> {
    let replicas = group.replicas().into_iter();
    let others = replicas
        .filter(|replica| replica.current)
        .filter_map(|replica| {
            let (own, theirs) = led.get(&replica.node)?;
            Some((*theirs, *own, replica.node))
        });
    let (theirs, own, fewest) = others.min()?;
    if !has_surplus(own, theirs) {
        return None;
    }
    leader_transfer::successor(servers, group, |node| node == fewest)
}

/// Whether the leadership may move. A new stream is probably in use, so its leadership stays.
fn is_at_rest(local: &LocalStream, now_ns: i64) -> bool {
    let is_settled =
        |leadership: Arc<Leadership>| (now_ns - leadership.since_ns).abs() >= SETTLED_NS;
    local.leadership().is_some_and(is_settled) && local.replica.assignment().moving.is_none()
}

/// For each other server: among the groups that both servers are in, how many this server leads and how many the other does.
type Led = BTreeMap<NodeId, (usize, usize)>;

/// Compares this server with each other one, counting only the groups that both are in. This server does not know which
/// further groups the other leads. If each server counted such groups only for itself, leaderships would be handed back
/// and forth.
fn compare(here: NodeId, groups: impl Iterator<Item = (NodeId, Vec<NodeId>)>) -> Led {
    let mut led = Led::new();
    for (leader, replicas) in groups {
        for node in replicas.into_iter().filter(|node| *node != here) {
            let (own, theirs) = led.entry(node).or_default();
            *own += usize::from(leader == here);
            *theirs += usize::from(leader == node);
        }
    }
    led
}

fn has_surplus(own: usize, theirs: usize) -> bool {
    own > theirs + SURPLUS_MIN.max(own / SURPLUS_PARTS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_groups_that_both_could_lead_are_compared() {
        let [a, b, c] = [1, 2, 3].map(NodeId);
        let groups = [
            (a, vec![a]),
            (a, vec![a]),
            (a, vec![a, b]),
            (b, vec![a, b, c]),
        ];
        let led = compare(a, groups.into_iter());
        assert_eq!(led, Led::from([(b, (1, 1)), (c, (0, 0))]));
    }

    #[test]
    fn a_small_difference_is_no_surplus() {
        assert!(!has_surplus(2, 0));
        assert!(has_surplus(3, 0));
        assert!(!has_surplus(100, 90));
        assert!(has_surplus(100, 80));
    }
}
