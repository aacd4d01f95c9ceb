//! Reconciles a model cluster. Only the Secrets that are built survive a pass, as if the operator restarted each time.

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::SignedDuration;
use serde_json::json;

use super::*;
use crate::cluster::build::tests::{fixture, found, options};
use crate::cluster::build::{Sizes, build};
use crate::cluster::certificates::Certificates;
use crate::cluster::validate::validate;

const BROKERS: [&str; 3] = ["shop-0", "shop-1", "shop-2"];
const IMAGE: &str = "weir:new";
const SUPPLIED: &str = "supplied";

struct Model {
    cluster: Cluster,
    found: Found,
    observed: Observed,
    now: Timestamp,
}

impl Model {
    /// A new Cluster whose brokers have started.
    fn new() -> Model {
        let mut model = Model {
            cluster: fixture("minimal"),
            found: found(),
            observed: Observed::default(),
            now: Timestamp::from_second(1_800_000_000).unwrap(),
        };
        assert!(model.pass().is_settled());
        for broker in BROKERS.map(str::to_owned) {
            let pod = json!({"spec": {"nodeName": "n1", "containers": []}});
            let pod = serde_json::from_value(pod).unwrap();
            model.found.pods.insert(broker.clone(), pod);
            model.load(&broker);
        }
        model
    }

    fn valid(&self) -> ValidCluster {
        validate(&self.cluster, &self.found, IMAGE).unwrap()
    }

    fn pass(&mut self) -> RouteTls {
        let inputs = Inputs {
            cluster: &self.cluster,
            valid: &self.valid(),
            found: &self.found,
            observed: &self.observed,
            now: self.now,
        };
        let planned = plan(&inputs).unwrap();
        self.store(&planned);
        planned
    }

    fn store(&mut self, planned: &RouteTls) {
        let objects = build(&self.valid(), &Sizes::new(), planned).objects;
        self.found.config = Some(objects.config);
        self.found.route_ca = objects.route_ca;
        self.found.kept_tls = objects
            .certificates
            .iter()
            .flat_map(Certificates::kept)
            .collect();
    }

    fn stored(&self) -> Rollout {
        Rollout::read(self.found.config.as_ref().unwrap()).unwrap()
    }

    fn load(&mut self, broker: &str) {
        let config = self.found.config.as_ref().unwrap();
        let mut options = options(config, broker);
        let pins = |rollout: Rollout| {
            rollout
                .pins()
                .into_iter()
                .flatten()
                .map(str::to_owned)
                .collect()
        };
        assert_eq!(
            options.cluster.tls.map(|tls| tls.pinned_certs),
            Rollout::read(config).map(pins)
        );
        let report = self.observed.servers.entry(broker.to_owned()).or_default();
        report.route_tls = options.server_metadata.remove(names::ROUTE_TLS_METADATA);
    }

    fn load_all(&mut self) {
        for broker in BROKERS {
            self.load(broker);
        }
    }

    /// Reconciles until nothing is left and counts the steps. Each must wait for all brokers, stay authenticated,
    /// and be compatible with the one before.
    fn rotate(&mut self) -> usize {
        for steps in 0..10 {
            let before = self.stored();
            let planned = self.pass();
            if planned.is_settled() {
                return steps;
            }
            let after = self.stored();
            assert!(planned.is_enforced && !planned.is_cutover());
            assert_eq!(planned.condition().reason, "Rotating");
            assert!(self.accepts(&before, &after) && self.accepts(&after, &before));
            for broker in BROKERS {
                assert_eq!(self.pass().rollout, after);
                self.load(broker);
            }
        }
        panic!("the rotation does not finish");
    }

    fn accepts(&self, broker: &Rollout, peer: &Rollout) -> bool {
        let shown = TlsSecret {
            authority: broker.presented().authority,
            ..peer.presented()
        };
        let pin = x509::pin(&shown.certificate).unwrap();
        x509::verify(&shown, &[], self.now).is_ok()
            && broker.pins().unwrap().contains(&pin.as_str())
    }

    /// The condition's reasons until nothing is left.
    fn reasons(&mut self) -> Vec<&'static str> {
        let mut reasons = Vec::new();
        while reasons.last() != Some(&"MutualTLS") && reasons.len() < 10 {
            reasons.push(self.pass().condition().reason.as_str());
            self.load_all();
        }
        reasons
    }

    /// A certificate of another CA: of the same one as `earlier`, if given.
    fn issue(&self, earlier: Option<&Authority>) -> Authority {
        let stored = earlier.map(|earlier| {
            let mut data = earlier.data();
            data.remove("tls.crt");
            Secret {
                data: Some(data),
                ..Secret::default()
            }
        });
        Authority::renew(stored.as_ref(), &purpose(&self.valid()), None, self.now).unwrap()
    }

    fn supply(&mut self, tls: &TlsSecret) {
        self.found.tls.insert(SUPPLIED.to_owned(), tls.clone());
        let tls = serde_json::from_value(json!({"secretName": SUPPLIED}));
        self.cluster.spec.listeners.cluster.tls = tls.unwrap();
    }

    fn request(&mut self, value: &str) {
        let annotations = self.cluster.annotations_mut();
        annotations.insert(ROTATE_CA_ANNOTATION.to_owned(), value.to_owned());
    }

    fn wait_days(&mut self, days: i64) {
        self.now += SignedDuration::from_hours(24 * days);
    }
}

