//! `healthz`: whether the server, the meta group and the streams are healthy.

use engine::disk::DiskFault;
use engine::level::Level;
use engine::verdict::Verdict;
use engine::{APPLY_LAG_MAX, Engine, ReplicaProblem};
use jetstream::timestamp::Timestamp;
use serde::Serialize;
use serde_json::Value;

use crate::options::HealthzOptions;
use crate::{Sources, Unready, accountz, jsz, text};

/// The maximum number of problems listed.
const MAX_PROBLEMS: usize = 1024;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

const OK: u16 = 200;
const BAD_REQUEST: u16 = 400;
const NOT_FOUND: u16 = 404;
const FAILED: u16 = 500;
const UNAVAILABLE: u16 = 503;

#[derive(Debug, Serialize)]
pub struct HealthStatus {
    pub status: &'static str,
    /// HTTP status; not repeated in the body of an HTTP response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status_code: Option<u16>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<Problem>,
}

impl HealthStatus {
    pub fn is_ok(&self) -> bool {
        self.status == "ok"
    }
}

/// One health problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Problem {
    #[serde(rename = "type")]
    pub kind: ProblemKind,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub account: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stream: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub consumer: String,
    pub error: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ProblemKind {
    #[default]
    Connection,
    BadRequest,
    Jetstream,
    Account,
    Stream,
    Consumer,
}

pub fn healthz(sources: &Sources, options: &HealthzOptions) -> HealthStatus {
    let mut found = Found::default();
    look(sources, options, &mut found);
    let code = found.code.unwrap_or(OK);
    let details = options.details;
    let mut problems = found.problems;
    let status = match (problems.is_empty(), details, code) {
        (true, _, _) => "ok",
        (false, false, UNAVAILABLE | NOT_FOUND) => "unavailable",
        (false, _, _) => "error",
    };
    let mut error = String::new();
    if !details && let Some(first) = std::mem::take(&mut problems).into_iter().next() {
        error = first.error;
    }
    HealthStatus {
        status,
        status_code: Some(code),
        error,
        errors: problems,
    }
}

/// The problems found so far, and the HTTP status of the first.
#[derive(Default)]
struct Found {
    problems: Vec<Problem>,
    code: Option<u16>,
}

impl Found {
    fn add(&mut self, code: u16, kind: ProblemKind, names: [&str; 3], error: String) {
        let [account, stream, consumer] = names.map(str::to_owned);
        self.code.get_or_insert(code);
        if self.problems.len() < MAX_PROBLEMS {
            self.problems.push(Problem {
                kind,
                account,
                stream,
                consumer,
                error,
            });
        }
    }

    fn add_plain(&mut self, code: u16, kind: ProblemKind, error: impl Into<String>) {
        self.add(code, kind, [""; 3], error.into());
    }
}

fn look(sources: &Sources, options: &HealthzOptions, found: &mut Found) {
    if options.account.is_empty() && !options.stream.is_empty() {
        let error = "\"account\" must not be empty when checking stream health";
        return found.add_plain(BAD_REQUEST, ProblemKind::BadRequest, error);
    }
    if options.stream.is_empty() && !options.consumer.is_empty() {
        let error = "\"stream\" must not be empty when checking consumer health";
        return found.add_plain(BAD_REQUEST, ProblemKind::BadRequest, error);
    }
    let check = sources.check();
    if let Err(Unready::Server(error)) = check {
        return found.add_plain(FAILED, ProblemKind::Connection, error);
    }
    if options.leaf_remotes_connected {
        look_at_leaf_remotes(sources, found);
    }
    if options.operators_valid && found.problems.is_empty() {
        let now_s = text::now().0 / NANOS_PER_SECOND;
        if let Some(error) = invalid_operators(&sources.facts().trusted_operators_claim, now_s) {
            found.add_plain(UNAVAILABLE, ProblemKind::Connection, error);
        }
    }
    if options.js_server_only || !found.problems.is_empty() {
        return;
    }
    let error = match check {
        Err(Unready::JetStream(error)) => Some(error),
        Err(Unready::Store(verdict)) => Some(verdict.to_string()),
        _ => None,
    };
    if let Some(error) = error {
        return found.add_plain(UNAVAILABLE, ProblemKind::Jetstream, error);
    }
    let Some(engine) = sources.engine() else {
        return;
    };
    if options.js_enabled || options.js_enabled_only {
        return;
    }
    look_at_disk(&engine, options.js_meta_only, found);
    look_at_meta(&engine, found);
    if options.js_meta_only || !found.problems.is_empty() {
        return;
    }
    match options.account.as_str() {
        "" => look_at_all_streams(&engine, found),
        account if accountz::has_expired(sources, account) => {
            let error = match engine.env().is_clustered() {
                true => format!("JetStream account {account:?} is expired"),
                false => format!("JetStream account '{account}' is expired"),
            };
            found.add(UNAVAILABLE, ProblemKind::Account, [account, "", ""], error);
        }
        _ => look_at_one(&engine, options, found),
    }
}

