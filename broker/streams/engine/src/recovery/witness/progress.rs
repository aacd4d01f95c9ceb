//! This server's side of the exchange of records: its store's marks, and what it has witnessed of the others.

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::NodeId;
use consensus::formation::ClusterId;
use coordination::verdict::Rollback;
use coordination::verdict::witnesses::Inquiry;
use replicas::env::StorageEnv;
use replicas::witness::{Entry, Stage, Statement};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::stored::{Own, Stored};

/// The shortest time between two marks. A rollback by less may go unnoticed.
pub(super) const MARK_INTERVAL: Duration = Duration::from_millis(500);
/// The number of former members whose records are kept, so that a restored one is still recognized.
const FORMER_MEMBERS_MAX: usize = 16;

/// The state of a store that belongs to a cluster.
pub(super) struct Progress {
    stored: Stored,
    own: Own,
    /// The WAL's count of appends at the last mark.
    appends: u64,
    marked: Instant,
    has_new_records: bool,
}

impl Progress {
    /// Reads the store's records into the inquiry.
    pub(super) fn open(env: &StorageEnv, cluster: ClusterId, inquiry: &mut Inquiry) -> Progress {
        let (stored, own, witnessed) = Stored::open(&env.wal, cluster);
        let volumes = own.volume_id.as_ref().zip(env.options.volume_id.as_ref());
        inquiry.suspicion = if own.is_rebuilding {
            Some(Rollback::Unfinished)
        } else if volumes.is_some_and(|(last, now)| last != now) {
            Some(Rollback::NewVolume)
        } else {
            own.is_unsynced.then_some(Rollback::Unsynced)
        };
        inquiry.witnessed = witnessed;
        inquiry.formerly_configured = own.configured;
        inquiry.own.cluster = Some(cluster);
        inquiry.own.is_renamed = own.record.number() > 0 && own.record.name != inquiry.own.name;
        inquiry.own.own = own.record.clone();
        Progress {
            stored,
            own,
            appends: 0,
            marked: Instant::now(),
            has_new_records: false,
        }
    }

    pub(super) fn rolled_back_ns(&self) -> i64 {
        self.own.rolled_back_ns
    }

    /// The statement for the peers, which must not have a mark that a crash could take back.
    pub(super) fn statement(&self, inquiry: &Inquiry) -> Statement {
        Statement {
            own: self.stored.committed_record(),
            ..inquiry.own.clone()
        }
    }

    /// Stores the first mark of this start. Call it before any replica is released.
    pub(super) fn enter(
        &mut self,
        env: &StorageEnv,
        entry: Entry,
        stage: Stage,
        inquiry: &mut Inquiry,
        agreeing: &BTreeSet<NodeId>,
    ) {
        let own = &mut self.own;
        own.record = inquiry.furthest(agreeing);
        own.record
            .begin(&inquiry.own.name, inquiry.own.start, entry);
        own.volume_id = env.options.volume_id.clone().or(own.volume_id.take());
        own.configured = Some(inquiry.configured);
        own.is_unsynced = env.wal.has_sync_interval();
        own.is_rebuilding = stage == Stage::Rebuilding;
        if own.is_rebuilding {
            own.rolled_back_ns = env.now_ns();
        }
        inquiry.own.own = own.record.clone();
        inquiry.own.stage = stage;
        self.stored.write_own(&self.own);
    }

    pub(super) fn finish_rebuild(&mut self, inquiry: &mut Inquiry) {
        inquiry.own.stage = Stage::Serving;
        self.own.is_rebuilding = false;
        self.stored.write_own(&self.own);
    }

    /// Advances the mark if entries were appended since the last one, and stores what peers have reported. Neither costs
    /// an fsync while entries keep coming.
    pub(super) fn advance(&mut self, env: &StorageEnv, inquiry: &mut Inquiry) {
        if self.marked.elapsed() < MARK_INTERVAL {
            return;
        }
        self.marked = Instant::now();
        let appends = env.wal.appends();
        if self.stored.commit_overdue(&self.own) && appends != self.appends {
            self.appends = appends;
            self.own.record.advance();
            inquiry.own.own = self.own.record.clone();
            self.stored.queue_own(&self.own);
        }
        self.store_witnessed(inquiry);
    }

    fn store_witnessed(&mut self, inquiry: &Inquiry) {
        if std::mem::take(&mut self.has_new_records) {
            self.stored.queue_witnessed(&inquiry.witnessed);
        }
    }

    /// Takes the newer records of these peers, which must share this store's history.
    pub(super) fn witness(&mut self, inquiry: &mut Inquiry, peers: &BTreeSet<NodeId>) {
        let testimonies = inquiry.testimonies.iter();
        for (peer, testimony) in testimonies.filter(|(peer, _)| peers.contains(peer)) {
            let has_entered = testimony.statement.stage.has_entered();
            for (node, record) in testimony.records(*peer) {
                if node == inquiry.node {
                    continue;
                }
                let known = inquiry.witnessed.get(&node);
                // A start that was confirmed without this server continues, even from before the last mark seen here.
                let is_continued =
                    |known| node == *peer && has_entered && !record.is_replaced_by(known);
                let is_new = known.map_or(record.number() > 0, |known| {
                    record.supersedes(known) || !known.includes(record) && is_continued(known)
                });
                if is_new {
                    inquiry.witnessed.insert(node, record.clone());
                    self.has_new_records = true;
                }
            }
        }
    }

    /// Drops the records of former members beyond the limit.
    pub(super) fn prune(&mut self, inquiry: &mut Inquiry, is_member: impl Fn(NodeId) -> bool) {
        let former = inquiry
            .witnessed
            .keys()
            .copied()
            .filter(|node| !is_member(*node));
        for node in Vec::from_iter(former.skip(FORMER_MEMBERS_MAX)) {
            inquiry.witnessed.remove(&node);
        }
    }

    /// Records an orderly stop. Nothing may be appended afterwards. The receiver gets a value once that is durable.
    pub(super) fn close(
        &mut self,
        env: &StorageEnv,
        inquiry: &mut Inquiry,
    ) -> oneshot::Receiver<()> {
        self.store_witnessed(inquiry);
        if env.wal.appends() != self.appends {
            self.own.record.advance();
            inquiry.own.own = self.own.record.clone();
        }
        self.own.is_unsynced = false;
        self.stored.write_own(&self.own)
    }
}
