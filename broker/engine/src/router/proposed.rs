//! Requests whose change this server proposed to the meta group.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::Job;

/// Changes that wait for the log of all streams, and the largest of them that is kept.
const PROPOSED_MAX: usize = 256;
const PROPOSED_BYTES_MAX: usize = 64 * 1024;

/// The latest changes of streams that were asked for here while this server decided on them. When it does no more it
/// still answers those that are made, and passes on those that its log refused.
#[derive(Default)]
pub struct Proposed(Mutex<VecDeque<Job>>);

impl Proposed {
    pub(super) fn add(&self, job: &Job) {
        if job.payload.len() <= PROPOSED_BYTES_MAX {
            let mut proposed = self.0.lock();
            if proposed.len() == PROPOSED_MAX {
                proposed.pop_front();
            }
            proposed.push_back(job.clone());
        }
    }

    pub fn take(&self, account: &str, reply: &str) -> Option<Job> {
        let mut proposed = self.0.lock();
        let is_meant = |job: &Job| job.account == account && job.reply == reply;
        let place = proposed.iter().position(is_meant)?;
        proposed.remove(place)
    }
}