fn look_at_leaf_remotes(sources: &Sources, found: &mut Found) {
    let remotes = sources.hub.leaves.remotes().into_iter();
    let mut errors: Vec<String> = remotes
        .filter(|remote| !remote.is_connected)
        .map(|remote| {
            let urls = remote.addresses.iter().map(|url| format!("{url:?}"));
            let (account, urls) = (&remote.account, urls.collect::<Vec<_>>().join(" "));
            format!("leafnode remote for account {account:?} (urls=[{urls}]) is not connected")
        })
        .collect();
    errors.sort_unstable();
    for error in errors {
        found.add_plain(UNAVAILABLE, ProblemKind::Connection, error);
    }
}

/// `None` if there are no operators or one is valid. Otherwise names the last to expire, or the first to become valid.
fn invalid_operators(operators: &[Value], now_s: i64) -> Option<String> {
    let time = |claims: &Value, key: &str| claims[key].as_i64().unwrap_or(0);
    let has_expired = |claims: &&Value| (1..=now_s).contains(&time(claims, "exp"));
    let (expired, others): (Vec<_>, Vec<_>) = operators.iter().partition(has_expired);
    if others.iter().any(|claims| time(claims, "nbf") <= now_s) {
        return None;
    }
    let (claims, what, key) = match expired.into_iter().max_by_key(|one| time(one, "exp")) {
        Some(last) => (last, "expired at", "exp"),
        None => {
            let first = others.into_iter().min_by_key(|one| time(one, "nbf"))?;
            (first, "is not valid before", "nbf")
        }
    };
    let at = Timestamp(time(claims, key).saturating_mul(NANOS_PER_SECOND));
    Some(format!(
        "trusted operator {} JWT {what} {at}",
        claims["sub"]
    ))
}

fn look_at_disk(engine: &Engine, is_readiness: bool, found: &mut Found) {
    let problem = engine.env().disk.problem();
    let Some(problem) = problem.filter(|it| it.fault.prevents_storing()) else {
        return;
    };
    // Without a quorum of healthy servers, clients still have to reach some server: for core NATS, and to delete streams.
    let (env, group) = (engine.env(), engine.meta().group());
    let is_needed = (env.is_clustered() || problem.fault == DiskFault::Full)
        && group.is_some_and(|group| group.may_lead(env.node()));
    if !(is_readiness && is_needed) {
        let error = format!("JetStream cannot store messages: {problem}");
        found.add_plain(UNAVAILABLE, ProblemKind::Jetstream, error);
    }
}

