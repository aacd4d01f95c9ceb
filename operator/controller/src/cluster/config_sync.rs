//! Brings running servers to their desired configuration, without a restart where possible. Pure.
//!
//! The kubelet refreshes a pod's files from the Secret at its next sync, and an annotation triggers that sync at once. The server
//! then gets reload requests until it reports the new configuration's hash. If it refuses, or the deadline passes, it is
//! restarted.
//!
//! Ready servers are updated one at a time, so that a harmful configuration does not spread beyond the first.

use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::fleet::{ConfigState, PodState, Server};
use super::roll::order;

/// How long the file update and the reload may take. Kubelets also sync their pods every minute or two by themselves.
const DEADLINE: SignedDuration = SignedDuration::from_secs(180);

/// The next configuration step for one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sync {
    Nothing,
    /// Make the kubelet refresh the pod's files.
    UpdateFiles,
    Reload,
    Restart,
}

/// The steps that servers need now. `all_at_once` is for a change without which they cannot reconnect to each other.
pub fn steps(servers: &[Server], all_at_once: bool, now: Timestamp) -> Vec<(&Server, Sync)> {
    let turn = turn(servers, now).map(|server| server.name.as_str());
    let steps = servers.iter().map(|server| (server, sync(server, now)));
    steps
        .filter(|(server, step)| match step {
            Sync::Nothing => false,
            Sync::Restart => true,
            // An unready server has no clients and may need the new configuration, so it does not wait for its turn.
            Sync::UpdateFiles | Sync::Reload => {
                all_at_once || server.pod != PodState::Ready || turn == Some(server.name.as_str())
            }
        })
        .collect()
}

/// The ready server to update next. `None` while a server that has the new configuration is unhealthy.
pub fn turn(servers: &[Server], now: Timestamp) -> Option<&Server> {
    if servers.iter().any(is_unhealthy) {
        return None;
    }
    let stale = servers.iter().filter(|server| {
        let step = sync(server, now);
        server.pod == PodState::Ready && matches!(step, Sync::UpdateFiles | Sync::Reload)
    });
    let is_begun = |server: &Server| server.config != ConfigState::Stale { requested_at: None };
    stale.max_by(|a, b| (is_begun(a), order(a)).cmp(&(is_begun(b), order(b))))
}

/// Whether a server that has, or was given, the configuration is not ready, or has not caught up.
fn is_unhealthy(server: &Server) -> bool {
    let is_behind = server
        .stop_safety
        .as_ref()
        .is_some_and(|stop_safety| !stop_safety.current);
    match server.config {
        // Otherwise one broken broker would keep a withdrawn login valid on all the others.
        _ if server.was_unready => false,
        ConfigState::Current => server.pod != PodState::Ready || is_behind,
        ConfigState::Unknown => server.was_offered && server.pod != PodState::Ready,
        ConfigState::Stale { .. } | ConfigState::Refused => false,
    }
}

fn sync(server: &Server, now: Timestamp) -> Sync {
    if !matches!(server.pod, PodState::Starting | PodState::Ready) {
        return Sync::Nothing;
    }
    match (&server.config, &server.id) {
        (ConfigState::Stale { requested_at: None }, _) => Sync::UpdateFiles,
        (
            ConfigState::Stale {
                requested_at: Some(since),
            },
            _,
        ) if now.duration_since(*since) > DEADLINE => Sync::Restart,
        (ConfigState::Refused, _) => Sync::Restart,
        (
            ConfigState::Stale {
                requested_at: Some(_),
            },
            Some(_),
        ) => Sync::Reload,
        _ => Sync::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(config: ConfigState) -> Server {
        Server {
            pod: PodState::Ready,
            id: Some("N1".into()),
            config,
            ..Server::default()
        }
    }

    #[test]
    fn files_are_updated_then_reloaded_and_a_restart_comes_last() {
        let now = Timestamp::from_second(1000).expect("a time");
        let stale = |requested_at| server(ConfigState::Stale { requested_at });
        assert_eq!(sync(&server(ConfigState::Current), now), Sync::Nothing);
        assert_eq!(sync(&server(ConfigState::Unknown), now), Sync::Nothing);
        assert_eq!(sync(&stale(None), now), Sync::UpdateFiles);
        let recently = stale(Some(now - SignedDuration::from_secs(60)));
        assert_eq!(sync(&recently, now), Sync::Reload);
        let long_ago = stale(Some(now - SignedDuration::from_secs(181)));
        assert_eq!(sync(&long_ago, now), Sync::Restart);
        assert_eq!(sync(&server(ConfigState::Refused), now), Sync::Restart);
        let stopping = Server {
            pod: PodState::Stopping,
            ..stale(None)
        };
        assert_eq!(sync(&stopping, now), Sync::Nothing);
    }

    #[test]
    fn ready_servers_are_updated_one_at_a_time() {
        let now = Timestamp::from_second(1000).expect("a time");
        let named = |ordinal: u8, config: ConfigState| Server {
            name: format!("shop-{ordinal}"),
            ..server(config)
        };
        let stale = |requested_at| ConfigState::Stale { requested_at };
        let requested_at = |servers: &[Server]| -> Vec<String> {
            let steps = steps(servers, false, now).into_iter();
            steps.map(|(server, _)| server.name.clone()).collect()
        };
        let mut servers = [0, 1, 2].map(|ordinal| named(ordinal, stale(None)));
        assert_eq!(requested_at(&servers), ["shop-2"]);
        servers[1].config = stale(Some(now));
        assert_eq!(requested_at(&servers), ["shop-1"]);
        servers[1].config = ConfigState::Current;
        assert_eq!(requested_at(&servers), ["shop-2"]);
        // The others keep their configuration until the first server is seen to be healthy.
        servers[1].pod = PodState::Starting;
        assert_eq!(requested_at(&servers), [""; 0]);
        servers[1].was_unready = true;
        assert_eq!(requested_at(&servers), ["shop-2"]);
        servers[1].was_unready = false;
        servers[1].pod = PodState::Down;
        servers[1].config = ConfigState::Unknown;
        assert_eq!(requested_at(&servers), ["shop-2"]);
        servers[1].was_offered = true;
        assert_eq!(requested_at(&servers), [""; 0]);
        servers[0].pod = PodState::Starting;
        assert_eq!(requested_at(&servers), ["shop-0"]);
        assert_eq!(steps(&servers, true, now).len(), 2);
    }
}
