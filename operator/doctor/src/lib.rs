//! The checks of `weir doctor` and of the console's "Needs attention": from an [`Observation`] to a [`Diagnosis`].
//!
//! The crate does no I/O. `check` is the table of all checks, and the other modules each examine one kind of object.

mod accounts;
mod brokers;
mod check;
mod consumers;
mod finding;
mod observation;
mod remedies;
mod resources;
mod safeguards;
mod streams;
#[cfg(test)]
mod tests;
mod text;

use std::collections::BTreeSet;

use client::{ConsumerInfo, StreamInfo};
use diagnostics::Report;
use serde::Deserialize as _;

pub use check::{Check, Severity};
pub use consumers::of_consumer;
pub use finding::{Diagnosis, Finding};
pub use observation::{
    Alerts, CrashLoop, Listing, Observation, Resource, SAMPLE_INTERVAL, Safeguards, Sample,
    Unreachable,
};
pub use streams::of_stream;
pub use text::{bytes, printable};

/// Findings of one check that are listed. The others are counted.
const FINDINGS_PER_CHECK_MAX: usize = 20;

pub fn diagnose(observation: &Observation) -> Diagnosis {
    let mut all = brokers::examine(observation);
    all.extend(streams::examine(observation));
    all.extend(consumers::examine(observation));
    all.extend(accounts::examine(observation));
    all.extend(resources::examine(observation));
    all.extend(safeguards::examine(observation));

    remedies::refine(observation, &mut all);
    // Sort and remove duplicates, because every broker reports the problems of the whole cluster.
    all.sort_by_key(|it| (it.is_note, it.severity, it.check));
    let mut seen = BTreeSet::new();
    all.retain(|it| {
        seen.insert((
            it.check,
            it.account.clone(),
            it.object.clone(),
            it.key.clone(),
        ))
    });
    let present = BTreeSet::from_iter(all.iter().filter(|it| !it.is_note).map(|it| it.check));
    all.retain(|it| {
        !it.check
            .causes()
            .iter()
            .any(|cause| present.contains(cause))
    });

    let mut diagnosis = Diagnosis {
        unseen: observation.unseen.clone(),
        ..Diagnosis::default()
    };
    let names = observation.account_names();
    for same in all.chunk_by(|a, b| (a.is_note, a.check) == (b.is_note, b.check)) {
        diagnosis.omitted += same.len().saturating_sub(FINDINGS_PER_CHECK_MAX);
        for finding in same.iter().take(FINDINGS_PER_CHECK_MAX) {
            let mut finding = finding.clone();
            finding.account = finding
                .account
                .map(|key| names.get(&*key).map_or(key, |name| (*name).to_owned()));
            match finding.is_note {
                true => diagnosis.notes.push(finding),
                false => diagnosis.findings.push(finding),
            }
        }
    }
    diagnosis.brokers = Vec::from_iter(observation.answering().into_iter().map(str::to_owned));
    for report in observation.reports().filter(|it| unexamined(it) > 0) {
        diagnosis.unseen.push(format!(
            "{} more entries of the report of broker {}",
            unexamined(report),
            report.server
        ));
    }
    diagnosis
}

/// The number of entries that the broker omitted, or that this release cannot read.
fn unexamined(report: &Report) -> usize {
    let (streams, consumers) = (report.streams.iter(), report.consumers.iter());
    let streams = streams.filter(|it| StreamInfo::deserialize(&it.info).is_err());
    let consumers = consumers.filter(|it| ConsumerInfo::deserialize(&it.info).is_err());
    report.omitted + streams.count() + consumers.count()
}
