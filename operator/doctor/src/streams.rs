//! Checks of streams: leaders, replicas, limits, mirrors and sources.

use std::collections::BTreeSet;

use client::{SourceInfo, StreamInfo, StreamState};
use diagnostics::{ArchiveLoss, Replica, Report, Stream};
use jetstream_api::cluster::ClusterInfo;
use jetstream_api::config::{Discard, StreamConfig};
use serde::Deserialize as _;

use crate::text::{bytes, counted, duration, string};
use crate::{Check, Finding, Observation, Sample};

/// An origin sends a heartbeat every second.
const ORIGIN_SILENCE_SECONDS_MIN: f64 = 30.0;
/// The least lag that is reported, in messages of an origin or entries of a log. A smaller lag is normal under load.
const LAG_MIN: u64 = 10_000;

pub fn examine(observation: &Observation) -> Vec<Finding> {
    // A leader reports its stream whenever a replica is not current.
    let led = observation.reports().flat_map(|report| &report.streams);
    let led = BTreeSet::from_iter(led.map(key));
    let is_any_starting = observation.samples.iter().any(Sample::is_starting);
    let is_any_offline = observation
        .reports()
        .flat_map(|it| &it.cluster)
        .flat_map(|it| &it.members)
        .any(|it| !it.is_online);
    let mut found = Vec::new();
    for sample in &observation.samples {
        let replicas = sample
            .latest
            .replicas
            .iter()
            .filter(|it| it.has_leader || !led.contains(&(&*it.account, &*it.stream)));
        found.extend(replicas.filter_map(|it| replica(sample, it)));
        found.extend(sample.latest.archive_losses.iter().map(archive_loss));
        for stream in &sample.latest.streams {
            let before = |earlier: &Report| {
                Vec::from_iter(
                    earlier
                        .streams
                        .iter()
                        .filter(|it| key(it) == key(stream))
                        .flat_map(of_report),
                )
            };
            let lasting = of_report(stream).into_iter().filter(|now| {
                sample.confirms(|earlier| before(earlier).iter().any(|it| it.check == now.check))
            });
            found.extend(lasting.map(|it| {
                // Lag is only a note while a broker is starting or offline. The broker checks report whether it is
                // missing or just restarting.
                let is_expected =
                    it.check == Check::ReplicaLag && (is_any_starting || is_any_offline);
                it.in_account(&stream.account).note_if(is_expected)
            }));
        }
    }
    found.extend(observation.listing.streams.iter().flat_map(of_stream));
    let reported = BTreeSet::from_iter(
        found
            .iter()
            .filter(|it| it.check <= Check::StreamOffline)
            .filter_map(|it| it.stream.clone()),
    );
    let missing = observation
        .listing
        .missing_streams
        .iter()
        .filter(|name| !reported.contains(*name));
    found.extend(missing.map(|name| {
        about(
            name,
            Check::NoQuorum,
            "no leader",
            "no server reports on it: it is offline, or has lost its quorum".to_owned(),
        )
    }));
    found
}

fn key(stream: &Stream) -> (&str, &str) {
    (&stream.account, string(&stream.info["config"]["name"]))
}

fn about(stream: &str, check: Check, title: &str, evidence: String) -> Finding {
    Finding {
        stream: Some(stream.to_owned()),
        ..Finding::new(check, format!("stream {stream}"), title, evidence)
    }
}

fn archive_loss(loss: &ArchiveLoss) -> Finding {
    let evidence = format!(
        "it has lost {} between sequences {} and {}; to go on without those messages, approve {}",
        counted(loss.objects, "object"),
        loss.first_seq,
        loss.last_seq,
        loss.approval
    );
    about(
        &loss.stream,
        Check::ArchiveObjectsLost,
        "archived messages are unreadable",
        evidence,
    )
    .in_account(&loss.account)
}

