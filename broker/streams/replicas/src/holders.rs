//! Offers a batch of messages to a server that holds a stream.

use std::time::Duration;

use consensus::NodeId;
use tokio::time::{sleep, timeout};

use crate::env::Env;
use crate::peer::{Rpc, rpc};

/// How long a stream may take to commit a batch.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const ONLINE_POLL: Duration = Duration::from_millis(250);

/// Offers the batch to `node`, or calls `here` if that is this server. Returns `None` unless `node` leads the stream
/// and responds in time.
pub async fn offer<T>(
    env: &Env,
    node: NodeId,
    request: &impl Rpc<Reply = Option<T>>,
    here: impl Future<Output = Option<T>>,
) -> Option<T> {
    if node == env.node() {
        return timeout(STORE_TIMEOUT, here).await.ok().flatten();
    }
    if !env.peers.is_online(node) {
        return None;
    }
    // Give up when the server goes offline, because the stream elects a new leader long before the call would time out.
    let is_offline = async {
        while env.peers.is_online(node) {
            sleep(ONLINE_POLL).await;
        }
    };
    tokio::select! {
        biased;
        reply = rpc::call(&*env.peers, node, request, STORE_TIMEOUT) => reply.flatten(),
        () = is_offline => None,
    }
}
