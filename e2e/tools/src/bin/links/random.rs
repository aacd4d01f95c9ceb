//! A random topology suffers faults while subscriptions come and go. After each, once interest has settled, every
//! subscriber and exactly one member of each queue group must get each message from every server that reaches it.

use std::collections::BTreeMap;

use e2e::raw::unique;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::delivery::{Probe, Subscriber, Want, check};
use crate::lab::{Kind, Lab};
use crate::model::{ACCOUNTS, Server, Topology, matches};
use crate::proxy::Proxy;
use crate::traffic::{no_responders, request};

const FAULTS: usize = 4;
/// Before, during and after each fault.
const CHANGES: usize = 4;
const SUBJECTS: [&str; 3] = ["t.a.x", "t.a.y", "t.b.x"];
const FILTERS: [&str; 6] = ["t.a.x", "t.a.y", "t.b.x", "t.a.*", "t.*.x", "t.>"];
const GROUPS: [Option<&str>; 4] = [None, Some("q"), Some("q"), Some("r")];
/// From each server, in each account, on each subject.
const MESSAGES: usize = 6;

struct Subscription {
    server: Server,
    account: usize,
    /// `None` once it has unsubscribed; its connection stays.
    filter: Option<&'static str>,
    group: Option<&'static str>,
    subscriber: Subscriber,
}

struct Run<'a> {
    lab: &'a Lab,
    rng: StdRng,
    topology: Topology,
    proxies: Vec<(String, Proxy)>,
    subscriptions: Vec<Subscription>,
    down: Option<Server>,
}

pub async fn run(lab: &Lab, kinds: &[Kind], seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let topology = Topology::random(kinds, &mut rng);
    lab.note(format!("{topology:#?}"));
    let mut run = Run {
        lab,
        rng,
        topology,
        proxies: Vec::new(),
        subscriptions: Vec::new(),
        down: None,
    };
    for server in run.topology.servers() {
        for listener in run.topology.listeners(server) {
            let address = format!("{}.{listener}", server.name());
            let proxy = Proxy::start(lab, &address).await;
            run.proxies.push((address, proxy));
        }
        run.start(server).await;
    }
    for _ in 0..3 {
        run.churn().await;
    }
    run.check().await;
    for _ in 0..FAULTS {
        run.churn().await;
        run.fault().await;
        run.churn().await;
        run.check().await;
        run.request().await;
    }
    run.withdraw().await;
}

