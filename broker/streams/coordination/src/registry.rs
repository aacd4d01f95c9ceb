//! The stream replicas of this server.

mod census;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use census::Totals;
use census::{Census, Entry};
use parking_lot::{Mutex, RwLock};
use replicas::activity::{Duty, Queues};
use replicas::leader::LocalStream;
use replicas::meta::StreamKey;
use replicas::meta::allowance::{self, TierUsage};
use replicas::replica::Replica;

use super::offline::OfflineReplicas;

/// The census is updated after so many replicas have closed, or they would pile up in its queues while no report is requested.
const CLOSED_PER_CENSUS: u64 = 1024;

#[derive(Default)]
pub struct Registry {
    open: RwLock<Open>,
    queues: Arc<Queues>,
    /// Locked before `open`. Its holder never waits for a replica's state.
    census: Mutex<Census>,
    /// How many replicas have been closed.
    closed: AtomicU64,
    /// Replicas that are out of service. One that failed while it was open is in both lists until it is reopened.
    pub offline: OfflineReplicas,
}

#[derive(Default)]
struct Open {
    /// Each replica is listed with its group, so that comparing the list with the meta state reads no replica.
    by_key: BTreeMap<StreamKey, (u64, Arc<LocalStream>)>,
    by_group: BTreeMap<u64, Arc<LocalStream>>,
}

impl Open {
    fn of_account(&self, account: &str) -> impl Iterator<Item = &Arc<LocalStream>> {
        let from = self.by_key.range((account.to_owned(), String::new())..);
        from.map_while(move |(key, (_, local))| (key.0 == account).then_some(local))
    }
}

/// Collects replicas, and counts each as a unit of work for the tests that check how cost scales.
fn visit<'a>(replicas: impl Iterator<Item = &'a Arc<LocalStream>>) -> Vec<Arc<LocalStream>> {
    replicas
        .inspect(|_| subject::work::add(1))
        .cloned()
        .collect()
}

