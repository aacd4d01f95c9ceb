//! Which recent requests this server executed, so that no request takes effect twice across a leader change.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use parking_lot::Mutex;

use super::Job;

const REMEMBERED_MAX: usize = 8192;

#[derive(Default)]
pub struct Executions(Mutex<Table>);

#[derive(Default)]
struct Table {
    entries: HashMap<u64, Entry>,
    oldest_first: VecDeque<u64>,
}

#[derive(Default)]
struct Entry {
    /// The client's own copy has arrived, as opposed to one that a server forwarded.
    is_heard: bool,
    is_executed: bool,
}

impl Executions {
    /// Notes the client's copy. True if there was one before: the client repeats itself, which is a new request.
    pub fn hear(&self, job: &Job) -> bool {
        self.with(job, |entry| {
            entry.is_executed &= !entry.is_heard;
            std::mem::replace(&mut entry.is_heard, true)
        })
    }

    /// Sets whether the request is executed here, and returns whether it was.
    pub fn replace(&self, job: &Job, is_executed: bool) -> bool {
        self.with(job, |entry| {
            std::mem::replace(&mut entry.is_executed, is_executed)
        })
    }

    pub fn contains(&self, job: &Job) -> bool {
        let key = fingerprint(job);
        self.0
            .lock()
            .entries
            .get(&key)
            .is_some_and(|entry| entry.is_executed)
    }

    fn with(&self, job: &Job, change: impl FnOnce(&mut Entry) -> bool) -> bool {
        let key = fingerprint(job);
        let Table {
            entries,
            oldest_first,
        } = &mut *self.0.lock();
        if oldest_first.len() > REMEMBERED_MAX
            && let Some(oldest) = oldest_first.pop_front()
        {
            entries.remove(&oldest);
        }
        change(entries.entry(key).or_insert_with(|| {
            oldest_first.push_back(key);
            Entry::default()
        }))
    }
}

/// Clients use a new reply subject for each request.
fn fingerprint(job: &Job) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&job.account, &job.subject, &job.reply, &job.payload).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_copy_covers_the_clients_first_copy_only() {
        let (executions, job) = (Executions::default(), crate::testing::job("STREAM.PURGE.S"));
        let forwarded = crate::peer::ForwardedRequest::new(&job, std::time::Duration::ZERO)
            .job()
            .expect("it is text");
        assert!(!executions.replace(&forwarded, true));
        assert!(!executions.hear(&job) && executions.contains(&job));
        assert!(executions.hear(&job) && !executions.contains(&job));
    }
}
