//! Pulls whose receiver has lost its grant.

use super::Waiting;
use crate::consumer::action::Action;
use crate::consumer::delivery::{Delivery, End, Mode};

impl Delivery {
    /// Ends the waiting pulls that have exactly one of these reply subjects. They get a timeout status, so a client
    /// that is still allowed to pull does so again.
    pub fn end_withdrawn_pulls(&mut self, replies: &[&[u8]], out: &mut Vec<Action>) {
        let Mode::Pull(pulls) = &mut self.mode else {
            return;
        };
        let is_withdrawn = |waiting: &Waiting| replies.contains(&&waiting.reply[..]);
        pulls.remove_if(is_withdrawn, |waiting| waiting.end(End::Interrupted, out));
    }
}
