//! The state of links, from what each broker reports. Pure.

use api::Reason;
use api::cluster::{LINKS_CONNECTED, LinkStatus, LinkType};

use super::super::observe::{Observed, RemoteReport, ServerReport};
use super::super::validate::ValidCluster;
use super::Problem;
use crate::conditions::ConditionState;

/// Errors are truncated, because they may quote text of any length from the remote end.
const MAX_ERROR_CHARS: usize = 300;

/// One link of the spec.
pub struct Link {
    type_: LinkType,
    name: String,
    connected: usize,
    brokers: usize,
    problem: Option<Problem>,
}

pub fn assess(cluster: &ValidCluster, brokers: &[&str], observed: &Observed) -> Vec<Link> {
    let leafnodes = cluster.remotes.iter().map(|remote| {
        let name = &remote.spec.name;
        let mut link = link(
            LinkType::Leafnode,
            name,
            brokers,
            observed,
            |server_report| {
                let mut reports = server_report.leafnode_remotes.iter();
                reports.find(|report| remote.matches(&report.account, &report.urls))
            },
        );
        link.problem = remote.problem.clone().or(link.problem);
        link
    });
    let gateways = cluster.spec.gateway.iter();
    let gateways = gateways.flat_map(|gateway| &gateway.remotes).map(|remote| {
        let name = &remote.name;
        link(
            LinkType::Gateway,
            name,
            brokers,
            observed,
            |server_report| {
                server_report
                    .gateways
                    .iter()
                    .find(|report| report.name == *name)
            },
        )
    });
    leafnodes.chain(gateways).collect()
}

fn link(
    type_: LinkType,
    name: &str,
    brokers: &[&str],
    observed: &Observed,
    report_in: impl Fn(&ServerReport) -> Option<&RemoteReport>,
) -> Link {
    let problems = brokers.iter().filter_map(|broker| {
        let (reason, what) = match observed.servers.get(*broker).map(&report_in) {
            Some(Some(report)) if report.connected => return None,
            Some(Some(report)) if !report.error.is_empty() => {
                let error: String = report.error.chars().take(MAX_ERROR_CHARS).collect();
                let what = format!("is not connected: {error}{}", advice(type_, &error));
                (Reason::Disconnected, what)
            }
            Some(Some(_)) => (Reason::Connecting, "is connecting".to_owned()),
            Some(None) => (
                Reason::Connecting,
                "has not loaded this remote yet".to_owned(),
            ),
            None => (Reason::NoAnswer, "does not respond".to_owned()),
        };
        Some(Problem::new(reason, format!("broker {broker} {what}")))
    });
    let problems: Vec<Problem> = problems.collect();
    let connected = brokers.len() - problems.len();
    let stopped = || Problem::new(Reason::Hibernated, "no broker is running".to_owned());
    let problem = problems.into_iter().min_by_key(is_transient);
    Link {
        type_,
        name: name.to_owned(),
        connected,
        brokers: brokers.len(),
        problem: problem.or_else(|| brokers.is_empty().then(stopped)),
    }
}

/// Advice for a refused login, whose error does not name the cause.
fn advice(type_: LinkType, error: &str) -> &'static str {
    let error = error.to_lowercase();
    let is_refused = error.contains("authorization") || error.contains("authentication");
    match (is_refused, type_) {
        (false, _) => "",
        (true, LinkType::Leafnode) => {
            "; check the credentials, and that their User lists LEAFNODE in limits.allowedConnectionTypes"
        }
        (true, LinkType::Gateway) => {
            "; check that both Clusters have the same status.operatorKey and gateway credentials"
        }
    }
}

fn is_transient(problem: &Problem) -> bool {
    is_transient_reason(problem.reason)
}

/// Whether a problem resolves by itself, or is explained by another condition.
pub fn is_transient_reason(reason: Reason) -> bool {
    [
        Reason::Connecting,
        Reason::AccountNotReady,
        Reason::NoAnswer,
        Reason::Hibernated,
    ]
    .contains(&reason)
}

/// The `LinksConnected` condition, or `None` if there are no links.
pub fn condition(links: &[Link]) -> Option<ConditionState> {
    let failing = links
        .iter()
        .filter_map(|link| Some((link, link.problem.as_ref()?)));
    let Some((link, problem)) = failing.min_by_key(|(_, problem)| is_transient(problem)) else {
        let message = "every broker is connected to every remote";
        return (!links.is_empty())
            .then(|| ConditionState::new(LINKS_CONNECTED, true, Reason::Connected, message));
    };
    let kind = match link.type_ {
        LinkType::Leafnode => "leafnode remote",
        LinkType::Gateway => "gateway",
    };
    let message = format!("{kind} {}: {}", link.name, problem.message);
    Some(ConditionState::new(
        LINKS_CONNECTED,
        false,
        problem.reason,
        message,
    ))
}

impl Link {
    pub fn status(&self) -> LinkStatus {
        let problem = self.problem.as_ref();
        LinkStatus {
            type_: self.type_,
            name: self.name.clone(),
            connected: format!("{}/{}", self.connected, self.brokers),
            reason: problem.map(|problem| problem.reason.to_string()),
            message: problem.map(|problem| problem.message.clone()),
        }
    }
}
