//! Catching up on a server whose memory has no room for a second copy of the state.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use budget::{Pool, Purpose};
use consensus::Deferral;

use super::*;
use crate::env::StorageEnv;
use crate::memory::{Memory, ReadCache};

const KEYS: u32 = 4000;
const POOL_BYTES: u64 = 64 << 20;
/// What a full server has left.
const FREE_BYTES: u64 = 2 << 20;

fn env(disk: &SimFs) -> Arc<StorageEnv> {
    let mut env = testing::custom_env(Arc::new(testing::Unconnected), disk.clone(), None);
    let common = Arc::get_mut(&mut env.common).expect("it is new");
    common.memory = Memory::new(Pool::new(POOL_BYTES), "", ReadCache::default());
    common.level.set(Level::NEWEST);
    Arc::new(env)
}

fn bucket(env: &Arc<StorageEnv>) -> Arc<Replica> {
    let assignment = testing::assignment(StreamConfig {
        max_msgs_per_subject: 1,
        duplicate_window_ns: 3_600_000_000_000,
        ..StreamConfig::default()
    });
    Replica::open(env.clone(), assignment).expect("it opens")
}

/// Writes keys of 500 bytes, each with a message ID of this size.
fn put(replicas: &[&Arc<Replica>], keys: Range<u32>, step: usize, id_bytes: usize) {
    let round = replicas[0].read(|it| it.applied_index());
    let message = |key| Publish {
        subject: format!("{key:0500}").into(),
        headers: format!("NATS/1.0\r\nNats-Msg-Id: {round}.{key:0id_bytes$}\r\n\r\n").into(),
        payload: Bytes::new(),
    };
    for batch in Vec::from_iter(keys.step_by(step).map(message)).chunks(200) {
        apply(replicas, Action::PublishBatch(batch.to_vec()));
    }
}

/// A leader, and a follower that has missed an update of every `step`th key.
struct Lagging {
    leader: Arc<Replica>,
    follower: Arc<Replica>,
    disk: SimFs,
    env: Arc<StorageEnv>,
    _neighbour: budget::Holding,
}

fn lagging(step: usize, id_bytes: usize) -> Lagging {
    let disk = SimFs::new(1);
    let leader = bucket(&env(&SimFs::new(2)));
    let env = env(&disk);
    let follower = bucket(&env);
    put(&[&leader, &follower], 0..KEYS, 1, id_bytes);
    Machine::checkpoint(&*follower, Bytes::new()).expect("durable");
    put(&[&leader], 0..KEYS, step, id_bytes);
    let pool = &env.memory.pool;
    let neighbour = (pool.share("B")).hold(Purpose::State, pool.free() - FREE_BYTES);
    Lagging {
        leader,
        follower,
        disk,
        env,
        _neighbour: neighbour,
    }
}

impl Lagging {
    /// Sends everything, and checks the follower's memory after each chunk. Returns the writer before its install.
    fn receive(&self) -> Box<dyn SnapshotWriter> {
        let (pool, share) = (&self.env.memory.pool, self.follower.memory_share());
        let state_bytes = share.used(Purpose::State);
        let used_bytes = pool.used();
        let mut reader = self.leader.snapshot().unwrap();
        let mut writer = self.follower.receive().unwrap();
        reader.resume(self.follower.resume_point());
        while let Some(chunk) = reader.next_chunk().unwrap() {
            writer.chunk(chunk).unwrap();
            let growth = self
                .leader
                .read(|it| it.memory_bytes())
                .saturating_sub(self.follower.read(|it| it.memory_bytes()));
            assert!(share.used(Purpose::State) <= state_bytes + growth);
            assert!(pool.used() < used_bytes + growth + FREE_BYTES * 3 / 4);
            let sender = self.leader.env.memory.pool.share("(snapshots)");
            assert!(sender.used(Purpose::Queues) < 1 << 20);
        }
        writer
    }

    fn generations(&self) -> usize {
        let entries = self.env.fs.read_dir(self.follower.files.directory.path());
        entries.unwrap().iter().filter(|it| it.is_dir).count()
    }
}

