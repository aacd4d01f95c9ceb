//! Copies whose origin is replaced, against a model of the origin and the stream's real state.

use serde_json::{Value, json};

use super::*;
use crate::command::{Action, Command};
use crate::config::{StreamConfig, StreamSource};
use crate::stream::StreamMachine;
use crate::timestamp::Timestamp;

/// The first origin has the sequences 1 to `COPIED`, each from the time `OLD_NS` plus its sequence.
const COPIED: u64 = 10;
const OLD_NS: i64 = 1_000;
/// When its successor is created, and the base of the times of that one's messages.
const NEW_NS: i64 = 2_000;

type Seqs = std::ops::RangeInclusive<u64>;

struct Origin {
    created_ns: i64,
    config: Value,
    messages: Vec<(u64, i64)>,
    last: (u64, i64),
}

/// An origin that holds these sequences, with their base times.
fn origin(created_ns: i64, parts: &[(Seqs, i64)]) -> Origin {
    let timed = |(seqs, ns): &(Seqs, i64)| {
        let ns = *ns;
        seqs.clone().map(move |seq| (seq, ns + seq as i64))
    };
    let messages: Vec<_> = parts.iter().flat_map(timed).collect();
    Origin {
        created_ns,
        config: json!({"retention": "limits"}),
        last: messages.last().copied().unwrap_or_default(),
        messages,
    }
}

impl Origin {
    fn with(mut self, key: &str, value: Value) -> Origin {
        self.config[key] = value;
        self
    }

    fn info(&self) -> String {
        let first = self
            .messages
            .first()
            .copied()
            .unwrap_or((self.last.0 + 1, 0));
        let state = json!({
            "first_seq": first.0, "first_ts": Timestamp(first.1),
            "last_seq": self.last.0, "last_ts": Timestamp(self.last.1),
        });
        json!({"config": self.config, "created": Timestamp(self.created_ns), "state": state})
            .to_string()
    }
}

struct Rig {
    machine: StreamMachine,
    copier: Copier,
    index: u64,
}

impl Rig {
    /// A copy that has read the first origin, which had `lag` more messages.
    fn new(is_mirror: bool, lag: u64) -> Rig {
        let source = StreamSource {
            name: "O".to_owned(),
            ..StreamSource::default()
        };
        let config = StreamConfig {
            name: "S".to_owned(),
            mirror: is_mirror.then(|| source.clone()),
            sources: Vec::from_iter((!is_mirror).then_some(source)),
            ..StreamConfig::default()
        };
        let machine = StreamMachine::new(config, 0, Box::new(messages::MemoryStore::new()));
        let mut rig = Rig {
            copier: leader_of(&machine),
            machine,
            index: 0,
        };
        rig.meet(&origin(OLD_NS, &[(1..=COPIED, OLD_NS)]));
        rig.copier.history.cursor.lag = lag;
        rig
    }

    fn change_leader(&mut self) {
        let state = self.machine.encode_state();
        let mut store: Box<dyn messages::MessageStore> = Box::new(messages::MemoryStore::new());
        self.machine.swap_store(&mut store);
        self.machine = StreamMachine::decode_state(state, store).unwrap();
        self.copier = leader_of(&self.machine);
    }

    /// Reconnects, and goes through enough requests for any outcome.
    fn meet(&mut self, origin: &Origin) {
        self.copier.retry(0);
        for _ in 0..8 {
            let store = self.machine.store();
            let held = store.last_matching(&messages::Filters::everything(), store.last_seq());
            self.copier
                .note_last_message(|| (held, store.state().last_time_ns));
            let now_ns = match self.copier.phase {
                Phase::Waiting { until_ns } => until_ns,
                _ => 0,
            };
            let mut out = Vec::new();
            self.copier.run(now_ns, 0, String::new, &mut out);
            match out.pop() {
                Some(Send::Probe { .. }) => self.copier.probed(b"", origin.info().as_bytes()),
                Some(Send::Request { payload, .. }) if payload.is_empty() => {
                    self.copier.answer(now_ns, b"", origin.info().as_bytes())
                }
                Some(Send::Request { payload, .. }) => self.serve(now_ns, origin, &payload),
                _ => {}
            }
            self.commit();
        }
    }

