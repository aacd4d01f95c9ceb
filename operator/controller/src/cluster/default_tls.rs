//! Gives managed TLS to the listeners whose spec says neither `tls` nor `plaintext`. Pure.
//!
//! The spec is completed before anything else reads it, and is stored so as the last applied spec. A listener that already serves
//! plaintext waits for approval, because its clients may lack the CA. The client CA's Secret records those listeners, because it
//! outlives the Cluster and is in its backups.

#[cfg(test)]
mod tests;

use api::Reason;
use api::cluster::{Cluster, ClusterSpec, ENABLE_TLS, LISTENERS_ENCRYPTED};
use k8s_openapi::ByteString;

use super::approval::{self, is_approved};
use super::certificates::Listener;
use super::dereference::Found;
use super::last_applied::LastApplied;
use super::observe::Observed;
use crate::conditions::ConditionState;

/// The entry of the client CA's Secret that lists the listeners without TLS, separated by commas.
pub const RECORD_ENTRY: &str = "plaintext-listeners";

/// The Cluster with TLS on every listener that may have it now.
pub fn complete(cluster: &Cluster, found: &Found) -> Cluster {
    let waiting = match is_approved(cluster, ENABLE_TLS) {
        true => Vec::new(),
        false => served_in_plaintext(&cluster.spec, found),
    };
    let mut completed = cluster.clone();
    for listener in without_tls(&cluster.spec) {
        if !listener.requests_plaintext(&cluster.spec) && !waiting.contains(&listener) {
            listener.manage(&mut completed.spec);
        }
    }
    completed
}

/// The listeners that may have plaintext clients.
fn served_in_plaintext(spec: &ClusterSpec, found: &Found) -> Vec<Listener> {
    if let Some(last) = LastApplied::read(found.config.as_ref()) {
        return without_tls(&last.spec);
    }
    if found.stateful_sets.is_empty() && found.claims.is_empty() && spec.bootstrap.is_none() {
        return Vec::new();
    }
    let entries = found.client_ca.as_ref().and_then(|ca| ca.data.as_ref());
    let mut listeners = Listener::ALL.to_vec();
    match entries.and_then(|entries| entries.get(RECORD_ENTRY)) {
        Some(ByteString(record)) => {
            let record = String::from_utf8_lossy(record);
            listeners.retain(|listener| record.split(',').any(|name| name == listener.name()));
        }
        None => listeners.retain(|listener| !found.kept_tls.contains_key(listener)),
    }
    listeners
}

/// The entry for the client CA's Secret.
pub fn record(spec: &ClusterSpec) -> (String, ByteString) {
    let names = names(&without_tls(spec)).join(",");
    (RECORD_ENTRY.to_owned(), ByteString(names.into_bytes()))
}

/// The enabled listeners that have no `tls` block.
fn without_tls(spec: &ClusterSpec) -> Vec<Listener> {
    enabled(spec).filter(|it| !it.has_tls(spec)).collect()
}

/// Routes are left out, because they always use TLS.
fn enabled(spec: &ClusterSpec) -> impl Iterator<Item = Listener> {
    let listeners = Listener::ALL.into_iter();
    listeners.filter(|it| *it != Listener::Cluster && it.is_enabled(spec))
}

fn names(listeners: &[Listener]) -> Vec<&'static str> {
    listeners.iter().map(|listener| listener.name()).collect()
}

/// The condition of a Cluster whose brokers are given the completed spec `served`.
pub fn condition(cluster: &Cluster, served: &ClusterSpec, observed: &Observed) -> ConditionState {
    let (requested, unasked): (Vec<_>, Vec<_>) = without_tls(served)
        .into_iter()
        .partition(|listener| listener.requests_plaintext(served));
    let lags = |listener: &Listener| {
        let mut reports = observed.servers.values();
        listener.has_tls(served) && reports.any(|it| !it.certificate_ends.contains_key(listener))
    };
    let mut restarting: Vec<Listener> = enabled(served).filter(lags).collect();
    let state = |reason, listeners: &[Listener], why: &str| {
        let message = format!("plaintext on {}, {why}", names(listeners).join(", "));
        ConditionState::new(LISTENERS_ENCRYPTED, false, reason, &message)
    };
    if !unasked.is_empty() && !is_approved(cluster, ENABLE_TLS) {
        let why = format!(
            "because TLS would lock out clients that lack the CA; set plaintext: true to keep it so, or turn TLS on with `{}`",
            approval::command(cluster, ENABLE_TLS)
        );
        return state(Reason::TlsAwaitsApproval, &unasked, &why);
    }
    restarting.extend(unasked);
    if !restarting.is_empty() {
        return state(
            Reason::RestartRequired,
            &restarting,
            "until the brokers have restarted",
        );
    }
    if !requested.is_empty() {
        return state(Reason::PlaintextRequested, &requested, "as the spec asks");
    }
    ConditionState::new(
        LISTENERS_ENCRYPTED,
        true,
        Reason::Encrypted,
        "every listener uses TLS",
    )
}
