//! Devices at two sites connect, sleep, subscribe and publish at random, while brokers are killed, the link between the
//! sites is cut and their quotas fill. A [`model`] checks every acknowledged message.
//!
//! `WEIR_SEED` fixes the faults and each device's sequence of random numbers, but not the timing.

mod behaviour;
mod device;
mod history;
mod model;
mod sites;

use std::cell::{Cell, RefCell};
use std::time::Duration;

use e2e::mqtt::{Client, Message, Version::V5};
use e2e::{DEADLINE, within};
use futures::future::join_all;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use behaviour::{Actor, Bulk, DEVICES, Phase, READINGS, STATES};
use device::{Device, JOBS};
use history::{FAULTS, Report};
use model::{GROUP, Model, Site};
use sites::{HUB_BROKERS, Limit, Sites};

const STREAM: &str = "READINGS";
const SITES: [Site; 2] = [Site::Hub, Site::Edge];
/// The publishes that each working site completes during a round's faults, and again after them.
const PROGRESS: usize = 60;
/// The checks run on the devices' thread, so they must leave them time.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Fill(Site),
    KillStoreLeader,
    KillHubBroker,
    KillHub,
    KillEdge,
    CutLink,
}

impl Fault {
    /// In the order in which those of a round begin: filling needs a working site, and finding the leader a whole one.
    const ALL: [Fault; 7] = [
        Fault::Fill(Site::Hub),
        Fault::Fill(Site::Edge),
        Fault::KillStoreLeader,
        Fault::KillHubBroker,
        Fault::KillHub,
        Fault::KillEdge,
        Fault::CutLink,
    ];
}

/// The model and the files of a run. A failed run keeps them.
struct Evidence {
    seed: u64,
    model: RefCell<Model>,
    files: TempDir,
}

impl Drop for Evidence {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.files.disable_cleanup(true);
            let history = self.model.get_mut().history.to_string();
            std::fs::write(self.files.path().join("history.txt"), history).ok();
            eprintln!(
                "WEIR_SEED={} failed. The whole history, the brokers' logs and their stores are in {}",
                self.seed,
                self.files.path().display()
            );
        }
    }
}

/// Causes the faults, and checks the model.
struct Director<'a> {
    sites: Sites,
    /// By [`Site`].
    bulk: [Bulk<'a>; 2],
    model: &'a RefCell<Model>,
    phase: &'a Cell<Phase>,
    rng: StdRng,
}

impl Director<'_> {
    fn note(&self, text: String) {
        println!("{text}");
        self.model.borrow_mut().note(FAULTS, text);
    }

    async fn play_round(&mut self, number: usize, faults: &[Fault]) {
        self.phase.set(Phase::Acting(2 * number + 1));
        for fault in Fault::ALL.into_iter().filter(|it| faults.contains(it)) {
            self.note(format!("round {number}: {fault:?} begins"));
            self.begin(fault).await;
        }
        self.expect_progress().await;
        self.note(format!("round {number}: brokers and link return"));
        self.sites.heal().await;
        self.phase.set(Phase::Acting(2 * number + 2));
        for site in SITES {
            if faults.contains(&Fault::Fill(site)) {
                self.bulk[site as usize].drain().await;
                self.note(format!("round {number}: {site:?} has space again"));
            }
        }
        self.expect_progress().await;
    }

    async fn begin(&mut self, fault: Fault) {
        match fault {
            Fault::Fill(site) => self.bulk[site as usize].fill().await,
            Fault::KillStoreLeader => {
                let number = self.sites.store_leader().await;
                self.kill(Site::Hub, number).await;
            }
            Fault::KillHubBroker => {
                let number = self.rng.random_range(0..HUB_BROKERS);
                self.kill(Site::Hub, number).await;
            }
            Fault::KillHub => {
                for number in 0..HUB_BROKERS {
                    self.kill(Site::Hub, number).await;
                }
            }
            Fault::KillEdge => self.kill(Site::Edge, 0).await,
            Fault::CutLink => self.sites.cut_link(),
        }
    }

    async fn kill(&mut self, site: Site, number: usize) {
        let port = self.sites.ports(site)[number];
        self.note(format!("kill broker {number} of {site:?}, port {port}"));
        self.sites.kill(site, number).await;
    }

    async fn expect_progress(&self) {
        let resolved = |site: Site| self.model.borrow().resolved(site);
        let goals = SITES.map(|site| (site, resolved(site) + PROGRESS));
        for (site, goal) in goals {
            if self.sites.has_quorum(site) {
                let what = format!("the devices of {site:?} complete their publishes");
                self.expect(&what, |model| match model.resolved(site) >= goal {
                    true => Ok(()),
                    false => Err(model.check_resolved()),
                })
                .await;
            }
        }
        self.model.borrow().check_safety().unwrap();
    }

    async fn expect<E: std::fmt::Debug>(
        &self,
        what: &str,
        check: impl Fn(&Model) -> Result<(), E>,
    ) {
        within(DEADLINE, POLL_INTERVAL, what, async || {
            check(&self.model.borrow())
        })
        .await;
    }

    async fn conclude(&mut self) {
        self.phase.set(Phase::Draining);
        for bulk in &mut self.bulk {
            bulk.collect().await;
        }
        self.expect("every publish has an outcome", Model::check_resolved)
            .await;
        let context = self.sites.cluster(Site::Hub).jetstream().await;
        let stored = e2e::read_stream(&context, STREAM).await.messages;
        for (_, payload) in stored {
            self.model.borrow_mut().store(STREAM, &payload);
        }
        self.expect("every acknowledged message arrives", |model| {
            model.check_delivered(|_| true)
        })
        .await;
        for site in SITES {
            let what = "the retained messages are current";
            within(DEADLINE, POLL_INTERVAL, what, async || {
                self.check_retained(site).await
            })
            .await;
        }
        self.model.borrow().check_safety().unwrap();
        self.phase.set(Phase::Over);
    }

    /// Reads the retained messages, up to a marker that follows them.
    async fn check_retained(&self, site: Site) -> Result<(), Report> {
        let name = format!("dashboard-{site:?}");
        let mut reader = Client::connect(self.sites.ports(site)[0], V5, &name).await;
        for filter in [STATES, name.as_str()] {
            assert_eq!(reader.subscribe(filter, 1).await, 1);
        }
        assert_eq!(reader.publish(Message::new(&name, "", 1)).await, 0);
        let mut found = Vec::new();
        loop {
            match reader.receive().await {
                message if message.topic == name => break,
                message if message.retain => found.push(message),
                _ => {}
            }
        }
        reader.disconnect().await;
        self.model.borrow().check_retained(&name, &found)
    }
}

