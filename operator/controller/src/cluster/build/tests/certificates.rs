//! Certificates that users provide, that cert-manager issues, and that servers already have.

use std::collections::BTreeMap;

use serde_json::json;

use super::{IMAGE, ISSUED, build, built, certificate, fixture, found, issuance, valid};
use crate::cluster::build::{Sizes, issued};
use crate::cluster::certificates::{Certificates, Listener, TlsSecret};
use crate::cluster::dereference::Found;
use crate::cluster::issue::Issuance;
use crate::cluster::validate::{Invalid, ValidCluster, validate};

fn for_servers_alone() -> TlsSecret {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::new(vec!["shop".to_owned()]).expect("a name");
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let text = params.self_signed(&key).expect("it is made").pem();
    TlsSecret {
        name: "shop-client".to_owned(),
        certificate: text.clone(),
        key: reconcile::Secret::new(key.serialize_pem()),
        authority: text,
        former: String::new(),
        fallback: None,
    }
}

#[test]
fn servers_keep_their_certificate_if_the_named_one_is_unusable() {
    let cluster = fixture("everything");
    let mut found = found();
    let good = validate(&cluster, &found, IMAGE).expect("it is valid");
    assert_eq!(good.certificates.problem, None);
    let before = build(&good, &Sizes::new());
    let mounted = before.objects.certificates.clone().expect("there are some");
    type Corruption<'a> = (&'a str, &'a dyn Fn(&mut TlsSecret));
    let corruptions: [Corruption<'_>; 5] = [
        ("tls.crt is not a PEM certificate", &|tls| {
            tls.certificate = "?".to_owned()
        }),
        ("tls.key is not a PEM private key", &|tls| {
            tls.key = reconcile::Secret::new("?")
        }),
        ("does not match", &|tls| tls.key = certificate("").key),
        ("ca.crt", &|tls| tls.authority = "?".to_owned()),
        ("lacks the client authentication", &|tls| {
            *tls = for_servers_alone()
        }),
    ];
    for (why, corrupt) in corruptions {
        let named = found.tls.get("shop-client").expect("it is there").clone();
        corrupt(found.tls.get_mut("shop-client").expect("it is there"));
        found.kept_tls.clear();
        let refused = validate(&cluster, &found, IMAGE).expect_err("servers have none yet");
        assert_eq!(refused.reason(), "CertificateUnusable");
        assert!(refused.to_string().contains(why), "{refused}");
        found.kept_tls = Certificates::kept(&mounted);
        let valid = validate(&cluster, &found, IMAGE).expect("servers have one");
        assert_eq!(valid.certificates.problem, Some(refused));
        assert_eq!(
            build(&valid, &Sizes::new()).objects.certificates,
            before.objects.certificates
        );
        found.tls.insert("shop-client".to_owned(), named);
    }
    found.tls.remove("shop-client");
    let valid = validate(&cluster, &found, IMAGE).expect("servers have one");
    let reason = valid.certificates.problem.as_ref().map(Invalid::reason);
    assert_eq!(reason, Some(api::Reason::SecretNotFound));
    let kept = valid.certificates.of(Listener::Client).expect("it is kept");
    assert_eq!(kept.name, "shop-client");
}

#[test]
fn the_previous_certificate_is_remembered_after_a_change() {
    let (cluster, mut found) = (fixture("everything"), found());
    let presented = |found: &Found| {
        let valid = validate(&cluster, found, IMAGE).expect("it is valid");
        let client = valid
            .certificates
            .of(Listener::Client)
            .expect("it is there");
        let presented = client.to_connect().expect("it has an authority").presented;
        let mounted = build(&valid, &Sizes::new()).objects.certificates;
        (presented, mounted.expect("there are some"))
    };
    let first = found.tls["shop-client"].certificate.clone();
    let (_, mounted) = presented(&found);
    let renewed = certificate("shop-client");
    found.tls.insert(renewed.name.clone(), renewed);
    found.kept_tls = Certificates::kept(&mounted);
    // The previous certificate stays known in later reconciliations, and after a restart of the operator.
    for _ in 0..2 {
        let (presented, mounted) = presented(&found);
        assert!(presented.contains(&first));
        found.kept_tls = Certificates::kept(&mounted);
    }
}

