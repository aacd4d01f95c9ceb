use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use k8s_openapi::api::coordination::v1::LeaseSpec;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::client::Body;
use tokio::time::timeout;

use super::Election;
use super::candidate::{Candidate, Step};

const LEASE: Duration = Duration::from_secs(15);

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("a time")
}

/// The spec that the candidate writes, or `None` if it waits.
fn written(step: Step, second: i64) -> Option<LeaseSpec> {
    match step.at(at(second)) {
        Step::Write(spec) => Some(spec),
        Step::Wait => None,
    }
}

#[test]
fn a_free_lease_is_taken_and_renewed() {
    let mut candidate = Candidate::new("a".into(), LEASE);
    let first = written(candidate.step(None, seconds(0)), 100).expect("it is free");
    assert!(candidate.holds(&first));
    assert_eq!(first.lease_transitions, Some(0));
    assert_eq!(first.lease_duration_seconds, Some(15));
    let second = written(candidate.step(Some(&first), seconds(2)), 102).expect("it is ours");
    assert_eq!(second.acquire_time, first.acquire_time);
    assert_ne!(second.renew_time, first.renew_time);
    assert_eq!(second.lease_transitions, Some(0));
}

#[test]
fn a_lease_that_is_renewed_is_left_alone() {
    let mut other = Candidate::new("a".into(), LEASE);
    let mut candidate = Candidate::new("b".into(), LEASE);
    let mut lease = written(other.step(None, seconds(0)), 0).expect("it is free");
    for second in (0..100).step_by(2) {
        assert_eq!(candidate.step(Some(&lease), seconds(second)), Step::Wait);
        let renewed = other.step(Some(&lease), seconds(second));
        lease = written(renewed, second as i64).expect("it is theirs");
    }
}

#[test]
fn a_lease_that_is_not_renewed_is_taken_after_its_time_as_seen_from_here() {
    let mut other = Candidate::new("a".into(), LEASE);
    let mut candidate = Candidate::new("b".into(), LEASE);
    // The other replica's clock is far behind, which must not matter.
    let lease = written(other.step(None, seconds(0)), -1_000_000).expect("it is free");
    assert_eq!(candidate.step(Some(&lease), seconds(50)), Step::Wait);
    assert_eq!(candidate.step(Some(&lease), seconds(64)), Step::Wait);
    let taken = candidate.step(Some(&lease), seconds(65));
    let taken = written(taken, 7).expect("it ran out");
    assert!(candidate.holds(&taken) && !other.holds(&taken));
    assert_eq!(taken.lease_transitions, Some(1));
    assert_eq!(taken.acquire_time, taken.renew_time);
    assert_eq!(other.step(Some(&taken), seconds(66)), Step::Wait);
}

#[test]
fn a_lease_can_be_taken_by_force() {
    let mut other = Candidate::new("a".into(), LEASE);
    let lease = written(other.step(None, seconds(0)), 0).expect("it is free");
    let mut candidate = Candidate::forceful("b".into(), LEASE);
    let taken = candidate.step(Some(&lease), seconds(0));
    let taken = written(taken, 1).expect("it is taken");
    assert!(candidate.holds(&taken));
    assert_eq!(other.step(Some(&taken), seconds(1)), Step::Wait);
}

#[test]
fn a_lease_that_was_given_back_is_taken_at_once() {
    let mut candidate = Candidate::new("b".into(), LEASE);
    let released = LeaseSpec {
        holder_identity: Some(String::new()),
        lease_transitions: Some(4),
        ..LeaseSpec::default()
    };
    let taken = written(candidate.step(Some(&released), seconds(0)), 0).expect("it is free");
    assert!(candidate.holds(&taken));
    assert_eq!(taken.lease_transitions, Some(5));
}

#[test]
fn a_lease_with_an_invalid_duration_expires_too() {
    let mut candidate = Candidate::new("b".into(), LEASE);
    let odd = LeaseSpec {
        holder_identity: Some("a".into()),
        lease_duration_seconds: Some(-1),
        ..LeaseSpec::default()
    };
    assert_eq!(candidate.step(Some(&odd), seconds(0)), Step::Wait);
    assert_eq!(candidate.step(Some(&odd), seconds(14)), Step::Wait);
    assert_ne!(candidate.step(Some(&odd), seconds(15)), Step::Wait);
}

#[tokio::test]
async fn a_leader_stops_in_time_if_the_api_server_hangs() {
    // There is no Lease, and it can be created. Then the API server hangs.
    let responses = [
        (404, r#"{"reason": "NotFound"}"#),
        (201, r#"{"metadata": {}}"#),
    ];
    let requests = AtomicUsize::new(0);
    let service = tower::service_fn(move |_: http::Request<Body>| {
        let response = responses
            .get(requests.fetch_add(1, Ordering::Relaxed))
            .copied();
        async move {
            let Some((code, text)) = response else {
                return std::future::pending().await;
            };
            let body = Body::from(text.as_bytes().to_vec());
            http::Response::builder().status(code).body(body)
        }
    });
    let client = Client::new(service, "default");
    let mut election = Election::new(client, "default", "lease", "a".into());
    election.renew_deadline = Duration::from_millis(100);
    election.win().await;
    // Leadership must end well before the request times out.
    let leading = election.lead(std::future::pending::<()>());
    let lost = timeout(super::REQUEST_TIMEOUT / 2, leading);
    assert!(lost.await.expect("it stops").is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_lease_is_renewed_while_the_work_does_not_yield() {
    let (sender, requests) = std::sync::mpsc::channel();
    let service = tower::service_fn(move |request: http::Request<Body>| {
        sender.send(request.method().clone()).ok();
        let lease = br#"{"metadata": {}, "spec": {"holderIdentity": "a"}}"#;
        std::future::ready(http::Response::builder().body(Body::from(lease.to_vec())))
    });
    let client = Client::new(service, "default");
    let mut election = Election::new(client, "default", "lease", "a".into());
    election.win().await;
    assert_eq!(requests.try_iter().count(), 2);
    let work = async { requests.recv_timeout(LEASE) };
    let (_, renewal) = election.lead(work).await.expect("it still leads");
    assert_eq!(renewal, Ok(http::Method::PUT));
}

#[tokio::test(start_paused = true)]
async fn a_leader_reads_the_lease_only_after_a_conflict() {
    let held_by = |name| format!(r#"{{"metadata": {{}}, "spec": {{"holderIdentity": "{name}"}}}}"#);
    let mut script = [
        ("GET", 404, r#"{"reason": "NotFound"}"#.to_owned()),
        ("POST", 201, held_by("a")),
        ("PUT", 200, held_by("a")),
        ("PUT", 409, r#"{"reason": "Conflict"}"#.to_owned()),
        ("GET", 200, held_by("a")),
        ("PUT", 200, held_by("a")),
        ("PUT", 409, r#"{"reason": "Conflict"}"#.to_owned()),
        ("GET", 200, held_by("b")),
    ]
    .into_iter();
    let service = tower::service_fn(move |request: http::Request<Body>| {
        let (method, code, text) = script.next().expect("no further request");
        assert_eq!(request.method(), method);
        let body = Body::from(text.into_bytes());
        std::future::ready(http::Response::builder().status(code).body(body))
    });
    let client = Client::new(service, "default");
    let mut election = Election::new(client, "default", "lease", "a".into());
    election.win().await;
    let started = tokio::time::Instant::now();
    election.lose().await;
    assert_eq!(started.elapsed(), 3 * super::RETRY_INTERVAL);
}
