//! Only the Secrets that are built and the status survive a pass, as if the operator restarted each time.

use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, json};

use super::*;
use crate::cluster::build::Sizes;
use crate::cluster::build::tests::{build, fixture, found, options};
use crate::cluster::certificates::Certificates;
use crate::cluster::overrides;
use crate::cluster::validate::validate;

const SERVICE: &str = "shop.default.svc";

struct Model {
    cluster: Cluster,
    found: Found,
    now: Timestamp,
    /// Whether brokers load their configuration before the next pass.
    do_brokers_load: bool,
    switch_time: Option<Timestamp>,
    is_mounted_retained: bool,
}

impl Model {
    fn new(tls: Value) -> Model {
        let mut model = Model {
            cluster: fixture("minimal"),
            found: found(),
            now: Timestamp::constant(1_800_000_000, 0),
            do_brokers_load: true,
            switch_time: None,
            is_mounted_retained: false,
        };
        model.listen(json!({"client": {"tls": tls}}));
        model
    }

    /// Deletes the Cluster with all that it owns, and creates it again.
    fn recreate(&mut self) {
        self.cluster.status = None;
        let found = &mut self.found;
        found
            .client_ca
            .take_if(|it| it.metadata.owner_references.is_some());
        found.kept_tls.retain(|_, _| self.is_mounted_retained);
    }

    fn listen(&mut self, listeners: Value) {
        self.cluster.spec.listeners = serde_json::from_value(listeners).unwrap();
    }

    /// Reconciles once. Returns the client listener's entries, from which Users' Secrets get `ca.crt`.
    fn pass(&mut self) -> TlsSecret {
        let valid = validate(&self.cluster, &self.found, "weir").and_then(overrides::checked);
        let mut valid = valid.unwrap();
        issue(&self.cluster, &self.found, &mut valid, self.now).unwrap();
        let objects = build(&valid, &Sizes::new()).objects;
        assert!(options(&objects.config, "shop-0").tls.is_some());
        let mounted = objects.certificates.unwrap();
        if let Some(ca) = &objects.client_ca {
            let key = &ca.data.as_ref().unwrap()["ca.key"];
            assert!(mounted.data.iter().flatten().all(|(_, it)| it != key));
        }
        self.found.client_ca = objects.client_ca.or(self.found.client_ca.take());
        self.is_mounted_retained = mounted.metadata.owner_references.is_none();
        self.found.kept_tls = Certificates::kept(&mounted);
        let times = &valid.certificates.ca_switch_times;
        self.switch_time = times.get(&Listener::Client).copied();
        let client = self.found.kept_tls[&Listener::Client].clone();
        client.check(false).unwrap();
        let (applied, reason) = match self.do_brokers_load {
            true => ("True", "Applied"),
            false => ("False", "Reloading"),
        };
        let status = json!({
            "conditions": [{
                "type": CONFIG_APPLIED, "status": applied, "reason": reason, "message": "",
                "lastTransitionTime": "2030-01-01T00:00:00Z",
            }],
            "certificates": [{"listener": "client", "revision": client.revision()}],
        });
        self.cluster.status = serde_json::from_value(status).unwrap();
        client
    }

    /// Whether a client with the `ca.crt` of `client` accepts a broker with the certificate of `broker`.
    fn connects(&self, client: &TlsSecret, broker: &TlsSecret, host: &str) -> bool {
        let seen = TlsSecret {
            authority: client.authority.clone(),
            ..broker.clone()
        };
        x509::verify(&seen, &[host.to_owned()], self.now).is_ok()
    }

    fn request(&mut self, value: &str) {
        let annotations = self.cluster.annotations_mut();
        annotations.insert(ROTATE_CLIENT_CA_ANNOTATION.to_owned(), value.to_owned());
    }

    fn wait_days(&mut self, days: i64) {
        self.now += SignedDuration::from_hours(24 * days);
    }
}

fn managed() -> Model {
    Model::new(json!({"managed": true}))
}

fn other_keys() -> reconcile::Roots {
    let keys = tempfile::tempdir().unwrap();
    let store = reconcile::Directory::new(keys.path());
    let environment = reconcile::Environment::system();
    futures::executor::block_on(reconcile::Roots::load(&store, &environment)).unwrap()
}

#[test]
fn a_user_verifies_every_cluster_with_the_same_keys_and_the_same_rotation() {
    let mut east = managed();
    let first = east.pass();
    east.request("1");
    east.pass();
    east.wait_days(30);
    let rotated = [0; 3].map(|_| east.pass())[2].clone();
    for (has_same_keys, is_rotated) in [(true, false), (true, true), (false, false)] {
        let mut west = managed();
        west.wait_days(30);
        if !has_same_keys {
            west.found.roots = other_keys();
        }
        if is_rotated {
            west.request("1");
        }
        let broker = west.pass();
        assert_eq!(
            west.connects(&first, &broker, SERVICE),
            has_same_keys && !is_rotated
        );
        assert_eq!(west.connects(&rotated, &broker, SERVICE), is_rotated);
    }
}

#[test]
fn renewal_does_not_bring_back_a_key_that_was_rotated() {
    let mut model = managed();
    let retired = model.pass();
    model.request("1");
    model.pass();
    model.cluster.annotations_mut().clear();
    model.wait_days(4 * 365);
    let broker = model.pass();
    assert!(!model.connects(&retired, &broker, SERVICE));
}

fn authorities(tls: &TlsSecret) -> usize {
    tls.authority.matches(PEM_END).count()
}

