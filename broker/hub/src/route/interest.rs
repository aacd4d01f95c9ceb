//! What another server wants to hear, as far as the cluster's permissions let it.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
};

use identity::Permissions;
use wire::{Error, route::Interest};

use crate::{
    account::Account,
    connection::Connection,
    hub::Hub,
    subscription::{NewSub, Sub, Target},
};

/// The interest that came over one connection, by account, subject and queue.
#[derive(Default)]
pub(super) struct RemoteInterest(HashMap<Box<[u8]>, Wanted>);

struct Wanted {
    account: Arc<Account>,
    sub: Sub,
    /// Permissions allow it.
    is_served: bool,
}

impl RemoteInterest {
    /// The other side is interested, or with another number of members.
    pub fn add(
        &mut self,
        hub: &Hub,
        connection: &Arc<Connection>,
        interest: &Interest<'_>,
    ) -> Result<(), Error> {
        let Some(name) = interest.account.as_deref() else {
            return Ok(());
        };
        let Ok(name) = std::str::from_utf8(name) else {
            return Err(Error::Malformed { verb: "RS+" });
        };
        let account = hub.account(name);
        let queue = interest
            .queue
            .map_or(&b""[..], |queue| queue.name.as_bytes());
        let weight = interest.queue.map_or(1, |queue| queue.weight.max(1));
        let key = key(interest);
        if self
            .0
            .get(&key)
            .is_some_and(|known| known.sub.weight == weight)
        {
            return Ok(());
        }
        let sub = Sub::new(NewSub {
            target: Target::Route(connection.clone()),
            subject: &interest.subject,
            queue,
            sid: b"",
            deny: None,
            weight,
            gossip: false,
        });
        let mut wanted = Wanted {
            account,
            sub,
            is_served: false,
        };
        wanted.apply(&permissions(hub));
        // Only now the old number goes: there is no moment in which the other side seems to want nothing.
        if let Some(known) = self.0.insert(key, wanted) {
            known.end();
        }
        self.count(connection);
        Ok(())
    }

    pub fn remove(&mut self, connection: &Connection, interest: &Interest<'_>) {
        if let Some(wanted) = self.0.remove(&key(interest)) {
            wanted.end();
        }
        self.count(connection);
    }

    /// The permissions may have changed.
    pub fn reconsider(&mut self, hub: &Hub) {
        let permissions = permissions(hub);
        for wanted in self.0.values_mut() {
            wanted.apply(&permissions);
        }
    }

    /// The connection has ended.
    pub fn end(&mut self) {
        for (_, wanted) in self.0.drain() {
            wanted.end();
        }
    }

    fn count(&self, connection: &Connection) {
        connection
            .remote_interest
            .store(self.0.len(), Ordering::Relaxed);
    }
}

impl Wanted {
    /// Serves the interest or ends that, as permissions say.
    fn apply(&mut self, permissions: &Permissions) {
        let (subject, queue) = (self.sub.subject(), self.sub.queue());
        let is_filtered = permissions.filters_delivery(subject, queue);
        self.sub.set_deny(is_filtered.then(|| permissions.clone()));
        let is_served = permissions.can_subscribe(subject, queue);
        match (self.is_served, is_served) {
            (false, true) => self.account.insert(&self.sub),
            (true, false) => drop(self.account.remove(&self.sub)),
            _ => {}
        }
        self.is_served = is_served;
    }

    fn end(&self) {
        self.sub.close();
        if self.is_served {
            self.account.remove(&self.sub);
        }
    }
}

fn permissions(hub: &Hub) -> Permissions {
    let cluster = hub.routes.options();
    cluster.map_or(Permissions::default(), |cluster| {
        cluster.permissions.clone()
    })
}

fn key(interest: &Interest<'_>) -> Box<[u8]> {
    let account = interest.account.as_deref().unwrap_or_default();
    let queue = interest.queue.map(|queue| queue.name.as_bytes());
    let parts = [account, &interest.subject, queue.unwrap_or_default()];
    parts.join(&b' ').into_boxed_slice()
}
