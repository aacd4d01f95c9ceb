//! The router's queries about its connections and subscriptions, for monitoring and events.

use std::sync::Arc;

use super::Router;
use crate::{
    client_info::ClientInfo,
    model::{
        account::Account,
        connection::Connection,
        subscription::{Sub, Target},
    },
    snapshot::{ConnectionSnapshot, SubscriptionSnapshot, snapshot, sub_snapshot, subscriptions},
};

impl Router {
    /// The live client connections, by id.
    pub fn connections(&self) -> Vec<ConnectionSnapshot> {
        snapshots(&self.live_clients())
    }

    /// The live client connections of one account, by id.
    pub fn connections_of(&self, account: &str) -> Vec<ConnectionSnapshot> {
        let account = self.existing_account(account);
        account.map_or(Vec::new(), |account| snapshots(&self.members(&account)))
    }

    /// One live client connection.
    pub fn connection(&self, cid: u64) -> Option<ConnectionSnapshot> {
        self.registry.client(cid)
    }

    /// Records that an account's auth callout refused a client or leafnode, and why.
    pub fn note_refusal(&self, cid: u64, account: &str, reason: &str) {
        if let Some(client) = self.client_or_leafnode(cid) {
            let mut facts = client.facts.lock();
            facts.refused_by = account.into();
            facts.refused_for = reason.into();
        }
    }

    /// The subscriptions of one client.
    pub fn subscriptions_of(&self, cid: u64) -> Vec<SubscriptionSnapshot> {
        let client = self.clients.lock().get(&cid).cloned();
        client.map_or(Vec::new(), |client| subscriptions(&client, usize::MAX))
    }

    /// The JWT that one live client presented; see [`crate::snapshot::jwt`].
    pub fn jwt_of(&self, cid: u64) -> Option<String> {
        self.registry.jwt_of(cid)
    }

    /// The certificates that one live client presented, in DER, its own first.
    pub fn certificates_of(&self, cid: u64) -> Vec<Vec<u8>> {
        let client = self.clients.lock().get(&cid).cloned();
        client.map_or(Vec::new(), |client| client.certificates())
    }

    /// The number of selected local subscriptions, including handlers, and one page of them. Only that page is copied.
    pub fn subscriptions(
        &self,
        accounts: &[Arc<Account>],
        selects: impl Fn(&Sub) -> bool,
        (offset, limit): (usize, usize),
    ) -> (usize, Vec<SubscriptionSnapshot>) {
        let mut found = Vec::new();
        for account in accounts {
            account.with_list(|list| list.for_each(|_, _, sub| found.push((sub.clone(), account))));
        }
        found.retain(|(sub, _)| sub.is_local() && selects(sub));
        found.sort_by(|(a, _), (b, _)| {
            (a.cid(), a.sid(), a.subject()).cmp(&(b.cid(), b.sid(), b.subject()))
        });
        let page = found.iter().skip(offset).take(limit);
        let page = page.map(|(sub, account)| sub_snapshot((account.name(), &account.tag()), sub));
        (found.len(), page.collect())
    }

    /// All details of a client of this server; `None` if it has disconnected.
    pub fn client_info(&self, connection: u64) -> Option<ClientInfo> {
        let mut info = ClientInfo::detailed(&self.connection(connection)?);
        info.add_location(&self.registry);
        Some(info)
    }

    /// A connection's details and JWT, without its server and cluster.
    pub fn describe(&self, connection: &ConnectionSnapshot) -> ClientInfo {
        self.registry.describe(connection)
    }
}

impl Account {
    /// The interest that the peers of some links have announced.
    pub fn link_subscriptions(
        &self,
        of: impl Fn(&Connection) -> bool,
    ) -> Vec<SubscriptionSnapshot> {
        let (mut list, tag) = (Vec::new(), self.tag());
        self.with_list(|index| {
            index.for_each(|_, _, sub| {
                if matches!(&sub.target, Target::Link(it) if of(&it.link.connection)) {
                    list.push(sub_snapshot((self.name(), &tag), sub));
                }
            });
        });
        list
    }
}

fn snapshots(clients: &[Arc<Connection>]) -> Vec<ConnectionSnapshot> {
    let mut list: Vec<_> = clients.iter().map(|client| snapshot(client)).collect();
    list.sort_unstable_by_key(|snapshot| snapshot.cid);
    list
}
