//! One entry of an account's interest index, and where its messages go.

use std::{
    hash::{Hash, Hasher},
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
    },
};

use identity::Permissions;
use parking_lot::Mutex;
use wire::{Field, FieldBuf};

use super::{
    connection::Connection,
    counts::Holder,
    delivery::Handler,
    imports::{ServiceLink, StreamLink},
    link::{Link, Site},
    message::Encoded,
    shadows::Shadow,
};
use crate::policy::LinkKind;

/// Shared handle of a [`Subscription`]. Two handles are equal when they are the same subscription.
#[derive(Clone)]
pub struct Sub(Arc<Subscription>);

impl Deref for Sub {
    type Target = Subscription;

    fn deref(&self) -> &Subscription {
        &self.0
    }
}

impl PartialEq for Sub {
    fn eq(&self, other: &Sub) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Hash for Sub {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.address().hash(state);
    }
}

/// Where the messages of a subscription go.
pub enum Target {
    Client(Arc<Connection>),
    /// A client of another protocol.
    Encoded(Box<Encoded>),
    /// Interest of another server; it fans out to its own clients.
    Link(Remote),
    Handler(Arc<dyn Handler>),
    /// An imported service: messages are requests to another account.
    Service(Arc<ServiceLink>),
    /// A subscription of another account, which imports this one's stream.
    Shadow(Shadow),
}

pub struct Remote {
    pub link: Arc<Link>,
    /// Present if the subscriber is behind a leafnode link, of this server or of the route's.
    pub site: Option<Site>,
}

pub struct Subscription {
    pub target: Target,
    /// Subject, queue and sid, concatenated. The overhead of three separate allocations would exceed their contents.
    text: FieldBuf,
    subject_len: u32,
    queue_len: u32,
    /// Messages delivered so far. Written under the target's outbound lock only.
    delivered: AtomicU64,
    /// Ends by itself after this many messages; 0 = never.
    max: AtomicU64,
    closed: AtomicBool,
    /// The server that announced it has asked its publishers to wait.
    pub(crate) is_paused: AtomicBool,
    /// Its owner was refused a consumer's delivery. A literal subscription is then suspended: it is not in the index.
    pub(crate) has_refused: AtomicBool,
    filter: Filter,
    /// Members behind a route's queue subscription; 1 elsewhere.
    pub weight: u32,
    /// The subscription is announced to other servers.
    pub gossip: bool,
    /// When it was made, see [`crate::reply_routes::ticks`]; 0 without gateways.
    pub(crate) since: AtomicU32,
}

/// The deny rules for subjects that a subscription matches. Read for every delivery, changed only when permissions
/// change.
#[derive(Default)]
struct Filter {
    is_set: AtomicBool,
    permissions: Mutex<Option<Permissions>>,
}

/// The parameters of a new subscription.
pub struct NewSub<'a> {
    pub target: Target,
    pub subject: &'a [u8],
    pub queue: &'a [u8],
    pub sid: &'a [u8],
    /// Present when some subjects this subscription matches must not reach its owner.
    pub deny: Option<Permissions>,
    pub weight: u32,
    pub gossip: bool,
}

impl Sub {
    pub fn new(new: NewSub<'_>) -> Sub {
        let mut text = Vec::with_capacity(new.subject.len() + new.queue.len() + new.sid.len());
        text.extend_from_slice(new.subject);
        text.extend_from_slice(new.queue);
        text.extend_from_slice(new.sid);
        Sub(Arc::new(Subscription {
            target: new.target,
            text: FieldBuf::new(text),
            subject_len: new.subject.len() as u32,
            queue_len: new.queue.len() as u32,
            delivered: AtomicU64::new(0),
            max: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            is_paused: AtomicBool::new(false),
            has_refused: AtomicBool::new(false),
            filter: Filter {
                is_set: AtomicBool::new(new.deny.is_some()),
                permissions: Mutex::new(new.deny),
            },
            weight: new.weight,
            gossip: new.gossip,
            since: AtomicU32::new(0),
        }))
    }

    /// A plain subscription of the server itself. With `gossip`, other servers are sent its interest.
    pub(crate) fn internal(target: Target, subject: &[u8], gossip: bool) -> Sub {
        Sub::new(NewSub {
            target,
            subject,
            queue: b"",
            sid: b"",
            deny: None,
            weight: 1,
            gossip,
        })
    }

    /// An identity that is unique among live subscriptions.
    pub fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }
}

impl Subscription {
    /// Whether a client or handler of this account and server made it.
    pub fn is_local(&self) -> bool {
        matches!(
            self.target,
            Target::Client(_) | Target::Encoded(_) | Target::Handler(_)
        )
    }

