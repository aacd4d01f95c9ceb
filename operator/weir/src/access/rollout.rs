//! Whether every broker has applied an account's newest version and its own configuration. Pure.

use std::collections::BTreeSet;

use diagnostics::access::{Configuration, Installed, Report};
use identity::authenticator::inspect;
use identity::jwt::{AccountClaims, UserClaims};
use identity::{AuthError, Login};
use serde::Serialize;

/// The account that is checked, and perhaps one of its users.
pub struct Target {
    pub account: String,
    pub user: Option<UserClaims>,
}

impl Target {
    pub fn of_user(user: UserClaims) -> Target {
        let account = match user.body.issuer_account.is_empty() {
            true => user.issuer.clone(),
            false => user.body.issuer_account.clone(),
        };
        Target {
            account,
            user: Some(user),
        }
    }
}

/// What is known apart from the brokers' reports.
#[derive(Default)]
pub struct Expectation {
    pub brokers: Vec<String>,
    pub problems: Vec<String>,
    /// Every broker must refuse the target.
    pub is_revoked: bool,
}

/// Whether a broker would admit a user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum Standing {
    Valid { expires_at: Option<i64> },
    Expired,
    Revoked,
    Refused { reason: String },
}

impl Standing {
    /// Also returns the login, if it is valid. A JWT that will only become valid counts as valid.
    pub fn of(
        user: &UserClaims,
        account: Option<&AccountClaims>,
        now_s: i64,
    ) -> (Standing, Option<Login>) {
        let refused = |reason: String| (Standing::Refused { reason }, None);
        let Some(account) = account else {
            return refused("its account is deleted or unknown".to_owned());
        };
        match inspect(user, account, now_s.max(user.not_before_s.unwrap_or(0))) {
            Ok(login) => {
                let ends = [login.expires_at_s, login.account_expires_at_s];
                let expires_at = ends.into_iter().flatten().min();
                (Standing::Valid { expires_at }, Some(login))
            }
            Err(AuthError::UserTime) => (Standing::Expired, None),
            Err(AuthError::UserRevoked { .. }) => (Standing::Revoked, None),
            Err(error) => refused(error.to_string()),
        }
    }
}

/// How a broker's version of the account compares with the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Version {
    /// It has installed the newest JWT.
    Current,
    /// It does not have the account, and no broker has a JWT that is newer than the deletion.
    Absent,
    /// It takes its accounts from its configuration.
    Configured,
    /// It will fetch the JWT from an account server at the next login.
    NotFetched,
    Installing,
    Outdated,
    /// It still has an account that another broker has deleted.
    NotDeleted,
    /// Another broker has a different JWT of the same second.
    Conflicting,
    /// It lacks the account, which others have. After a restart, it cannot report that this is due to a deletion.
    Missing,
}

#[derive(Debug, Serialize)]
pub struct Broker {
    pub name: String,
    #[serde(rename = "applied")]
    pub is_applied: bool,
    /// `None` if it is silent.
    pub state: Option<State>,
}

#[derive(Debug, Serialize)]
pub struct State {
    pub account: Version,
    /// Of its JWT, in Unix seconds.
    pub issued_at: Option<i64>,
    pub configuration: Configuration,
    /// Whether it admits the user, or any user of the account. `None` if that does not follow from a JWT that it has.
    pub admits: Option<bool>,
    pub unsaved_accounts: u64,
}

#[derive(Debug, Serialize)]
pub struct Rollout {
    #[serde(rename = "applied")]
    pub is_applied: bool,
    pub brokers: Vec<Broker>,
    /// The obstacles that belong to no named broker.
    pub problems: Vec<String>,
    /// `None` if the account is deleted or unknown.
    #[serde(skip)]
    pub newest: Option<AccountClaims>,
}

/// A report with its decoded JWT.
struct Held<'a> {
    report: &'a Report,
    claims: Option<AccountClaims>,
}

