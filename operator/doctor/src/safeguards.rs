//! Checks of what no default can supply: a backup, alerts and several zones.
//!
//! They yield only notes, because a test cluster has none of these, and they can be supplied in ways that Kubernetes does not show.

use api::Reason;
use api::cluster::ZONE_TOLERANT;
use serde_json::Value;

use crate::resources::condition;
use crate::text::{items, string};
use crate::{Alerts, Check, Finding, Observation, Safeguards};

pub fn examine(observation: &Observation) -> Vec<Finding> {
    let Some(safeguards) = &observation.safeguards else {
        return Vec::new();
    };
    let found = [
        (Check::NoBackup, backup(safeguards)),
        (Check::NoAlerts, alerts(safeguards.alerts)),
        (Check::ZoneRisk, zones(observation)),
    ];
    let object = format!("Cluster/{}/{}", safeguards.namespace, safeguards.cluster);
    let notes = found.into_iter().filter_map(|(check, gap)| {
        let (title, evidence) = gap?;
        Some(Finding::new(check, object.clone(), title, evidence).note_if(true))
    });
    notes.collect()
}

/// The title and the evidence of a note.
type Gap<'a> = (&'static str, &'a str);

fn backup(safeguards: &Safeguards) -> Option<Gap<'static>> {
    let schedules = safeguards.schedules.as_ref()?.iter();
    let own: Vec<&Value> = schedules
        .filter(|spec| string(&spec["clusterRef"]["name"]) == safeguards.cluster)
        .collect();
    let active: Vec<&Value> = own
        .iter()
        .copied()
        .filter(|spec| spec["suspend"].as_bool() != Some(true))
        .collect();
    let evidence = if own.is_empty() {
        "no ScheduledBackup names it in clusterRef; one with accountRef covers only that Account"
    } else if active.is_empty() {
        "every ScheduledBackup that names it is suspended"
    } else if active
        .iter()
        .all(|spec| items(&spec["streams"]).next().is_some())
    {
        "every active ScheduledBackup that names it covers only the streams that it lists"
    } else {
        return None;
    };
    Some(("no scheduled backup of the whole Cluster", evidence))
}

fn alerts(alerts: Alerts) -> Option<Gap<'static>> {
    match alerts {
        Alerts::Defined => None,
        Alerts::Undefined => Some((
            "no alerts found",
            "no PrometheusRule has an alert on Weir's metrics; rules outside Kubernetes' API are not visible",
        )),
        Alerts::KindAbsent => Some((
            "alerts unknown",
            "Kubernetes has no kind PrometheusRule, and rules outside its API are not visible",
        )),
        Alerts::Unlisted => Some((
            "alerts unknown",
            "the PrometheusRules of all namespaces cannot be listed",
        )),
    }
}

fn zones(observation: &Observation) -> Option<Gap<'_>> {
    // The condition may be out of date.
    if observation.lacks_operator {
        return None;
    }
    let cluster = observation
        .resources
        .iter()
        .find(|it| it.kind == "Cluster")?;
    let found = condition(cluster, ZONE_TOLERANT, "False")
        .or_else(|| condition(cluster, ZONE_TOLERANT, "Unknown"))?;
    let title = match Reason::parse(string(&found["reason"]))? {
        Reason::SingleZone => "one zone",
        Reason::StreamsDependOnZone => "depends on one zone",
        Reason::ZoneUnknown => "zones unknown",
        _ => return None,
    };
    Some((title, string(&found["message"])))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Resource, diagnose};

    fn schedule() -> Value {
        json!({"clusterRef": {"name": "main"}})
    }

    fn observed(schedules: Option<Vec<Value>>, alerts: Alerts) -> Observation {
        let safeguards = Safeguards {
            namespace: "shop".to_owned(),
            cluster: "main".to_owned(),
            schedules,
            alerts,
        };
        Observation {
            safeguards: Some(safeguards),
            ..Observation::default()
        }
    }

    /// The titles of the notes. Findings and unexamined parts would change the exit code, so there must be none.
    fn titles(observation: &Observation) -> Vec<String> {
        let diagnosis = diagnose(observation);
        assert!(diagnosis.findings.is_empty() && diagnosis.unseen.is_empty());
        Vec::from_iter(diagnosis.notes.into_iter().map(|it| it.title))
    }

    #[test]
    fn only_an_active_schedule_of_the_whole_cluster_counts() {
        let notes = |schedules| titles(&observed(schedules, Alerts::Defined)).len();
        assert_eq!(notes(None), 0);
        assert_eq!(notes(Some(Vec::new())), 1);
        for partial in [
            json!({"clusterRef": {"name": "other"}}),
            json!({"accountRef": {"name": "main"}}),
            json!({"clusterRef": {"name": "main"}, "suspend": true}),
            json!({"clusterRef": {"name": "main"}, "streams": ["ORDERS"]}),
        ] {
            assert_eq!(notes(Some(vec![partial.clone()])), 1, "{partial}");
            assert_eq!(notes(Some(vec![partial, schedule()])), 0);
        }
    }

    #[test]
    fn alerts_are_missing_only_if_the_rules_were_listed() {
        for (alerts, expected) in [
            (Alerts::Undefined, "no alerts found"),
            (Alerts::KindAbsent, "alerts unknown"),
            (Alerts::Unlisted, "alerts unknown"),
        ] {
            assert_eq!(titles(&observed(None, alerts)), [expected]);
        }
    }

    #[test]
    fn zones_are_taken_from_a_current_condition() {
        for (status, reason, expected) in [
            ("False", "SingleZone", "one zone"),
            ("False", "StreamsDependOnZone", "depends on one zone"),
            ("Unknown", "ZoneUnknown", "zones unknown"),
            ("Unknown", "NoAnswer", ""),
            ("True", "Spread", ""),
        ] {
            let mut observation = observed(None, Alerts::Defined);
            observation.resources.push(Resource {
                kind: "Cluster".to_owned(),
                status: json!({"conditions": [{"type": ZONE_TOLERANT, "status": status, "reason": reason}]}),
                ..Resource::default()
            });
            assert_eq!(titles(&observation).concat(), expected);
            observation.lacks_operator = true;
            assert!(examine(&observation).is_empty());
        }
    }
}