    /// For a subscriber on another server: the link that its messages leave on, and any import that they cross first.
    #[inline]
    pub fn remote(&self) -> Option<(&Remote, Option<&StreamLink>)> {
        match &self.target {
            Target::Link(remote) => Some((remote, None)),
            Target::Shadow(shadow) => match &shadow.of.target {
                Target::Link(remote) => Some((remote, Some(&shadow.link))),
                _ => None,
            },
            Target::Client(_) | Target::Encoded(_) | Target::Handler(_) | Target::Service(_) => {
                None
            }
        }
    }

    /// The holder under which it is announced to other servers, if it is.
    pub(crate) fn holder(&self) -> Option<(Holder, Option<&Site>)> {
        match (&self.target, self.remote()) {
            (Target::Service(_), _) => Some((Holder::Ingress, None)),
            _ if !self.gossip => None,
            (_, Some((Remote { link, site }, None))) => {
                Some((Holder::behind(link.kind, site.is_some()), site.as_ref()))
            }
            // The other servers of the cluster have their own links to that hub.
            (_, Some((remote, Some(_)))) if remote.link.kind == LinkKind::Hub => {
                Some((Holder::Hub, None))
            }
            _ => Some((Holder::Local, None)),
        }
    }

    pub fn subject(&self) -> &[u8] {
        &self.text[..self.subject_len as usize]
    }

    /// The queue group's name, if the subscription is a member of one.
    pub fn queue(&self) -> Option<&[u8]> {
        let start = self.subject_len as usize;
        let queue = &self.text[start..start + self.queue_len as usize];
        (!queue.is_empty()).then_some(queue)
    }

    pub fn sid(&self) -> &[u8] {
        &self.text[(self.subject_len + self.queue_len) as usize..]
    }

    /// The sid for an encoder; `None` unless a client subscribed.
    #[inline]
    pub fn sid_field(&self) -> Option<Field<'_>> {
        self.text.tail((self.subject_len + self.queue_len) as usize)
    }

    /// Whether a message on this subject must not reach the owner.
    #[inline]
    pub fn denies(&self, subject: &[u8]) -> bool {
        self.denies_delivery(subject, None)
    }

    #[cold]
    fn filter_denies(&self, subject: &[u8], stored: Option<&[u8]>) -> bool {
        let permissions = self.filter.permissions.lock().clone();
        permissions.is_some_and(|permissions| {
            !permissions.can_deliver(subject, self.queue())
                || stored.is_some_and(|stored| permissions.denies_delivery(stored, self.queue()))
        })
    }

    /// Like [`Subscription::denies`], for a message that may come from a consumer. Its `stored` subject need not be
    /// allowed, but must not be denied.
    #[inline]
    pub fn denies_delivery(&self, subject: &[u8], stored: Option<&[u8]>) -> bool {
        self.filter.is_set.load(Ordering::Relaxed) && self.filter_denies(subject, stored)
    }

    /// Sets the deny rules; see [`NewSub::deny`].
    pub fn set_deny(&self, deny: Option<Permissions>) {
        let is_set = deny.is_some();
        *self.filter.permissions.lock() = deny;
        self.filter.is_set.store(is_set, Ordering::Relaxed);
    }

    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Relaxed)
    }

    /// Marks the subscription as ended. Returns whether this call ended it.
    pub fn close(&self) -> bool {
        !self.closed.swap(true, Ordering::Relaxed)
    }

    /// The total number of messages after which the subscription ends; 0 = never.
    pub fn set_max(&self, max: u64) {
        self.max.store(max, Ordering::Relaxed);
    }

    pub fn max(&self) -> u64 {
        self.max.load(Ordering::Relaxed)
    }

    pub fn delivered(&self) -> u64 {
        self.delivered.load(Ordering::Relaxed)
    }

    /// Counts one delivery. The caller holds the target's outbound lock, so the counter needs no atomic addition.
    /// Returns `None` if the limit was already reached or the subscription has ended. A client that unsubscribes and
    /// then pings stops reading at the PONG, so a later message would be lost.
    pub fn count_delivery(&self) -> Option<Counted> {
        if self.is_closed() {
            return None;
        }
        let delivered = self.delivered() + 1;
        let max = self.max();
        if max > 0 && delivered > max {
            return None;
        }
        self.delivered.store(delivered, Ordering::Relaxed);
        Some(if delivered == max {
            Counted::Last
        } else {
            Counted::More
        })
    }
}

/// Whether a delivery was its subscription's last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Counted {
    More,
    /// This delivery reached the subscription's auto-unsubscribe limit.
    Last,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::delivery::Delivery;

    #[test]
    fn nothing_is_delivered_once_a_subscription_has_ended() {
        let sub = Sub::new(NewSub {
            target: Target::Handler(Arc::new(|_: &Delivery<'_>| {})),
            subject: b"a",
            queue: b"",
            sid: b"1",
            deny: None,
            weight: 1,
            gossip: false,
        });
        assert_eq!(sub.count_delivery(), Some(Counted::More));
        assert!(sub.close());
        assert_eq!(sub.count_delivery(), None);
        assert_eq!(sub.delivered(), 1);
    }
}
