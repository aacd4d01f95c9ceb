use rustls::crypto::aws_lc_rs;

use super::*;
use crate::ocsp::test_ca::{LATER, NOW, TestCa};

fn verify(link: &ChainLink<'_>, response: &[u8]) -> Result<SingleResponse, Error> {
    let provider = aws_lc_rs::default_provider();
    link.verify_response(response, &provider.signature_verification_algorithms)
}

#[test]
fn responder_urls_and_must_staple_are_parsed() {
    let ca = TestCa::new("authority");
    let plain = ca.issue("plain.example", None, false);
    assert!(responders(&plain.der).is_empty() && !must_staple(&plain.der));
    let url = "http://127.0.0.1:1/ocsp";
    let stapled = ca.issue("stapled.example", Some(url), true);
    assert_eq!(responders(&stapled.der), [url]);
    assert!(must_staple(&stapled.der));
    assert!(responders(b"x").is_empty() && !must_staple(b"x"));
}

#[test]
fn the_issuer_is_identified_by_its_signature() {
    let (one, two) = (TestCa::new("authority"), TestCa::new("authority"));
    let issued = one.issue("a.example", None, false);
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let both = || [two.der(), one.der()];
    assert_eq!(issuer(&issued.der, both(), &algorithms), Some(one.der()));
    assert_eq!(issuer(&issued.der, [two.der()], &algorithms), None);
    assert_eq!(issuer(&issued.der, [&issued.der[..]], &algorithms), None);
    assert!(is_root(one.der()) && !is_root(&issued.der));
}

#[test]
fn responses_are_parsed_and_verified() {
    let ca = TestCa::new("authority");
    let issued = ca.issue("a.example", None, false);
    let link = ChainLink {
        certificate: &issued.der,
        issuer: ca.der(),
    };
    for status in [Status::Good, Status::Revoked, Status::Unknown] {
        let response = ca.response(&issued.der, status, Some(LATER.0));
        let expected = SingleResponse {
            status,
            this_update_s: NOW.1,
            next_update_s: Some(LATER.1),
        };
        assert_eq!(verify(&link, &response), Ok(expected));
    }
    let open_ended = ca.response(&issued.der, Status::Good, None);
    assert_eq!(verify(&link, &open_ended).unwrap().next_update_s, None);

    let other = ca.issue("b.example", None, false);
    let response = ca.response(&other.der, Status::Good, None);
    assert_eq!(verify(&link, &response), Err(Error::CertificateMismatch));
    let untrusted = TestCa::new("authority");
    let response = untrusted.response(&issued.der, Status::Good, None);
    assert_eq!(verify(&link, &response), Err(Error::Signature));
    let unsuccessful = der(SEQUENCE, &der(0x0a, &[6]));
    assert_eq!(verify(&link, &unsuccessful), Err(Error::Unsuccessful(6)));
    for end in 0..open_ended.len() {
        assert!(verify(&link, &open_ended[..end]).is_err(), "{end}");
    }
}

#[test]
fn a_delegated_responder_must_be_authorized() {
    let ca = TestCa::new("authority");
    let issued = ca.issue("a.example", None, false);
    let link = ChainLink {
        certificate: &issued.der,
        issuer: ca.der(),
    };
    let delegate = ca.delegate(true);
    let response = delegate.response(&issued.der, Status::Good, None);
    assert_eq!(verify(&link, &response).unwrap().status, Status::Good);
    let response = ca.delegate(false).response(&issued.der, Status::Good, None);
    assert_eq!(verify(&link, &response), Err(Error::Delegation));
    let response = TestCa::new("x")
        .delegate(true)
        .response(&issued.der, Status::Good, None);
    assert_eq!(verify(&link, &response), Err(Error::Delegation));
}

#[test]
fn the_request_identifies_the_certificate() {
    let ca = TestCa::new("authority");
    let issued = ca.issue("a.example", None, false);
    let link = ChainLink {
        certificate: &issued.der,
        issuer: ca.der(),
    };
    let request = link.encode_request().unwrap();
    let serial = parse(&issued.der).unwrap().raw_serial().to_vec();
    assert!(request.ends_with(&der(INTEGER, &serial)));
    // Each nested sequence fills its parent exactly.
    let mut inner = &request[..];
    for _ in 0..5 {
        let mut reader = Reader(inner);
        inner = reader.sequence().unwrap().data;
        assert!(reader.0.is_empty());
    }
}
