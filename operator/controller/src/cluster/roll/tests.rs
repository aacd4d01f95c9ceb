use std::collections::BTreeSet;

use diagnostics::health::{Blocker, StoreAction};

use super::super::fleet::{ConfigState, PodState, Server};
use super::super::observe::StopSafety;
use super::super::trouble::Trouble;
use super::{Decision, Rules, decide, postponed};
use crate::cluster::scale::Next;
use crate::cluster::stores::verdict;

const RULES: Rules = Rules {
    require_quorum: true,
};

/// A healthy server of the previous version.
fn server(ordinal: u16) -> Server {
    Server {
        name: format!("shop-{ordinal}"),
        pool: "default".into(),
        pod: PodState::Ready,
        outdated: true,
        config: ConfigState::Current,
        stop_safety: Some(StopSafety {
            safe: true,
            current: true,
            ..StopSafety::default()
        }),
        ..Server::default()
    }
}

fn three() -> Vec<Server> {
    (0..3).map(server).collect()
}

fn decided(servers: &[Server]) -> Decision {
    decide(servers, &BTreeSet::new(), RULES)
}

fn restart(ordinal: u16) -> Decision {
    Decision::Restart {
        server: format!("shop-{ordinal}"),
    }
}

/// Asserts that the rollout waits for this server, and returns the reason.
fn waits_for(servers: &[Server], ordinal: u16) -> String {
    match decided(servers) {
        Decision::Wait { server, why } if server == format!("shop-{ordinal}") => why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_last_comes_first_and_the_leader_last() {
    let mut servers = three();
    servers[2].leads_meta = true;
    assert_eq!(decided(&servers), restart(1));
    servers[1].outdated = false;
    assert_eq!(decided(&servers), restart(0));
    servers[0].outdated = false;
    assert_eq!(decided(&servers), restart(2));
    servers[2].outdated = false;
    assert_eq!(decided(&servers), Decision::Done);
}

#[test]
fn a_server_that_is_down_waits_for_nothing() {
    let mut server = server(1);
    let leaving = Next::Wait {
        server: "shop-2".to_owned(),
        why: "its stream replicas are moving to other brokers".to_owned(),
    };
    let waits = postponed(&server, &leaving, true);
    assert!(matches!(waits, Some(Decision::Wait { server, .. }) if server == "shop-2"));
    let later = postponed(&server, &Next::Nothing, false);
    assert!(matches!(later, Some(Decision::Later { .. })));
    assert_eq!(postponed(&server, &Next::Nothing, true), None);
    server.pod = PodState::Down;
    assert_eq!(postponed(&server, &leaving, false), None);
}

#[test]
fn nothing_is_touched_while_one_is_away_starts_or_catches_up() {
    for state in [PodState::Missing, PodState::Stopping, PodState::Starting] {
        let mut servers = three();
        servers[2].outdated = false;
        servers[2].pod = state;
        waits_for(&servers, 2);
    }
    let mut servers = three();
    servers[2].outdated = false;
    servers[2].pod = PodState::Down;
    waits_for(&servers, 2);
    let mut servers = three();
    servers[2]
        .stop_safety
        .as_mut()
        .expect("it is known")
        .current = false;
    assert_eq!(waits_for(&servers, 2), "it is catching up");
    servers[2].stop_safety = None;
    waits_for(&servers, 2);
}

#[test]
fn a_server_that_streams_need_is_left_alone() {
    let mut servers = three();
    let stop_safety = servers[2].stop_safety.as_mut().expect("it is known");
    stop_safety.safe = false;
    stop_safety.blockers = vec![Blocker {
        account: String::new(),
        stream: "ORDERS".into(),
        reason: "1 current replicas without it, 2 are needed".into(),
    }];
    let why = waits_for(&servers, 2);
    assert!(why.contains("ORDERS"), "{why}");
    let rules = Rules {
        require_quorum: false,
    };
    assert_eq!(decide(&servers, &BTreeSet::new(), rules), restart(2));
}

#[test]
fn a_broken_version_is_replaced_where_it_is_down_already() {
    let mut servers = three();
    servers[2].pod = PodState::Down;
    servers[2].stop_safety = None;
    assert_eq!(decided(&servers), restart(2));
    // This server is down but needs no restart, because it has the newest version, so the rollout waits for it.
    servers[2].outdated = false;
    servers[2].trouble = Some(Trouble::NoImage("not found".to_owned()));
    let why = waits_for(&servers, 2);
    assert!(why.contains("image pull failed: not found"), "{why}");
}

#[test]
fn one_that_runs_without_becoming_ready_is_replaced_if_the_others_go_on() {
    let mut servers = three();
    servers[1].pod = PodState::Starting;
    assert_eq!(decided(&servers), restart(1));
    servers[0].pod = PodState::Starting;
    waits_for(&servers, 0);
    servers[0].pod = PodState::Ready;
    servers[1].stop_safety.as_mut().expect("it is known").safe = false;
    waits_for(&servers, 1);
}

#[test]
fn a_configuration_can_need_a_restart_too() {
    let mut servers = three();
    for server in &mut servers {
        server.outdated = false;
    }
    let config = BTreeSet::from(["shop-1".to_owned()]);
    assert_eq!(decide(&servers, &config, RULES), restart(1));
}

#[test]
fn too_few_servers_for_a_quorum_are_restarted_one_after_the_other() {
    let mut servers = three();
    servers.truncate(2);
    for server in &mut servers {
        server.stop_safety.as_mut().expect("it is known").safe = false;
    }
    assert_eq!(decided(&servers), restart(1));
    servers[1].pod = PodState::Starting;
    servers[1].outdated = false;
    waits_for(&servers, 1);
}

#[test]
fn pods_with_a_failing_sidecar_are_replaced_one_by_one() {
    let mut servers = three();
    for server in &mut servers {
        server.pod = PodState::Starting;
        server.trouble = Some(Trouble::Container {
            name: "logs".to_owned(),
            why: "CrashLoopBackOff".to_owned(),
        });
    }
    assert_eq!(decided(&servers), restart(0));
    (servers[0].outdated, servers[0].trouble) = (false, None);
    waits_for(&servers, 0);
    servers[0].pod = PodState::Ready;
    assert_eq!(decided(&servers), restart(1));
    servers[1].stop_safety = Some(StopSafety::default());
    waits_for(&servers, 1);
}

#[test]
fn no_running_server_is_restarted_while_a_store_needs_its_peers() {
    let rules = Rules {
        require_quorum: false,
    };
    for action in [
        StoreAction::Wait,
        StoreAction::Rebuild,
        StoreAction::SetAside,
    ] {
        for size in [2, 3] {
            let mut servers = Vec::from_iter((0..size).map(server));
            servers[0].store = verdict(action);
            let decision = decide(&servers, &BTreeSet::new(), rules);
            assert!(matches!(decision, Decision::Wait { .. }), "{decision:?}");
            assert!(waits_for(&servers, 0).ends_with("it was restored"));
            // The store may be waiting for just this server.
            servers[1].pod = PodState::Down;
            assert_eq!(decided(&servers), restart(1));
        }
    }
}

#[test]
fn a_corrected_spec_reaches_a_server_that_waits_alone_but_interrupts_no_rebuild() {
    let mut servers = three();
    servers[1].pod = PodState::Starting;
    for action in [StoreAction::Wait, StoreAction::Refuse] {
        servers[1].store = verdict(action);
        assert_eq!(decided(&servers), restart(1));
    }
    servers[1].store = verdict(StoreAction::Rebuild);
    waits_for(&servers, 1);
    servers[1].store = verdict(StoreAction::Wait);
    servers[2].store = verdict(StoreAction::Wait);
    waits_for(&servers, 1);
}
