use api::cluster::UpdateStatus;
use diagnostics::health::{Blocker, StoreAction};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::*;
use crate::cluster::apply::Applied;
use crate::cluster::build::tests::{built, route_tls, valid};
use crate::cluster::catching_up::CatchingUp;
use crate::cluster::observe::{Observed, StopSafety};
use crate::cluster::route_tls::RouteTls;
use crate::cluster::scale::Plan;
use crate::cluster::validate::ValidCluster;

/// The inputs of a `Situation`: a healthy cluster, unless a test changes it.
struct World {
    valid: ValidCluster,
    servers: Vec<Server>,
    has_pods: bool,
    next: Next,
    roll: Decision,
    route_tls: RouteTls,
    waiting: Vec<String>,
    observed: Observed,
    catching_up: CatchingUp,
    stateful_sets: Vec<StatefulSet>,
    not_growing: Option<String>,
    /// Seconds since the last progress.
    idle_s: i64,
}

impl World {
    fn new() -> World {
        let server = |ordinal: u16| Server {
            name: format!("shop-{ordinal}"),
            pod: PodState::Ready,
            config: ConfigState::Current,
            stop_safety: Some(StopSafety {
                safe: true,
                current: true,
                ..StopSafety::default()
            }),
            ..Server::default()
        };
        World {
            valid: valid("minimal"),
            servers: (0..3).map(server).collect(),
            has_pods: true,
            next: Next::Nothing,
            roll: Decision::Done,
            route_tls: route_tls(&valid("minimal")),
            waiting: Vec::new(),
            observed: Observed {
                servers: [("shop-0".to_owned(), Default::default())].into(),
                meta_leader: Some("shop-0".to_owned()),
                ..Observed::default()
            },
            catching_up: CatchingUp::default(),
            stateful_sets: Vec::new(),
            not_growing: None,
            idle_s: 0,
        }
    }

    /// Makes the cluster wait for a maintenance window, with a change that cannot be reloaded.
    fn awaits_window(&mut self) {
        self.servers[0].config = ConfigState::Refused;
        self.roll = Decision::Later {
            server: "shop-0".to_owned(),
        };
    }

    fn awaits_approval(&mut self) {
        self.valid.hold.awaited_approval = Some("approve it".to_owned());
        self.servers[0].keeps_config = true;
        self.roll = Decision::Later {
            server: "shop-0".to_owned(),
        };
    }

    fn stop_safety(&mut self, server: usize) -> &mut StopSafety {
        let stop_safety = self.servers[server].stop_safety.as_mut();
        stop_safety.expect("it is known")
    }

    /// Enables TLS, with certificates that expire in this many days.
    fn certificates_end(&mut self, days: i64) {
        self.valid.certificates = valid("everything").certificates;
        let end = now() + SignedDuration::from_hours(24 * days);
        let servers = self.observed.servers.values_mut();
        for report in servers {
            report.certificate_ends = [(Listener::Client, end)].into();
        }
    }

    /// Adds a server that started this long ago and has yet to catch up.
    fn misses_something(&mut self, started_s: i64) {
        let since = now() - SignedDuration::from_secs(started_s);
        self.catching_up.still = vec![("shop-1".to_owned(), since)];
    }

    fn has_no_node_for(&mut self, seconds: i64) {
        self.servers[1].pod = PodState::Down;
        self.servers[1].trouble = Some(Trouble::Stranded {
            node: "n1".to_owned(),
            why: String::new(),
            since: Some(now() - SignedDuration::from_secs(seconds)),
        });
    }

    /// Makes a change wait for a server for this long. Returns the server and the reason.
    fn waits(&mut self, idle_s: i64) -> (String, String) {
        self.idle_s = idle_s;
        self.waiting = vec!["shop-2".to_owned()];
        ("shop-2".to_owned(), "it is slow".to_owned())
    }

    /// Status and reason of a condition.
    fn condition(&self, type_: &str) -> (Option<bool>, &'static str) {
        let found = self.state(type_);
        (found.holds, found.reason.as_str())
    }

