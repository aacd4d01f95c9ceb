//! The subscriptions of leafnode links, for pages that list those of many links.

use std::collections::HashMap;

use sockets::{ConnectionSnapshot, Hub, OriginKind, SubscriptionRef};

type ByLink = HashMap<u64, Vec<SubscriptionRef>>;

/// Reads each account's index once. A pass for each of a hub's thousands of links would take quadratic time.
#[derive(Default)]
pub(crate) struct LeafInterest(HashMap<String, ByLink>);

impl LeafInterest {
    pub fn of(&mut self, hub: &Hub, link: &ConnectionSnapshot) -> Vec<SubscriptionRef> {
        let account = self.0.entry(link.account.clone());
        let by_link = account.or_insert_with(|| read(hub, &link.account));
        by_link.get(&link.cid).cloned().unwrap_or_default()
    }
}

fn read(hub: &Hub, name: &str) -> ByLink {
    let account = hub.router.existing_account(name);
    hub.router
        .link_subscriptions(account.as_slice(), |link| link.kind == OriginKind::Leaf)
}
