//! Requests whose change this server proposed to the meta group.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::Job;

/// The maximum number of remembered requests, and the maximum size of one.
const PROPOSED_MAX: usize = 256;
const PROPOSED_BYTES_MAX: usize = 64 * 1024;

/// The latest stream changes that this server proposed as the meta leader. After it steps down, it still responds to
/// those that are applied, and forwards those that its log refused.
#[derive(Default)]
pub(crate) struct Proposed(Mutex<VecDeque<Job>>);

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

    pub(crate) fn take(&self, account: &str, reply: &str) -> Option<Job> {
        let mut proposed = self.0.lock();
        let is_meant = |job: &Job| job.account == account && job.reply == reply;
        let place = proposed.iter().position(is_meant)?;
        proposed.remove(place)
    }
}