/// The keys of `streams` that `open` does not have with the same group. Both are ordered by key, so one pass suffices.
fn difference<'a, 'b>(
    streams: impl Iterator<Item = ((&'a str, &'a str), u64)>,
    open: impl Iterator<Item = (&'b StreamKey, u64)>,
) -> BTreeSet<StreamKey> {
    let mut open = open.peekable();
    let mut keys = BTreeSet::new();
    for ((account, name), group) in streams {
        let order = |key: &StreamKey| (key.0.as_str(), key.1.as_str()).cmp(&(account, name));
        while open.next_if(|(key, _)| order(key).is_lt()).is_some() {}
        let found = open.next_if(|(key, _)| order(key).is_eq());
        if found.is_none_or(|(_, other)| other != group) {
            keys.insert((account.to_owned(), name.to_owned()));
        }
    }
    keys
}

impl Registry {
    /// The open replicas, ordered by account and name. Periodic work uses [`Registry::due`] instead.
    pub fn all(&self) -> Vec<Arc<LocalStream>> {
        visit(self.open.read().by_key.values().map(|(_, local)| local))
    }

    /// How many replicas are open.
    pub fn count(&self) -> usize {
        self.open.read().by_key.len()
    }

    /// The open replicas of one account, ordered by name.
    pub fn of_account(&self, account: &str) -> Vec<Arc<LocalStream>> {
        visit(self.open.read().of_account(account))
    }

    /// An account's usage in the streams that this server leads.
    pub fn account_usage(&self, account: &str) -> TierUsage {
        // The census reads the changed replicas of all accounts, which an account with few of them should not pay for.
        let (mut sum, uncounted) = match self.has_most_replicas(account) {
            true => self.read_census(|census| census.led_by(account)),
            false => (TierUsage::new(), self.of_account(account)),
        };
        for local in uncounted {
            if local.replica.is_leader() && local.replica.account() == account {
                allowance::add(&mut sum, &local.replica.usage());
            }
        }
        sum
    }

    fn has_most_replicas(&self, account: &str) -> bool {
        let open = self.open.read();
        open.of_account(account).count() * 2 > open.by_key.len()
    }

    pub fn totals(&self) -> Totals {
        let (totals, busy) = self.read_census(Census::totals);
        busy.iter().fold(totals, |sum, local| {
            let replica = &local.replica;
            sum.and(replica.read(|machine| Totals::of(replica, machine)))
        })
    }

    /// The open replicas that are not known to be healthy.
    pub fn unsettled(&self) -> Vec<Arc<LocalStream>> {
        self.note_failed_reads();
        let (groups, mut replicas) = self.read_census(Census::unsettled);
        let open = self.open.read();
        replicas.extend(visit(groups.iter().filter_map(|it| open.by_group.get(it))));
        replicas
    }

    /// Queues the replicas that may have failed in a read for the census. A query that cannot read the store's index
    /// stops its replica, but counts as no change, so the census would miss it.
    fn note_failed_reads(&self) {
        // A concurrent report must wait until the replicas that are taken here are queued for the census.
        let _census = self.census.lock();
        for local in self.due_while(Duty::CheckReads, Replica::may_have_failed) {
            local.replica.revisit(Duty::Census);
        }
    }

    /// Updates and reads the census. Also returns the replicas that it lacks, because their state is being changed.
    fn read_census<T>(&self, read: impl FnOnce(&Census) -> T) -> (T, Vec<Arc<LocalStream>>) {
        let mut census = self.census.lock();
        let mut busy = Vec::new();
        for (group, local) in self.changes(Duty::Census) {
            let entry = local.as_ref().and_then(|it| Entry::of(&it.replica));
            if let Some(local) = local.filter(|_| entry.is_none()) {
                local.replica.revisit(Duty::Census);
                busy.push(local);
            }
            census.set(group, entry);
        }
        (read(&census), busy)
    }

    /// The streams with a replica here, open or offline.
    pub(crate) fn keys(&self) -> BTreeSet<StreamKey> {
        let offline = self.offline.keys();
        let open = self.open.read();
        open.by_key.keys().cloned().chain(offline).collect()
    }

    /// Those of the streams that have no open replica of the given group. They must be ordered by key.
    pub(crate) fn lacking<'a>(
        &self,
        streams: impl Iterator<Item = ((&'a str, &'a str), u64)>,
    ) -> BTreeSet<StreamKey> {
        let open = self.open.read();
        let groups = open.by_key.iter().map(|(key, (group, _))| (key, *group));
        difference(streams, groups)
    }

    /// The open replicas that have been active since the last call for this duty.
    pub fn due(&self, duty: Duty) -> Vec<Arc<LocalStream>> {
        let changes = self.changes(duty).into_iter();
        changes.filter_map(|(_, local)| local).collect()
    }

    /// The due replicas for which `has_work` is true. They stay due until it is false.
    pub fn due_while(
        &self,
        duty: Duty,
        has_work: impl Fn(&Replica) -> bool,
    ) -> Vec<Arc<LocalStream>> {
        let mut due = self.due(duty);
        due.retain(|local| has_work(&local.replica));
        for local in &due {
            local.replica.revisit(duty);
        }
        due
    }

    /// [`Registry::due`] by group, with `None` for the replicas that have been closed.
    pub fn changes(&self, duty: Duty) -> Vec<(u64, Option<Arc<LocalStream>>)> {
        let open = self.open.read();
        let groups = self
            .queues
            .take(duty)
            .unwrap_or_else(|| open.by_group.keys().copied().collect());
        subject::work::add(groups.len());
        let dequeue = |group| {
            let local = open.by_group.get(&group)?;
            local.replica.begin_visit(duty);
            Some(local.clone())
        };
        groups.into_iter().map(|it| (it, dequeue(it))).collect()
    }

    /// The open replica with the next higher group ID, wrapping around to the lowest.
    pub fn after(&self, group: u64) -> Option<(u64, StreamKey)> {
        let by_group = &self.open.read().by_group;
        let (group, local) = by_group.range(group + 1..).chain(by_group).next()?;
        Some((*group, local.replica.key()))
    }

    pub fn has_account(&self, account: &str) -> bool {
        self.open.read().of_account(account).next().is_some()
    }

    pub fn get(&self, account: &str, stream: &str) -> Option<Arc<LocalStream>> {
        let key = (account.to_owned(), stream.to_owned());
        let open = self.open.read();
        open.by_key.get(&key).map(|(_, local)| local.clone())
    }

    pub fn of_group(&self, group: u64) -> Option<Arc<LocalStream>> {
        self.open.read().by_group.get(&group).cloned()
    }

    pub fn insert(&self, local: &Arc<LocalStream>) {
        let (key, group) = (local.replica.key(), local.replica.id());
        self.remove(&key);
        let mut open = self.open.write();
        open.by_key.insert(key, (group, local.clone()));
        open.by_group.insert(group, local.clone());
        local.replica.register(&self.queues);
    }

    pub fn remove(&self, key: &StreamKey) -> Option<Arc<LocalStream>> {
        let mut open = self.open.write();
        let (group, local) = open.by_key.remove(key)?;
        open.by_group.remove(&group);
        self.queues.push_all(group);
        drop(open);
        let closed = self.closed.fetch_add(1, Ordering::Relaxed) + 1;
        if closed.is_multiple_of(CLOSED_PER_CENSUS) {
            self.note_failed_reads();
            self.read_census(|_| ());
        }
        Some(local)
    }
}

