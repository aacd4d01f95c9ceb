//! Fixtures go through the real validation. The built objects are compared with files, which `UPDATE_FIXTURES=1` regenerates.
//! Server configurations are parsed by the broker's own parser.

mod certificates;
mod config;
mod listeners;
mod monitor_login;
mod mqtt;
mod placement;
mod platform;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use api::cluster::Cluster;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use reconcile::{Directory, Environment, Roots};
use serde::Serialize;
use serde_json::json;
use settings::Options;

use super::super::archive_keys::ArchiveKeys;
use super::super::certificates::TlsSecret;
use super::super::dereference::Found;
use super::super::issue::{Certificate, Issuance};
use super::super::overrides::read;
use super::super::route_tls::{Inputs, RouteTls, plan};
use super::super::storage_keys::StorageKeys;
use super::super::validate::{Invalid, ValidCluster, validate};
use super::{Built, Sizes, issued};
use crate::names;

const IMAGE: &str = "weir:test";
/// The certificate that cert-manager issues for a fixture.
const ISSUED: &str = "shop-websocket-issued";

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/cluster/fixtures")
}

pub fn fixture(name: &str) -> Cluster {
    let text = std::fs::read_to_string(folder().join(format!("{name}.yaml"))).expect("a fixture");
    serde_yaml::from_str(&text).expect("a Cluster")
}

/// Keys that are the same in every run.
pub fn found() -> Found {
    let seed = std::sync::atomic::AtomicU8::new(0);
    let environment = Environment::new(
        || Timestamp::UNIX_EPOCH,
        move || [seed.fetch_add(1, std::sync::atomic::Ordering::Relaxed); 32],
    );
    let keys = tempfile::tempdir().expect("a folder");
    let store = Directory::new(keys.path());
    let roots = futures::executor::block_on(Roots::load(&store, &environment)).expect("keys");
    let tls = |name: &str| {
        let secret = certificate(name);
        (name.to_owned(), secret)
    };
    Found {
        bootstrap: roots.bootstrap(0).expect("it signs"),
        roots,
        tls: BTreeMap::from(["shop-client", "shop-routes", ISSUED].map(tls)),
        kept_tls: BTreeMap::new(),
        config: None,
        route_ca: None,
        client_ca: None,
        storage_keys: Some(StorageKeys {
            key: reconcile::Secret::new("new \"key\"".to_owned()),
            previous: Some(reconcile::Secret::new("$OLD".to_owned())),
        }),
        archive_keys: Some(ArchiveKeys {
            id: "AKIA".to_owned(),
            secret: reconcile::Secret::new("hidden"),
        }),
        issuance: issuance(json!([{"type": "Ready", "status": "True"}])),
        links: Default::default(),
        pod_defaults: crate::pod::PodDefaults {
            operator_namespace: "weir-system".to_owned(),
            ..Default::default()
        },
        logins: Default::default(),
        token_login: Default::default(),
        bridge_namespaces: Default::default(),
        stateful_sets: BTreeMap::new(),
        members: Vec::new(),
        pods: BTreeMap::new(),
        claims: BTreeMap::new(),
        nodes: BTreeMap::new(),
        node_labels: BTreeMap::new(),
        down_nodes: Default::default(),
        assigned: Default::default(),
    }
}

/// cert-manager's Certificate for the fixture, with these conditions.
fn issuance(conditions: serde_json::Value) -> Issuance {
    let certificate: Certificate = serde_json::from_value(json!({
        "apiVersion": "cert-manager.io/v1",
        "kind": "Certificate",
        "metadata": {"name": ISSUED},
        "spec": {},
        "status": {"conditions": conditions},
    }))
    .expect("a Certificate");
    Issuance::Served(BTreeMap::from([(ISSUED.to_owned(), certificate)]))
}

/// Generates a new certificate on each call.
pub fn certificate(secret: &str) -> TlsSecret {
    let made = rcgen::generate_simple_self_signed(vec!["shop".to_owned()]).expect("it is made");
    TlsSecret {
        name: secret.to_owned(),
        certificate: made.cert.pem(),
        key: reconcile::Secret::new(made.signing_key.serialize_pem()),
        authority: made.cert.pem(),
        former: String::new(),
        fallback: None,
    }
}

/// The desired state of a fixture.
pub fn valid(name: &str) -> ValidCluster {
    let mut valid = validate(&fixture(name), &found(), IMAGE).expect("it is valid");
    let zone = BTreeMap::from([("topology.kubernetes.io/zone".to_owned(), "z1".to_owned())]);
    valid.node_labels.insert("shop-0".to_owned(), zone);
    valid
}

