//! Routes requests to the responsible leader when it is on another server or is changing.
//!
//! [`lookup`] finds the leader. What arrives while there is none is buffered, then [offered](offer) to the next leader and
//! [retried](retry) until a deadline, after which its client gets an error. The kinds of traffic differ in what may
//! safely be repeated: API [`requests`], [`publishes`], [`pulls`] and direct [`gets`].

mod gets;
mod job;
pub(crate) mod lookup;
mod parking;
mod proposed;
pub(crate) mod publishes;
pub(crate) mod pulls;
mod queue;
mod reply;
mod requests;
mod stream;
pub(crate) mod waiting_pulls;

use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use coordination::Cluster;
pub(crate) use job::Job;
pub(crate) use queue::{Lane, RequestQueue};
use replicas::env::Env;
use replicas::listening::Listening;
use replicas::peer::{Rpc, rpc};
pub(crate) use requests::Admission;
pub(crate) use stream::StreamRoutes;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

/// Time between two attempts to reach a leader.
const RETRY: Duration = Duration::from_millis(10);
/// How long a leader may take to accept or decline an offer.
const OFFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of forwarded requests that wait for their reply subject to have a subscriber.
const AWAITING_INTEREST_MAX: usize = 16 * 1024;

pub(crate) struct Router {
    cluster: Arc<Cluster>,
    /// API requests for this server's workers.
    pub queue: RequestQueue,
    parking: Arc<parking::Parking>,
    awaiting_interest: Arc<Semaphore>,
    /// Wakes the task that reports [`waiting_pulls`].
    pulls_changed: Arc<Notify>,
    pub proposed: proposed::Proposed,
}

impl Router {
    pub(crate) fn new(cluster: Arc<Cluster>) -> Arc<Router> {
        Arc::new(Router {
            queue: RequestQueue::new(Arc::downgrade(&cluster)),
            cluster,
            parking: Arc::default(),
            awaiting_interest: Arc::new(Semaphore::new(AWAITING_INTEREST_MAX)),
            pulls_changed: Arc::default(),
            proposed: proposed::Proposed::default(),
        })
    }
}

/// Offers a request to a leader. Returns whether the leader accepted it, or `None` if that is unknown.
async fn offer(env: &Env, leader: NodeId, request: impl Rpc<Reply = bool>) -> Option<bool> {
    rpc::call(&*env.peers, leader, &request, OFFER_TIMEOUT).await
}

/// Pauses before another attempt; false if it is too late for one.
async fn retry(deadline: Instant) -> bool {
    let is_in_time = Instant::now() < deadline;
    if is_in_time {
        tokio::time::sleep(RETRY).await;
    }
    is_in_time
}