    fn state(&self, type_: &str) -> ConditionState {
        let now = now();
        let plan = Plan {
            sizes: Default::default(),
            next: self.next.clone(),
            forget: Vec::new(),
            keep: Vec::new(),
            clear: Vec::new(),
        };
        let objects = built("minimal").objects;
        let applied = Applied {
            stateful_sets: self.stateful_sets.clone(),
            client_service: objects.client_service,
            websocket_service: None,
            mqtt_service: None,
            leafnode_service: None,
            gateway_service: None,
            failed_services: Default::default(),
            repaired: Vec::new(),
        };
        let situation = Situation {
            valid: &self.valid,
            servers: &self.servers,
            has_pods: self.has_pods,
            plan: &plan,
            roll: &self.roll,
            route_tls: &self.route_tls,
            waiting: self.waiting.clone(),
            applied: &applied,
            observed: &self.observed,
            catching_up: &self.catching_up,
            growing: &[],
            not_growing: self.not_growing.clone(),
            config_hash: None,
            operator_key: String::new(),
        };
        let update = UpdateStatus {
            waiting: self.waiting.clone(),
            last_progress_time: Some(Time(now - SignedDuration::from_secs(self.idle_s))),
        };
        let found = all(&situation, Some(&update), now);
        let found = found.into_iter().find(|state| state.type_ == type_);
        found.expect("every condition is there")
    }
}

fn now() -> Timestamp {
    Timestamp::from_second(1_800_000_000).expect("a time")
}

/// A change, a condition type, and that condition's expected status and reason.
type Row = (
    &'static str,
    fn(&mut World),
    &'static str,
    Option<bool>,
    &'static str,
);

const YES: Option<bool> = Some(true);
const NO: Option<bool> = Some(false);

