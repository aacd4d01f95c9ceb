//! The HTTP request that starts a WebSocket connection.

use websocket::upgrade::{Granted, MAX_HEAD_BYTES, Parsed, accept, refuse};
use websocket::{Origins, Upgrade};

/// Beginnings of one request that are tried, about.
const CUTS: usize = 64;

pub fn check(input: &[u8]) {
    let whole = Upgrade::parse(input);
    let end = match &whole {
        Ok(Parsed::Complete { consumed, .. }) => *consumed,
        _ => input.len(),
    };
    assert!(end <= input.len());
    for cut in (0..end).step_by(end / CUTS + 1) {
        match Upgrade::parse(&input[..cut]) {
            Ok(Parsed::Incomplete) => assert!(cut < MAX_HEAD_BYTES),
            Ok(Parsed::Complete { .. }) => panic!("complete after {cut} bytes, not {end}"),
            Err(refusal) => assert_eq!(whole, Err(refusal), "after {cut} bytes"),
        }
    }
    match whole {
        Ok(Parsed::Complete { upgrade, .. }) => check_answers(&upgrade),
        Ok(Parsed::Incomplete) => {}
        Err(refusal) => check_head(&refuse(refusal)),
    }
}

fn check_answers(upgrade: &Upgrade) {
    let rules = Origins {
        same: true,
        allowed: vec!["https://weir.example".to_owned()],
    };
    for is_tls in [false, true] {
        if let Err(refusal) = upgrade.check_origin(&rules, is_tls) {
            check_head(&refuse(refusal));
        }
    }
    let granted = Granted {
        no_masking: upgrade.no_masking,
        compression: upgrade.compression,
        subprotocol: None,
        headers: &[],
    };
    check_head(&accept(upgrade, &granted));
    for (name, _) in &upgrade.cookies {
        assert!(upgrade.cookie(name).is_some());
    }
}

/// Nothing of a request gets into the lines of the answer.
fn check_head(answer: &str) {
    let (head, _) = answer.split_once("\r\n\r\n").expect("an answer has a head");
    assert!(head.starts_with("HTTP/1.1 ") && head.lines().count() <= 6);
}
