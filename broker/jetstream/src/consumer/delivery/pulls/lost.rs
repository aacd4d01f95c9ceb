//! Pulls that may have been lost with a former leader.

use bytes::Bytes;
use wire::lost_pull::LostPull;

use super::{Waiting, send};
use crate::consumer::action::Action;
use crate::consumer::delivery::{Delivery, End, Mode};
use crate::consumer::request::PullRequest;
use crate::consumer::status;

impl Delivery {
    /// Makes the reader pull again, unless its last pull waits here.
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
        // A pull that was half served before the lost one was sent is an earlier one.
        let is_last = |waiting: &Waiting| {
            waiting.reply == reply
                && (!lost.shares_reply
                    || waiting.delivered <= lost.received
                    || waiting.is_predictable())
        };
        if pulls.waiting.iter().any(is_last) {
            return;
        }
        // Otherwise the reader would keep two pulls from now on.
        pulls.remove_if(
            |waiting| waiting.reply == reply,
            |waiting| waiting.end(End::Interrupted, out),
        );
        let headers =
            status::with_pending(status::REQUEST_TIMEOUT, request.batch, request.max_bytes);
        send(reply, headers, out);
    }
}
