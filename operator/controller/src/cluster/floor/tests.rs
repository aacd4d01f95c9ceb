use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::*;
use crate::cluster::build::tests::{built, fixture, found, valid};
use crate::cluster::validate::Invalid;
use crate::cluster::{overrides, status};

const OLD: &str = "weir:old";
const NEW: &str = "weir:new";

struct Model {
    cluster: Cluster,
    found: Found,
    observed: Observed,
}

impl Model {
    /// Three ready brokers that run `OLD`, and report nothing.
    fn new() -> Model {
        let spec = json!({"containers": [{"name": names::CONTAINER, "image": OLD}]});
        let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        let mut found = found();
        for broker in ["shop-0", "shop-1", "shop-2"] {
            let pod = serde_json::from_value(json!({"spec": spec, "status": status}));
            found.pods.insert(broker.to_owned(), pod.unwrap());
        }
        let set = json!({"spec": {"selector": {}, "template": {"spec": spec}}});
        let set = serde_json::from_value(set).unwrap();
        found.stateful_sets.insert("shop".to_owned(), set);
        found.config = Some(built("minimal").objects.config);
        Model {
            cluster: fixture("minimal"),
            found,
            observed: Observed::default(),
        }
    }

    fn report(&mut self, broker: &str, active: u32, supported: u32) {
        let report = self.observed.servers.entry(broker.to_owned()).or_default();
        report.levels = Some(Levels { active, supported });
    }

    fn crash_all(&mut self) {
        self.observed = Observed::default();
        for pod in self.found.pods.values_mut() {
            pod.status = None;
        }
    }

    fn check(&self) -> Verdict {
        check(&self.cluster, NEW, &self.found, &self.observed)
    }

    /// Stores the refusal in the status, and returns its message.
    #[track_caller]
    fn refusal(&mut self) -> String {
        let Verdict::Refuse { message } = self.check() else {
            panic!("{:?}", self.check());
        };
        self.cluster.status = Some(status::too_old(
            &self.cluster,
            &message,
            Timestamp::UNIX_EPOCH,
        ));
        message
    }

    /// Why the brokers keep `OLD`.
    #[track_caller]
    fn hold(&self) -> String {
        let Verdict::KeepImage { image, message } = self.check() else {
            panic!("{:?}", self.check());
        };
        assert_eq!(image, OLD);
        message
    }
}

#[test]
fn levels_are_read_from_the_metrics() {
    let levels = |active, supported| Some(Levels { active, supported });
    let started = "weir_jetstream_api_requests_total 7\n";
    let current =
        "# TYPE weir_feature_level gauge\nweir_feature_level_supported 5\nweir_feature_level 4\n";
    assert_eq!(Levels::parse(&format!("{started}{current}")), levels(4, 5));
    assert_eq!(Levels::parse(started), levels(1, 1));
    assert_eq!(Levels::parse("weir_connections 0\n"), None);
}

#[test]
fn one_broker_at_the_floor_allows_the_update() {
    let mut model = Model::new();
    model.report("shop-0", 1, 4);
    model.report("shop-1", 5, 5);
    assert_eq!(model.check(), Verdict::Proceed);
}

#[test]
fn an_old_broker_is_refused_with_both_remedies() {
    let mut model = Model::new();
    model.report("shop-0", 4, 5);
    model.report("shop-1", 4, 4);
    let message = model.refusal();
    for part in [
        "shop-1 is older than 0.4.0",
        "release by release",
        "hibernated: true",
    ] {
        assert!(message.contains(part), "{message}");
    }
    model.report("shop-1", 5, 5);
    assert_eq!(model.check(), Verdict::Proceed);
}

#[test]
fn a_refusal_outlasts_an_outage_and_an_error_but_not_hibernation() {
    let mut model = Model::new();
    model.report("shop-0", 4, 4);
    let message = model.refusal();
    model.crash_all();
    let failing = status::failing(&model.cluster, "timeout", Timestamp::UNIX_EPOCH);
    model.cluster.status = Some(failing);
    assert_eq!(model.refusal(), message);
    model.found.pods.clear();
    assert_eq!(model.refusal(), message);
    model.cluster.spec.hibernated = true;
    assert_eq!(model.check(), Verdict::Proceed);
}

#[test]
fn current_brokers_below_the_floor_keep_their_image_until_it_rises() {
    let mut model = Model::new();
    model.report("shop-0", 4, 5);
    assert!(model.hold().contains("the brokers are at 4"));
    let pinned = check(&model.cluster, OLD, &model.found, &model.observed);
    assert_eq!(pinned, Verdict::Proceed);
    model.report("shop-0", 5, 5);
    assert_eq!(model.check(), Verdict::Proceed);
}

#[test]
fn brokers_that_serve_without_reporting_keep_their_image_and_plaintext_routes() {
    let mut model = Model::new();
    assert!(model.hold().contains("port 8222"));
    let files = model.found.config.as_mut().unwrap().data.as_mut().unwrap();
    files.retain(|name, _| name.ends_with(".conf"));
    assert!(model.refusal().contains("no route certificate"));
}

#[test]
fn brokers_that_are_down_get_a_new_image() {
    let mut model = Model::new();
    model.crash_all();
    assert_eq!(model.check(), Verdict::Proceed);
    // One of them runs, and waits for a quorum.
    model.report("shop-0", 4, 5);
    assert_eq!(model.check(), Verdict::Proceed);
}

#[test]
fn a_pin_below_the_floor_is_invalid() {
    let pinned = |level: u32| {
        let mut cluster = valid("minimal");
        let pin = json!({"max_feature_level": level});
        cluster
            .spec
            .config_overrides
            .insert("jetstream".to_owned(), pin);
        overrides::checked(cluster).map(drop)
    };
    assert_eq!(pinned(FLOOR), Ok(()));
    let refused = pinned(FLOOR - 1);
    assert!(
        matches!(&refused, Err(Invalid::Config(message)) if message.contains("max_feature_level")),
        "{refused:?}"
    );
}