impl Run<'_> {
    async fn start(&self, server: Server) {
        let kind = self.topology.clusters[server.cluster].kind;
        self.lab
            .start(kind, &server.name(), &self.topology.config(server))
            .await;
    }

    async fn fault(&mut self) {
        let server = *self.topology.servers().choose(&mut self.rng).unwrap();
        match self.rng.random_range(0..4) {
            0 => self.restart(server).await,
            1 => self.reload(server.cluster).await,
            _ => self.cut().await,
        }
    }

    async fn restart(&mut self, server: Server) {
        self.lab.note(format!("restart {}", server.name()));
        self.lab.kill(&server.name());
        self.subscriptions.retain(|it| it.server != server);
        self.down = Some(server);
        self.churn().await;
        self.down = None;
        self.start(server).await;
    }

    /// In a leaf cluster, this also enables or disables the remote of one account.
    async fn reload(&mut self, cluster: usize) {
        let account = self.rng.random_range(0..ACCOUNTS.len());
        let is_bound = &mut self.topology.clusters[cluster].is_bound;
        is_bound[account] ^= true;
        self.lab
            .note(format!("reload c{cluster}, bound: {is_bound:?}"));
        for server in self.topology.members(cluster) {
            self.lab
                .reload(&server.name(), &self.topology.config(server))
                .await;
            self.change().await;
        }
    }

    async fn cut(&mut self) {
        for _ in 0..self.rng.random_range(1..=3) {
            let (address, proxy) = self.proxies.choose(&mut self.rng).unwrap();
            self.lab.note(format!("cut {address}"));
            proxy.cut();
        }
        self.churn().await;
        self.proxies.iter().for_each(|(_, proxy)| proxy.heal());
    }

    async fn churn(&mut self) {
        for _ in 0..CHANGES {
            self.change().await;
        }
    }

    async fn change(&mut self) {
        let rng = &mut self.rng;
        if !self.subscriptions.is_empty() && rng.random_bool(0.35) {
            let index = rng.random_range(0..self.subscriptions.len());
            let subscription = &mut self.subscriptions[index];
            self.lab
                .note(format!("remove {}", subscription.subscriber.name()));
            if rng.random_bool(0.5) {
                subscription.subscriber.unsubscribe().await;
                subscription.filter = None;
            } else {
                self.subscriptions.remove(index);
            }
            return;
        }
        let mut servers = self.topology.servers();
        servers.retain(|it| Some(*it) != self.down);
        let (server, account) = (
            *servers.choose(rng).unwrap(),
            usize::from(rng.random_bool(0.3)),
        );
        let (filter, group) = (*FILTERS.choose(rng).unwrap(), *GROUPS.choose(rng).unwrap());
        let interest = format!("{filter} {}", group.unwrap_or_default());
        let subscriber = self
            .lab
            .subscribe(&place(account, server), interest.trim())
            .await;
        self.lab.note(format!("add {}", subscriber.name()));
        self.subscriptions.push(Subscription {
            server,
            account,
            filter: Some(filter),
            group,
            subscriber,
        });
    }

    async fn check(&self) {
        self.lab.note("check".to_owned());
        // A fence on every server shows that all links are up, also those that no subscription needs at present.
        let mut places = Vec::new();
        for server in self.topology.servers() {
            for account in 0..ACCOUNTS.len() {
                let idle = self.lab.subscribe(&place(account, server), "idle").await;
                places.push((server, account, idle));
            }
        }
        let mut probes = Vec::new();
        for (server, account, idle) in &places {
            for subject in SUBJECTS {
                let wants = self.wants(*server, *account, subject);
                probes.push(Probe {
                    publisher: &idle.client,
                    subject,
                    wants,
                });
            }
            let reached = places
                .iter()
                .filter(|it| it.1 == *account && self.topology.connects(*account, *server, it.0));
            let wants = &mut probes.last_mut().unwrap().wants;
            wants.extend(reached.map(|it| Want::Never(&it.2)));
        }
        check(&probes, MESSAGES).await;
    }

    async fn request(&mut self) {
        let servers = self.topology.servers();
        let [from, to] = [(); 2].map(|()| *servers.choose(&mut self.rng).unwrap());
        if self.topology.connects(0, from, to) {
            let (from, to, subject) = (place(0, from), place(0, to), unique("service"));
            self.lab.note(format!("request from {from} to {to}"));
            request(
                self.lab,
                &from,
                &subject,
                &self.lab.subscribe(&to, &subject).await,
            )
            .await;
        }
    }

    /// Once all subscribers have left, no server may hold on to their interest.
    async fn withdraw(&mut self) {
        self.lab.note("remove all".to_owned());
        self.subscriptions.clear();
        for server in self.topology.servers() {
            for account in 0..ACCOUNTS.len() {
                let client = self.lab.client(&place(account, server)).await;
                for subject in SUBJECTS {
                    no_responders(&client, subject).await;
                }
            }
        }
    }

    fn wants(&self, from: Server, account: usize, subject: &str) -> Vec<Want<'_>> {
        let (mut wants, mut groups) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for it in &self.subscriptions {
            if it.account != account || !self.topology.connects(account, from, it.server) {
                wants.push(Want::Apart(&it.subscriber));
            } else if !it.filter.is_some_and(|filter| matches(filter, subject)) {
                wants.push(Want::Never(&it.subscriber));
            } else if let Some(group) = it.group {
                groups.entry(group).or_default().push(&it.subscriber);
            } else {
                wants.push(Want::Each(&it.subscriber));
            }
        }
        wants.extend(groups.into_values().map(Want::OneOf));
        wants
    }
}

fn place(account: usize, server: Server) -> String {
    format!("{}@{}", ACCOUNTS[account], server.name())
}
