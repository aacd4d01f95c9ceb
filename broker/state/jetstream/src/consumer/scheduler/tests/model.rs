//! Random publishes, answers, removals, updates and failovers, checked against the guarantees.

use std::collections::{BTreeMap, BTreeSet};

use super::rig::{ACK_WAIT, Received, Rig, config};
use crate::command::{Action as Change, Purge};
use crate::config::Retention;
use crate::consumer::{ConsumerConfig, LaneMemory, Scheduling};
use crate::stream::Consumer;

const SEEDS: u64 = 240;
const STEPS: usize = 200;
const WINDOW: usize = 6;
const SETTINGS: [&str; 8] = [
    "order-by=subject",
    "order-by=2; on-max-deliver=continue; max-delayed=2",
    "order-by=1,3; fair-by=1; max-in-flight-per-tenant=2",
    "order-by=2; fair-by=1; priorities=*.*.x=3; max-delayed=1",
    "order-by=3; dead-letter-stream=D",
    "fair-by=2; max-in-flight-per-tenant=3; max-delayed=2",
    "fair-by=3; priorities=a.1.> b.*; priority-mode=strict",
    "priorities=a.>=2",
];
/// Settings for a consumer without memory for lanes. Most have keys that span tenants or classes.
const CROWDED_SETTINGS: [&str; 7] = [
    "order-by=subject; fair-by=1; max-deliveries-per-tenant=1/10s",
    "order-by=1,2; fair-by=1; priorities=*.*.x=3; max-deliveries-per-tenant=1/5s",
    "order-by=2,3; fair-by=1; max-in-flight-per-tenant=2",
    "order-by=2; fair-by=1; priorities=*.*.x=3; max-deliveries=1/s; max-deliveries-burst=9",
    "order-by=1,2; priorities=*.*.x *.*.y; priority-mode=strict",
    "order-by=1,2; fair-by=3; dead-letter-stream=D",
    "fair-by=2; priorities=a.>=2; max-deliveries-per-tenant=1/10s",
];
const KEYS: [&str; 8] = [".1", ".2", ".3", ".4", ".5", ".6", ".7", ".8"];

const FILTERS: [&[&str]; 5] = [
    &[],
    &[],
    &["a.>", "b.*"],
    &["*.*.x", "b.>"],
    &["*.1.>", "b.*"],
];

/// A delivery of this leader that has not been answered.
struct Work {
    message: Received,
    until_ns: i64,
}

struct Model {
    rig: Rig,
    settings: Scheduling,
    random: u64,
    /// The dead letters that restores have made pending again, because a backup does not mark them.
    revived: BTreeSet<u64>,
    /// How many of `KEYS` are in use.
    key_count: usize,
    /// What workers have received and not answered, from any leader.
    unanswered: Vec<Received>,
    newest_by_key: BTreeMap<Vec<u8>, u64>,
    delivered: BTreeSet<u64>,
    /// What the consumer has to deliver.
    owed: BTreeSet<u64>,
    /// What an ordinary consumer would have passed before its filters matched it.
    passed: BTreeSet<u64>,
    working: Vec<Work>,
}

impl Model {
    fn below(&mut self, bound: usize) -> usize {
        self.random = (self.random).wrapping_mul(6_364_136_223_846_793_005) ^ 0x5DEE_CE66D;
        self.random = self.random.wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % bound
    }

