//! What a leafnode and its hub say to each other. Gateways speak the protocol of [`crate::route`].

use wire::leaf::{msg, parse, sub, unsub};
use wire::route::encode::Address;
use wire::route::{Op, Parsed};

use crate::pieces;
use crate::route::{AROUND_BYTES, check_info, check_same};

const LINE_BYTES_MAX: usize = 256;
const PAYLOAD_BYTES_MAX: usize = 100;

pub fn check(input: &[u8]) {
    let whole = read(input, input.len().max(1));
    for step in [1, 7] {
        assert_eq!(read(input, step), whole, "{step} bytes at a time");
    }
    whole.0.iter().for_each(check_again);
}

fn read(input: &[u8], step: usize) -> (Vec<Op<'_>>, Option<wire::Error>) {
    let bytes_max = LINE_BYTES_MAX + PAYLOAD_BYTES_MAX + AROUND_BYTES;
    pieces::read(input, step, bytes_max, |buffer| {
        parse(buffer, LINE_BYTES_MAX, PAYLOAD_BYTES_MAX).map(|parsed| match parsed {
            Parsed::Complete { op, consumed } => pieces::Parsed::Complete { op, consumed },
            Parsed::Incomplete { needed } => pieces::Parsed::Incomplete { needed },
        })
    })
}

/// A leafnode cannot name an account or an origin, and an operation that is written and read says the same.
fn check_again(op: &Op<'_>) {
    let mut written = Vec::new();
    match op {
        Op::Sub(interest) | Op::Unsub(interest) => {
            assert_eq!((interest.account, interest.origin), (None, None));
            let write = if matches!(op, Op::Sub(_)) { sub } else { unsub };
            write(&mut written, interest);
        }
        Op::Msg(message) => {
            assert_eq!((message.account, message.origin), (None, None));
            let to = Address {
                origin: None,
                account: None,
                subject: message.subject,
                reply: message.reply,
                queues: message.queues.iter(),
            };
            msg(&mut written, to, message.header_len, message.message);
        }
        Op::Info(json) => return check_info(json),
        _ => return,
    }
    check_same(
        op,
        &written,
        parse(&written, LINE_BYTES_MAX, PAYLOAD_BYTES_MAX),
    );
}