fn look_at_meta(engine: &Engine, found: &mut Found) {
    let kind = ProblemKind::Jetstream;
    let verdict = engine.verdict();
    if verdict != Verdict::Serve {
        return found.add_plain(UNAVAILABLE, kind, verdict.to_string());
    }
    // A new cluster is below the floor too, but only until its first election.
    let has_streams = || {
        engine
            .meta()
            .read(|meta| meta.streams().iter().next().is_some())
    };
    if !engine.is_ready() && engine.env().level.get() < Level::FLOOR && has_streams() {
        let error = format!(
            "JetStream is waiting for feature level {}: that needs a quorum, and no running server with a lower max_feature_level",
            Level::FLOOR
        );
        return found.add_plain(UNAVAILABLE, kind, error);
    }
    if !engine.is_ready() {
        return found.add_plain(UNAVAILABLE, kind, "JetStream is still recovering streams");
    }
    let Some(meta) = jsz::meta_cluster(engine) else {
        return;
    };
    let group = engine.meta().group();
    if meta.leader.is_empty() || group.is_some_and(|group| !engine.reaches_quorum(&group)) {
        let error = "JetStream has not established contact with a meta leader";
        return found.add_plain(UNAVAILABLE, kind, error);
    }
    if meta.pending > APPLY_LAG_MAX {
        found.add_plain(
            UNAVAILABLE,
            kind,
            "JetStream is not current with the meta leader",
        );
    }
}

fn look_at_all_streams(engine: &Engine, found: &mut Found) {
    for conflict in engine.cluster_conflicts() {
        found.add_plain(UNAVAILABLE, ProblemKind::Jetstream, conflict);
    }
    if let Some(problem) = engine.membership_problem() {
        let error = format!("JetStream is not current with the meta leader: {problem}");
        found.add_plain(UNAVAILABLE, ProblemKind::Jetstream, error);
    }
    for ((account, stream), problem) in engine.replica_problems() {
        report((&account, &stream), problem, UNAVAILABLE, found);
    }
}

fn look_at_one(engine: &Engine, options: &HealthzOptions, found: &mut Found) {
    let HealthzOptions {
        account,
        stream,
        consumer,
        ..
    } = options;
    if engine.accounts().account_limits(account).is_none() {
        let error = format!("JetStream account {account:?} not found");
        return found.add(NOT_FOUND, ProblemKind::Account, [account, "", ""], error);
    }
    if stream.is_empty() {
        let problems = engine.replica_problems().into_iter();
        for ((_, stream), problem) in problems.filter(|(key, _)| key.0 == *account) {
            report((account, &stream), problem, UNAVAILABLE, found);
        }
        return;
    }
    if let Some(problem) = engine.replica_problem(account, stream) {
        report((account, stream), problem, NOT_FOUND, found);
    }
    let Some(asset) = engine.replica(account, stream) else {
        return;
    };
    let known = |name: &str| {
        asset
            .replica
            .read(|machine| machine.consumers().contains_key(name))
    };
    if !consumer.is_empty() && !known(consumer) {
        let error = format!(
            "JetStream consumer {consumer:?} not found for stream {stream:?} on account {account:?}"
        );
        let names = [account, stream, consumer].map(String::as_str);
        found.add(NOT_FOUND, ProblemKind::Consumer, names, error);
    }
}

/// `missing` is the status for a replica that is not here.
fn report(
    (account, stream): (&str, &str),
    problem: ReplicaProblem,
    missing: u16,
    found: &mut Found,
) {
    let (status, error) = match problem {
        // Ignored, as in nats-server. Otherwise a downgraded server would never be healthy again.
        ReplicaProblem::Unsupported => return,
        ReplicaProblem::Missing => (
            missing,
            format!("JetStream stream {stream:?} not found on account {account:?}"),
        ),
        problem => (
            UNAVAILABLE,
            format!("JetStream stream '{account} > {stream}' {problem}"),
        ),
    };
    found.add(status, ProblemKind::Stream, [account, stream, ""], error);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn one_valid_operator_is_enough() {
        let operators = [
            json!({"sub": "OLD", "nbf": 10, "exp": 60}),
            json!({"sub": "NEW", "nbf": 120}),
        ];
        let at = |now_s| invalid_operators(&operators, now_s);
        let early = "trusted operator \"OLD\" JWT is not valid before 1970-01-01T00:00:10Z";
        let late = "trusted operator \"OLD\" JWT expired at 1970-01-01T00:01:00Z";
        assert_eq!(at(5).as_deref(), Some(early));
        assert_eq!(at(60).as_deref(), Some(late));
        assert_eq!((at(10), at(120)), (None, None));
        assert_eq!(invalid_operators(&[], 5), None);
    }
}
