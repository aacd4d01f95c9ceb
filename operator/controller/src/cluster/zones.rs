//! Whether the loss of one zone would stop streams, as the meta leader reports it. Pure.

use std::collections::BTreeSet;

use api::Reason;
use api::cluster::{ZONE_TOLERANT, ZoneDependentStream};
use diagnostics::health::ZoneReport;

use super::recovery::Reports;
use crate::conditions::ConditionState;

/// How many streams the condition's message names.
const NAMED_MAX: usize = 5;

fn joined(names: &BTreeSet<String>) -> String {
    Vec::from_iter(names.iter().map(String::as_str)).join(", ")
}

fn of_leader(reports: &Reports) -> Option<&ZoneReport> {
    reports.values().find(|report| report.leads)?.zones.as_ref()
}

pub fn dependent_streams(reports: &Reports) -> Vec<ZoneDependentStream> {
    let streams = of_leader(reports)
        .into_iter()
        .flat_map(|report| report.dependent.clone());
    let streams = streams.map(|it| ZoneDependentStream {
        account: it.account,
        account_name: None,
        name: it.name,
        zone: it.zone,
    });
    streams.collect()
}

/// The `ZoneTolerant` condition.
pub fn condition(reports: &Reports) -> ConditionState {
    let (holds, reason, message) = match of_leader(reports) {
        None => (
            None,
            Reason::NoAnswer,
            "no meta leader reports the zones of streams".to_owned(),
        ),
        Some(report) if report.dependent_count > 0 => (
            Some(false),
            Reason::StreamsDependOnZone,
            dependencies(report),
        ),
        Some(report) if !report.servers_without_zone.is_empty() => (
            None,
            Reason::ZoneUnknown,
            format!(
                "the zone of {} is unknown; it comes from the node label topology.kubernetes.io/zone",
                joined(&report.servers_without_zone)
            ),
        ),
        Some(report) if report.names.len() < 2 => (
            Some(false),
            Reason::SingleZone,
            format!("all brokers are in zone {}", joined(&report.names)),
        ),
        Some(report) => (
            Some(true),
            Reason::Spread,
            format!(
                "the meta group and all streams with three or more replicas survive the loss of any one of the zones {}",
                joined(&report.names)
            ),
        ),
    };
    ConditionState {
        type_: ZONE_TOLERANT,
        holds,
        reason,
        message,
    }
}

fn dependencies(report: &ZoneReport) -> String {
    let named = report.dependent.iter().take(NAMED_MAX);
    let mut named: Vec<String> = named
        .map(|it| format!("{} ({})", it.name, it.zone))
        .collect();
    if report.dependent_count > named.len() {
        named.push("...".to_owned());
    }
    format!(
        "the loss of one zone would stop {} stream(s): {}; see status.zoneDependentStreams. Replicas move by themselves \
         once a third zone has a broker with their tags and enough space; _meta_ needs fewer than half of the brokers \
         in each zone",
        report.dependent_count,
        named.join(", ")
    )
}

#[cfg(test)]
mod tests {
    use diagnostics::health::QuorumReport;
    use serde_json::{Value, json};

    use super::*;

    fn reports(leads: bool, zones: Value) -> Reports {
        let report = QuorumReport {
            leads,
            zones: serde_json::from_value(zones).unwrap(),
            ..QuorumReport::default()
        };
        [("main-0".to_owned(), report)].into()
    }

    #[test]
    fn tolerance_is_claimed_only_if_the_leader_knows_every_zone() {
        let three = json!({"dependent_count": 0, "names": ["a", "b", "c"]});
        let partly =
            json!({"dependent_count": 0, "names": ["a", "b"], "servers_without_zone": ["main-2"]});
        for (leads, zones, holds, reason) in [
            (true, three.clone(), Some(true), "Spread"),
            (false, three, None, "NoAnswer"),
            (true, Value::Null, None, "NoAnswer"),
            (true, partly, None, "ZoneUnknown"),
            (
                true,
                json!({"dependent_count": 0, "names": ["a"]}),
                Some(false),
                "SingleZone",
            ),
        ] {
            let claim = condition(&reports(leads, zones));
            assert_eq!((claim.holds, claim.reason.as_str()), (holds, reason));
        }
    }

    #[test]
    fn streams_are_named_with_their_zone() {
        let dependent = json!([{"account": "A", "name": "ORDERS", "zone": "b"}]);
        let zones = json!({"names": ["a", "b"], "dependent_count": 2, "dependent": dependent});
        let reports = reports(true, zones);
        let claim = condition(&reports);
        assert_eq!(claim.holds, Some(false));
        let named = "2 stream(s): ORDERS (b), ...;";
        assert!(claim.message.contains(named), "{claim:?}");
        assert_eq!(json!(dependent_streams(&reports)), dependent);
    }
}