#[cfg(test)]
mod tests {
    use consensus::{Machine, Role};
    use jetstream::command::Action;
    use jetstream::{Command, Publish, StreamConfig};
    use replicas::testing::{self, ACCOUNT};

    use super::*;

    const KEYS: [(&str, &str); 4] = [("A", "S"), ("A", "S.staged"), ("AB", "R"), ("B", "S")];

    /// Each digit of `number` in base 3 gives a key its group, or leaves the key out if it is 0.
    fn streams(number: u64) -> BTreeMap<StreamKey, u64> {
        let keys = KEYS.map(|(account, name)| (account.to_owned(), name.to_owned()));
        let groups = (0..).map(|place| number / 3u64.pow(place) % 3);
        keys.into_iter().zip(groups).filter(|it| it.1 > 0).collect()
    }

    #[test]
    fn one_pass_finds_every_stream_without_its_replica() {
        let all = || (0..3u64.pow(KEYS.len() as u32)).map(streams);
        for assigned in all() {
            for open in all() {
                let mut expected = assigned.clone();
                expected.retain(|key, group| open.get(key) != Some(&*group));
                let found = difference(
                    assigned
                        .iter()
                        .map(|(key, group)| ((key.0.as_str(), key.1.as_str()), *group)),
                    open.iter().map(|(key, group)| (key, *group)),
                );
                assert!(found.iter().eq(expected.keys()), "{assigned:?} {open:?}");
            }
        }
    }

    /// A registry with one stream, which it leads and which has no task.
    fn with_stream() -> (Registry, Arc<Replica>) {
        let assignment = testing::assignment(StreamConfig::default());
        let replica = Replica::open(testing::env(), assignment).expect("it opens");
        let registry = Registry::default();
        registry.insert(&LocalStream::new(replica.clone()));
        assert_eq!(registry.unsettled().len(), 1);
        replica.attach_volatile();
        (registry, replica)
    }

    #[tokio::test]
    async fn the_census_follows_the_changes_of_a_replica() {
        let (registry, replica) = with_stream();
        assert_eq!(
            allowance::total(&registry.account_usage(ACCOUNT)).streams,
            1
        );
        assert_eq!(registry.totals(), Totals::default());
        assert!(registry.unsettled().is_empty());

        let publish = Command {
            time_ns: 1,
            proposal: None,
            action: Action::PublishBatch(vec![Publish {
                subject: "a".into(),
                ..Publish::default()
            }]),
        };
        replica.apply(1, publish.encode());
        let bytes = replica.read(|machine| machine.store().state().bytes);
        assert!(bytes > 0);
        assert_eq!(registry.totals().file_bytes, bytes);
        assert_eq!(registry.account_usage(ACCOUNT), replica.usage());

        replica.role(Role::Follower { leader: None });
        assert!(registry.account_usage(ACCOUNT).is_empty());
        assert_eq!(registry.unsettled().len(), 1);
        replica.role(Role::Leader { term: 2 });
        assert_eq!(registry.account_usage(ACCOUNT), replica.usage());
        assert!(registry.unsettled().is_empty());

        let mut assignment = replica.assignment().clone();
        assignment.version += 1;
        assignment.config.max_bytes = 4096;
        replica.reassign(assignment);
        assert_eq!(registry.totals().reserved_file_bytes, 4096);
        assert_eq!(registry.unsettled().len(), 1);

        registry.remove(&replica.key());
        assert_eq!(registry.totals(), Totals::default());
        assert!(registry.account_usage(ACCOUNT).is_empty());
        assert!(registry.unsettled().is_empty());
    }

    #[tokio::test]
    async fn a_replica_that_fails_is_unsettled_at_once() {
        let (registry, replica) = with_stream();
        assert!(registry.unsettled().is_empty());
        replica.take_out_of_service("broken".to_owned());
        assert_eq!(registry.unsettled().len(), 1);
    }

    #[tokio::test]
    async fn a_replica_is_checked_for_failure_until_its_read_has_ended() {
        let (registry, replica) = with_stream();
        registry.note_failed_reads();
        replica.read(|_| registry.note_failed_reads());
        assert_eq!(registry.due(Duty::CheckReads).len(), 1);
    }
}