fn replica(sample: &Sample, replica: &Replica) -> Option<Finding> {
    let is_same = |it: &Replica| {
        (&it.account, &it.stream, it.has_leader)
            == (&replica.account, &replica.stream, replica.has_leader)
    };
    let (check, title) = match (replica.has_leader, replica.is_catching_up) {
        (false, _) => (Check::NoQuorum, "no leader"),
        (true, true) => (Check::ReplicaLag, "degraded"),
        (true, false) => (Check::StreamOffline, "replica unhealthy"),
    };
    let evidence = format!(
        "{} reports that it {}",
        sample.latest.server, replica.problem
    );
    let finding = about(&replica.stream, check, title, evidence).in_account(&replica.account);
    let is_expected =
        sample.is_starting() && check != Check::StreamOffline && !replica.is_elsewhere;
    sample
        .confirms(|earlier| earlier.replicas.iter().any(is_same))
        .then(|| finding.note_if(is_expected))
}

fn of_report(stream: &Stream) -> Vec<Finding> {
    StreamInfo::deserialize(&stream.info).map_or_else(|_| Vec::new(), |info| of_stream(&info))
}

/// What a stream's info shows, the worst first.
pub fn of_stream(info: &StreamInfo) -> Vec<Finding> {
    let name = info.name();
    let mirror = info.mirror.iter().map(|mirror| ("mirror", mirror));
    let origins = mirror.chain(info.sources.iter().map(|source| ("source", source)));
    let mut found =
        Vec::from_iter(origins.flat_map(|(kind, origin)| of_origin(name, kind, origin)));
    found.extend(of_group(name, &info.cluster));
    found.extend(of_limits(name, &info.config, &info.state));
    found.sort_by_key(|it| (it.severity, it.check));
    found
}

fn of_limits(name: &str, config: &StreamConfig, state: &StreamState) -> Option<Finding> {
    let (messages, size) = (state.messages, state.bytes);
    let is_full =
        diagnostics::is_stream_full((messages, config.max_msgs), (size, config.max_bytes));
    let evidence = format!(
        "it is at its limit with {} and {}, and refuses new messages",
        counted(messages, "message"),
        bytes(size)
    );
    (is_full && config.discard == Discard::New)
        .then(|| about(name, Check::StreamFull, "full", evidence))
}

fn of_group(name: &str, cluster: &ClusterInfo) -> Option<Finding> {
    if cluster.name.is_empty() && cluster.replicas.is_empty() {
        return None;
    }
    if cluster.leader.is_empty() {
        return Some(about(
            name,
            Check::NoQuorum,
            "no leader",
            "it serves nothing until a majority of its replicas is back".to_owned(),
        ));
    }
    let behind = cluster
        .replicas
        .iter()
        .filter_map(|replica| match (&replica.name, replica.lag) {
            (name, _) if replica.offline => Some(format!("{name} is offline")),
            (name, lag) if lag >= LAG_MIN && !replica.current => {
                Some(format!("{name} is {lag} entries behind"))
            }
            _ => None,
        });
    let behind = Vec::from_iter(behind);
    (!behind.is_empty()).then(|| about(name, Check::ReplicaLag, "degraded", behind.join("; ")))
}

fn of_origin(stream: &str, kind: &str, origin: &SourceInfo) -> Vec<Finding> {
    let name = origin.name.as_str();
    let finding = |check, state: &str, evidence: &str| {
        about(
            stream,
            check,
            &format!("{kind} {state}"),
            format!("{name}: {evidence}"),
        )
        .keyed(name)
    };
    let silence = (origin.active_ns >= 0).then_some(origin.active_ns as f64 / 1e9);
    let lag = origin.lag;
    let state = match silence {
        _ if let Some(error) = &origin.error => {
            Some(finding(Check::OriginFailing, "failing", &error.description))
        }
        None => Some(finding(
            Check::OriginFailing,
            "connecting",
            "the origin has not answered yet",
        )),
        Some(silence) if silence >= ORIGIN_SILENCE_SECONDS_MIN => Some(finding(
            Check::OriginFailing,
            "silent",
            &format!("the origin last answered {} ago", duration(silence)),
        )),
        Some(_) => (lag >= LAG_MIN).then(|| {
            finding(
                Check::OriginLagging,
                "lagging",
                &format!("{lag} messages are not copied yet"),
            )
        }),
    };
    let gap = origin.gap.map(|gap| {
        let (first, last) = (gap.first_seq, gap.last_seq);
        let evidence = format!(
            "may lack {} between sequences {first} and {last} of the origin",
            counted(gap.missing, "message")
        );
        finding(Check::OriginGap, "has a gap", &evidence)
    });
    state.into_iter().chain(gap).collect()
}
