use std::sync::atomic::{AtomicU8, Ordering};

use settings::options::{CertificatePair, Ocsp, OcspPeer, Port};
use tempfile::TempDir;

use super::authority::{Authority, LATER, Made, NOW};
use super::*;
use crate::testing::{answer, serve};

const STATUSES: [Status; 3] = [Status::Good, Status::Revoked, Status::Unknown];

/// An authority whose responder says of its only certificate what `says` is the index of.
struct World {
    dir: TempDir,
    authority: Arc<Authority>,
    made: Made,
    says: Arc<AtomicU8>,
}

impl World {
    async fn new(must_staple: bool) -> World {
        let authority = Arc::new(Authority::new("authority"));
        let (says, made) = (
            Arc::new(AtomicU8::new(0)),
            Arc::new(RwLock::new(Vec::new())),
        );
        let (saying, about, responder) = (says.clone(), made.clone(), authority.clone());
        let address = serve(move |_| {
            let status = STATUSES.get(usize::from(saying.load(Ordering::Relaxed)));
            match status {
                Some(status) => {
                    let response = responder.answer(&about.read(), *status, Some(LATER.0));
                    answer("200 OK", &response)
                }
                None => answer("500 Internal Server Error", b""),
            }
        })
        .await;
        let url = format!("http://{address}/");
        let issued = authority.issue("a.example", Some(&url), must_staple);
        made.write().clone_from(&issued.der);
        World {
            dir: tempfile::tempdir().unwrap(),
            authority,
            made: issued,
            says,
        }
    }

    fn say(&self, status: usize) {
        self.says.store(status as u8, Ordering::Relaxed);
    }

    fn tls(&self) -> Tls {
        let file = |name: &str, text: &str| {
            let path = self.dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            path
        };
        Tls {
            ca_file: Some(file("ca.pem", &self.authority.pem())),
            certificates: vec![CertificatePair {
                cert_file: file("a.pem", &self.made.pem),
                key_file: file("a.key", &self.made.key_pem),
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

    fn link(&self) -> Link<'_> {
        Link {
            certificate: &self.made.der,
            issuer: self.authority.der(),
        }
    }
}

#[tokio::test]
async fn certificates_that_demand_a_staple_get_one_which_outlives_the_server() {
    let world = World::new(true).await;
    for mode in [OcspMode::Auto, OcspMode::Must, OcspMode::Always] {
        assert_eq!(wanted(&world.options(mode)).unwrap().len(), 1);
    }
    assert!(wanted(&world.options(OcspMode::Never)).unwrap().is_empty());

    let staples = Staples::get(&world.options(OcspMode::Auto)).await.unwrap();
    let _stapling = staples.show(&Arc::default());
    let response = staple(&world.made.der).unwrap().response().unwrap();
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let answer = world.link().read(&response, &algorithms).unwrap();
    assert_eq!(answer.status, Status::Good);

    // Nobody is asked as long as the last answer holds.
    world.say(9);
    Staples::get(&world.options(OcspMode::Must)).await.unwrap();
}

#[tokio::test]
async fn a_server_does_not_start_without_the_staples_it_needs() {
    let world = World::new(false).await;
    let plain = Staples::get(&world.options(OcspMode::Auto)).await.unwrap();
    assert!(plain.0.is_empty());
    world.say(9);
    let error = Staples::get(&world.options(OcspMode::Always)).await.err();
    assert!(format!("{:#}", error.unwrap()).contains("exhausted ocsp servers"));
    world.say(1);
    let error = Staples::get(&world.options(OcspMode::Always)).await.err();
    assert!(error.unwrap().to_string().ends_with(": revoked"));
}

#[test]
fn answers_are_renewed_before_they_end() {
    let answer = |next_update_s| Answer {
        status: Status::Good,
        this_update_s: 100,
        next_update_s,
    };
    assert_eq!(answer(Some(300)).pause(100), Duration::from_secs(100));
    assert_eq!(answer(Some(300)).pause(300), MIN_PAUSE);
    assert_eq!(answer(Some(300)).pause(301), RETRY);
    assert_eq!(answer(None).pause(100), UNTIL_NEXT);
    assert!(answer(Some(300)).holds_at(300, 0) && !answer(Some(300)).holds_at(301, 0));
    assert!(answer(Some(300)).holds_at(330, 30) && !answer(None).holds_at(99, 0));
    assert!(answer(None).holds_at(NOW.1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_with_a_revoked_certificate_are_refused() {
    let world = World::new(false).await;
    let registry = |store: Option<PathBuf>| {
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
    let accepts = |rules: &OcspPeer, known: &Arc<clients::Registry>| {
        let authority = world.authority.der().to_vec().into();
        let condition = clients::not_revoked(rules, known, vec![authority]);
        let accepted = condition(&tls::Shown {
            certificate: &world.made.der.as_slice().into(),
            intermediates: &[],
            staple: &[],
            server: None,
        });
        accepted.is_ok()
    };
    let forgetful = registry(None);
    let rules = OcspPeer::default();
    let lenient = OcspPeer {
        unknown_is_good: true,
        allow_when_ca_unreachable: true,
        ..OcspPeer::default()
    };
    let warning = OcspPeer {
        warn_only: true,
        ..OcspPeer::default()
    };
    // Good, revoked, unknown, and no answer at all.
    for (status, expected) in [(0, [true; 3]), (1, [false, false, true])] {
        world.say(status);
        let found = [&rules, &lenient, &warning].map(|rules| accepts(rules, &forgetful));
        assert_eq!(found, expected, "{status}");
    }
    for status in [2, 9] {
        world.say(status);
        let found = [&rules, &lenient, &warning].map(|rules| accepts(rules, &forgetful));
        assert_eq!(found, [false, true, true], "{status}");
    }
    // What is kept is not asked again, by the next server neither.
    let store = Some(world.dir.path().join("cache"));
    let known = registry(store.clone());
    let told = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let listener = told.clone();
    known.on_refusal(Arc::new(move |refused| listener.lock().push(refused)));
    world.say(1);
    assert!(!accepts(&rules, &known));
    let client = world.made.der.clone();
    let expected = [
        clients::Refused::Link {
            link: client.clone(),
            client: client.clone(),
            reason: "Invalid OCSP response status: revoked".to_owned(),
        },
        clients::Refused::Client {
            client,
            reason: "client not OCSP valid",
        },
    ];
    assert_eq!(*told.lock(), expected);
    world.say(0);
    assert!(!accepts(&rules, &known));
    known.save();
    let next = registry(store);
    assert!(!accepts(&rules, &next));
    let stats = next.stats().unwrap();
    assert_eq!((stats.cache_hits, stats.cached_revoked_responses), (1, 1));
}