#[test]
fn a_new_cluster_is_stable_and_its_pods_never_get_the_ca_key() {
    let mut model = Model::new();
    let before = (model.found.config.clone(), model.found.route_ca.clone());
    assert_eq!(model.rotate(), 0);
    assert_eq!(before, (model.found.config, model.found.route_ca));
    let [config, ca] = [before.0, before.1].map(|secret| secret.unwrap().data.unwrap());
    assert!(config.values().all(|entry| *entry != ca["ca.key"]));
}

#[test]
fn leaf_and_ca_are_renewed_before_they_expire() {
    let mut model = Model::new();
    let mut steps = Vec::new();
    for _ in 0..10 {
        model.wait_days(125);
        steps.push(model.rotate());
    }
    assert_eq!(steps, [0, 2, 0, 2, 0, 2, 0, 2, 0, 3]);
    assert_eq!(model.stored().pins().unwrap().len(), 1);
}

#[test]
fn every_change_of_ca_locks_out_the_previous_certificate() {
    let mut model = Model::new();
    let changes: [fn(&mut Model); 5] = [
        |model| model.request("1"),
        |model| model.found.route_ca = None,
        |model| model.found.route_ca.as_mut().unwrap().data = None,
        |model| model.supply(&model.issue(None).leaf),
        |model| model.cluster.spec.listeners.cluster.tls = None,
    ];
    for change in changes {
        let before = model.stored();
        change(&mut model);
        assert_eq!(model.rotate(), 3);
        assert!(!model.accepts(&model.stored(), &before));
    }
    model.cluster.annotations_mut().clear();
    assert_eq!(model.rotate(), 0);
}

#[test]
fn rotations_may_overtake_each_other() {
    for passes in 1..=2 {
        let mut model = Model::new();
        for pass in 0..12 {
            model.request(&(pass / passes).to_string());
            let before = model.stored();
            let after = model.pass().rollout;
            assert!(model.accepts(&before, &after) && model.accepts(&after, &before));
            model.load_all();
        }
        model.rotate();
        assert_eq!(model.stored().pins().unwrap().len(), 1);
    }
}

#[test]
fn a_silent_broker_blocks_the_next_step_and_an_unscheduled_one_does_not() {
    let mut model = Model::new();
    model.request("1");
    let first = model.pass().rollout;
    model.load_all();
    model.observed.servers.remove("shop-1");
    let blocked = model.pass();
    assert_eq!(blocked.rollout, first);
    assert!(blocked.condition().message.ends_with("waiting for shop-1"));
    model.found.pods.get_mut("shop-1").unwrap().spec = None;
    assert_ne!(model.pass().rollout, first);
}

#[test]
fn only_supplied_certificates_of_a_shared_issuer_are_accepted() {
    let mut model = Model::new();
    let issuer = model.issue(None);
    model.supply(&issuer.leaf);
    model.rotate();
    let first = model.stored();
    let other = model.issue(Some(&issuer)).leaf;
    assert!(!model.accepts(&first, &Rollout::new(&other, None)));
    model.supply(&other);
    assert_eq!(model.rotate(), 2);
    assert!(model.accepts(&model.stored(), &first));
    model.request("1");
    model.rotate();
    assert!(!model.accepts(&model.stored(), &first));

    let mut rollout = model.stored();
    for _ in 0..=rollout::PINS_MAX {
        rollout.advance(Some(&model.issue(Some(&issuer)).leaf), None);
    }
    assert_eq!(rollout.pins().unwrap().len(), rollout::PINS_MAX);
    assert!(model.accepts(&rollout, &rollout));
}

#[test]
fn a_certificate_that_would_split_the_cluster_is_not_rolled_out() {
    let mut model = Model::new();
    let before = model.stored();
    let long_ago = model.now - SignedDuration::from_hours(400 * 24);
    let expired = Authority::renew(None, &purpose(&model.valid()), None, long_ago).unwrap();
    let unchained = TlsSecret {
        authority: model.issue(None).leaf.authority,
        ..model.issue(None).leaf
    };
    for (tls, why) in [
        (expired.leaf, "expired"),
        (unchained, "no valid chain"),
        (
            model.found.tls["shop-client"].clone(),
            "not valid for shop-0",
        ),
    ] {
        model.supply(&tls);
        let planned = model.pass();
        assert!(planned.is_enforced && !planned.is_settled());
        assert!(planned.condition().message.contains(why), "{why}");
        assert_eq!(model.stored(), before);
    }
}

#[test]
fn an_expired_certificate_is_replaced_without_waiting_for_brokers() {
    let mut model = Model::new();
    model.wait_days(400);
    model.observed.servers.clear();
    assert!(model.pass().is_cutover());
    assert!(model.accepts(&model.stored(), &model.stored()));
}

#[test]
fn losing_the_stored_state_never_leads_back_to_plaintext() {
    let losses: [fn(&mut Model); 3] = [
        |model| model.found.config = None,
        |model| (model.found.config, model.found.route_ca) = (None, None),
        |model| {
            let data = model.found.config.as_mut().unwrap().data.as_mut().unwrap();
            data.retain(|name, _| name.ends_with(".conf"));
            model.observed.servers.clear();
        },
    ];
    for lose in losses {
        let mut model = Model::new();
        lose(&mut model);
        assert_eq!(model.reasons(), ["EnablingTLS", "Enforcing", "MutualTLS"]);
    }
}

#[test]
fn a_supplied_certificate_without_stored_state_is_pinned_at_once() {
    let mut model = Model::new();
    model.supply(&model.issue(None).leaf);
    model.rotate();
    let before = model.stored();
    model.found.config = None;
    assert_eq!(model.pass().rollout.revision(), before.revision());
}
