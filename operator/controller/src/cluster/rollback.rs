//! Keeps the way back to the previous release open, by holding the feature level. Pure.
//!
//! The pin is always the floor, which is the level from which this release is rolled out. A pin only forbids a raise, so it also
//! holds a higher level that is already in use. The configuration therefore depends on no report, and no outage can change it.

use api::cluster::ClusterStatus;

use super::floor::FLOOR;
use super::observe::Observed;
use super::validate::ValidCluster;
use super::{build, overrides};

/// Sets whether the operator pins the level. A pin in `configOverrides` takes precedence.
pub fn decide(valid: &mut ValidCluster, keeps_by_default: bool) {
    let is_kept = valid.spec.update.keep_rollback.unwrap_or(keeps_by_default);
    valid.hold.pins_level = is_kept && !is_overridden(valid);
}

/// The configuration is parsed, because an override can spell the option in several ways.
fn is_overridden(valid: &ValidCluster) -> bool {
    let options = overrides::read(&build::sample_config(valid));
    options.is_ok_and(|it| it.jetstream.max_feature_level.is_some())
}

/// The level that the operator's pin holds, once a broker has reported it.
pub fn held_level(
    valid: &ValidCluster,
    observed: &Observed,
    before: &ClusterStatus,
) -> Option<u32> {
    let reports = observed.servers.values().filter_map(|it| it.levels);
    // A level never drops, and a broker that has just joined reports a lower one.
    let levels = reports.map(|it| it.active).chain(before.held_feature_level);
    let highest = levels.max()?;
    (valid.hold.pins_level && highest >= FLOOR).then_some(highest)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::build::tests::valid;
    use crate::cluster::floor::Levels;

    #[test]
    fn an_override_comes_before_the_field_and_the_field_before_the_default() {
        let next = FLOOR + 1;
        for (by_default, field, overridden, expected) in [
            (false, None, None, None),
            (true, None, None, Some(FLOOR)),
            (false, Some(true), None, Some(FLOOR)),
            (true, Some(false), None, None),
            (false, Some(true), Some(next), Some(next)),
        ] {
            let mut valid = valid("minimal");
            valid.spec.update.keep_rollback = field;
            if let Some(level) = overridden {
                let pin = json!({"max_feature_level": level});
                let options = &mut valid.spec.config_overrides;
                options.insert("jetstream".to_owned(), pin);
            }
            decide(&mut valid, by_default);
            let text = build::sample_config(&valid);
            let options = overrides::read(&text).unwrap();
            assert_eq!(options.jetstream.max_feature_level, expected, "{text}");
            assert!(text.matches("max_feature_level").count() <= 1, "{text}");
        }
    }

    #[test]
    fn the_status_has_the_highest_level_that_was_reported_under_the_pin() {
        let next = FLOOR + 1;
        for (pins_level, reported, before, expected) in [
            (true, vec![], None, None),
            (true, vec![1], None, None),
            (true, vec![1, FLOOR], None, Some(FLOOR)),
            (true, vec![], Some(FLOOR), Some(FLOOR)),
            (true, vec![FLOOR], Some(next), Some(next)),
            (true, vec![next], Some(FLOOR), Some(next)),
            (false, vec![FLOOR], Some(FLOOR), None),
        ] {
            let mut valid = valid("minimal");
            valid.hold.pins_level = pins_level;
            let mut observed = Observed::default();
            for active in reported {
                let report = observed.servers.entry(active.to_string()).or_default();
                report.levels = Some(Levels {
                    active,
                    supported: next,
                });
            }
            let before = ClusterStatus {
                held_feature_level: before,
                ..ClusterStatus::default()
            };
            assert_eq!(held_level(&valid, &observed, &before), expected);
        }
    }
}
