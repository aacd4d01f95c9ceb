//! Leases in a bucket. An operation extends one lease, and the keys take turns.

use serde_json::json;

use crate::client::Client;
use crate::deployment::{VALUE, WINDOW, bucket, deploy};
use crate::measure::{cost, for_a_round, settle};
use crate::row::Round;
use crate::server::{DEFAULTS, Setup};
use crate::target::Target;
use crate::{Outcome, ensure};

const KEYS: usize = 10_000;
const EXPECTED: &str = "Nats-Expected-Last-Subject-Sequence";
/// No lease expires during a run.
const TTL: &str = "\r\nNats-TTL: 1h";

#[derive(Clone, Copy, PartialEq)]
pub enum Renewal {
    /// An update that inherits the key's TTL.
    Update,
    /// An update that names the TTL again, in a bucket without leases.
    UpdateWithTtl,
    Touch,
}

pub fn renew(target: &Target, replicas: usize, renewal: Renewal) -> Outcome<Round> {
    let mut config = bucket();
    config["allow_msg_ttl"] = json!(true);
    if renewal != Renewal::UpdateWithTtl {
        config["metadata"] = json!({"weir.dev/leases": "true"});
    }
    let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), replicas, config)?;
    let keys = target.size(KEYS);
    // A key has at most one write in flight.
    let window = WINDOW.min(keys);
    let mut last_sequence = client.pipeline(0..keys, window, |client, key| {
        let headers = format!("{EXPECTED}: 0{TTL}");
        client.queue_request_with(format_args!("s.{key}"), &headers, VALUE);
    })?;
    // One client writes in order, so it knows the sequences beforehand. The server refuses a write with a wrong one.
    let mut revisions = Vec::from_iter(1..=keys);
    let (ttl, value) = match renewal {
        Renewal::Update => ("", VALUE),
        Renewal::UpdateWithTtl => (TTL, VALUE),
        Renewal::Touch => ("\r\nNats-TTL: touch", &VALUE[..0]),
    };
    Ok(Box::new(move |target| {
        let cost = cost(&servers, || {
            client.pipeline(for_a_round(target), window, |client, _| {
                let key = last_sequence % keys;
                let headers = format!("{EXPECTED}: {}{ttl}", revisions[key]);
                client.queue_request_with(format_args!("s.{key}"), &headers, value);
                // A touch stores a record, which takes a sequence too.
                last_sequence += 1;
                if renewal != Renewal::Touch {
                    revisions[key] = last_sequence;
                }
            })
        })?;
        settle(&servers)?;
        let found = &client.api("STREAM.INFO.S", &json!({}))?["state"]["last_seq"];
        ensure(*found == last_sequence, || {
            format!("the bucket has stored {found} of {last_sequence} writes")
        })?;
        expect_first_lease(&mut client, revisions[0])?;
        Ok(cost.figures())
    }))
}

/// Checks that the first key has this revision and a TTL.
fn expect_first_lease(client: &mut Client, revision: usize) -> Outcome<()> {
    client.queue_request("$JS.API.DIRECT.GET.S.s.0", b"");
    let message = client.message()?;
    let text = String::from_utf8_lossy(message.body);
    let has_revision = text.contains(&format!("Nats-Sequence: {revision}\r\n"));
    ensure(has_revision && text.contains("Nats-TTL: "), || {
        format!("not the lease with revision {revision}: {text}")
    })
}