    fn one_of<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())]
    }

    /// The stream's messages that the consumer wants.
    fn stored(&self) -> Vec<(u64, Vec<u8>)> {
        let (store, filters) = (
            self.rig.machine.store(),
            self.rig.replicated().filters.clone(),
        );
        let first = store.next_matching(&filters, 0);
        let seqs = std::iter::successors(first, |seq| store.next_matching(&filters, seq + 1));
        seqs.map(|seq| (seq, store.subject_of(seq).unwrap().to_vec()))
            .collect()
    }

    fn step(&mut self) {
        match self.below(100) {
            0..20 => self.publish(),
            20..42 => {
                let batch = 1 + self.below(4);
                self.fetch(batch);
            }
            42..70 if !self.unanswered.is_empty() => {
                let index = self.below(self.unanswered.len());
                let message = self.unanswered.swap_remove(index);
                let delayed = r#"-NAK {"delay":9000000000}"#;
                let verb = self.one_of(&["+ACK", "+ACK", "+ACK", "+TERM", "-NAK", delayed, "+WPI"]);
                self.answer(&message, verb);
            }
            70..73 => {
                let count = 1 + self.below(6);
                self.rig.commit_facts(count);
            }
            73..86 => drop(self.rig.commit_one()),
            86..89 => self.rig.now_ns += ACK_WAIT / 2,
            89..93 => self.change_leader(),
            93..96 => self.remove(),
            96..98 => self.update(),
            _ => {
                let retry = self.below(2) == 0;
                self.unblock(retry);
            }
        }
    }

    fn answer(&mut self, message: &Received, verb: &str) {
        let now_ns = self.rig.now_ns;
        self.working.retain_mut(|work| {
            let is_answered = work.message.seq == message.seq
                && work.message.token.deliveries <= message.token.deliveries;
            if is_answered && work.until_ns > now_ns {
                work.until_ns = now_ns + ACK_WAIT;
            }
            !is_answered || verb == "+WPI"
        });
        self.rig.answer(message, verb);
    }

    /// Deliveries are sent before they are committed, so the next leader may repeat them within their ack wait.
    fn change_leader(&mut self) {
        self.working.clear();
        match self.below(5) {
            0 => {
                let dead = self.rig.replicated().state.dead_letters();
                self.revived
                    .extend(dead.into_iter().flat_map(|it| it.waiting().keys()));
                self.rig.restore(self.rig.backup());
            }
            1 => self.rig.relocate(),
            2 => self.rig.hand_over(),
            _ => self.rig.fail_over(),
        }
    }

    /// Tries other filters. An accepted update owes what an ordinary consumer would deliver after it.
    fn update(&mut self) {
        self.rig.commit();
        let filters = self.one_of(&FILTERS).iter().map(|it| it.to_string());
        let config = ConsumerConfig {
            filter_subjects: filters.collect(),
            ..self.rig.replicated().config.clone()
        };
        if config.scheduling().is_none() || self.rig.delivery().check_filters(&config).is_err() {
            return;
        }
        let undelivered = self.owed.difference(&self.delivered).next().copied();
        let position = undelivered.unwrap_or(self.rig.machine.store().last_seq() + 1);
        let before = BTreeSet::from_iter(self.stored().into_iter().map(|(seq, _)| seq));
        // A delivery that a failover lost is repeated, perhaps after a message that only the new filters match.
        let next_seq = self.rig.replicated().state.next_seq();
        self.newest_by_key.retain(|_, seq| *seq < next_seq);
        self.rig.update(config);
        self.rig.run();
        self.rig.commit();
        let after = BTreeSet::from_iter(self.stored().into_iter().map(|(seq, _)| seq));
        self.owed.retain(|seq| after.contains(seq));
        for &seq in after.difference(&before) {
            match seq >= position {
                true => self.owed.insert(seq),
                false => self.passed.insert(seq),
            };
        }
    }

    fn publish(&mut self) {
        let last_seq = self.rig.machine.store().last_seq();
        for _ in 0..=self.below(3) {
            let tokens = [
                self.one_of(&["a", "b", "c"]),
                self.one_of(&KEYS[..self.key_count]),
                self.one_of(&["", ".x", ".y", ".x.z", ".*"]),
            ];
            self.rig.publish([tokens.concat()]);
        }
        let stored = self.stored();
        let stored = stored.into_iter().map(|(seq, _)| seq);
        self.owed.extend(stored.filter(|seq| *seq > last_seq));
    }

    fn remove(&mut self) {
        let last_seq = self.rig.machine.store().last_seq();
        let seq = 1 + self.below(last_seq as usize + 1) as u64;
        let purge = |filter: &'static str, upto_seq| {
            Change::Purge(Purge {
                filter: filter.into(),
                upto_seq,
                keep: 0,
            })
        };
        let before = self.stored();
        let change = match self.below(6) {
            0 => purge("", seq),
            1 => purge("a.>", 0),
            _ => Change::DeleteMsg {
                seq,
                no_erase: true,
            },
        };
        self.rig.apply(change);
        for (seq, _) in before {
            if !self.rig.machine.store().contains(seq) {
                self.owed.remove(&seq);
            }
        }
    }

    fn unblock(&mut self, retry: bool) {
        let dead = self.rig.replicated().state.dead_letters();
        for seq in Vec::from_iter(dead.into_iter().flat_map(|it| it.waiting().keys().copied())) {
            self.rig
                .with(|delivery, _| delivery.dead_letter_stored(seq));
        }
        self.rig.release(None, retry);
    }

    fn fetch(&mut self, batch: usize) {
        for message in self.rig.fetch(batch) {
            if self.settings.order_by.is_some() {
                self.check_order(&message);
                self.check_one_worker(&message);
            }
            self.delivered.insert(message.seq);
            self.unanswered.push(message);
        }
    }

    fn check_one_worker(&mut self, message: &Received) {
        let now_ns = self.rig.now_ns;
        self.working.retain(|work| work.until_ns > now_ns);
        let key = |message: &Received| self.settings.lane_of(message.subject.as_bytes()).to_vec();
        let rival = self
            .working
            .iter()
            .find(|work| key(&work.message) == key(message));
        assert!(
            rival.is_none(),
            "{message:?} while a worker has {:?}",
            rival.map(|work| &work.message)
        );
        self.working.push(Work {
            message: message.clone(),
            until_ns: now_ns + ACK_WAIT,
        });
    }

    fn check_order(&mut self, message: &Received) {
        let key = self.settings.lane_of(message.subject.as_bytes()).to_vec();
        let committed = self.rig.replicated();
        for (seq, subject) in self.stored() {
            let is_unsettled = committed.needs(seq, Some(&subject))
                && !committed.state.exhausted().contains_key(&seq);
            assert!(
                seq >= message.seq || *self.settings.lane_of(&subject) != *key || !is_unsettled,
                "{message:?} came before {seq} was settled"
            );
        }
        let newest = self.newest_by_key.insert(key, message.seq);
        assert!(newest <= Some(message.seq), "{message:?} after {newest:?}");
    }

    fn check_counts(&self) {
        let delivery = self.rig.delivery();
        let live = Consumer {
            state: delivery.state().clone(),
            ..self.rig.replicated().clone()
        };
        let (state, floor) = (&live.state, live.state.ack_floor().stream_seq);
        let (mut undelivered, mut by_tenant) = (0, BTreeMap::<Vec<u8>, u64>::new());
        for (seq, subject) in self.stored() {
            if state.pending().contains_key(&seq) {
                let is_in_flight = state.hold(seq).is_none() && !state.is_dead(seq);
                let tenant = self.settings.tenant_of(&subject).to_vec();
                *by_tenant.entry(tenant).or_default() += u64::from(is_in_flight);
            } else if live.needs(seq, Some(&subject)) && !state.exhausted().contains_key(&seq) {
                undelivered += 1;
            } else {
                assert!(
                    self.delivered.contains(&seq) || self.passed.contains(&seq),
                    "{seq} was passed over"
                );
                continue;
            }
            assert!(floor < seq, "the ack floor {floor} has passed {seq}");
        }
        assert_eq!(delivery.live_info().num_pending, undelivered);
        let revived = self
            .revived
            .iter()
            .filter(|seq| state.pending().contains_key(seq));
        assert!(state.in_flight() <= WINDOW + revived.count());
        let cap = self.settings.max_in_flight_per_tenant.unwrap_or(u64::MAX);
        assert!(by_tenant.values().all(|count| *count <= cap));
    }

    fn drain(&mut self) {
        for _ in 0..2 * self.stored().len() + 4 {
            self.unblock(true);
            self.fetch(WINDOW);
            if self.unanswered.is_empty() {
                self.rig.now_ns += ACK_WAIT;
            }
            for message in std::mem::take(&mut self.unanswered) {
                self.answer(&message, "+ACK");
            }
            self.rig.commit();
        }
        assert_eq!(self.owed.difference(&self.delivered).next(), None);
        let state = &self.rig.replicated().state;
        assert!(state.pending().is_empty() && state.lanes().unwrap().is_empty());
        assert_eq!(state.ack_floor(), state.delivered());
        if self.rig.machine.config().retention != Retention::Limits {
            let left = self.stored();
            assert!(
                left.iter().all(
                    |(seq, _)| state.exhausted().contains_key(seq) || self.passed.contains(seq)
                )
            );
        }
        self.rig.now_ns += ACK_WAIT;
        self.rig.run();
        self.rig.run();
        let lanes = self.rig.delivery().memory_bytes();
        assert_eq!(lanes, 0, "the scheduler keeps nothing");
    }
}

