//! Offers a batch of messages to a server that holds a stream.

use std::time::Duration;

use consensus::NodeId;
use tokio::time::{sleep, timeout};

use crate::env::Env;
use crate::peer::{Rpc, rpc};

/// How long a stream may take to commit a batch.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const ONLINE_POLL: Duration = Duration::from_millis(250);

/// `None` unless `node` leads the stream and answers in time. `here` handles the request if that is this server.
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
    // The stream has a new leader long before the call to a silent server times out.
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
