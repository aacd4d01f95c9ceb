//! Subscriptions. Each is both an entry of the session, for stored messages, and a [`Feed`], for plain ones.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::pending::Pending;
use super::{Feed, Host, JETSTREAM_PREFIX, MAX_FILTERS, Machine};
use crate::packet::{Error, Reason, Subscribe, Subscription, Unsubscribe};
use crate::session::{Filter, QoS, Request, SubscriptionOptions};
use crate::topic;

/// Servers keep MQTT state under these subjects.
const STATE_PREFIX: &[u8] = b"$MQTT.";
const TOO_MANY_FILTERS: Error = Error::new(
    Reason::QuotaExceeded,
    "the packet has too many topic filters",
);

impl Machine {
    pub(super) fn subscribe(
        &mut self,
        packet: &Subscribe<'_>,
        host: &mut impl Host,
    ) -> Result<(), Error> {
        if packet.subscriptions().nth(MAX_FILTERS).is_some() {
            return Err(TOO_MANY_FILTERS);
        }
        for subscription in packet.subscriptions() {
            if let Err(reason) = self.add(&subscription, host) {
                self.reply(Pending::FilterRefused(reason), host);
            }
        }
        self.reply(Pending::SubAck(packet.packet_id), host);
        Ok(())
    }

    /// The feed starts before the store answers, so other servers learn of it by the time of the SUBACK.
    fn add(&mut self, subscription: &Subscription<'_>, host: &mut impl Host) -> Result<(), Reason> {
        let filter = topic::filter(subscription.filter).ok_or(Reason::TopicFilterInvalid)?;
        if filter.subject.len() + Feed::queue(&filter).len() > self.limits.max_subject {
            return Err(Reason::TopicFilterInvalid);
        }
        if !is_permitted(&filter, host) {
            return Err(Reason::NotAuthorized);
        }
        let is_at_limit = self.feeds.len() >= self.limits.max_subscriptions;
        let is_new = self.position(&filter).is_err();
        if is_new && !host.admits_subscription(is_at_limit) {
            return Err(Reason::QuotaExceeded);
        }
        let mut options = subscription.options;
        if self.is_bridge {
            (options.no_local, options.retain_as_published) = (filter.share.is_empty(), true);
        }
        if self.settings.downgrade_qos2_subscribe {
            options.qos = options.qos.min(QoS::AtLeastOnce);
        }
        let feed = self.feed_for(&filter, &options);
        feed.is_forbidden.store(false, Relaxed);
        host.subscribe(&feed);
        feed.unanswered.fetch_add(1, Relaxed);
        let exclude = is_new.then(|| exclude_request(&filter, host)).flatten();
        let pending = Pending::Subscribe {
            feed,
            qos: options.qos,
        };
        let request = Request::Subscribe {
            filter,
            options,
            retained: subscription.retained,
        };
        self.ask(&request, pending, host);
        if let Some(request) = exclude {
            host.request(&request);
        }
        Ok(())
    }

    pub(super) fn unsubscribe(
        &mut self,
        packet: &Unsubscribe<'_>,
        host: &mut impl Host,
    ) -> Result<(), Error> {
        if packet.filters().nth(MAX_FILTERS).is_some() {
            return Err(TOO_MANY_FILTERS);
        }
        for filter in packet.filters().map(topic::filter) {
            match filter {
                Some(filter) => {
                    self.stop_feed(&filter, host);
                    self.ask(&Request::Unsubscribe(filter), Pending::Unsubscribe, host);
                }
                None => self.reply(Pending::FilterRefused(Reason::TopicFilterInvalid), host),
            }
        }
        self.reply(Pending::UnsubAck(packet.packet_id), host);
        Ok(())
    }

    /// Resumes the subscriptions of a stored session. Neither a missing permission nor a lowered limit removes any.
    pub(super) fn restore(
        &mut self,
        subscriptions: Vec<(Filter, SubscriptionOptions)>,
        host: &mut impl Host,
    ) {
        for (filter, options) in subscriptions {
            let feed = self.feed_for(&filter, &options);
            self.apply_permissions(&feed, host);
            if self.has_claimed
                && let Some(request) = exclude_request(&filter, host)
            {
                host.request(&request);
            }
        }
    }

    pub(super) fn recheck_subscriptions(&mut self, host: &mut impl Host) {
        self.has_forbidden = false;
        for feed in self.feeds.clone() {
            self.apply_permissions(&feed, host);
        }
    }

    fn apply_permissions(&mut self, feed: &Arc<Feed>, host: &mut impl Host) {
        let is_forbidden = !is_permitted(feed.filter(), host);
        feed.is_forbidden.store(is_forbidden, Relaxed);
        self.has_forbidden |= is_forbidden;
        match is_forbidden {
            true => host.unsubscribe(feed.filter()),
            false => host.subscribe(feed),
        }
    }

    /// Whether the store may have delivered a message on this subject only because of a forbidden subscription. It does not
    /// report which one matched. A shared subscription gets a delivery of its own, so any match of one counts.
    pub(super) fn is_of_forbidden_subscription(&self, subject: &[u8]) -> bool {
        if !self.has_forbidden {
            return false;
        }
        let mut has_forbidden = false;
        let mut has_permitted = false;
        for feed in self.feeds.iter().filter(|feed| feed.matches(subject)) {
            match feed.is_forbidden.load(Relaxed) {
                true if !feed.filter().share.is_empty() => return true,
                true => has_forbidden = true,
                false => has_permitted = true,
            }
        }
        has_forbidden && !has_permitted
    }

    /// The store refuses only a filter that the session lacks, so the answer to a feed's last SUBSCRIBE decides.
    pub(super) fn subscription_answered(
        &mut self,
        feed: &Arc<Feed>,
        is_refused: bool,
        host: &mut impl Host,
    ) {
        if feed.unanswered.fetch_sub(1, Relaxed) == 1
            && is_refused
            && let Ok(index) = self.position(feed.filter())
            && Arc::ptr_eq(&self.feeds[index], feed)
        {
            self.stop_feed(feed.filter(), host);
        }
    }

    fn position(&self, filter: &Filter) -> Result<usize, usize> {
        self.feeds
            .binary_search_by(|feed| feed.filter().cmp(filter))
    }

    /// The feed of this filter, which is added if there is none.
    fn feed_for(&mut self, filter: &Filter, options: &SubscriptionOptions) -> Arc<Feed> {
        match self.position(filter) {
            Ok(index) => {
                self.feeds[index].set_options(options);
                self.feeds[index].clone()
            }
            Err(index) => {
                let feed = Arc::new(Feed::new(filter.clone(), options, self.format));
                self.feeds.insert(index, feed.clone());
                feed
            }
        }
    }

    fn stop_feed(&mut self, filter: &Filter, host: &mut impl Host) {
        if let Ok(index) = self.position(filter) {
            self.feeds.remove(index);
            host.unsubscribe(filter);
        }
    }
}

/// `None` if the user may receive all that the filter matches, or if the store withholds nothing.
fn exclude_request(filter: &Filter, host: &impl Host) -> Option<Request<'static>> {
    host.space()?;
    let exclusions = host.exclusions(filter);
    (!exclusions.is_empty()).then(|| Request::Exclude(filter.clone(), exclusions))
}

fn is_permitted(filter: &Filter, host: &mut impl Host) -> bool {
    let is_reserved = |prefix: &[u8]| filter.subject.starts_with(prefix);
    !is_reserved(STATE_PREFIX) && !is_reserved(JETSTREAM_PREFIX) && host.may_subscribe(filter)
}
