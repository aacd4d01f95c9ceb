//! Pulls that may have been lost with a former leader.

use bytes::Bytes;
use wire::lost_pull::LostPull;

use super::{Waiting, send};
use crate::consumer::action::Action;
use crate::consumer::delivery::{Delivery, End, Mode};
use crate::consumer::request::PullRequest;
use crate::consumer::status;

impl Delivery {
    /// Sends a timeout status so that the client pulls again, unless its latest pull is still in the queue.
    pub fn end_lost_pull(
        &mut self,
        lost: LostPull,
        payload: &[u8],
        reply: Bytes,
        out: &mut Vec<Action>,
    ) {
        let (Mode::Pull(pulls), Ok(request)) = (&mut self.mode, PullRequest::parse(payload)) else {
            return;
        };
        // Pulls may share a reply subject. A queued pull that was already half served when the lost pull was sent is an
        // earlier pull, not the lost one.
        let is_last = |waiting: &Waiting| {
            waiting.reply == reply
                && (!lost.shares_reply
                    || waiting.delivered <= lost.received
                    || waiting.is_predictable())
        };
        if pulls.waiting.iter().any(is_last) {
            return;
        }
        // End the earlier pulls too. Otherwise the client would keep two pulls open from now on.
        pulls.remove_if(
            |waiting| waiting.reply == reply,
            |waiting| waiting.end(End::Interrupted, out),
        );
        let headers =
            status::with_pending(status::REQUEST_TIMEOUT, request.batch, request.max_bytes);
        send(reply, headers, out);
    }
}
