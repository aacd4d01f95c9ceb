use std::sync::atomic::{AtomicU8, Ordering};

use settings::options::{CertificatePair, Ocsp, OcspPeer, Port};
use tempfile::TempDir;

use super::test_ca::{IssuedCertificate, LATER, NOW, TestCa};
use super::*;
use crate::testing::{http_response, serve};

const STATUSES: [Status; 3] = [Status::Good, Status::Revoked, Status::Unknown];

/// A CA with one issued certificate, and a responder that returns `STATUSES[status_index]`. An
/// index out of range gives HTTP 500.
struct Fixture {
    dir: TempDir,
    ca: Arc<TestCa>,
    issued: IssuedCertificate,
    status_index: Arc<AtomicU8>,
}

impl Fixture {
    async fn new(must_staple: bool) -> Fixture {
        let ca = Arc::new(TestCa::new("authority"));
        let (status_index, der) = (
            Arc::new(AtomicU8::new(0)),
            Arc::new(RwLock::new(Vec::new())),
        );
        let (served_index, served_der, responder) = (status_index.clone(), der.clone(), ca.clone());
        let address = serve(move |_| {
            let status = STATUSES.get(usize::from(served_index.load(Ordering::Relaxed)));
            match status {
                Some(status) => {
                    let response = responder.response(&served_der.read(), *status, Some(LATER.0));
                    http_response("200 OK", &response)
                }
                None => http_response("500 Internal Server Error", b""),
            }
        })
        .await;
        let url = format!("http://{address}/");
        let issued = ca.issue("a.example", Some(&url), must_staple);
        der.write().clone_from(&issued.der);
        Fixture {
            dir: tempfile::tempdir().unwrap(),
            ca,
            issued,
            status_index,
        }
    }

    fn set_status(&self, status: usize) {
        self.status_index.store(status as u8, Ordering::Relaxed);
    }

    fn tls(&self) -> Tls {
        let file = |name: &str, text: &str| {
            let path = self.dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        Tls {
            ca_file: Some(file("ca.pem", &self.ca.pem())),
            certificates: vec![CertificatePair {
                cert_file: file("a.pem", &self.issued.pem),
                key_file: file("a.key", &self.issued.key_pem),
            }],
            ..Tls::default()
        }
    }

    fn options(&self, mode: OcspMode) -> Options {
        let mut options = Options {
            port: Port::Random,
            tls: Some(self.tls()),
            ocsp: Ocsp {
                allowed_clock_skew: None,
                mode,
                urls: Vec::new(),
            },
            ..Options::default()
        };
        options.jetstream.store_dir = Some(self.dir.path().join("store"));
        options
    }

    fn link(&self) -> ChainLink<'_> {
        ChainLink {
            certificate: &self.issued.der,
            issuer: self.ca.der(),
        }
    }
}

