//! A consumer delivers to an inbox only while the inbox's owner may use that consumer.
//!
//! Anyone who makes requests may subscribe to inboxes, so that permission alone grants no stream's data. The rule
//! depends on nothing but the receiver's current permissions. A refused delivery is reported to the stream's leader,
//! which takes it back.

use std::sync::{Arc, LazyLock, atomic::Ordering};

use identity::{Permissions, inboxes};
use wire::{encode, headers::SERVICE_REPLY, withdrawn_pulls};

use super::consumer_access::Consumer;
use crate::{
    model::{
        account::Account,
        connection::{Connection, traits},
        delivery::OriginKind,
        link::Link,
        message::Message,
        receiver::{Access, Receiver},
        subscription::{Sub, Target},
    },
    protocol_log,
    rate::Rate,
    reserved,
};

const WARNINGS_PER_SECOND: u64 = 1;
static WARNINGS: LazyLock<Rate> = LazyLock::new(Rate::new);

impl Connection {
    /// Sets the permissions that consumers' deliveries are checked against. If they have changed, the subscriptions
    /// that were suspended under the earlier ones resume.
    pub fn set_receiver_permissions(&self, account: &Account, permissions: &Permissions) {
        let new = Receiver::new(permissions).map(Box::new);
        let mut receiver = self.receiver.lock();
        self.set_trait(traits::RESTRICTED_RECEIVER, new.is_some());
        let old = std::mem::replace(&mut *receiver, new);
        if old.is_none_or(|old| old.permissions.rules() == permissions.rules()) {
            return;
        }
        let subs: Vec<Sub> = self.subs.lock().iter().cloned().collect();
        for sub in subs {
            let has_refused = sub.has_refused.swap(false, Ordering::Relaxed);
            if has_refused && subject::is_literal(sub.subject()) && !sub.is_closed() {
                account.insert(&sub);
            }
        }
    }
}

/// Whether the rule keeps a message from a subscription of a client or a leafnode. If so, the delivery is stopped.
#[inline(always)]
pub(super) fn refuses(message: &Message<'_>, sub: &Sub, target: &Arc<Connection>) -> bool {
    target.has_trait(traits::RESTRICTED_RECEIVER)
        && message
            .reply
            .is_some_and(|reply| reply.starts_with(reserved::ACK))
        && is_inbox(&message.subject)
        && refuses_in_inbox(message, sub, target)
}

/// The reply subjects of imports are the inboxes of a leafnode's other accounts.
#[inline]
fn is_inbox(subject: &[u8]) -> bool {
    subject.starts_with(inboxes::COMMON_PREFIX.as_bytes())
        || subject.starts_with(SERVICE_REPLY.as_bytes())
        || inboxes::has_custom_prefix(subject)
}

#[inline(never)]
fn refuses_in_inbox(message: &Message<'_>, sub: &Sub, target: &Arc<Connection>) -> bool {
    let has_site = message.relayed.is_some_and(|it| it.site.is_some());
    let is_foreign = has_site || message.origin.kind == OriginKind::Leaf;
    let reply = message.reply.as_deref().unwrap_or_default();
    let Some(consumer) = Consumer::of(reply, is_foreign) else {
        return false;
    };
    let mut guard = target.receiver.lock();
    let Some(receiver) = guard.as_deref_mut() else {
        return false;
    };
    let mut access = receiver.access(consumer.ack_prefix, is_foreign);
    if access == Some(Access::All) || is_exempt(message, sub, &receiver.permissions) {
        return false;
    }
    if access.is_none() {
        let filter = sub.remote().map(|(remote, _)| &remote.link.filter);
        access = consumer.access(&receiver.permissions, message.account, filter);
        if let Some(access) = access {
            receiver.allow(consumer.ack_prefix, is_foreign, access);
        }
    }
    let is_allowed = access.is_some_and(|access| match access {
        Access::All => true,
        Access::Filtered => {
            let stored = message.shown.unwrap_or(message.subject);
            consumer.may_filter(&receiver.permissions, &stored)
        }
    });
    if is_allowed {
        return false;
    }
    // Under the lock, so that new permissions cannot miss the subscription.
    let is_first = !sub.has_refused.swap(true, Ordering::Relaxed);
    // A push consumer stops only when its interest ends. A wildcard never binds one, and also receives other replies.
    let is_suspended = subject::is_literal(sub.subject()) && message.account.remove(sub);
    drop(guard);
    if is_first {
        report(message, sub, target, &consumer, is_suspended);
    }
    // The response of an import is reported by its listener, under the subject that the leader knows.
    if message.chain.is_none() {
        let account = message.export.map_or(message.account, |(from, _)| from);
        if !has_other_receiver(account, &message.subject, |other| other == sub) {
            account.report_refusal(reply, &message.subject);
        }
    }
    true
}