/// Makes the lasting subscriptions: those of the devices, of the group and of the stream.
async fn subscribe(actors: &mut [Actor<'_>], sites: &Sites, model: &RefCell<Model>) {
    for actor in actors.iter_mut() {
        actor.subscribe_across_sites().await;
    }
    for site in SITES {
        sites.wait_for_bridge(site).await;
    }
    join_all(actors.iter_mut().map(|it| it.subscribe_for_good())).await;

    // This member never returns, so no job may wait for it.
    let mut retired = Device::new("retired", Site::Hub, V5, sites.ports(Site::Hub), model);
    retired.join_group().await;
    retired.finish().await;
    retired.leave(true).await;

    let mut config = e2e::stream_config(STREAM, HUB_BROKERS);
    config.subjects = vec![READINGS.replace('/', ".>")];
    let hub = sites.cluster(Site::Hub);
    let context = hub.jetstream().await;
    e2e::create_stream(&context, &config).await;
    hub.settled(&context, STREAM).await;

    let mut model = model.borrow_mut();
    for (receiver, root, qos) in [(GROUP, JOBS, 1), (STREAM, READINGS, 2)] {
        let index = model.subscribe(receiver, Site::Hub, &format!("{root}#"), qos);
        model.confirm(index);
    }
}

/// Each pass has every one of the faults once, in random order and two at a time.
async fn run(offset: u64, faults: &[Fault], passes: usize) {
    let first: u64 = std::env::var("WEIR_SEED").map_or(1, |it| it.parse().unwrap());
    let seed = first + offset;
    let mut rng = StdRng::seed_from_u64(seed);
    let limit = [Limit::AccountQuota, Limit::MaxBacklogBytes][seed as usize % 2];
    println!("WEIR_SEED={first}, plus {offset}: the backlogs are bounded by {limit:?}");
    let evidence = Evidence {
        seed: first,
        model: RefCell::default(),
        files: TempDir::new().unwrap(),
    };
    let model = &evidence.model;
    let phase = Cell::new(Phase::Acting(0));
    let sites = Sites::start(evidence.files.path(), limit).await;
    let mut actors = Vec::new();
    for number in 0..DEVICES {
        let ports = sites.ports(Actor::site_of(number));
        actors.push(Actor::new(number, rng.random(), ports, model));
    }
    subscribe(&mut actors, &sites, model).await;
    let bulk = [
        Bulk::start(Site::Hub, sites.ports(Site::Hub), model).await,
        Bulk::start(Site::Edge, sites.ports(Site::Edge), model).await,
    ];
    let mut rounds = Vec::new();
    for _ in 0..passes {
        let mut faults = faults.to_vec();
        faults.shuffle(&mut rng);
        rounds.extend(faults.chunks(2).map(<[Fault]>::to_vec));
    }
    let mut director = Director {
        sites,
        bulk,
        model,
        phase: &phase,
        rng,
    };
    let direct = async {
        director.expect_progress().await;
        for (number, faults) in rounds.iter().enumerate() {
            director.play_round(number, faults).await;
        }
        director.conclude().await;
    };
    let act = join_all(actors.into_iter().map(|actor| actor.play(&phase)));
    tokio::join!(Box::pin(direct), act);
    println!("{}", model.borrow().summary());
}

#[tokio::test]
async fn a_fleet_loses_nothing_through_kills_a_cut_link_and_a_full_quota() {
    let faults = [
        Fault::Fill(Site::Hub),
        Fault::KillStoreLeader,
        Fault::KillEdge,
        Fault::CutLink,
    ];
    Box::pin(run(0, &faults, 1)).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_fleet_loses_nothing_through_many_rounds_of_all_faults() {
    for offset in 0..4 {
        Box::pin(run(offset, &Fault::ALL, 2)).await;
    }
}
