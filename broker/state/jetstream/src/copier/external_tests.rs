//! Origins across a link: older servers, recreated streams, slow and lost links.

use serde_json::{Value, json};

use super::timeouts::{ANSWER_NS, SILENCE_NS};
use super::*;
use crate::config::{External, SourceConsumer, StreamSource};

const CREATE: &str = "$JS.hub.API.CONSUMER.CREATE.O";
const INFO: &str = "$JS.hub.API.STREAM.INFO.O";
const EARLIER: &str = "2026-01-01T00:00:00Z";
const LATER: &str = "2026-02-01T00:00:00Z";

/// A copier with a clock that jumps to each deadline.
struct Rig {
    copier: Copier,
    now_ns: i64,
}

impl Rig {
    fn new(is_mirror: bool, seq: u64, identity: &str) -> Rig {
        let source = StreamSource {
            name: "O".to_owned(),
            external: Some(External {
                api: "$JS.hub.API".to_owned(),
                deliver: String::new(),
            }),
            ..StreamSource::default()
        };
        let setup = Setup {
            source,
            is_mirror,
            ..Setup::default()
        };
        let identity = identity.to_owned();
        Rig {
            copier: Copier::new(setup, Position { seq, identity }),
            now_ns: 0,
        }
    }

    fn wait(&mut self) -> Vec<Send> {
        self.now_ns = self.now_ns.max(self.copier.next_deadline());
        let mut out = Vec::new();
        self.copier
            .run(self.now_ns, 0, || "tok".to_owned(), &mut out);
        out
    }

    /// The consumer configuration of the next request, which goes to `expected`.
    fn asks(&mut self, expected: &str) -> Value {
        let out = self.wait();
        let [
            Send::Request {
                subject, payload, ..
            },
        ] = &out[..]
        else {
            panic!("no request: {out:?}");
        };
        assert_eq!(subject, expected);
        serde_json::from_slice::<Value>(payload).unwrap_or_default()["config"].clone()
    }

    fn hears(&mut self, identity: &str, answer: &Value) {
        let headers = format!("NATS/1.0\r\nNats-Stream-Identity: {identity}\r\n\r\n");
        self.copier.answer(
            self.now_ns,
            headers.as_bytes(),
            answer.to_string().as_bytes(),
        );
    }

    fn agrees(&mut self) {
        self.asks(CREATE);
        self.hears("one", &json!({"config": {"sourcing": true}}));
        assert!(self.follows());
    }

    fn receives(&mut self, stream_seq: u64, consumer_seq: u64) {
        let reply = format!("$JS.ACK.O.C.1.{stream_seq}.{consumer_seq}.1.9").into();
        self.copier.message(
            self.now_ns,
            Delivered {
                reply,
                ..Delivered::default()
            },
        );
    }

    fn follows(&self) -> bool {
        self.copier.deliver_subject().is_some()
    }

    fn error(&self) -> String {
        self.copier
            .error()
            .map(ToString::to_string)
            .unwrap_or_default()
    }
}

fn info(retention: &str, created: &str, first_ts: &str, seqs: (u64, u64)) -> Value {
    json!({
        "config": {"retention": retention},
        "created": created,
        "state": {"first_seq": seqs.0, "first_ts": first_ts, "last_seq": seqs.1},
    })
}

#[test]
fn an_older_origin_is_asked_without_sourcing_under_a_fresh_name() {
    let ignores = json!({"config": {}});
    let refusals = [
        ApiError::REQUIRED_API_LEVEL,
        ApiError::invalid_json("unknown field"),
    ];
    let refusals = refusals.map(|error| json!({"error": error}));
    for answer in refusals.iter().chain([&ignores]) {
        let mut rig = Rig::new(true, 0, "");
        let first = rig.asks(CREATE);
        rig.hears("", answer);
        rig.asks(INFO);
        rig.hears("", &info("limits", EARLIER, LATER, (1, 5)));
        let second = rig.asks(CREATE);
        assert!(first["sourcing"] == true && second["sourcing"].is_null());
        assert_ne!(first["name"], second["name"]);
        rig.hears("", &ignores);
        assert!(rig.follows() && rig.now_ns == 0, "{answer}");
    }
}

#[test]
fn an_older_work_queue_is_not_read() {
    let mut rig = Rig::new(false, 0, "");
    rig.asks(CREATE);
    rig.hears("", &json!({"config": {}}));
    for _ in 0..2 {
        rig.asks(INFO);
        rig.hears("", &info("workqueue", EARLIER, LATER, (1, 5)));
        assert!(rig.error().contains("2.14") && !rig.follows());
    }
    let mut upgraded = info("workqueue", EARLIER, LATER, (1, 5));
    upgraded["config"]["metadata"] = json!({"_nats.level": "4"});
    rig.asks(INFO);
    rig.hears("", &upgraded);
    assert_eq!(rig.asks(CREATE)["sourcing"], true);
}

