//! Delays forwarded requests until their reply subject has a subscriber.
//!
//! A client subscribes to its reply subject and sends its request at once. Normally both reach the leader in this
//! order. A request that another replica forwarded can overtake the subscription, and its response would then be lost.

use std::sync::Arc;
use std::time::Duration;

use replicas::bus::{Bus, Handler, Incoming};
use tokio::time::{Instant, sleep};

use super::Router;

/// How much longer to wait for the client's interest. After that, the client counts as gone.
const GRACE: Duration = Duration::from_secs(1);
/// The time between the first two checks for interest. It doubles each time, up to a second, because a client
/// whose interest does not arrive soon is usually gone.
const LOOK_MIN: Duration = Duration::from_millis(1);
const LOOK_MAX: Duration = Duration::from_millis(50);

/// Gives the leader a request that another replica forwarded, once a reply can reach the client.
pub(crate) fn take(router: &Router, handler: &Arc<dyn Handler>, message: &Incoming<'_>) {
    let bus = &router.cluster.env.bus;
    let place = match is_awaited(&**bus, message) {
        true => None,
        false => router.awaiting_interest.clone().try_acquire_owned().ok(),
    };
    let Some(place) = place else {
        return handler.deliver(message);
    };
    let request = message.to_forwarded();
    let (bus, handler, account) = (bus.clone(), handler.clone(), message.account.to_owned());
    tokio::spawn(async move {
        let request = Incoming::from_forwarded(&request, &account);
        if let Some(reply) = reply(&request) {
            until_awaited(&*bus, &account, reply).await;
        }
        handler.deliver(&request);
        drop(place);
    });
}

/// Returns once the reply subject has a subscriber, or the client is certainly gone.
pub(crate) async fn until_awaited(bus: &dyn Bus, account: &str, reply: &str) {
    let end = Instant::now() + GRACE;
    let mut pause = LOOK_MIN;
    while !bus.has_interest(account, reply) && Instant::now() < end {
        sleep(pause).await;
        pause = (2 * pause).min(LOOK_MAX);
    }
}

/// Whether the reply subject has a subscriber, as far as this server knows.
fn is_awaited(bus: &dyn Bus, message: &Incoming<'_>) -> bool {
    reply(message).is_none_or(|reply| bus.has_interest(message.account, reply))
}

fn reply<'a>(message: &Incoming<'a>) -> Option<&'a str> {
    message
        .reply
        .and_then(|reply| std::str::from_utf8(reply).ok())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use replicas::bus::{Outgoing, SubscriptionId};

    use super::*;

    /// Hears of a subscriber only after so many looks.
    struct Late {
        after: usize,
        looks: AtomicUsize,
    }

    impl Bus for Late {
        fn subscribe(&self, _: &str, _: &str, _: Arc<dyn Handler>) -> SubscriptionId {
            SubscriptionId(0)
        }

        fn unsubscribe(&self, _: SubscriptionId) {}

        fn publish(&self, _: &str, _: &[Outgoing]) {}

        fn has_interest(&self, _: &str, _: &str) -> bool {
            self.looks.fetch_add(1, Ordering::Relaxed) >= self.after
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_about_to_be_heard_of_waits_little_and_who_is_gone_costs_little() {
        let wait = async |after| {
            let looks = AtomicUsize::new(0);
            let (bus, begun) = (Late { after, looks }, Instant::now());
            until_awaited(&bus, "A", "inbox").await;
            (begun.elapsed(), bus.looks.into_inner())
        };
        assert_eq!(wait(0).await, (Duration::ZERO, 1));
        assert!(wait(2).await.0 <= Duration::from_millis(5));
        let (waited, looks) = wait(usize::MAX).await;
        assert!(waited >= GRACE && waited <= GRACE + 2 * LOOK_MAX && looks < 40);
    }
}
