use rustls::crypto::aws_lc_rs;

use super::*;
use crate::ocsp::authority::{Authority, LATER, NOW};

fn read(link: &Link<'_>, response: &[u8]) -> Result<Answer, Error> {
    let provider = aws_lc_rs::default_provider();
    link.read(response, &provider.signature_verification_algorithms)
}

#[test]
fn what_certificates_say_of_ocsp() {
    let authority = Authority::new("authority");
    let plain = authority.issue("plain.example", None, false);
    assert!(responders(&plain.der).is_empty() && !must_staple(&plain.der));
    let url = "http://127.0.0.1:1/ocsp";
    let stapled = authority.issue("stapled.example", Some(url), true);
    assert_eq!(responders(&stapled.der), [url]);
    assert!(must_staple(&stapled.der));
    assert!(responders(b"x").is_empty() && !must_staple(b"x"));
}

#[test]
fn an_authority_is_known_by_its_signature() {
    let (one, two) = (Authority::new("authority"), Authority::new("authority"));
    let made = one.issue("a.example", None, false);
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    let both = || [two.der(), one.der()];
    assert_eq!(issuer(&made.der, both(), &algorithms), Some(one.der()));
    assert_eq!(issuer(&made.der, [two.der()], &algorithms), None);
    assert_eq!(issuer(&made.der, [&made.der[..]], &algorithms), None);
    assert!(is_root(one.der()) && !is_root(&made.der));
}

#[test]
fn answers() {
    let authority = Authority::new("authority");
    let made = authority.issue("a.example", None, false);
    let link = Link {
        certificate: &made.der,
        issuer: authority.der(),
    };
    for status in [Status::Good, Status::Revoked, Status::Unknown] {
        let response = authority.answer(&made.der, status, Some(LATER.0));
        let answer = Answer {
            status,
            this_update_s: NOW.1,
            next_update_s: Some(LATER.1),
        };
        assert_eq!(read(&link, &response), Ok(answer));
    }
    let open = authority.answer(&made.der, Status::Good, None);
    assert_eq!(read(&link, &open).unwrap().next_update_s, None);

    let other = authority.issue("b.example", None, false);
    let response = authority.answer(&other.der, Status::Good, None);
    assert_eq!(read(&link, &response), Err(Error::OtherCertificate));
    let stranger = Authority::new("authority");
    let response = stranger.answer(&made.der, Status::Good, None);
    assert_eq!(read(&link, &response), Err(Error::Signature));
    let refused = der(SEQUENCE, &der(0x0a, &[6]));
    assert_eq!(read(&link, &refused), Err(Error::Refused(6)));
    for end in 0..open.len() {
        assert!(read(&link, &open[..end]).is_err(), "{end}");
    }
}

#[test]
fn authorities_may_let_others_answer() {
    let authority = Authority::new("authority");
    let made = authority.issue("a.example", None, false);
    let link = Link {
        certificate: &made.der,
        issuer: authority.der(),
    };
    let delegate = authority.delegate(true);
    let response = delegate.answer(&made.der, Status::Good, None);
    assert_eq!(read(&link, &response).unwrap().status, Status::Good);
    let response = authority
        .delegate(false)
        .answer(&made.der, Status::Good, None);
    assert_eq!(read(&link, &response), Err(Error::Delegation));
    let response = Authority::new("x")
        .delegate(true)
        .answer(&made.der, Status::Good, None);
    assert_eq!(read(&link, &response), Err(Error::Delegation));
}

#[test]
fn the_question_names_the_certificate() {
    let authority = Authority::new("authority");
    let made = authority.issue("a.example", None, false);
    let link = Link {
        certificate: &made.der,
        issuer: authority.der(),
    };
    let question = link.question().unwrap();
    let serial = parse(&made.der).unwrap().raw_serial().to_vec();
    assert!(question.ends_with(&der(INTEGER, &serial)));
    // Whole DER in whole DER.
    let mut inner = &question[..];
    for _ in 0..5 {
        let mut reader = Reader(inner);
        inner = reader.sequence().unwrap().data;
        assert!(reader.0.is_empty());
    }
}