const TABLE: &[Row] = &[
    ("in order", |_| {}, READY, YES, "Ready"),
    ("in order", |_| {}, RECONCILING, NO, "Done"),
    (
        "outside its window",
        World::awaits_window,
        READY,
        YES,
        "WaitingForWindow",
    ),
    (
        "outside its window",
        World::awaits_window,
        RECONCILING,
        NO,
        "Done",
    ),
    (
        "outside its window",
        World::awaits_window,
        UPGRADING,
        YES,
        "WaitingForWindow",
    ),
    (
        "outside its window, with a broker down",
        |world| {
            world.awaits_window();
            world.servers[1].pod = PodState::Down;
        },
        READY,
        NO,
        "ServersNotReady",
    ),
    (
        "unapproved",
        World::awaits_approval,
        READY,
        YES,
        "WaitingForApproval",
    ),
    (
        "unapproved",
        World::awaits_approval,
        UPGRADING,
        NO,
        "WaitingForApproval",
    ),
    ("unapproved", World::awaits_approval, STALLED, NO, "Working"),
    ("in order", |_| {}, STALLED, NO, "Working"),
    ("in order", |_| {}, SAFE_TO_RESTART, YES, "Safe"),
    (
        "in order",
        |_| {},
        api::cluster::ROUTES_AUTHENTICATED,
        YES,
        "MutualTLS",
    ),
    (
        "the brokers are below the floor",
        |world| world.valid.postponed_update = Some("level 4".to_owned()),
        READY,
        NO,
        "MigrationPending",
    ),
    (
        "the route certificate is rejected",
        |world| world.route_tls.rejected = Some("expired".to_owned()),
        STALLED,
        YES,
        "CertificateUnusable",
    ),
    (
        "a server is away",
        |world| world.servers[1].pod = PodState::Missing,
        READY,
        NO,
        "ServersNotReady",
    ),
    (
        "a server is away",
        |world| world.servers[1].pod = PodState::Missing,
        RECONCILING,
        YES,
        "ServersNotReady",
    ),
    (
        "a server is away",
        |world| world.servers[1].pod = PodState::Missing,
        AVAILABLE,
        YES,
        "Serving",
    ),
    (
        "a pod has just lost its node",
        |world| world.has_no_node_for(299),
        STALLED,
        NO,
        "Working",
    ),
    (
        "a pod gets no other node",
        |world| world.has_no_node_for(300),
        STALLED,
        YES,
        "NodeNotReady",
    ),
    (
        "a node is down during a rolling update",
        |world| {
            world.servers[1].pod = PodState::Stopping;
            world.servers[1].outdated = true;
            world.servers[1].trouble = Some(Trouble::NodeDown("n1".to_owned()));
        },
        STALLED,
        YES,
        "NodeNotReady",
    ),
    (
        "two of three are away",
        |world| {
            for server in &mut world.servers[1..] {
                server.pod = PodState::Missing;
            }
        },
        AVAILABLE,
        NO,
        "TooFewServers",
    ),
    (
        "two servers have one node",
        |world| {
            for server in &mut world.servers[1..] {
                server.node = Some("n1".to_owned());
            }
        },
        SERVERS_APART,
        NO,
        "NodeShared",
    ),
    (
        "no leader",
        |world| world.observed.meta_leader = None,
        QUORUM_HEALTHY,
        NO,
        "NoLeader",
    ),
    (
        "nobody answers",
        |world| world.observed.servers.clear(),
        QUORUM_HEALTHY,
        None,
        "NoAnswer",
    ),
    (
        "a stream needs a server",
        |world| {
            let stop_safety = world.stop_safety(2);
            stop_safety.safe = false;
            stop_safety.blockers = vec![Blocker::default()];
        },
        SAFE_TO_RESTART,
        NO,
        "InUse",
    ),
    (
        "a server catches up",
        |world| world.misses_something(3600),
        SAFE_TO_RESTART,
        NO,
        "CatchingUp",
    ),
    (
        "a server does not catch up",
        |world| world.misses_something(3601),
        SAFE_TO_RESTART,
        NO,
        "NotCatchingUp",
    ),
    (
        "a full volume",
        |world| world.stop_safety(1).full = true,
        STALLED,
        YES,
        "VolumeFull",
    ),
    (
        "an image that is not there",
        misses_its_image,
        STALLED,
        YES,
        "ImageNotFetched",
    ),
    (
        "an image that was corrected",
        |world| {
            misses_its_image(world);
            world.servers[2].outdated = true;
        },
        STALLED,
        NO,
        "Working",
    ),
    (
        "an image that was corrected just now",
        |world| {
            misses_its_image(world);
            world.stateful_sets = vec![StatefulSet::default()];
        },
        STALLED,
        NO,
        "Working",
    ),
    (
        "a change that may be one for servers",
        |world| world.stateful_sets = vec![StatefulSet::default()],
        READY,
        NO,
        "ChangeNotSeen",
    ),
    (
        "a roll",
        |world| {
            let (server, _) = world.waits(0);
            world.roll = Decision::Restart { server };
        },
        UPGRADING,
        YES,
        "Restarting",
    ),
    (
        "a roll that waits",
        |world| roll_waits(world, 60),
        STALLED,
        NO,
        "Working",
    ),
    (
        "a roll without progress",
        |world| roll_waits(world, 601),
        STALLED,
        YES,
        "RollStalled",
    ),
    (
        "a roll without progress",
        |world| roll_waits(world, 601),
        RECONCILING,
        NO,
        "Done",
    ),
    (
        "a person restarts servers",
        |world| {
            world.valid.spec.update.strategy = UpdateStrategy::Manual;
            roll_waits(world, 601);
        },
        STALLED,
        NO,
        "Working",
    ),
    (
        "an evacuation without progress",
        |world| evacuation_waits(world, 1801),
        STALLED,
        YES,
        "EvacuationStalled",
    ),
    (
        "an evacuation without progress, while a person restarts servers",
        |world| {
            world.valid.spec.update.strategy = UpdateStrategy::Manual;
            evacuation_waits(world, 1801);
        },
        STALLED,
        YES,
        "EvacuationStalled",
    ),
    (
        "the last server is to leave",
        |world| {
            let (server, why) = world.waits(0);
            world.next = Next::Refused { server, why };
        },
        STALLED,
        YES,
        "ScaleDownRefused",
    ),
    (
        "volumes can not grow",
        |world| world.not_growing = Some("no".to_owned()),
        STALLED,
        YES,
        "VolumesNotGrown",
    ),
    (
        "a configuration is not read yet",
        |world| world.servers[0].config = ConfigState::Stale { requested_at: None },
        CONFIG_APPLIED,
        NO,
        "Reloading",
    ),
    (
        "no certificate",
        |_| {},
        CERTIFICATE_EXPIRING,
        NO,
        "NoneSoon",
    ),
    (
        "a certificate for a month",
        |world| world.certificates_end(30),
        CERTIFICATE_EXPIRING,
        NO,
        "NoneSoon",
    ),
    (
        "a certificate for a week",
        |world| world.certificates_end(7),
        CERTIFICATE_EXPIRING,
        YES,
        "CertificateExpiring",
    ),
    (
        "a certificate for a week",
        |world| world.certificates_end(7),
        READY,
        YES,
        "Ready",
    ),
    (
        "a certificate that has ended",
        |world| world.certificates_end(-1),
        STALLED,
        YES,
        "CertificateExpired",
    ),
    ("asleep", hibernates, READY, NO, "Hibernated"),
    ("asleep", hibernates, RECONCILING, NO, "Done"),
];