/// The route certificates of a Cluster without pods.
pub fn route_tls(valid: &ValidCluster) -> RouteTls {
    let inputs = Inputs {
        cluster: &Cluster::new(&valid.name, valid.spec.clone()),
        valid,
        found: &found(),
        observed: &Default::default(),
        now: Timestamp::constant(1_800_000_000, 0),
    };
    plan(&inputs).expect("certificates are issued")
}

/// The objects of a Cluster without pods.
pub fn build(cluster: &ValidCluster, sizes: &Sizes) -> Built {
    super::build(cluster, sizes, &route_tls(cluster))
}

/// The objects of a fixture.
pub fn built(name: &str) -> Built {
    build(&valid(name), &Sizes::new())
}

/// Reads a server's configuration as the broker would.
pub fn options(secret: &Secret, server: &str) -> Options {
    let files = secret.data.as_ref().expect("there are some");
    let text = &files
        .get(&names::config_file(server))
        .expect("it is there")
        .0;
    read(&String::from_utf8_lossy(text)).unwrap_or_else(|problems| panic!("{problems}"))
}

/// The objects as documents, without the texts of configurations.
fn documents(cluster: &ValidCluster) -> String {
    fn document(out: &mut String, object: &impl Serialize) {
        out.push_str("---\n");
        out.push_str(&serde_yaml::to_string(object).expect("it is plain data"));
    }
    let objects = build(cluster, &Sizes::new()).objects;
    let mut out = String::new();
    for certificate in issued(cluster) {
        document(&mut out, &certificate);
    }
    document(&mut out, &objects.service_account);
    for secret in std::iter::once(&objects.config)
        .chain(&objects.certificates)
        .chain(&objects.route_ca)
    {
        let mut secret = secret.clone();
        for text in secret.data.iter_mut().flatten() {
            text.1.0.clear();
        }
        document(&mut out, &secret);
    }
    document(&mut out, &objects.client_service);
    let optional = [
        &objects.websocket_service,
        &objects.leafnode_service,
        &objects.gateway_service,
    ];
    for service in optional.into_iter().flatten() {
        document(&mut out, service);
    }
    document(&mut out, &objects.servers_service);
    if let Some(budget) = &objects.disruption_budget {
        document(&mut out, budget);
    }
    if let Some(policy) = &objects.network_policy {
        document(&mut out, policy);
    }
    for set in &objects.stateful_sets {
        document(&mut out, set);
    }
    out
}

fn check(name: &str, suffix: &str, text: &str) {
    let path = folder().join(format!("{name}.{suffix}"));
    if std::env::var_os("UPDATE_FIXTURES").is_some() {
        std::fs::write(&path, text).expect("the folder is writable");
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        written == text,
        "{} is not what is built; look at the difference after UPDATE_FIXTURES=1 cargo test -p weir-operator",
        path.display()
    );
}

#[test]
fn objects_are_those_of_the_files() {
    for name in ["minimal", "everything"] {
        check(name, "objects.yaml", &documents(&valid(name)));
    }
}

#[test]
fn configurations_are_those_of_the_files() {
    for name in ["minimal", "everything"] {
        let data = built(name).objects.config.data.unwrap_or_default();
        let text = &data.get("shop-0.conf").expect("a configuration").0;
        let text = String::from_utf8_lossy(text).into_owned();
        // Tokens are signed and long. Certificates, and thus their hashes, differ in every run.
        let lines = text.lines().map(|line| match line.find(": eyJ") {
            Some(at) => format!("{}: TOKEN", &line[..at]),
            None if line.starts_with("server_metadata") => "server_metadata HASH".to_owned(),
            None => match line.split_once("pinned_certs: [\"") {
                Some((before, _)) => format!("{before}pinned_certs: PINS }}"),
                None => line.to_owned(),
            },
        });
        let lines: Vec<String> = lines.collect();
        check(name, "conf", &(lines.join("\n") + "\n"));
    }
}

#[test]
fn only_secrets_hold_what_is_secret() {
    let objects = build(&valid("everything"), &Sizes::new()).objects;
    let pods = serde_json::to_string(&objects.stateful_sets).expect("plain data");
    for secret in ["hidden", "AKIA", "$OLD"] {
        assert!(!pods.contains(secret), "{secret}");
    }
}