    fn serve(&mut self, now_ns: i64, origin: &Origin, request: &[u8]) {
        let config = &serde_json::from_slice::<Value>(request).unwrap()["config"];
        let from_seq = config["opt_start_seq"].as_u64().unwrap_or(0);
        let from_time = config["opt_start_time"].as_str().and_then(Timestamp::parse);
        let mut due = origin.messages.clone();
        due.retain(|(seq, ns)| *seq >= from_seq && from_time.is_none_or(|from| *ns >= from.0));
        let start = due.first().map_or(origin.last.0, |first| first.0 - 1);
        let agreement = json!({"num_pending": due.len(), "delivered": {"consumer_seq": 0, "stream_seq": start}});
        let headers = format!(
            "NATS/1.0\r\nNats-Stream-Identity: {}\r\n\r\n",
            origin.created_ns
        );
        self.copier
            .answer(now_ns, headers.as_bytes(), agreement.to_string().as_bytes());
        for (number, (seq, ns)) in (1..).zip(&due) {
            let delivered = Delivered {
                subject: Bytes::from_static(b"o"),
                reply: format!("$JS.ACK.O.C.1.{seq}.{number}.{ns}.{}", due.len() - number).into(),
                ..Delivered::default()
            };
            self.copier.message(now_ns, delivered);
        }
        let headers = status::idle_heartbeat(due.len() as u64, origin.last.0, None);
        self.copier.message(
            now_ns,
            Delivered {
                headers,
                ..Delivered::default()
            },
        );
    }

    /// Applies every stretch twice, as a log may.
    fn commit(&mut self) {
        while let Some(copied) = self
            .copier
            .take_stretch(usize::MAX)
            .or_else(|| self.copier.take_noted())
        {
            let command = Command {
                time_ns: 0,
                proposal: None,
                action: Action::Copy(copied),
            };
            for _ in 0..2 {
                self.index += 1;
                let command = Command::decode(command.encode()).unwrap();
                self.machine
                    .apply(self.index, &command, &mut Vec::new())
                    .unwrap();
            }
        }
    }

    /// The stream's last sequence, and whether the copy reports an error.
    fn outcome(&self) -> (u64, bool) {
        (
            self.machine.store().last_seq(),
            self.copier.error().is_some(),
        )
    }

    fn gap(&self) -> Option<[u64; 3]> {
        let gap = self.machine.gap(self.copier.key());
        gap.map(|gap| [gap.first_seq, gap.last_seq, gap.missing])
    }
}

fn leader_of(machine: &StreamMachine) -> Copier {
    let setup = Setup::all("A", "", machine.config()).remove(0);
    let key = setup.source.key();
    Copier::new(setup, machine.position(&key))
        .watching(machine.is_watching(&key))
        .marked(machine.origin_mark(&key))
}

const REFUSED: (u64, bool) = (COPIED, true);

#[test]
fn a_mirror_that_was_away_refuses_an_origin_without_proof() {
    for (case, new) in [
        (
            "restored, with a hot key",
            origin(NEW_NS, &[(1..=5, OLD_NS), (12..=12, NEW_NS)]),
        ),
        (
            "recreated and trimmed",
            origin(NEW_NS, &[(11..=15, NEW_NS)]),
        ),
        (
            "restored from an earlier stream",
            origin(NEW_NS, &[(1..=15, 0)]),
        ),
        (
            "a mirror of another history",
            origin(NEW_NS, &[(11..=15, 1_500)]).with("mirror", json!({})),
        ),
        (
            "a recreated work queue",
            origin(NEW_NS, &[(13..=15, NEW_NS)]).with("retention", json!("workqueue")),
        ),
    ] {
        let mut rig = Rig::new(true, 0);
        for _ in 0..2 {
            rig.meet(&new);
            assert_eq!(rig.outcome(), REFUSED, "{case}");
            rig.change_leader();
        }
    }
}