#[tokio::test]
async fn must_staple_certificates_get_a_staple_that_survives_a_restart() {
    let fixture = Fixture::new(true).await;
    for mode in [OcspMode::Auto, OcspMode::Must, OcspMode::Always] {
        assert_eq!(staple_targets(&fixture.options(mode)).unwrap().len(), 1);
    }
    assert!(
        staple_targets(&fixture.options(OcspMode::Never))
            .unwrap()
            .is_empty()
    );

    let staples = Staples::get(&fixture.options(OcspMode::Auto))
        .await
        .unwrap();
    let _stapling = staples.install(&Arc::default());
    let response = staple(&fixture.issued.der).unwrap().response().unwrap();
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let parsed = fixture
        .link()
        .verify_response(&response, &algorithms)
        .unwrap();
    assert_eq!(parsed.status, Status::Good);

    // The responder is not contacted while the stored response is valid.
    fixture.set_status(9);
    Staples::get(&fixture.options(OcspMode::Must))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_server_does_not_start_without_the_staples_it_needs() {
    let fixture = Fixture::new(false).await;
    let plain = Staples::get(&fixture.options(OcspMode::Auto))
        .await
        .unwrap();
    assert!(plain.0.is_empty());
    fixture.set_status(9);
    let error = Staples::get(&fixture.options(OcspMode::Always)).await.err();
    assert!(format!("{:#}", error.unwrap()).contains("exhausted ocsp servers"));
    fixture.set_status(1);
    let error = Staples::get(&fixture.options(OcspMode::Always)).await.err();
    assert!(error.unwrap().to_string().ends_with(": revoked"));
}

#[test]
fn responses_are_refreshed_before_they_expire() {
    let parsed = |next_update_s| SingleResponse {
        status: Status::Good,
        this_update_s: 100,
        next_update_s,
    };
    assert_eq!(
        parsed(Some(300)).refresh_delay(100),
        Duration::from_secs(100)
    );
    assert_eq!(parsed(Some(300)).refresh_delay(300), MIN_REFRESH_INTERVAL);
    assert_eq!(parsed(Some(300)).refresh_delay(301), RETRY_INTERVAL);
    assert_eq!(parsed(None).refresh_delay(100), DEFAULT_REFRESH_INTERVAL);
    assert!(parsed(Some(300)).is_valid_at(300, 0) && !parsed(Some(300)).is_valid_at(301, 0));
    assert!(parsed(Some(300)).is_valid_at(330, 30) && !parsed(None).is_valid_at(99, 0));
    assert!(parsed(None).is_valid_at(NOW.1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_with_a_revoked_certificate_are_refused() {
    let fixture = Fixture::new(false).await;
    let new_registry = |store: Option<PathBuf>| {
        let mut options = Options {
            tls: Some(Tls {
                ocsp_peer: Some(OcspPeer {
                    verify: true,
                    ..OcspPeer::default()
                }),
                ..Tls::default()
            }),
            ..Options::default()
        };
        options.ocsp_cache.store = store;
        clients::Registry::new(&options)
    };
    let accepts = |config: &OcspPeer, registry: &Arc<clients::Registry>| {
        let ca = fixture.ca.der().to_vec().into();
        let check = clients::not_revoked(config, registry, vec![ca]);
        let accepted = check(&crate::peer::PeerCertificate {
            certificate: &fixture.issued.der.as_slice().into(),
            intermediates: &[],
            staple: &[],
            server: None,
        });
        accepted.is_ok()
    };
    let uncached = new_registry(None);
    let config = OcspPeer::default();
    let lenient = OcspPeer {
        unknown_is_good: true,
        allow_when_ca_unreachable: true,
        ..OcspPeer::default()
    };
    let warning = OcspPeer {
        warn_only: true,
        ..OcspPeer::default()
    };
    // Good, revoked, unknown, and responder failure.
    for (status, expected) in [(0, [true; 3]), (1, [false, false, true])] {
        fixture.set_status(status);
        let found = [&config, &lenient, &warning].map(|config| accepts(config, &uncached));
        assert_eq!(found, expected, "{status}");
    }
    for status in [2, 9] {
        fixture.set_status(status);
        let found = [&config, &lenient, &warning].map(|config| accepts(config, &uncached));
        assert_eq!(found, [false, true, true], "{status}");
    }
    // A cached response is not fetched again, even after a restart.
    let store = Some(fixture.dir.path().join("cache"));
    let registry = new_registry(store.clone());
    let rejections = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let listener = rejections.clone();
    registry.on_rejection(Arc::new(move |rejection| listener.lock().push(rejection)));
    fixture.set_status(1);
    assert!(!accepts(&config, &registry));
    let client = fixture.issued.der.clone();
    let expected = [
        clients::Rejection::Link {
            link: client.clone(),
            client: client.clone(),
            reason: "Invalid OCSP response status: revoked".to_owned(),
        },
        clients::Rejection::Client {
            client,
            reason: "client not OCSP valid",
        },
    ];
    assert_eq!(*rejections.lock(), expected);
    fixture.set_status(0);
    assert!(!accepts(&config, &registry));
    registry.save();
    let next = new_registry(store);
    assert!(!accepts(&config, &next));
    let stats = next.stats().unwrap();
    assert_eq!((stats.hits, stats.revoked), (1, 1));
}
