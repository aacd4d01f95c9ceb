use budget::Pool;
use bytes::Bytes;
use jetstream::command::Action;
use jetstream::{Command, StreamConfig};

use super::*;
use crate::memory::{Memory, ReadCache};
use crate::testing;

const POOL_BYTES: u64 = 64 << 20;

/// Adds a key of 50 KB.
fn command(index: u64) -> Bytes {
    let publish = Publish {
        subject: format!("{index}{}", "k".repeat(50_000)).into(),
        headers: Bytes::new(),
        payload: Bytes::new(),
    };
    let command = Command {
        time_ns: 1,
        proposal: None,
        action: Action::PublishBatch(vec![publish]),
    };
    command.encode()
}

#[tokio::test]
async fn only_state_that_is_not_from_the_stored_log_is_overdraft() {
    for stored in [0, 1, 70] {
        let mut env = testing::env();
        let common = Arc::get_mut(&mut Arc::get_mut(&mut env).unwrap().common).unwrap();
        common.memory = Memory::new(Pool::new(POOL_BYTES), "", ReadCache::default());
        let [full, idle] = ["full", "idle"].map(|it| env.memory.pool.share(it));
        let _state = full.hold(Purpose::State, env.memory.pool.state_capacity());
        let assignment = testing::assignment(StreamConfig::default());
        if stored > 0 {
            let log = env.wal.log(assignment.group_id());
            let entries = (1..=stored).map(command).collect();
            log.append(1, entries, |_| ()).unwrap();
        }

        let replica = Replica::open(env.clone(), assignment).unwrap();
        (1..=stored).for_each(|index| replica.apply(index, command(index)));
        replica.update_memory();
        let share = replica.memory_share();
        assert_eq!(share.headroom() == idle.headroom(), stored > 0, "{stored}");

        (stored + 1..=stored + 70).for_each(|index| replica.apply(index, command(index)));
        assert_eq!(replica.read(|it| it.store().last_seq()), stored + 70);
        assert_eq!(share.headroom(), 0, "{stored}");
    }
}
