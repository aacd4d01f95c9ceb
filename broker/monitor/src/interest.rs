//! The subscriptions of leafnode links, for pages that list those of many links.

use std::collections::HashMap;

use hub::{ConnectionSnapshot, Hub, OriginKind, SubscriptionSnapshot};
use routing::snapshot::sub_snapshot;
use routing::subscription::Target;

type ByLink = HashMap<u64, Vec<SubscriptionSnapshot>>;

/// Reads each account's index once. A pass for each of a hub's thousands of links would take quadratic time.
#[derive(Default)]
pub(crate) struct LeafInterest(HashMap<String, ByLink>);

impl LeafInterest {
    pub fn of(&mut self, hub: &Hub, link: &ConnectionSnapshot) -> Vec<SubscriptionSnapshot> {
        let account = self.0.entry(link.account.clone());
        let by_link = account.or_insert_with(|| read(hub, &link.account));
        by_link.get(&link.cid).cloned().unwrap_or_default()
    }
}

fn read(hub: &Hub, name: &str) -> ByLink {
    let mut by_link = ByLink::new();
    let Some(account) = hub.router.existing_account(name) else {
        return by_link;
    };
    let tag = account.tag();
    account.with_list(|index| {
        index.for_each(|_, _, sub| {
            if let Target::Link(remote) = &sub.target
                && remote.link.connection.kind == OriginKind::Leaf
            {
                let found = by_link.entry(remote.link.connection.id).or_default();
                found.push(sub_snapshot((name, &tag), sub));
            }
        });
    });
    by_link
}