#[tokio::test]
async fn a_snapshot_whose_state_does_not_fit_is_refused_until_it_does() {
    let leader = bucket(&env(&SimFs::new(2)));
    put(&[&leader], 0..KEYS, 1, 2000);
    let env = env(&SimFs::new(1));
    let follower = bucket(&env);
    let pool = &env.memory.pool;
    let first_chunk = || {
        let mut reader = leader.snapshot().unwrap();
        let mut writer = follower.receive().unwrap();
        reader.resume(follower.resume_point());
        writer.chunk(reader.next_chunk().unwrap().unwrap())
    };
    let neighbour = pool.share("B").hold(Purpose::State, 2 * pool.limit());
    assert!(first_chunk().unwrap_err().may_pass());
    let share = follower.memory_share();
    assert_eq!(share.refusals(), [(budget::Reason::CatchUpMemory, 1)]);
    drop(neighbour);
    first_chunk().unwrap();
    assert!(share.used(Purpose::State) >= leader.read(|it| it.memory_bytes()));
}

#[tokio::test]
async fn purged_keys_count_as_unsaved_until_a_checkpoint_or_a_snapshot() {
    for is_replaced in [false, true] {
        let lagging = lagging(1, 8);
        let follower = &lagging.follower;
        apply(&[follower], Action::Purge(Default::default()));
        follower.update_memory();
        assert!(follower.unsaved_bytes() > u64::from(KEYS) * 500);
        match is_replaced {
            true => lagging.receive().finish(Bytes::new()).unwrap(),
            false => Machine::checkpoint(&**follower, Bytes::new()).unwrap(),
        }
        assert!(follower.unsaved_bytes() < u64::from(KEYS) * 50);
    }
}

fn admit_tick(replica: &Replica, is_first: bool) -> Result<(), Deferral> {
    let tick = Command {
        time_ns: 1,
        proposal: None,
        action: Action::Tick,
    };
    let admitted = replica.admit_missed(&mut [tick.encode()].iter(), is_first);
    admitted.map(drop)
}

#[tokio::test]
async fn nothing_catches_up_before_the_server_has_loaded_its_replicas() {
    let env = env(&SimFs::new(1));
    let follower = bucket(&env);
    let load = async {
        assert_eq!(admit_tick(&follower, true), Err(Deferral::Busy));
        assert!(follower.receive().is_err_and(|it| it.may_pass()));
    };
    env.memory.while_loading(load).await;
    assert_eq!(admit_tick(&follower, false), Ok(()));
    assert!(follower.receive().is_ok());
}

#[tokio::test]
async fn small_growth_in_each_absence_ends_beyond_the_pool() {
    let env = env(&SimFs::new(1));
    let follower = bucket(&env);
    put(&[&follower], 0..KEYS, 1, 8);
    follower.update_memory();
    let own_bytes = follower.read(|it| follower.leader_bytes(it));
    let neighbour = env.memory.pool.share("B").holding(Purpose::State);
    for (used_bytes, is_admitted) in [(POOL_BYTES, true), (POOL_BYTES / 8 * 9, false)] {
        neighbour.set(0);
        neighbour.set(used_bytes - env.memory.pool.used());
        let grown = follower.admit_snapshot_memory(own_bytes + own_bytes / 20, 0);
        assert_eq!(grown.is_ok(), is_admitted);
        assert_eq!(follower.admit_snapshot_memory(own_bytes, 0), Ok(0));
    }

    assert_eq!(admit_tick(&follower, true), Ok(()));
    put(&[&follower], KEYS..KEYS + KEYS / 50, 1, 8);
    follower.update_memory();
    assert_eq!(admit_tick(&follower, false), Err(Deferral::NeedsSnapshot));
    neighbour.set(POOL_BYTES - own_bytes);
    assert_eq!(admit_tick(&follower, false), Ok(()));
}

#[tokio::test]
async fn a_full_server_replaces_its_store_without_a_second_copy() {
    catch_up(1);
}

