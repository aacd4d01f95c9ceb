//! Finds the alert rules that a Cluster may have.

use doctor::Alerts;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client};
use serde_json::Value;

use super::pods::in_time;

const NOT_FOUND: u16 = 404;
const METRIC_PREFIX: &str = "weir_";

pub async fn find(client: &Client) -> Alerts {
    let kind = GroupVersionKind::gvk("monitoring.coreos.com", "v1", "PrometheusRule");
    let api = Api::<DynamicObject>::all_with(client.clone(), &ApiResource::from_gvk(&kind));
    let listed = in_time(api.list(&ListParams::default())).await;
    match listed {
        Ok(all) if all.iter().any(|it| has_alert(&it.data["spec"])) => Alerts::Defined,
        Ok(_) => Alerts::Undefined,
        Err(error) => match error.downcast_ref::<kube::Error>() {
            Some(kube::Error::Api(status)) if status.code == NOT_FOUND => Alerts::KindAbsent,
            _ => Alerts::Unlisted,
        },
    }
}

/// Whether a PrometheusRule has an alert on Weir's metrics. It need not be the chart's.
fn has_alert(spec: &Value) -> bool {
    let groups = spec["groups"].as_array().into_iter().flatten();
    let mut rules = groups
        .filter_map(|group| group["rules"].as_array())
        .flatten();
    rules.any(|rule| {
        let expression = rule["expr"].as_str().unwrap_or_default();
        rule["alert"].is_string() && expression.contains(METRIC_PREFIX)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_alert_on_a_metric_of_weir_counts() {
        let counts = |rule: Value| has_alert(&json!({"groups": [{"rules": [rule]}]}));
        assert!(counts(
            json!({"alert": "Own", "expr": "weir_feature_level < 6"})
        ));
        assert!(!counts(
            json!({"record": "level", "expr": "weir_feature_level"})
        ));
        assert!(!counts(json!({"alert": "Down", "expr": "up == 0"})));
        assert!(!has_alert(&Value::Null));
    }
}