struct NamesSeed(u64);

impl Drop for NamesSeed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("seed {}", self.0);
        }
    }
}

/// Plays one seed, and returns whether the consumer ever had a backlog.
fn play(seed: u64, settings: &str, key_count: usize, lane_memory: LaneMemory) -> bool {
    let retentions = [Retention::Limits, Retention::Interest, Retention::WorkQueue];
    let _names_seed = NamesSeed(seed);
    let at = seed as usize;
    let config = ConsumerConfig {
        max_ack_pending: WINDOW as i64,
        max_deliver: [-1, 1, 2, 3][at / 24 % 4],
        filter_subjects: Vec::from_iter(FILTERS[at % 5].iter().map(|it| it.to_string())),
        ..config(settings)
    };
    let mut model = Model {
        settings: config.scheduling().unwrap(),
        rig: Rig::with_retention(config, retentions[at % 3]),
        random: seed,
        revived: BTreeSet::new(),
        key_count,
        unanswered: Vec::new(),
        newest_by_key: BTreeMap::new(),
        delivered: BTreeSet::new(),
        owed: BTreeSet::new(),
        passed: BTreeSet::new(),
        working: Vec::new(),
    };
    model.rig.lane_memory = lane_memory;
    (0..4 * (key_count - 3)).for_each(|_| model.publish());
    let mut had_backlog = false;
    for _ in 0..STEPS {
        model.step();
        model.check_counts();
        had_backlog |= model.rig.replicated().state.backlogs().is_some();
    }
    model.drain();
    had_backlog
}

/// The seeds to play. `QUEUE_MODEL_SEEDS` sets their number.
fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("QUEUE_MODEL_SEEDS").map_or(SEEDS, |count| count.parse().unwrap())
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn keys_stay_in_order_and_every_message_is_delivered() {
    for seed in seeds() {
        assert!(!play(
            seed,
            SETTINGS[seed as usize % SETTINGS.len()],
            3,
            LaneMemory::UNLIMITED
        ));
    }
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn the_guarantees_hold_with_rates_and_few_lanes() {
    let with_backlogs = seeds().filter(|&seed| {
        let settings = CROWDED_SETTINGS[seed as usize % CROWDED_SETTINGS.len()];
        play(seed, settings, KEYS.len(), LaneMemory::NONE)
    });
    assert!(with_backlogs.count() > seeds().count() / 3);
}