fn misses_its_image(world: &mut World) {
    let server = &mut world.servers[2];
    server.pod = PodState::Down;
    server.trouble = Some(Trouble::NoImage("not found".to_owned()));
}

fn roll_waits(world: &mut World, idle_s: i64) {
    let (server, why) = world.waits(idle_s);
    world.roll = Decision::Wait { server, why };
}

fn evacuation_waits(world: &mut World, idle_s: i64) {
    let (server, why) = world.waits(idle_s);
    world.next = Next::Wait { server, why };
}

fn hibernates(world: &mut World) {
    world.valid.spec.hibernated = true;
    world.servers.clear();
    world.has_pods = false;
}

#[test]
fn conditions_report_each_problem() {
    for (what, change, type_, holds, reason) in TABLE {
        let mut world = World::new();
        change(&mut world);
        assert_eq!(world.condition(type_), (*holds, *reason), "{type_}: {what}");
    }
}

#[test]
fn changes_that_wait_behind_a_refused_reload_are_reported() {
    let mut world = World::new();
    world.awaits_window();
    assert_eq!(world.condition(CONFIG_APPLIED), (NO, "ReloadRefused"));
    assert!(world.state(READY).message.contains("removed logins"));
    for (days, type_) in [(7, CERTIFICATE_EXPIRING), (-1, READY), (-1, STALLED)] {
        world.certificates_end(days);
        assert!(world.state(type_).message.contains("the renewed one"));
    }
    let tls = crate::cluster::build::tests::certificate("shop-client");
    let (_, end_s) = x509::validity(&tls.certificate).expect("it is valid");
    let end = Timestamp::from_second(end_s).expect("a time");
    assert!(expiry(Listener::Client, &tls, "expires", end).ends_with("renew it"));
}

#[test]
fn a_full_volume_is_reported_with_its_remedy() {
    let mut world = World::new();
    world.stop_safety(1).full = true;
    let state = full_volume(&world.servers, STALLED, true).expect("one is full");
    assert!(state.message.contains("shop-1") && state.message.contains("storage.size"));
}

#[test]
fn a_kept_configuration_is_reported_once_every_broker_has_reloaded() {
    for (other, expected) in [
        (ConfigState::Current, (NO, "RestartRequired")),
        (ConfigState::Stale { requested_at: None }, (NO, "Reloading")),
        (ConfigState::Refused, (NO, "ReloadRefused")),
        (ConfigState::Unknown, (None, "NoAnswer")),
    ] {
        let mut world = World::new();
        world.awaits_window();
        world.servers[0].config = ConfigState::Current;
        world.servers[0].keeps_config = true;
        world.servers[1].config = other;
        assert_eq!(world.condition(CONFIG_APPLIED), expected);
        assert_eq!(world.condition(READY).0, Some(expected.0.is_some()));
    }
}

#[test]
fn a_blocked_drain_is_reported_with_its_cause() {
    let mut world = World::new();
    world.stop_safety(2).block("", "ORDERS", String::new());
    for server in &world.servers {
        let checks = &mut world.observed.stop_safety;
        checks.extend(
            server
                .stop_safety
                .clone()
                .map(|it| (server.name.clone(), it)),
        );
    }
    assert_eq!(
        world.state(SAFE_TO_RESTART).message,
        "node drains are blocked: broker shop-2: streams ORDERS would lose quorum without it"
    );
}

#[test]
fn the_conditions_repeat_the_verdict_on_a_store() {
    for (action, reason) in [
        (StoreAction::Wait, "StoreWaiting"),
        (StoreAction::Rebuild, "StoreRebuilding"),
        (StoreAction::SetAside, "StoreSetAside"),
        (StoreAction::Refuse, "StoreRefused"),
    ] {
        let mut world = World::new();
        world.servers[0].pod = PodState::Down;
        world.observed.meta_leader = None;
        let report = world.observed.quorum.entry("shop-1".to_owned());
        report.or_default().store = stores::verdict(action);
        let is_refused = action == StoreAction::Refuse;
        assert_eq!(world.condition(STALLED).0, Some(is_refused));
        let affected: &[&str] = match is_refused {
            true => &[READY, STALLED],
            false => &[READY, QUORUM_HEALTHY, SAFE_TO_RESTART],
        };
        for type_ in affected {
            assert_eq!(world.condition(type_), (Some(*type_ == STALLED), reason));
            let message = world.state(type_).message;
            assert!(message.starts_with("the store of broker shop-1 "));
            assert!(message.ends_with(": it was restored; start the others"));
        }
    }
}