#[test]
fn the_same_input_gives_the_same_objects_and_another_one_other_hashes() {
    let cluster = valid("everything");
    let first = build(&cluster, &Sizes::new());
    assert_eq!(first, build(&cluster, &Sizes::new()));
    let mut found = found();
    let renewed = certificate("shop-client");
    found.tls.insert(renewed.name.clone(), renewed);
    let renewed = validate(&fixture("everything"), &found, IMAGE).expect("it is valid");
    let second = build(&renewed, &Sizes::new());
    for (server, hash) in &first.config_hashes {
        assert_ne!(second.config_hashes.get(server), Some(hash));
    }
    // A new certificate is no reason to restart.
    assert_eq!(first.objects.stateful_sets, second.objects.stateful_sets);
}

#[test]
fn a_cluster_that_hibernates_has_no_pods_and_keeps_its_configuration() {
    let mut cluster = valid("minimal");
    cluster.spec.hibernated = true;
    let built = build(&cluster, &Sizes::new());
    let spec = built.objects.stateful_sets[0]
        .spec
        .clone()
        .expect("a specification");
    assert_eq!(spec.replicas, Some(0));
    assert_eq!(built.config_hashes.len(), 3);
}

#[test]
fn the_size_of_existing_claims_stays_in_the_template() {
    let mut found = found();
    let first = built("minimal").objects.stateful_sets.remove(0);
    found.stateful_sets.insert("shop".to_owned(), first.clone());
    let mut cluster = fixture("minimal");
    cluster.spec.storage.size = api::Quantity::from_bytes(20 << 30);
    let valid = validate(&cluster, &found, IMAGE).expect("it is valid");
    let second = build(&valid, &Sizes::new()).objects.stateful_sets.remove(0);
    let claims = |set: k8s_openapi::api::apps::v1::StatefulSet| {
        set.spec.and_then(|spec| spec.volume_claim_templates)
    };
    assert_eq!(claims(first), claims(second));
}

#[test]
fn a_pool_that_is_gone_leaves_nothing() {
    let mut found = found();
    let mut cluster = valid("minimal");
    cluster.pools[0].replicas = 0;
    let empty = build(&cluster, &Sizes::new())
        .objects
        .stateful_sets
        .remove(0);
    found.stateful_sets.insert("shop-old".to_owned(), empty);
    let cluster = validate(&fixture("minimal"), &found, IMAGE).expect("it is valid");
    assert_eq!(cluster.leftover, ["shop-old"]);
}

#[test]
fn missing_references_are_named() {
    let refused = |change: &dyn Fn(&mut Cluster, &mut Found)| -> Invalid {
        let (mut cluster, mut found) = (fixture("everything"), found());
        change(&mut cluster, &mut found);
        validate(&cluster, &found, IMAGE).expect_err("it is not valid")
    };
    let missing = refused(&|_, found| found.tls.clear());
    assert_eq!(missing.reason(), "SecretNotFound");
    assert!(missing.to_string().contains("shop-client"), "{missing}");
    let incomplete = refused(&|_, found| {
        for tls in found.tls.values_mut() {
            tls.authority.clear();
        }
    });
    assert_eq!(incomplete.reason(), "SecretIncomplete");
    assert!(incomplete.to_string().contains("ca.crt"), "{incomplete}");
    let unencrypted = refused(&|_, found| found.storage_keys = None);
    assert!(
        unencrypted.to_string().contains("shop-storage"),
        "{unencrypted}"
    );
    let keyless = refused(&|_, found| {
        let keys = found.storage_keys.as_mut().expect("there are some");
        keys.key = reconcile::Secret::new(String::new());
    });
    assert_eq!(keyless.reason(), "SecretIncomplete");
    let closed = refused(&|_, found| {
        let keys = found.archive_keys.as_mut().expect("there are some");
        keys.id.clear();
    });
    assert!(closed.to_string().contains("accessKeyId"), "{closed}");
    let amount = refused(&|cluster, _| {
        let resources = cluster.spec.resources.get_or_insert_default();
        let wrong = api::container::Amount::Text("much".into());
        resources.limits.insert("memory".to_owned(), wrong);
    });
    assert!(
        amount.to_string().contains("resources.limits.memory"),
        "{amount}"
    );
    let window = refused(&|cluster, _| {
        let windows = &mut cluster.spec.update.maintenance_windows;
        windows.push(api::cluster::MaintenanceWindow {
            days: Vec::new(),
            start: "22:30".to_owned(),
            duration: api::Duration::from_secs(25 * 3600),
        });
    });
    assert!(window.to_string().contains("22:30"), "{window}");
    let in_use = refused(&|_, found| {
        let set = built("minimal").objects.stateful_sets.remove(0);
        found.stateful_sets.insert("shop-old".to_owned(), set);
    });
    assert_eq!(in_use.reason(), "PoolInUse");
    let many = refused(&|cluster, _| cluster.spec.replicas = 64);
    assert_eq!(many.reason(), "InvalidSpec");
}