/// Whether something else than a permission for the consumer grants a delivery.
fn is_exempt(message: &Message<'_>, sub: &Sub, permissions: &Permissions) -> bool {
    // The exporter has hidden the API behind a subject of its own, so the import is the grant.
    let is_opaque_import = message
        .chain
        .is_some_and(|chain| !chain.last.subject.starts_with("$JS."));
    is_opaque_import
        || is_observer(sub, &message.subject)
        || permissions.names_subscription(&message.subject)
}

/// Whether a subscription reads the messages of others, like `>`, rather than those of an inbox that it names.
fn is_observer(sub: &Sub, inbox: &[u8]) -> bool {
    let first_token = subject::tokens(sub.subject()).next().unwrap_or_default();
    !subject::is_literal(first_token)
        || inboxes::are_spanned_by(sub.subject())
        || (inboxes::has_custom_prefix(inbox) && !inboxes::has_custom_prefix(sub.subject()))
}

/// Whether a subscription that is neither an observer nor `is_own` matches a subject. Its deliveries must go on.
fn has_other_receiver(account: &Account, subject: &[u8], is_own: impl Fn(&Sub) -> bool) -> bool {
    let matches = account.matches(subject);
    let members = matches.queues().flat_map(|queue| queue.all());
    let mut all = matches.plain().chain(members);
    all.any(|sub| !is_own(sub) && !is_observer(sub, subject))
}

/// Whether a notice of [`withdrawn_pulls`] from a leafnode could stop the deliveries to any other receiver.
#[cold]
pub(crate) fn is_forged_notice(account: &Account, link: &Link, payload: &[u8]) -> bool {
    let is_own = |sub: &Sub| {
        sub.remote()
            .is_some_and(|(remote, _)| remote.link.connection.id == link.connection.id)
    };
    withdrawn_pulls::decode(withdrawn_pulls::REPLY, payload).is_none_or(|subjects| {
        subjects.into_iter().any(|subject| {
            !subject::is_valid_publish(subject) || has_other_receiver(account, subject, is_own)
        })
    })
}

/// Logs a refusal, and sends an error to a client whose subscription was suspended.
#[cold]
fn report(
    message: &Message<'_>,
    sub: &Sub,
    target: &Arc<Connection>,
    consumer: &Consumer<'_>,
    is_suspended: bool,
) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if WARNINGS.allows(WARNINGS_PER_SECOND) {
        tracing::warn!(
            account = message.account.name(),
            consumer = ?text(consumer.ack_prefix),
            "{} - Delivery refused: the receiver has no permission for this consumer",
            protocol_log::name(target),
        );
    }
    if !is_suspended || !matches!(sub.target, Target::Client(_)) {
        return;
    }
    let error = wire::Error::SubscriptionRevoked {
        subject: text(sub.subject()),
        queue: sub.queue().map(text),
        sid: text(sub.sid()),
    };
    if let Some(line) = error.text() {
        let size = super::LINE_OVERHEAD_BYTES + line.len();
        target.send(size, |out| encode::err(out, &line));
    }
}