#[test]
fn a_mirror_follows_a_new_origin_only_if_it_continues_the_old_one() {
    for (origin, continues) in [
        (info("limits", EARLIER, LATER, (1, 3)), false),
        (info("limits", EARLIER, LATER, (1, 30)), false),
        (info("limits", LATER, EARLIER, (1, 3)), false),
        (info("limits", LATER, EARLIER, (1, 7)), true),
    ] {
        let mut rig = Rig::new(true, 7, "zero");
        rig.asks(CREATE);
        let mismatch = ApiError::consumer_stream_identity_mismatch("one");
        rig.hears("", &json!({"error": mismatch}));
        rig.asks(INFO);
        rig.hears("", &origin);
        assert_eq!(rig.error().contains("recreated"), !continues, "{origin}");
        if continues {
            rig.agrees();
            assert_eq!(rig.copier.history.cursor.handed.seq, 7);
        }
    }
}

#[test]
fn a_source_begins_again_when_a_reset_names_another_stream() {
    let mut rig = Rig::new(false, 7, "zero");
    rig.copier.setup.source.consumer = Some(SourceConsumer::default());
    let logged = rig.copier.history.cursor.handed.clone();
    let agreed = json!({"config": {"ack_policy": "flow_control"}});
    for _ in 0..2 {
        assert!(!rig.follows());
        rig.wait();
        rig.hears("one", &agreed);
    }
    assert!(rig.follows() && rig.copier.take_restarted());
    assert_eq!(rig.copier.history.cursor.handed.seq, 0);
    assert_eq!(
        rig.copier.copied_seq(&logged),
        0,
        "nothing of the new stream may be acknowledged"
    );
}

#[test]
fn a_link_that_returns_ends_the_backoff() {
    let mut rig = Rig::new(true, 0, "");
    rig.agrees();
    rig.copier.link_changed(0, false);
    for _ in 0..10 {
        assert!(rig.error().contains("link to the origin is down"));
        rig.asks(CREATE);
        rig.copier.undelivered(rig.now_ns);
    }
    assert_eq!(rig.copier.next_deadline() - rig.now_ns, RETRY_NS.1);
    rig.copier.link_changed(rig.now_ns, true);
    assert_eq!(rig.copier.next_deadline(), rig.now_ns);
    rig.agrees();
    assert_eq!(rig.error(), "");
}

#[test]
fn timeouts_grow_on_a_slow_link_and_recover() {
    let mut rig = Rig::new(true, 0, "");
    rig.agrees();
    rig.wait();
    rig.copier.ping_returned(rig.now_ns);
    rig.asks(CREATE);
    rig.wait();
    rig.asks(CREATE);
    assert_eq!(rig.copier.next_deadline() - rig.now_ns, 2 * ANSWER_NS.0);
    rig.hears("one", &json!({"config": {"sourcing": true}}));
    assert_eq!(rig.copier.next_deadline() - rig.now_ns, 2 * SILENCE_NS.0);
    for _ in 0..20 {
        rig.now_ns += HEARTBEAT_NS;
        let headers = status::idle_heartbeat(0, 0, None);
        rig.copier.message(
            rig.now_ns,
            Delivered {
                headers,
                ..Delivered::default()
            },
        );
    }
    assert_eq!(rig.copier.next_deadline() - rig.now_ns, SILENCE_NS.0);
}

#[test]
fn messages_in_flight_on_a_slow_link_are_awaited() {
    let mut rig = Rig::new(true, 0, "");
    rig.agrees();
    while rig.now_ns < 300 * HEARTBEAT_NS {
        let expected = if rig.now_ns == 0 { INFO } else { CREATE };
        assert!(matches!(&rig.wait()[..], [Send::Ping { subject, .. }] if subject == expected));
    }
    assert!(rig.error().contains("no message or heartbeat"));
    rig.receives(1, 1);
    rig.copier.ping_returned(rig.now_ns);
    assert!(rig.follows() && rig.copier.has_stretch());
    assert_eq!(rig.error(), "");

    // An origin that never answers is given up in the end.
    assert!((0..20).any(|_| rig.wait().is_empty()));
    rig.asks(CREATE);
}

#[test]
fn an_oversized_message_stalls_the_copy_after_those_before_it() {
    let oversized = wire::oversized::Oversized {
        size: 2000,
        limit: 1000,
        ack_subject: b"$JS.ACK.O.C.1.2.2.1.8",
    };
    let notice = Delivered {
        headers: oversized.to_headers().into(),
        ..Delivered::default()
    };
    let mut rig = Rig::new(true, 0, "");
    rig.agrees();
    rig.receives(1, 1);
    for pause in [1, 2, 4, 8, 16] {
        rig.copier.message(rig.now_ns, notice.clone());
        rig.receives(3, 3);
        while rig.copier.take_stretch(usize::MAX).is_some() {}
        assert_eq!(rig.copier.history.cursor.handed.seq, 1);
        assert_eq!(
            rig.copier.next_deadline() - rig.now_ns,
            pause * HEARTBEAT_NS
        );
        assert_eq!(rig.wait(), []);
        rig.agrees();
        assert!(
            rig.error()
                .contains("message 2 of the origin has 2000 bytes")
        );
    }
    rig.receives(2, 1);
    assert_eq!(rig.error(), "");
}
