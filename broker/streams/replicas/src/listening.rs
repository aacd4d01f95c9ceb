//! Subscriptions that end when they are dropped.

use std::sync::Arc;

use crate::bus::{Bus, Handler, SubscriptionId};

pub struct Listening {
    pub bus: Arc<dyn Bus>,
    pub ids: Vec<SubscriptionId>,
}

impl Listening {
    pub fn open(
        bus: &Arc<dyn Bus>,
        account: &str,
        subject: &str,
        handler: Arc<dyn Handler>,
    ) -> Self {
        Listening {
            bus: bus.clone(),
            ids: vec![bus.subscribe(account, subject, handler)],
        }
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.ids.iter().for_each(|id| self.bus.unsubscribe(*id));
    }
}
