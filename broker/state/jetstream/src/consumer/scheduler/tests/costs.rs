use std::iter::repeat_n;

use super::rig::{Rig, config, seqs};
use crate::consumer::LaneMemory;

#[test]
fn memory_and_state_do_not_grow_with_the_backlog_of_a_key() {
    let sizes = [1000, 50_000].map(|backlog| {
        let mut rig = Rig::new(config("order-by=1"));
        rig.publish(repeat_n("hot.x", backlog).chain(["other.x"]));
        assert_eq!(seqs(&rig.fetch(10)), [1, backlog as u64 + 1]);
        rig.commit();
        let state = &rig.replicated().state;
        assert!(state.encode().len() < 100);
        (rig.delivery().memory_bytes(), state.memory_bytes())
    });
    assert_eq!(sizes[0], sizes[1]);
}

#[test]
fn keys_that_are_free_get_no_lanes() {
    let mut rig = Rig::new(config("order-by=subject"));
    rig.publish((0..5000).map(|number| format!("k.{}", number % 2500)));
    for _ in 0..10 {
        let received = rig.fetch(500);
        assert_eq!((received.len(), rig.info().lanes), (500, 0));
        rig.finish(&received);
    }
    assert_eq!(rig.delivery().memory_bytes(), 0);
}

#[test]
fn without_memory_for_lanes_it_says_so_and_still_fills_every_batch() {
    let mut rig = Rig::new(config("order-by=subject; fair-by=1"));
    rig.lane_memory = LaneMemory::NONE;
    rig.publish((0..3000).map(|number| format!("t{number}.x")));
    let mut all = rig.fetch(1);
    let info = rig.info();
    assert_eq!(info.lanes, 15);
    assert!(info.error.unwrap().contains("memory budget"));
    rig.finish(&all);
    for _ in 0..6 {
        let received = rig.fetch(500);
        rig.finish(&received);
        all.extend(received);
    }
    all.sort_by_key(|it| it.seq);
    assert_eq!(seqs(&all), Vec::from_iter(1..=3000));
    assert_eq!(rig.info().error, None);
}

#[test]
fn a_new_leader_counts_many_lanes_over_several_turns() {
    let mut rig = Rig::new(config("order-by=2; fair-by=1"));
    rig.publish((0..6000).map(|number| format!("t.{}", number % 3000)));
    let first = rig.fetch(1);
    rig.finish(&first);
    rig.fail_over();
    let (seq, no_erase) = (2900, true);
    rig.apply(crate::command::Action::DeleteMsg { seq, no_erase });
    rig.run();
    assert_eq!(rig.delivery().live_info().num_pending, 5998);
    rig.commit();
    let pause = subject::work::measure(|| rig.update(config("order-by=2; fair-by=1")));
    assert!(
        pause < 100,
        "an update that keeps the lanes took {pause} steps"
    );
}
