//! What the API does differently for the streams of an import.

use std::sync::atomic::Ordering;

use consensus::NodeId;
use jetstream::timestamp::Timestamp;
use replicas::env::Env;
use serde::Deserialize;

use super::Api;

/// Whether this server is importing nats-server's store, and so has no clients.
pub(crate) fn is_running(env: &Env) -> bool {
    env.opened_ns.load(Ordering::Relaxed) == i64::MAX
}

/// Waits until no import is running. Whatever would change an imported stream before its comparison waits here.
pub(crate) async fn finished(api: &Api) {
    let finished = api.import_finished.notified();
    if is_running(&api.cluster.env) {
        finished.await;
    }
}

/// What a stream keeps from nats-server. These are fields of a restore request's `state`, where older releases ignore them.
#[derive(Default, Deserialize)]
pub(super) struct Inherited {
    pub weir_created: Option<Timestamp>,
    pub weir_replicas: Option<Vec<NodeId>>,
}

impl Inherited {
    /// Only the import itself chooses servers, and no stream was created in the future.
    pub(crate) fn read(env: &Env, request: &[u8]) -> Inherited {
        #[derive(Default, Deserialize)]
        struct Request {
            state: Inherited,
        }
        let Request { state } = serde_json::from_slice(request).unwrap_or_default();
        let is_past = |time: &Timestamp| (0..=env.now_ns()).contains(&time.0);
        Inherited {
            weir_created: state.weir_created.filter(is_past),
            weir_replicas: state
                .weir_replicas
                .filter(|it| is_running(env) && !it.is_empty()),
        }
    }
}
