//! Who is told about changes of local interest, and how.

use std::sync::Arc;

use identity::Permissions;
use parking_lot::RwLock;
use wire::{
    Field,
    route::{FIELDS_BYTES_MAX, Interest, Queue, encode},
};

use super::{
    message::warn_unroutable,
    pool::{self, Share},
    table::Route,
};
use crate::{
    account::{Account, Change},
    connection::Connection,
};

/// Room for verb, weight and separators of an interest line.
const INTEREST_LINE_BYTES: usize = 32;

/// The connections that interest is told on.
pub(crate) struct Gossip {
    enabled: bool,
    routes: RwLock<Vec<Route>>,
    /// What may be told.
    permissions: RwLock<Permissions>,
}

impl Gossip {
    pub fn new(enabled: bool, permissions: Permissions) -> Arc<Gossip> {
        Arc::new(Gossip {
            enabled,
            routes: RwLock::default(),
            permissions: RwLock::new(permissions),
        })
    }

    /// Without a cluster nobody counts interest.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// The number of local subscriptions of one kind is `count` now. Called under the account's
    /// lock, so that every server hears of changes in the order in which they happened.
    pub fn interest(
        &self,
        account: &str,
        subject: &[u8],
        queue: Option<&[u8]>,
        count: u32,
        change: Change,
    ) {
        let news = match change {
            Change::Added => count == 1 || queue.is_some(),
            Change::Removed => count == 0 || queue.is_some(),
        };
        if !news || !self.permissions.read().can_publish(subject) {
            return;
        }
        let hash = pool::hash(account);
        for route in self.routes.read().iter() {
            if route.share.carries(account, hash) {
                tell(&route.connection, account, subject, queue, count);
            }
        }
    }

    pub(super) fn include(&self, route: &Route) {
        self.routes.write().push(route.clone());
    }

    pub(super) fn forget(&self, connection: &Arc<Connection>) {
        self.routes
            .write()
            .retain(|route| !Arc::ptr_eq(&route.connection, connection));
    }

    /// Tells everything that a new connection carries.
    pub(super) fn tell_all(
        &self,
        connection: &Arc<Connection>,
        share: &Share,
        accounts: &[Arc<Account>],
    ) {
        let permissions = self.permissions.read().clone();
        for account in accounts {
            let name = account.name();
            if !share.carries(name, pool::hash(name)) {
                continue;
            }
            account.tell_all(|subject, queue, count| {
                if permissions.can_publish(subject) {
                    tell(connection, name, subject, queue, count);
                }
            });
        }
    }

    /// Replaces what may be told, and tells what that changes.
    pub fn set_permissions(&self, new: Permissions, accounts: &[Arc<Account>]) {
        let old = std::mem::replace(&mut *self.permissions.write(), new.clone());
        if old.rules() == new.rules() {
            return;
        }
        let routes = self.routes.read().clone();
        for account in accounts {
            let name = account.name();
            let hash = pool::hash(name);
            let routes = routes
                .iter()
                .filter(|route| route.share.carries(name, hash));
            account.tell_all(|subject, queue, count| {
                let may = new.can_publish(subject);
                if may != old.can_publish(subject) {
                    let count = if may { count } else { 0 };
                    for route in routes.clone() {
                        tell(&route.connection, name, subject, queue, count);
                    }
                }
            });
        }
    }
}

/// Tells one server how many subscriptions of one kind there are here.
fn tell(
    connection: &Arc<Connection>,
    account: &str,
    subject: &[u8],
    queue: Option<&[u8]>,
    count: u32,
) {
    let size = account.len() + subject.len() + queue.map_or(0, <[u8]>::len);
    let interest = interest(account, subject, queue, count).filter(|_| size <= FIELDS_BYTES_MAX);
    let Some(interest) = interest else {
        return warn_unroutable(account, "subscription");
    };
    connection.send(size + INTEREST_LINE_BYTES, |out| {
        if count > 0 {
            encode::sub(out, &interest);
        } else {
            encode::unsub(out, &interest);
        }
    });
}

fn interest<'a>(
    account: &'a str,
    subject: &'a [u8],
    queue: Option<&'a [u8]>,
    weight: u32,
) -> Option<Interest<'a>> {
    Some(Interest {
        origin: None,
        account: Some(Field::new(account.as_bytes())?),
        subject: Field::new(subject)?,
        queue: match queue {
            Some(name) => Some(Queue {
                name: Field::new(name)?,
                weight,
            }),
            None => None,
        },
    })
}
