//! How interest is written to a link.

use std::sync::Arc;

use wire::{
    Field, gateway, leaf,
    route::{self, FIELDS_BYTES_MAX, Interest, Queue},
};

use crate::{
    backpressure::Notice,
    link_codec::warn_unroutable,
    model::{
        account::Account,
        connection::Connection,
        counts::Label,
        delivery::OriginKind,
        link::{Dialect, Link, Site},
    },
};

/// Verb, weight and separators of an interest line.
const LINE_OVERHEAD_BYTES: usize = 32;
/// The largest weight with nine digits, which is what peers parse.
const WEIGHT_MAX: u64 = 999_999_999;

impl Link {
    /// Announces the new weight of the interest in a subject and queue; 0 withdraws it.
    pub(crate) fn announce(
        &self,
        owner: &Account,
        subject: &[u8],
        queue: Option<&[u8]>,
        label: Label<'_>,
        weight: u64,
    ) {
        if !self.filter.allows_announcing(subject) {
            return;
        }
        let account = owner.name();
        let (site, queue) = match label {
            Label::Plain => (None, queue),
            Label::Site(site) => (Some(site.as_bytes()), queue),
            Label::Ingress => (None, self.ingress_group()),
        };
        let len = |text: Option<&[u8]>| text.map_or(0, <[u8]>::len);
        let size = account.len() + subject.len() + len(queue) + len(site);
        let interest = interest(account, subject, queue, site, weight);
        let Some(interest) = interest.filter(|_| size <= FIELDS_BYTES_MAX) else {
            return warn_unroutable(account, "subscription");
        };
        let line_size = size + LINE_OVERHEAD_BYTES;
        self.connection.send_for(owner, line_size, |out| {
            if let Dialect::Gateway {
                local_name,
                switched,
            } = &self.dialect
            {
                let mut switched = switched.lock();
                if !switched.contains(account) {
                    switched.insert(account.to_owned());
                    gateway::switch_to_interest_only(out, local_name, account);
                }
            }
            match (&self.dialect, weight) {
                (Dialect::Leaf { .. }, 0) => leaf::unsub(out, &interest),
                (Dialect::Leaf { .. }, _) => leaf::sub(out, &interest),
                (Dialect::Route { .. } | Dialect::Gateway { .. }, 0) => {
                    route::encode::unsub(out, &interest);
                }
                (Dialect::Route { .. } | Dialect::Gateway { .. }, _) => {
                    route::encode::sub(out, &interest);
                }
            }
        });
    }

    /// Whether a weight that has changed by `change` to `now` must be announced.
    pub(crate) fn must_announce(&self, is_queue: bool, change: i64, now: u64) -> bool {
        // Gateways choose by round-trip time, not by weight.
        let has_weights = is_queue && !matches!(self.dialect, Dialect::Gateway { .. });
        has_weights || now == 0 || i64::try_from(now) == Ok(change)
    }
}

impl Notice {
    /// Asks the server at the other end of a link to pause or resume the publishers to this subscription.
    pub fn send(&self, link: &Arc<Connection>, is_paused: bool) {
        let (account, sub) = (self.account.name(), &self.sub);
        let site = sub.holder().and_then(|(_, site)| site);
        let site = site.filter(|_| link.kind == OriginKind::Route);
        let site = site.map(Site::as_bytes);
        let Some(mut interest) = interest(account, sub.subject(), sub.queue(), site, 0) else {
            return;
        };
        interest.account.take_if(|_| link.kind == OriginKind::Leaf);
        let mut line = Vec::new();
        route::encode::pause(&mut line, &interest, is_paused);
        // Skip a line that is too long. The interest itself was then too long to be announced.
        if line.len() <= FIELDS_BYTES_MAX {
            link.send(line.len(), |out| out.extend_from_slice(&line));
        }
    }
}

fn interest<'a>(
    account: &'a str,
    subject: &'a [u8],
    queue: Option<&'a [u8]>,
    site: Option<&'a [u8]>,
    weight: u64,
) -> Option<Interest<'a>> {
    Some(Interest {
        origin: site.and_then(Field::new),
        account: Some(Field::new(account.as_bytes())?),
        subject: Field::new(subject)?,
        queue: match queue {
            Some(name) => Some(Queue {
                name: Field::new(name)?,
                weight: weight.min(WEIGHT_MAX) as u32,
            }),
            None => None,
        },
    })
}
