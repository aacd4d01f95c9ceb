//! Decides which server to restart next, if any. Pure.
//!
//! Servers restart one at a time: while one is down, starting or catching up, no other is restarted. A server that is already
//! down and needs a restart comes first, so that a rollout of a broken version can finish once the version is fixed.

use std::collections::BTreeSet;

use diagnostics::health::StoreAction;

use super::fleet::{PodState, Server};
use super::scale::Next;
use super::trouble::Trouble;

#[cfg(test)]
mod tests;

/// The next step of a rolling restart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Every server is up to date.
    Done,
    /// The rollout waits for this server, for the given reason.
    Wait {
        server: String,
        why: String,
    },
    Restart {
        server: String,
    },
    /// The restart waits for the next maintenance window.
    Later {
        server: String,
    },
}

/// The safety rules for restarts.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// A server is restarted only if every replicated stream keeps its quorum without it.
    pub require_quorum: bool,
}

/// Decides the next step. `config` has the servers that need a restart to load their configuration.
pub fn decide(servers: &[Server], config: &BTreeSet<String>, rules: Rules) -> Decision {
    let waiting: Vec<&Server> = servers
        .iter()
        .filter(|server| server.outdated || config.contains(&server.name))
        .collect();
    if waiting.is_empty() {
        return Decision::Done;
    }
    let stopping = servers
        .iter()
        .find(|server| matches!(server.pod, PodState::Stopping | PodState::Missing));
    if let Some(server) = stopping {
        return match &server.trouble {
            Some(rejected @ Trouble::Rejected { .. }) => wait(server, &rejected.to_string()),
            _ => wait(server, "its pod is being recreated"),
        };
    }
    if let Some(server) = waiting.iter().find(|server| server.pod == PodState::Down) {
        return Decision::Restart {
            server: server.name.clone(),
        };
    }
    if let Some(blocked) = returning_store(servers, &waiting) {
        return blocked;
    }
    let unready = servers.iter().find(|server| server.pod != PodState::Ready);
    if let Some(server) = unready {
        let is_only_one = servers
            .iter()
            .all(|other| other.name == server.name || other.pod == PodState::Ready);
        // Stopping a server that runs but never becomes ready loses nothing.
        let goes_on = server
            .stop_safety
            .as_ref()
            .is_some_and(|stop_safety| stop_safety.safe);
        // A failing sidecar makes all pods unready at once, although their brokers work.
        let has_failing_sidecar = matches!(server.trouble, Some(Trouble::Container { .. }));
        let may_stop = match has_failing_sidecar {
            true => goes_on || servers.len() < 3,
            false => is_only_one && goes_on,
        };
        if may_stop && waiting.iter().any(|waiting| waiting.name == server.name) {
            return Decision::Restart {
                server: server.name.clone(),
            };
        }
        return wait(server, &format!("it is not ready{}", server.because()));
    }
    // With fewer than three servers no restart keeps the quorum, so the safety checks are skipped.
    let is_alone = servers.len() < 3;
    if !is_alone && let Some(blocked) = catching_up(servers) {
        return blocked;
    }
    next(&waiting, is_alone || !rules.require_quorum)
}

/// Postpones a restart until a scale-down has finished and a maintenance window is open.
/// A server that is down is restarted at once, because it serves no clients and may be blocking everything else.
pub fn postponed(server: &Server, next: &Next, is_time: bool) -> Option<Decision> {
    if server.pod == PodState::Down {
        return None;
    }
    if let Next::Evacuate { server } | Next::Remove { server } | Next::Wait { server, .. } = next {
        return Some(Decision::Wait {
            server: server.clone(),
            why: "its scale-down must finish first".to_owned(),
        });
    }
    let server = server.name.clone();
    (!is_time).then_some(Decision::Later { server })
}

/// A decision to wait for a store that waits or is rebuilt, whatever the rules: it needs its peers.
fn returning_store(servers: &[Server], waiting: &[&Server]) -> Option<Decision> {
    servers.iter().find_map(|server| {
        let store = server.idle_store().filter(|it| it.needs_peers())?;
        // A broker that waits while all others serve without it may be cut off by the spec that is being replaced.
        let serves = |other: &Server| other.pod == PodState::Ready && other.idle_store().is_none();
        let is_restart_the_remedy = store.verdict.action == StoreAction::Wait
            && server.pod != PodState::Ready
            && server.stop_safety.as_ref().is_some_and(|it| it.safe)
            && waiting.iter().any(|it| it.name == server.name)
            && servers
                .iter()
                .all(|it| it.name == server.name || serves(it));
        (!is_restart_the_remedy).then(|| wait(server, &store.cause()))
    })
}

/// A decision to wait for the first server that lags or whose replication status is unknown.
fn catching_up(servers: &[Server]) -> Option<Decision> {
    servers.iter().find_map(|server| match &server.stop_safety {
        None => Some(wait(server, "its replication status is unknown")),
        Some(stop_safety) if !stop_safety.current => Some(wait(server, "it is catching up")),
        Some(_) => None,
    })
}

/// Picks the server with the highest ordinal. The meta leader comes last, so that leadership moves only once.
fn next(waiting: &[&Server], anyway: bool) -> Decision {
    let Some(server) = waiting.iter().max_by(|a, b| order(a).cmp(&order(b))) else {
        return Decision::Done;
    };
    match &server.stop_safety {
        Some(stop_safety) if stop_safety.safe => {}
        _ if anyway => {}
        Some(stop_safety) => return wait(server, &blockers(stop_safety)),
        None => return wait(server, "its safe-to-stop check (/safez) returned no result"),
    }
    Decision::Restart {
        server: server.name.clone(),
    }
}

/// Names the streams that keep a server from being stopped. It omits numbers, which would change the status constantly.
pub fn blockers(stop_safety: &super::observe::StopSafety) -> String {
    const SHOWN: usize = 3;
    let names: Vec<&str> = stop_safety
        .blockers
        .iter()
        .take(SHOWN)
        .map(|blocker| blocker.stream.as_str())
        .collect();
    let more = match stop_safety.blockers.len() {
        0..=SHOWN => "",
        _ => " and others",
    };
    match names.is_empty() {
        true => "it is not safe to stop now".to_owned(),
        false => format!(
            "streams {}{more} would lose quorum without it",
            names.join(", ")
        ),
    }
}

/// Servers with a higher order are changed earlier.
pub fn order(server: &Server) -> (bool, u32, &str) {
    let name = &server.name;
    let digits = name.rsplit('-').next();
    let ordinal = digits.and_then(|digits| digits.parse().ok()).unwrap_or(0);
    (!server.leads_meta, ordinal, name)
}

fn wait(server: &Server, why: &str) -> Decision {
    Decision::Wait {
        server: server.name.clone(),
        why: why.to_owned(),
    }
}
