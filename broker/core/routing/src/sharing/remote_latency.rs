//! The part of a service's latency that only the responder's server can measure.
//!
//! The reply subject of a measured request ends with a mark. A server that receives such a request from another one
//! records its arrival. When a local client responds, the server publishes the elapsed time on a subject below the
//! reply subject. An account's messages share one connection, so the measurement arrives right before the response.

use std::{sync::Arc, time::Instant};

use parking_lot::Mutex;

use crate::{
    batch,
    model::{
        account::Account,
        delivery::{Delivery, Handler, OriginKind, Publish},
        latency::{MARK, RemoteLatency, RemoteMeasurements},
        subscription::{Sub, Target},
    },
    publisher::Publisher,
    request_info, reserved,
    router::Router,
};

/// The reply subjects of all measured requests.
const MEASURED: &[u8] = b"_R_.*.*.T";
/// Limit on requests that await a response. Unanswered ones accumulate; at the limit all are dropped.
const REQUESTS_MAX: usize = 8192;

impl Router {
    /// Records the arrival of a measured request from another server.
    #[cold]
    pub fn begin_measurement(&self, account: &Arc<Account>, reply: &[u8]) {
        let mut is_new = false;
        let measurements = account.remote_measurements.get_or_init(|| {
            is_new = true;
            Arc::new(RemoteMeasurements {
                registry: Arc::downgrade(&self.registry),
                account: Arc::downgrade(account),
                requests: Mutex::default(),
            })
        });
        {
            let mut requests = measurements.requests.lock();
            if requests.len() >= REQUESTS_MAX {
                requests.clear();
            }
            requests.insert(reply.into(), Instant::now());
        }
        if is_new {
            let sub = Sub::internal(Target::Handler(measurements.clone()), MEASURED, false);
            batch::run(|| account.insert(&sub));
        }
    }
}

impl Handler for RemoteMeasurements {
    fn deliver(&self, response: &Delivery<'_>) {
        if response.origin.kind != OriginKind::Client {
            return;
        }
        let Some(arrived_at) = self.requests.lock().remove(response.routed) else {
            return;
        };
        let measured_ns = arrived_at.elapsed().as_nanos() as u64;
        let (Some(registry), Some(account)) = (self.registry.upgrade(), self.account.upgrade())
        else {
            return;
        };
        let responder = request_info::of_sender(&registry, response.origin, &account, true);
        let part = RemoteLatency {
            service: measured_ns.saturating_sub(responder.rtt),
            responder,
        };
        let publish = Publish {
            subject: &[
                response.routed.strip_suffix(MARK).unwrap_or_default(),
                reserved::MEASUREMENT,
            ]
            .concat(),
            payload: &serde_json::to_vec(&part).unwrap_or_default(),
            ..Publish::default()
        };
        Publisher::new(&account).publish(&publish);
    }
}
