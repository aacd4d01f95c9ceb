//! An account's pending responses, for monitoring.

use crate::{
    model::{
        account::Account,
        latency::TraceHeaders,
        pending::{PendingResponse, Token},
        responses::Responses,
    },
    sharing_rules::Latency,
};

/// A response that another account awaits from this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingResponseSnapshot {
    /// The subject that this account responds on.
    pub subject: String,
    /// The requester's account and reply subject.
    pub account: String,
    pub reply: String,
    /// The requester's details were shared with this account.
    pub share: bool,
    /// Set if the latency is measured.
    pub latency: Option<Latency>,
    /// Headers of the request that asked for a trace.
    pub trace_headers: TraceHeaders,
}

impl Account {
    /// The pending responses to other accounts' requests.
    pub fn pending_responses(&self) -> Vec<PendingResponseSnapshot> {
        let Some(responses) = self.response_table.get() else {
            return Vec::new();
        };
        responses.with_each(|token, expected| snapshot(responses, token, expected))
    }
}

fn snapshot(
    responses: &Responses,
    token: Token,
    expected: &PendingResponse,
) -> PendingResponseSnapshot {
    let measure = expected.measure.as_deref();
    let subject = match measure {
        Some(_) => responses.measured_subject(token),
        None => responses.subject(token),
    };
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    PendingResponseSnapshot {
        subject: text(&subject),
        account: expected.account.name().to_owned(),
        reply: text(&expected.reply),
        share: expected.share,
        latency: measure.map(|measure| (*measure.latency).clone()),
        trace_headers: measure.map_or(TraceHeaders::new(), |measure| measure.header.clone()),
    }
}