#[tokio::test]
async fn a_full_server_merges_into_its_store_without_a_second_copy() {
    catch_up(2);
}

#[tokio::test]
async fn a_replacement_without_space_is_repeated_or_leaves_the_former_state() {
    install_without_space(1);
}

#[tokio::test]
async fn a_merge_without_space_is_repeated_or_leaves_the_former_state() {
    install_without_space(2);
}

fn catch_up(step: usize) {
    // Short message IDs are part of the state, and long ones come in pages.
    for id_bytes in [8, 500] {
        let lagging = lagging(step, id_bytes);
        let before = content(&lagging.follower);
        // Neither an interrupted transfer nor a complete one that is not installed changes the replica.
        resume(&lagging.leader, &lagging.follower, 2).unwrap();
        drop(lagging.receive());
        let mut writer = lagging.receive();
        assert!(content(&lagging.follower) == before);
        assert!(lagging.generations() > 3, "the messages wait in parts");
        // The former IDs are gone when the files of the new state are written.
        let (weak, least) = (
            Arc::downgrade(&lagging.follower),
            Arc::new(AtomicU64::new(u64::MAX)),
        );
        let seen = least.clone();
        lagging.disk.during_sync(move |_| {
            let bytes = weak
                .upgrade()
                .and_then(|it| it.try_read(|it| it.memory_bytes()));
            seen.fetch_min(bytes.unwrap_or(u64::MAX), Relaxed);
        });
        writer.finish(Bytes::new()).unwrap();
        assert!(step > 1 || least.load(Relaxed) < 64 << 10);
        assert!(content(&lagging.follower) == content(&lagging.leader));
        assert_eq!(lagging.generations(), 1);
        let transient = lagging.env.memory.pool.share("(snapshots)");
        assert_eq!(transient.used(Purpose::Queues), 0);
        drop((writer, lagging.follower));
        lagging.disk.crash();
        assert!(content(&bucket(&lagging.env)) == content(&lagging.leader));
    }
}

fn install_without_space(step: usize) {
    for is_repeated in [true, false] {
        let lagging = lagging(step, 500);
        let before = content(&lagging.follower);
        let mut writer = lagging.receive();
        lagging.disk.set_capacity_bytes(Some(0));
        assert!(writer.finish(Bytes::new()).unwrap_err().may_pass());
        assert!(Machine::checkpoint(&*lagging.follower, Bytes::new()).is_err());
        lagging.disk.set_capacity_bytes(None);
        if is_repeated {
            writer.finish(Bytes::new()).unwrap();
        }
        drop((writer, lagging.follower));
        lagging.disk.crash();
        let reopened = content(&bucket(&lagging.env));
        match is_repeated {
            true => assert!(reopened == content(&lagging.leader), "{step}"),
            false => assert!(reopened == before, "{step}"),
        }
    }
}

#[tokio::test]
async fn a_recount_during_an_install_does_not_charge_the_state_twice() {
    for step in [1, 2] {
        let lagging = lagging(step, 8);
        put(&[&lagging.leader], KEYS..KEYS + KEYS / 4, 1, 8);
        let mut writer = lagging.receive();
        let share = lagging.follower.memory_share().clone();
        let reserved_bytes = share.used(Purpose::State);
        let peak_bytes = Arc::new(AtomicU64::new(0));
        let seen_bytes = peak_bytes.clone();
        let follower = Arc::downgrade(&lagging.follower);
        lagging.disk.during_sync(move |_| {
            let Some(follower) = follower.upgrade() else {
                return;
            };
            follower.try_read(|machine| follower.charge_memory(machine));
            seen_bytes.fetch_max(share.used(Purpose::State), Relaxed);
        });
        writer.finish(Bytes::new()).unwrap();
        let peak_bytes = peak_bytes.load(Relaxed);
        assert!(peak_bytes > 0, "the install has synced nothing");
        assert!(
            peak_bytes < reserved_bytes / 20 * 21,
            "{peak_bytes} of {reserved_bytes}"
        );
    }
}
