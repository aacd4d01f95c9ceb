//! Applies the consumer's delivery rates. A message that waits for a token is not delivered, so it is not in flight.

use crate::consumer::info::DeliveryRateInfo;
use crate::consumer::throttle::{RateSnapshot, Throttle};

use super::Delivery;

impl Delivery {
    pub fn has_rate(&self) -> bool {
        self.throttle.is_some()
    }

    /// `None` without a delivery rate.
    pub fn delivery_rate_info(&self, now_ns: i64) -> Option<DeliveryRateInfo> {
        Some(
            self.throttle
                .as_ref()?
                .info(now_ns, self.tenants_held_by_rate()),
        )
    }

    /// The token buckets, for the next leader. Nothing may be delivered afterwards.
    pub fn snapshot_rates(&self) -> Option<RateSnapshot> {
        let consumer_seq = self.state.delivered().consumer_seq;
        Some(self.throttle.as_ref()?.snapshot(consumer_seq))
    }

    /// Continues with the previous leader's buckets, unless the log has later deliveries. Call it before the first run.
    pub fn resume_rates(&mut self, now_ns: i64, snapshot: RateSnapshot) {
        let consumer_seq = self.state.delivered().consumer_seq;
        if let Some(throttle) = Throttle::restored(now_ns, snapshot, consumer_seq) {
            self.throttle = Some(Box::new(throttle));
            self.mark_throttled_tenants(true);
            self.follow_rates(now_ns);
        }
    }

    /// Applies the delivery rates of the current configuration.
    pub(super) fn follow_rates(&mut self, now_ns: i64) {
        let rates = self.config.delivery_rates();
        if rates == self.throttle.as_ref().map(|throttle| throttle.rates()) {
            return;
        }
        self.mark_throttled_tenants(false);
        let former = self.throttle.take();
        self.throttle = rates.map(|rates| {
            let mut throttle = former.unwrap_or_default();
            throttle.set_rates(now_ns, rates);
            throttle
        });
        self.mark_throttled_tenants(true);
    }

    fn mark_throttled_tenants(&mut self, is_throttled: bool) {
        if let (Some(throttle), Some(lanes)) = (&self.throttle, self.scheduler.lanes_mut()) {
            for tenant in throttle.throttled_tenants() {
                lanes.set_throttled(tenant, is_throttled);
            }
        }
    }

    /// Unthrottles the tenants that have a token again.
    pub(super) fn refill_tokens(&mut self, now_ns: i64) {
        if let (Some(throttle), Some(lanes)) = (&mut self.throttle, self.scheduler.lanes_mut()) {
            while let Some(tenant) = throttle.next_refilled(now_ns) {
                lanes.set_throttled(&tenant, false);
            }
        }
    }

    /// Whether the rates allow no delivery now, to any tenant.
    pub(super) fn is_throttled(&self, now_ns: i64) -> bool {
        (self.throttle.as_ref()).is_some_and(|throttle| throttle.opens_at_ns() > now_ns)
    }

    pub(super) fn take_token(&mut self, now_ns: i64, subject: &[u8], is_redelivery: bool) {
        let Some(throttle) = &mut self.throttle else {
            return;
        };
        throttle.was_redelivery = is_redelivery;
        let lanes = self.scheduler.lanes_mut();
        let tenant = (lanes.as_ref()).map_or(&[][..], |lanes| lanes.settings().tenant_of(subject));
        if throttle.take(now_ns, tenant)
            && let Some(lanes) = lanes
        {
            lanes.set_throttled(tenant, true);
        }
    }

    /// The next time at which a token allows a delivery, or a tenant's full bucket can be dropped.
    pub(super) fn next_token_ns(&self) -> Option<i64> {
        let throttle = self.throttle.as_ref()?;
        let opens_at_ns = self
            .held_until_ns(self.pace.seen_ns())
            .filter(|_| self.is_wanted());
        opens_at_ns
            .into_iter()
            .chain(throttle.next_timer_ns())
            .min()
    }

    /// Counts the time in which a rate holds messages back.
    pub(super) fn count_throttled_time(&mut self, now_ns: i64) {
        let Some(throttle) = &self.throttle else {
            return;
        };
        let for_tenant = (throttle.next_timer_ns()).filter(|_| self.tenants_held_by_rate() > 0);
        let until_ns = self.held_until_ns(now_ns).max(for_tenant);
        if let Some(throttle) = &mut self.throttle {
            throttle.set_holding(now_ns, until_ns);
        }
    }

    /// If there are messages to send but the rates allow none, returns when the next token is available.
    fn held_until_ns(&self, now_ns: i64) -> Option<i64> {
        let opens_at_ns = self.throttle.as_ref()?.opens_at_ns();
        (opens_at_ns > now_ns && self.has_messages()).then_some(opens_at_ns)
    }

    fn tenants_held_by_rate(&self) -> u64 {
        let lanes = self.scheduler.lanes();
        lanes.map_or(0, |lanes| lanes.queues().tenants_held_by_rate())
    }
}