#[test]
fn one_certificate_covers_all_managed_listeners_and_follows_their_names() {
    let mut model = managed();
    let first = model.pass();
    assert_eq!(model.pass(), first);
    for host in [SERVICE, "shop", "shop-2.shop-servers.default.svc"] {
        assert!(model.connects(&first, &first, host), "{host}");
    }
    model.listen(json!({
        "client": {
            "tls": {"managed": true, "dnsNames": ["Nats.example", "192.0.2.7"]},
            "expose": {"type": "LoadBalancer", "advertise": "[FD00:0::1]:4222"},
        },
        "mqtt": {"tls": {"managed": true}},
    }));
    let second = model.pass();
    assert_eq!(second.authority, first.authority);
    for host in [
        "nats.example",
        "192.0.2.7",
        "fd00::1",
        "shop-mqtt.default.svc",
    ] {
        assert!(model.connects(&first, &second, host), "{host}");
    }
    let mqtt = &model.found.kept_tls[&Listener::Mqtt];
    assert_eq!(mqtt.revision(), second.revision());
    assert_eq!(model.pass(), second);
}

#[test]
#[ignore = "slow: .ci/full test-models"]
fn a_client_that_reads_its_secret_every_three_weeks_always_connects() {
    let mut model = managed();
    let first = model.pass();
    let mut client = first.clone();
    for week in 1..=4 * 52 {
        model.wait_days(7);
        let broker = model.pass();
        assert!(model.connects(&client, &broker, SERVICE), "week {week}");
        if week % 3 == 0 {
            client = broker;
        }
    }
    assert_eq!(authorities(&client), 1);
    assert_ne!(client.authority, first.authority);
}

#[test]
fn a_new_ca_is_trusted_then_used_and_the_old_one_goes_when_all_brokers_have_switched() {
    let changes: [fn(&mut Model); 2] = [
        |it| it.request("1"),
        |it| {
            it.found.client_ca = None;
            it.found.roots = other_keys();
        },
    ];
    for change in changes {
        let mut model = managed();
        let old = model.pass();
        change(&mut model);
        let both = model.pass();
        assert_eq!((authorities(&both), &both.key), (2, &old.key));
        let in_a_month = model.now + SignedDuration::from_hours(30 * 24);
        assert_eq!(model.switch_time, Some(in_a_month));
        model.wait_days(29);
        assert_eq!(model.pass(), both);

        model.wait_days(1);
        model.do_brokers_load = false;
        let switched = model.pass();
        assert!(model.connects(&both, &switched, SERVICE));
        assert!(!model.connects(&old, &switched, SERVICE));
        assert_eq!((model.pass(), model.switch_time), (switched.clone(), None));
        assert!(model.connects(&switched, &old, SERVICE));

        model.do_brokers_load = true;
        model.pass();
        let retired = model.pass();
        assert!(model.connects(&retired, &switched, SERVICE));
        assert!(!model.connects(&retired, &old, SERVICE));
    }
}

#[test]
fn repeated_requests_do_not_grow_the_bundle_or_outlast_the_certificate() {
    let mut model = managed();
    let first = model.pass();
    for request in 0..40 {
        model.request(&request.to_string());
        let broker = model.pass();
        assert!(authorities(&broker) <= 3 && model.connects(&broker, &broker, SERVICE));
        model.wait_days(10);
    }
    assert_ne!(model.pass().certificate, first.certificate);
}

#[test]
fn an_expired_certificate_or_an_overlap_of_zero_switches_at_once() {
    let changes: [fn(&mut Model); 2] = [
        |it| it.wait_days(400),
        |it| {
            it.cluster.spec.client_ca =
                serde_json::from_str(r#"{"rotationOverlap": "0s"}"#).unwrap()
        },
    ];
    for change in changes {
        let mut model = managed();
        let old = model.pass();
        change(&mut model);
        model.request("1");
        let new = model.pass();
        assert!(model.connects(&new, &new, SERVICE) && !model.connects(&old, &new, SERVICE));
    }
}

#[test]
fn a_supplied_certificate_stays_for_the_overlap_and_can_come_back() {
    let supplied = json!({"secretName": "shop-client"});
    let mut model = Model::new(supplied.clone());
    let own = model.pass();
    model.listen(json!({"client": {"tls": {"managed": true}}}));
    let both = model.pass();
    assert_eq!(both.certificate, own.certificate);
    model.wait_days(30);
    let switched = model.pass();
    assert!(model.connects(&both, &switched, SERVICE));
    model.listen(json!({"client": {"tls": supplied}}));
    assert_eq!(model.pass().revision(), own.revision());
}

#[test]
fn clients_still_trust_a_cluster_that_is_created_again_even_during_a_rotation() {
    let mut model = managed();
    let client = model.pass();
    let changes: [fn(&mut Model); 2] = [|_| {}, |it| it.request("1")];
    for change in changes {
        change(&mut model);
        model.pass();
        model.recreate();
        let broker = model.pass();
        assert!(model.connects(&client, &broker, SERVICE));
    }
}

#[test]
fn a_listener_that_joins_an_older_ca_gets_the_whole_overlap() {
    let mut model = managed();
    let websocket = json!({"tls": {"managed": true}});
    model.listen(json!({"client": {"tls": {"secretName": "shop-client"}}, "websocket": websocket}));
    let own = model.pass();
    model.wait_days(40);
    model.listen(json!({"client": {"tls": {"managed": true}}, "websocket": websocket}));
    let in_a_month = model.now + SignedDuration::from_hours(30 * 24);
    for _ in 0..2 {
        assert_eq!(model.pass().certificate, own.certificate);
        assert_eq!(model.switch_time, Some(in_a_month));
        model.wait_days(10);
    }
}