#[test]
fn a_mirror_follows_an_origin_that_continues_its_history() {
    let drained = Origin {
        last: (COPIED, 0),
        ..origin(NEW_NS, &[])
    };
    for (case, new) in [
        (
            "restored",
            origin(NEW_NS, &[(1..=10, OLD_NS), (11..=12, NEW_NS)]),
        ),
        (
            "restored with more",
            origin(
                NEW_NS,
                &[(1..=5, OLD_NS), (11..=11, OLD_NS), (12..=12, NEW_NS)],
            ),
        ),
        ("restored without messages", drained),
        (
            "a higher first sequence",
            origin(NEW_NS, &[(11..=12, NEW_NS)]).with("first_seq", json!(11)),
        ),
        (
            "a restored work queue",
            origin(NEW_NS, &[(11..=12, NEW_NS)]).with("retention", json!("workqueue")),
        ),
        (
            "migrated",
            origin(OLD_NS + 5, &[(6..=7, OLD_NS), (12..=12, NEW_NS)]),
        ),
        (
            "a recreated mirror",
            origin(NEW_NS, &[(1..=12, OLD_NS)]).with("mirror", json!({})),
        ),
    ] {
        let mut rig = Rig::new(true, 0);
        rig.change_leader();
        rig.meet(&new);
        assert_eq!(rig.outcome(), (new.last.0, false), "{case}");
        // The proof is needed only once.
        rig.change_leader();
        rig.meet(&origin(new.created_ns, &[(13..=13, NEW_NS)]));
        assert_eq!(rig.outcome(), (13, false), "{case}");
    }
}

#[test]
fn a_refusal_outlasts_its_evidence_and_ends_with_the_right_restore() {
    let queue = |parts: &[(Seqs, i64)]| origin(NEW_NS, parts).with("retention", json!("workqueue"));
    for seen in [
        queue(&[(1..=3, NEW_NS)]),
        queue(&[(1..=5, OLD_NS), (6..=11, NEW_NS)]),
    ] {
        let mut rig = Rig::new(true, 0);
        let backup_of_it = origin(2 * NEW_NS, &[(11..=12, NEW_NS)]);
        for new in [seen, queue(&[(11..=12, NEW_NS)]), backup_of_it] {
            rig.meet(&new);
            assert_eq!(rig.outcome(), REFUSED);
            rig.change_leader();
            assert_eq!(rig.outcome(), REFUSED);
        }
        rig.meet(&origin(3 * NEW_NS, &[(1..=11, OLD_NS)]));
        rig.change_leader();
        assert_eq!(rig.outcome(), (11, false));
    }
}

#[test]
fn a_source_reports_what_a_replaced_origin_still_had() {
    for (parts, copied, gap) in [
        (vec![], 10, Some([11, 14, 4])),
        (vec![(1..=2, NEW_NS)], 12, Some([11, 14, 4])),
        (
            vec![(1..=12, OLD_NS), (13..=15, NEW_NS)],
            15,
            Some([13, 14, 2]),
        ),
        (vec![(1..=14, OLD_NS)], 14, None),
    ] {
        let mut rig = Rig::new(false, 4);
        rig.meet(&origin(NEW_NS, &parts));
        assert_eq!(
            (rig.outcome(), rig.gap()),
            ((copied, false), gap),
            "{parts:?}"
        );
    }
}

#[test]
fn a_source_reports_what_a_new_origin_removed_unless_it_was_restored() {
    for (base_ns, copied, gap) in [(NEW_NS, 13, Some([1, 7, 7])), (OLD_NS, 10, None)] {
        let mut rig = Rig::new(false, 0);
        rig.meet(&origin(NEW_NS, &[(8..=10, base_ns)]));
        assert_eq!((rig.outcome(), rig.gap()), ((copied, false), gap));
    }
}

#[test]
fn a_source_copies_all_of_an_earlier_stream_that_is_restored() {
    let mut rig = Rig::new(false, 0);
    for created_ns in [NEW_NS, 2 * NEW_NS] {
        rig.change_leader();
        rig.meet(&origin(created_ns, &[(1..=15, 0)]));
        assert_eq!((rig.outcome(), rig.gap()), ((25, false), None));
    }
}
