//! Paces a sender by the backlog of its receivers' connections, even on other servers.
//!
//! The local backlog is read directly. For remote receivers, the other servers are probed after every [`PROBE_BYTES`],
//! while sending continues within a window. Small flows never probe.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;

use crate::env::Env;
use crate::peer::rpc;

pub(super) const PROBE_BYTES: usize = 1024 * 1024;
/// The bytes that may be sent while a probe is unanswered.
const WINDOW_BYTES: usize = 8 * PROBE_BYTES;
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The pace of one sender.
#[derive(Default)]
pub(crate) struct Pacer(Arc<Mutex<Window>>);

#[derive(Default)]
struct Window {
    /// Bytes sent since the last probe began.
    sent: usize,
    is_probing: bool,
    /// The subject that a probe last found congested.
    congested: Option<String>,
}

impl Pacer {
    pub(crate) fn sent(&self, bytes: usize) {
        self.0.lock().sent += bytes;
    }

    /// Whether to wait before sending to `subject`. Call it again after a pause.
    pub(crate) fn must_wait(&self, env: &Env, account: &str, subject: &str) -> bool {
        let backlog = env.bus.backlog(account, subject);
        if backlog.is_congested || !backlog.is_remote {
            return backlog.is_congested;
        }
        let mut window = self.0.lock();
        let is_congested = window.congested.as_deref() == Some(subject);
        if !window.is_probing && (is_congested || window.sent >= PROBE_BYTES) {
            (window.sent, window.is_probing) = (0, true);
            self.probe(env, account, subject.to_owned());
        }
        is_congested || window.sent >= WINDOW_BYTES
    }

    fn probe(&self, env: &Env, account: &str, subject: String) {
        let answer = probe(env, account, &subject, false);
        let window = self.0.clone();
        tokio::spawn(async move {
            let is_congested = answer.await;
            let mut window = window.lock();
            window.is_probing = false;
            if is_congested {
                window.congested = Some(subject);
            } else {
                window.congested.take_if(|known| *known == subject);
            }
        });
    }
}

/// Whether any other server finds the receivers of `subject` congested.
pub(super) fn probe(
    env: &Env,
    account: &str,
    subject: &str,
    is_reply: bool,
) -> impl Future<Output = bool> + Send + use<> {
    let request = rpc::IsCongested {
        is_reply,
        account: account.to_owned(),
        subject: subject.to_owned(),
    };
    let call = |node| rpc::call(&*env.peers, node, &request, PROBE_TIMEOUT);
    let answers = join_all(env.peers.online().into_iter().map(call));
    async move { answers.await.contains(&Some(true)) }
}
