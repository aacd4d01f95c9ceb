//! What the servers of a cluster say to each other: operations, and the JSON of `INFO`.

use wire::ServerInfo;
use wire::route::{Limits, Op, Parsed, encode, parse};

use crate::pieces;

/// The longest verb, its blank, the line end of the line and that of the payload, one byte to go on.
pub(crate) const AROUND_BYTES: usize = 16;

pub fn check(input: &[u8]) {
    for dedicated in [false, true] {
        let limits = Limits {
            max_control_line: 256,
            max_payload: 100,
            dedicated,
        };
        let whole = read(input, input.len().max(1), &limits);
        for step in [1, 7] {
            assert_eq!(read(input, step, &limits), whole, "{step} bytes at a time");
        }
        for op in whole.0 {
            check_again(&op, &limits);
        }
    }
}

fn read<'a>(input: &'a [u8], step: usize, limits: &Limits) -> (Vec<Op<'a>>, Option<wire::Error>) {
    let bytes_max = limits.max_control_line + limits.max_payload + AROUND_BYTES;
    pieces::read(input, step, bytes_max, |buffer| {
        parse(buffer, limits).map(|parsed| match parsed {
            Parsed::Complete { op, consumed } => pieces::Parsed::Complete { op, consumed },
            Parsed::Incomplete { needed } => pieces::Parsed::Incomplete { needed },
        })
    })
}

/// Writes an operation and reads it: it must say the same.
fn check_again(op: &Op<'_>, limits: &Limits) {
    let mut written = Vec::new();
    match op {
        Op::Sub(interest) => encode::sub(&mut written, interest),
        Op::Unsub(interest) => encode::unsub(&mut written, interest),
        Op::Msg(message) => encode::forward(&mut written, message),
        Op::Info(json) => return check_info(json),
        _ => return,
    }
    check_same(op, &written, parse(&written, limits));
}

pub(crate) fn check_same(op: &Op<'_>, written: &[u8], parsed: Result<Parsed<'_>, wire::Error>) {
    let Ok(Parsed::Complete {
        op: again,
        consumed,
    }) = parsed
    else {
        panic!("{op:?} became {:?}: {parsed:?}", written.escape_ascii());
    };
    assert_eq!(consumed, written.len());
    match (op, again) {
        // Of the names of queues the place on the line is kept, which may have had more blanks.
        (Op::Msg(one), Op::Msg(other)) => {
            assert!(one.queues.iter().eq(other.queues.iter()));
            let queues = one.queues;
            assert_eq!(*one, wire::route::Message { queues, ..other });
        }
        (one, other) => assert_eq!(*one, other),
    }
}

pub(crate) fn check_info(json: &[u8]) {
    if let Ok(info) = ServerInfo::parse(json) {
        let again = ServerInfo::parse(&info.to_json());
        assert!(again.is_ok_and(|again| again == info));
    }
}
