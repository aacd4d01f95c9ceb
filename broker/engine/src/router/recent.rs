//! The latest requests that this server handled as a leader.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

use parking_lot::Mutex;

use super::Job;

/// Latest requests that a leader knows again.
const KNOWN_MAX: usize = 1024;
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

/// The latest requests that this server did as a leader.
#[derive(Default)]
pub struct Known(Mutex<VecDeque<u64>>);

impl Known {
    /// Takes note of a request that is about to be done. False for a copy of one that was.
    pub(super) fn add(&self, job: &Job) -> bool {
        let print = print(job);
        let mut known = self.0.lock();
        if job.is_passed && known.contains(&print) {
            return false;
        }
        if known.len() == KNOWN_MAX {
            known.pop_front();
        }
        known.push_back(print);
        true
    }
}

/// Clients want each answer on a subject of its own.
fn print(job: &Job) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&job.account, &job.subject, &job.reply, &job.payload).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    fn job(reply: &str, is_passed: bool) -> Job {
        Job {
            reply: reply.to_owned(),
            is_passed,
            ..testing::job("STREAM.PURGE.S")
        }
    }

    #[test]
    fn a_copy_is_done_once_and_what_a_client_sends_always() {
        let known = Known::default();
        assert!(known.add(&job("a", false)) && !known.add(&job("a", true)));
        assert!(known.add(&job("b", true)) && !known.add(&job("b", true)));
        assert!(
            known.add(&job("b", false)),
            "nobody may have heard the answer to the copy"
        );
        assert!(
            known.add(&job("b", false)),
            "somebody uses the subject again"
        );
    }

    #[tokio::test]
    async fn what_is_passed_on_is_the_same_request() {
        let job = job("a", false);
        let passed = crate::peer::ForwardedRequest::new(&job, std::time::Duration::from_secs(2));
        let there = passed.job().expect("it is text");
        assert_eq!(print(&there), print(&job));
        assert!(there.is_passed);
    }
}