impl Held<'_> {
    /// The version against which the broker verifies logins. Its connections follow a moment later.
    fn active(&self) -> Option<Installed> {
        match &self.claims {
            Some(claims) => Some(Installed {
                issued_at_s: claims.issued_at_s,
                is_deleted: false,
            }),
            None => self.report.installed.map(|installed| Installed {
                is_deleted: true,
                ..installed
            }),
        }
    }

    fn version(&self, all: &[Held<'_>], newest: Option<Installed>) -> Version {
        let report = self.report;
        let is_gone = newest.is_none_or(|newest| newest.is_deleted);
        let differs = |other: &Held<'_>| other.active() == newest && other.report.jwt != report.jwt;
        match &self.claims {
            _ if !report.uses_jwts => Version::Configured,
            _ if self.active() != report.installed => Version::Installing,
            None if report.has_account_server => Version::NotFetched,
            None if is_gone => Version::Absent,
            None => Version::Missing,
            Some(_) if is_gone => Version::NotDeleted,
            Some(_) if self.active() != newest => Version::Outdated,
            Some(_) if all.iter().any(differs) => Version::Conflicting,
            Some(_) => Version::Current,
        }
    }

    fn admits(&self, target: &Target, now_s: i64) -> Option<bool> {
        let report = self.report;
        match (&self.claims, &target.user) {
            (None, _) => (report.uses_jwts && !report.has_account_server).then_some(false),
            (Some(claims), Some(user)) => Some(Standing::of(user, Some(claims), now_s).1.is_some()),
            (Some(claims), None) => {
                let is_suspended = claims.is_revoked("*", i64::MAX);
                let is_expired = claims.expires_at_s.is_some_and(|end_s| end_s <= now_s);
                Some(!is_suspended && !is_expired)
            }
        }
    }
}

impl State {
    fn is_applied(&self, is_revoked: bool) -> bool {
        let is_settled = matches!(
            self.account,
            Version::Current | Version::Absent | Version::Configured | Version::NotFetched
        );
        // A broker without JWTs admits no user of such an account.
        let refuses = self.admits == Some(false) || self.account == Version::Configured;
        is_settled && self.configuration == Configuration::Current && (refuses || !is_revoked)
    }
}

pub fn evaluate(
    target: &Target,
    expectation: Expectation,
    reports: &[Report],
    now_s: i64,
) -> Rollout {
    let mut problems = expectation.problems;
    let mut all = Vec::new();
    for report in reports {
        let decoded = report.jwt.as_deref().map(AccountClaims::decode).transpose();
        let claims = decoded.unwrap_or_else(|error| {
            problems.push(format!("the JWT of broker {}: {error}", report.server));
            None
        });
        all.push(Held { report, claims });
    }
    let newest = all.iter().filter_map(Held::active).max();
    let mut brokers = Vec::new();
    for held in &all {
        let state = State {
            account: held.version(&all, newest),
            issued_at: held.claims.as_ref().map(|claims| claims.issued_at_s),
            configuration: held.report.configuration,
            admits: held.admits(target, now_s),
            unsaved_accounts: held.report.unsaved_accounts,
        };
        brokers.push(Broker {
            name: held.report.server.clone(),
            is_applied: state.is_applied(expectation.is_revoked),
            state: Some(state),
        });
    }
    let mut silent: BTreeSet<&String> = expectation.brokers.iter().collect();
    silent.extend(reports.iter().flat_map(|report| &report.peers));
    silent.retain(|name| reports.iter().all(|report| report.server != **name));
    brokers.extend(silent.into_iter().map(|name| Broker {
        name: name.clone(),
        is_applied: false,
        state: None,
    }));
    brokers.sort_by(|one, other| one.name.cmp(&other.name));
    problems.extend(unnamed(reports, brokers.len()));
    let is_complete = !brokers.is_empty() && problems.is_empty();
    Rollout {
        is_applied: is_complete && brokers.iter().all(|broker| broker.is_applied),
        brokers,
        problems,
        newest: all
            .into_iter()
            .find(|held| held.active() == newest)
            .and_then(|held| held.claims),
    }
}

/// Describes the silent brokers whose names are not known.
fn unnamed(reports: &[Report], named: usize) -> Vec<String> {
    let clusters = reports.iter().flat_map(|report| &report.gateways_down);
    let clusters: BTreeSet<&String> = clusters.collect();
    let mut problems: Vec<String> = clusters
        .iter()
        .map(|cluster| format!("cluster {cluster} is not connected"))
        .collect();
    let expected = reports.iter().map(|report| report.servers).max();
    if let Some(expected) = expected.filter(|expected| *expected > named) {
        problems.push(format!(
            "{expected} brokers should respond, but only {named} are known by name"
        ));
    }
    problems
}

#[cfg(test)]
mod tests;