#[test]
fn the_operator_can_use_the_loaded_certificate_until_brokers_load_another() {
    let made = [(); 3].map(|()| certificate("shop-client"));
    // Each of three steps mounts one of the certificates, which the brokers then load or not.
    for case in 0..6 * 6 * 6_usize {
        let (mut kept, mut loaded) = (made[0].clone(), &made[0]);
        for step in [case % 6, case / 6 % 6, case / 36] {
            let (next, is_loaded) = (&made[step / 2], kept.revision() == loaded.revision());
            let is_settled = is_loaded && next == loaded;
            let mut certificates = Certificates::default();
            certificates.set(Listener::Client, next.clone(), Some(&kept));
            certificates.keep_fallback(&kept, is_loaded);
            let mounted = k8s_openapi::api::core::v1::Secret {
                data: Some(certificates.data()),
                ..Default::default()
            };
            kept = Certificates::kept(&mounted)[&Listener::Client].clone();
            assert_eq!(kept.fallback.is_none(), is_settled, "case {case}");
            let tls = kept.to_connect().expect("it has an authority");
            for identity in [None, Some((loaded.certificate.clone(), loaded.key.clone()))] {
                let mut tried = tls.fallbacks.iter().chain([&tls]);
                let works =
                    tried.any(|it| it.authorities == loaded.authority && it.identity == identity);
                assert!(works, "case {case}");
            }
            if step % 2 == 1 {
                loaded = next;
            }
        }
    }
}

#[test]
fn certificates_should_be_renewed_before_they_expire() {
    let lives = |days: u8| {
        let key = rcgen::KeyPair::generate().expect("a key");
        let mut params = rcgen::CertificateParams::new(Vec::new()).expect("no names");
        params.not_before = rcgen::date_time_ymd(2030, 1, 1);
        params.not_after = rcgen::date_time_ymd(2030, 1, 1 + days);
        let mut secret = certificate("");
        secret.certificate = params.self_signed(&key).expect("it is made").pem();
        secret.notice().as_hours()
    };
    assert_eq!((lives(1), lives(30)), (4, 5 * 24));
    assert_eq!(certificate("").notice().as_hours(), 14 * 24);
}

#[test]
fn certificates_of_cert_manager_are_made_for_the_places_where_clients_connect() {
    let mut cluster = valid("everything");
    let of = |cluster: &ValidCluster| issued(cluster).remove(0).spec;
    let names = of(&cluster).dns_names;
    for name in [
        "*.shop-servers.sales.svc",
        "shop-websocket.sales.svc",
        "chat.example",
        "ws.example",
    ] {
        assert!(names.iter().any(|found| found == name), "{names:?}");
    }
    let external = [
        "wss://192.0.2.7:8080",
        "wss://[fd00::1]:8080",
        "wss://lb.example:8080",
    ];
    cluster.endpoints.websocket_external = external.map(str::to_owned).to_vec();
    let spec = of(&cluster);
    assert_eq!(spec.ip_addresses, ["192.0.2.7", "fd00::1"]);
    assert!(spec.dns_names.iter().any(|name| name == "lb.example"));
    let issuer = api::cluster::IssuerRef {
        name: "routes".to_owned(),
        kind: "Issuer".to_owned(),
        group: "cert-manager.io".to_owned(),
    };
    cluster.spec.listeners.cluster.tls = Some(api::cluster::RouteTls {
        issuer_ref: Some(issuer),
        ..Default::default()
    });
    let routes = of(&cluster);
    assert_eq!(routes.secret_name, "shop-cluster-issued");
    assert_eq!(routes.dns_names, ["*.shop-servers.sales.svc"]);
}

#[test]
fn servers_wait_for_certificates_that_are_being_made() {
    let cluster = fixture("everything");
    let mut found = found();
    let mounted = built("everything").objects.certificates;
    let secret = found.tls.remove(ISSUED).expect("it is there");
    let mut awaited = |issuance: Issuance| {
        found.issuance = issuance;
        let valid = validate(&cluster, &found, IMAGE).expect("it is valid");
        valid.certificates.awaited.expect("there is none yet")
    };
    let new = awaited(Issuance::Served(BTreeMap::new()));
    assert!(
        new.is_transient() && new.reason() == "CertificateNotReady",
        "{new}"
    );
    let failed = awaited(issuance(json!([
        {"type": "Ready", "status": "False", "message": "no Secret"},
        {"type": "Issuing", "status": "False", "reason": "Failed", "message": "not allowed"},
    ])));
    assert!(
        !failed.is_transient() && failed.to_string().contains("not allowed"),
        "{failed}"
    );
    let absent = awaited(Issuance::Missing(
        "it is not installed; install it".to_owned(),
    ));
    assert!(
        !absent.is_transient() && absent.to_string().contains("install it"),
        "{absent}"
    );
    assert_eq!(absent.reason(), "CertManagerNotAvailable");

    // A certificate that is being reissued stays in use, and so does the one that servers have.
    let being_made = json!([{"type": "Ready", "status": "False", "message": "other names"}]);
    found.issuance = issuance(being_made);
    found.kept_tls = Certificates::kept(&mounted.expect("there are some"));
    for secret in [None, Some(secret)] {
        found
            .tls
            .extend(secret.map(|secret| (ISSUED.to_owned(), secret)));
        let valid = validate(&cluster, &found, IMAGE).expect("it is valid");
        let used = valid.certificates;
        assert!(used.awaited.is_none() && used.of(Listener::WebSocket).is_some());
        assert!(used.problem.is_some_and(|problem| problem.is_transient()));
    }
}
