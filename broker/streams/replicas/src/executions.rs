//! Which recent API requests were executed, so that none takes effect twice across a leader change.
//!
//! A leader records a request when it begins to execute it. The resulting command carries the [`RequestId`], and every
//! replica records that ID when it applies the command. So the record survives the loss of the leader.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

pub use cluster_protocol::RequestId;
use consensus::Group;
use parking_lot::Mutex;

const REMEMBERED_MAX: usize = 8192;

/// One server's table of recent requests. Clones share it.
#[derive(Default, Clone)]
pub struct Executions(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    entries: HashMap<RequestId, Entry>,
    oldest_first: VecDeque<RequestId>,
}

#[derive(Default)]
struct Entry {
    /// Whether the request has arrived directly from its client, and not only forwarded by a server.
    is_heard: bool,
    is_executed: bool,
}

impl Executions {
    /// Records that the request arrived directly from its client. Returns true if it had done so before: the client has
    /// sent it again, which counts as a new request.
    pub fn hear(&self, request: RequestId) -> bool {
        self.with(request, |entry| {
            entry.is_executed &= !entry.is_heard;
            std::mem::replace(&mut entry.is_heard, true)
        })
    }

    /// Sets whether the request is executed, and returns whether it was.
    pub fn replace(&self, request: RequestId, is_executed: bool) -> bool {
        self.with(request, |entry| {
            std::mem::replace(&mut entry.is_executed, is_executed)
        })
    }

    pub fn contains(&self, request: RequestId) -> bool {
        let table = self.0.lock();
        (table.entries.get(&request)).is_some_and(|entry| entry.is_executed)
    }

    /// Creates the recorder for a replica that has just been opened.
    pub fn recorder(&self, group: &Group) -> Recorder {
        Recorder {
            executions: self.clone(),
            replayed_until: group.progress().last_index,
        }
    }

    fn with(&self, request: RequestId, change: impl FnOnce(&mut Entry) -> bool) -> bool {
        let Table {
            entries,
            oldest_first,
        } = &mut *self.0.lock();
        if oldest_first.len() > REMEMBERED_MAX
            && let Some(oldest) = oldest_first.pop_front()
        {
            entries.remove(&oldest);
        }
        change(entries.entry(request).or_insert_with(|| {
            oldest_first.push_back(request);
            Entry::default()
        }))
    }
}

/// Notes the requests whose commands one replica applies.
pub struct Recorder {
    executions: Executions,
    /// Log entries up to this index predate the restart and are not recorded. They may be of any age, and a new
    /// connection may reuse their reply subjects.
    replayed_until: u64,
}

impl Recorder {
    pub fn applied(&self, index: u64, request: RequestId) {
        if index > self.replayed_until {
            self.executions.replace(request, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_execution_covers_the_clients_first_copy_only() {
        let (executions, request) = (Executions::default(), RequestId::of(&[b"purge"]));
        assert!(!executions.replace(request, true));
        assert!(!executions.hear(request) && executions.contains(request));
        assert!(executions.hear(request) && !executions.contains(request));
    }
}
