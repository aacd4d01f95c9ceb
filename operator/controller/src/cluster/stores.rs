//! What the brokers' verdicts on their stores mean for the operator. Pure.
//!
//! Only a broker can evaluate its store. One before 0.5.0 has no verdict, and counts as serving.

use api::Reason;
use diagnostics::health::{StoreAction, StoreVerdict};

use super::recovery::Reports;
use crate::conditions::ConditionState;

/// A store that does not serve.
#[derive(Clone, Copy, Debug)]
pub struct Idle<'a> {
    pub server: &'a str,
    pub verdict: &'a StoreVerdict,
}

impl<'a> Idle<'a> {
    pub fn of(server: &'a str, verdict: Option<&'a StoreVerdict>) -> Option<Idle<'a>> {
        let verdict = verdict.filter(|it| it.action != StoreAction::Serve)?;
        Some(Idle { server, verdict })
    }

    /// Whether the store returns by itself, provided that it and its peers keep running.
    pub fn needs_peers(&self) -> bool {
        self.verdict.action != StoreAction::Refuse
    }

    fn state(&self) -> (Reason, &'static str) {
        match self.verdict.action {
            StoreAction::Serve => (Reason::Serving, "serves"),
            StoreAction::Wait => (Reason::StoreWaiting, "waits"),
            StoreAction::Rebuild => (Reason::StoreRebuilding, "is being rebuilt"),
            StoreAction::SetAside => (Reason::StoreSetAside, "is being set aside"),
            StoreAction::Refuse => (Reason::StoreRefused, "is refused"),
        }
    }

    /// The broker's reason.
    pub fn cause(&self) -> String {
        let (_, state) = self.state();
        let reason = self.verdict.reason.trim_end_matches('.');
        format!("the store of broker {} {state}: {reason}", self.server)
    }

    pub fn condition(&self, type_: &'static str, holds: bool) -> ConditionState {
        let (reason, _) = self.state();
        let message = match self.verdict.remedy.as_str() {
            "" => self.cause(),
            remedy => format!("{}; {remedy}", self.cause()),
        };
        ConditionState::new(type_, holds, reason, message)
    }
}

/// The stores that do not serve.
pub fn idle(reports: &Reports) -> impl Iterator<Item = Idle<'_>> {
    let reports = reports.iter();
    reports.filter_map(|(server, report)| Idle::of(server, report.store.as_ref()))
}

/// A store for whose sake no broker may be evicted or removed.
pub fn returning(reports: &Reports) -> Option<Idle<'_>> {
    idle(reports).find(Idle::needs_peers)
}

/// A store that needs an administrator.
pub fn refused(reports: &Reports) -> Option<Idle<'_>> {
    idle(reports).find(|it| !it.needs_peers())
}

#[cfg(test)]
pub fn verdict(action: StoreAction) -> Option<StoreVerdict> {
    Some(StoreVerdict {
        action,
        reason: "it was restored".to_owned(),
        remedy: "start the others".to_owned(),
    })
}
