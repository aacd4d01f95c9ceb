//! Which missing sequences count as a gap.

use serde_json::{Value, json};

use super::*;
use crate::api::source::Gap;
use crate::command::{Action, Command};
use crate::config::{StreamConfig, StreamSource};
use crate::stream::StreamMachine;

/// A copy of the origin `O`, with a leader that can be replaced.
struct Rig {
    machine: StreamMachine,
    copier: Copier,
    consumer_seq: u64,
    index: u64,
}

impl Rig {
    fn new(kind: &str, mut origin: Value) -> Rig {
        origin["name"] = "O".into();
        let origin: StreamSource = serde_json::from_value(origin).unwrap();
        let config = StreamConfig {
            name: "S".to_owned(),
            mirror: (kind == "mirror").then(|| origin.clone()),
            sources: Vec::from_iter((kind == "source").then_some(origin)),
            ..StreamConfig::default()
        };
        let machine = StreamMachine::new(config, 0, Box::new(messages::MemoryStore::new()));
        Rig {
            copier: leader_of(&machine),
            machine,
            consumer_seq: 0,
            index: 0,
        }
    }

    fn run(&mut self, now_ns: i64) -> Vec<Send> {
        let mut out = Vec::new();
        self.copier.run(now_ns, 0, || "tok".to_owned(), &mut out);
        out
    }

    /// A new leader starts from the encoded state, and gets a consumer that starts after `delivered`.
    fn attach(&mut self, delivered: u64, pending: u64, ack_policy: &str) {
        let state = self.machine.encode_state();
        let mut store: Box<dyn messages::MessageStore> = Box::new(messages::MemoryStore::new());
        self.machine.swap_store(&mut store);
        self.machine = StreamMachine::decode_state(state, store).unwrap();
        (self.copier, self.consumer_seq) = (leader_of(&self.machine), 0);
        self.run(0);
        let filter = &self.copier.setup.source.filter_subject;
        let agreement = json!({
            "config": {"ack_policy": ack_policy, "sourcing": true, "filter_subject": filter},
            "delivered": {"consumer_seq": 0, "stream_seq": delivered},
            "num_pending": pending,
        });
        let headers = b"NATS/1.0\r\nNats-Stream-Identity: one\r\n\r\n";
        self.copier
            .answer(0, headers, agreement.to_string().as_bytes());
        self.commit();
    }

    fn deliver(&mut self, seq: u64, pending: u64) {
        self.consumer_seq += 1;
        let reply = format!("$JS.ACK.O.C.1.{seq}.{}.{seq}.{pending}", self.consumer_seq);
        let delivered = Delivered {
            subject: Bytes::from_static(b"o"),
            reply: reply.into(),
            ..Delivered::default()
        };
        self.copier.message(0, delivered);
        self.commit();
    }

    fn heartbeat(&mut self, seq: u64) {
        let delivered = Delivered {
            headers: status::idle_heartbeat(self.consumer_seq, seq, None),
            ..Delivered::default()
        };
        self.copier.message(0, delivered);
        self.commit();
    }

    fn is_probing(&mut self, now_ns: i64) -> bool {
        matches!(self.run(now_ns)[..], [Send::Probe { .. }])
    }

    /// Answers the probe that must be due.
    fn origin_has(&mut self, mut config: Value, first_seq: u64, messages: u64) {
        assert!(self.is_probing(0));
        config["retention"] = "limits".into();
        let time = "2026-01-01T00:00:00Z";
        let state =
            json!({"first_seq": first_seq, "first_ts": time, "last_seq": 99, "messages": messages});
        let info = json!({"config": config, "created": time, "state": state});
        self.copier.probed(b"", info.to_string().as_bytes());
        self.commit();
    }

    fn apply(&mut self, action: Action) {
        self.index += 1;
        let command = Command {
            time_ns: 0,
            proposal: None,
            action,
        };
        let command = Command::decode(command.encode()).unwrap();
        let applied = self.machine.apply(self.index, &command, &mut Vec::new());
        applied.unwrap();
    }

    /// Applies every stretch twice, as a log may.
    fn commit(&mut self) {
        while let Some(copied) = self.copier.take_stretch(usize::MAX) {
            self.apply(Action::Copy(copied.clone()));
            self.apply(Action::Copy(copied));
        }
    }

    /// The position, and the gap's first and last sequence and size.
    fn state(&self) -> (u64, Option<[u64; 3]>) {
        let key = self.copier.key();
        let numbers = |gap: Gap| [gap.first_seq, gap.last_seq, gap.missing];
        let gap = self.machine.gap(key).map(numbers);
        (self.machine.position(key).seq, gap)
    }
}

fn leader_of(machine: &StreamMachine) -> Copier {
    let setup = Setup::all("A", "", machine.config()).remove(0);
    let key = setup.source.key();
    Copier::new(setup, machine.position(&key)).watching(machine.is_watching(&key))
}

/// A mirror and a source that have copied sequence 1.
fn copies(origin: &Value) -> [Rig; 2] {
    ["mirror", "source"].map(|kind| {
        let mut rig = Rig::new(kind, origin.clone());
        rig.attach(0, 1, "none");
        rig.deliver(1, 0);
        rig
    })
}

#[test]
fn gaps_add_up_and_stay_until_they_are_cleared() {
    for mut rig in copies(&json!({})) {
        rig.deliver(5, 0);
        assert_eq!(rig.state(), (1, None), "it waits in front of the jump");
        rig.attach(4, 1, "none");
        rig.deliver(5, 0);
        rig.origin_has(json!({}), 5, 1);
        assert_eq!(rig.state(), (5, Some([2, 4, 3])));
        rig.attach(9, 0, "flow_control");
        rig.heartbeat(9);
        rig.origin_has(json!({}), 10, 0);
        let mut config = rig.machine.config().clone();
        rig.apply(Action::UpdateConfig(Box::new(config.clone())));
        assert_eq!(rig.state(), (9, Some([2, 9, 7])));

        let clear = ("weir.clear-gaps".to_owned(), "1".to_owned());
        config.metadata.extend([clear]);
        rig.apply(Action::UpdateConfig(Box::new(config.clone())));
        assert_eq!(rig.state(), (9, None));
        rig.deliver(11, 0);
        rig.origin_has(json!({}), 11, 1);
        rig.apply(Action::UpdateConfig(Box::new(config)));
        assert_eq!(rig.state(), (11, Some([10, 10, 1])));
    }
}

#[test]
fn deleted_replaced_and_unused_sequences_are_no_gap() {
    let partial = json!({"mirror": {"filter_subject": "o"}});
    for (config, first_seq, messages, gap) in [
        (json!({}), 1, 2, None),
        (json!({"max_msgs_per_subject": 1}), 5, 1, None),
        (json!({"allow_rollup_hdrs": true}), 5, 1, None),
        (json!({"first_seq": 5}), 5, 1, None),
        (partial, 5, 1, None),
        (json!({"max_msgs_per_subject": 9}), 5, 1, Some([2, 4, 3])),
        (
            json!({"max_msgs_per_subject": 1, "max_msgs": 1}),
            5,
            1,
            Some([2, 4, 3]),
        ),
    ] {
        for mut rig in copies(&json!({})) {
            rig.deliver(5, 0);
            rig.origin_has(config.clone(), first_seq, messages);
            assert_eq!(rig.state(), (5, gap), "{config}");
        }
    }
}

#[test]
fn a_new_copy_starts_wherever_its_consumer_does() {
    for kind in ["mirror", "source"] {
        for (origin, delivered, ack_policy) in [
            (json!({}), 49, "none"),
            (json!({}), 0, "flow_control"),
            (json!({"opt_start_seq": 20}), 49, "none"),
            (
                json!({"opt_start_time": "2026-01-01T00:00:00Z"}),
                49,
                "none",
            ),
        ] {
            let mut rig = Rig::new(kind, origin);
            rig.attach(delivered, 1, ack_policy);
            rig.deliver(50, 0);
            assert_eq!(rig.state(), (50, None));
        }
    }
}

#[test]
fn a_copy_of_an_empty_origin_expects_its_first_message() {
    for kind in ["mirror", "source"] {
        let mut rig = Rig::new(kind, json!({}));
        rig.attach(0, 0, "none");
        rig.attach(4, 1, "none");
        rig.deliver(5, 0);
        rig.origin_has(json!({}), 5, 1);
        assert_eq!(rig.state(), (5, Some([1, 4, 4])));
    }
}

#[test]
fn a_filtered_copy_misses_only_what_it_could_not_examine() {
    for mut rig in copies(&json!({"filter_subject": "o"})) {
        rig.deliver(10, 0);
        rig.heartbeat(20);
        rig.attach(20, 0, "none");
        rig.heartbeat(30);
        rig.attach(35, 0, "flow_control");
        rig.heartbeat(40);
        assert_eq!(rig.state(), (40, None));

        rig.attach(45, 3, "none");
        rig.deliver(50, 2);
        rig.origin_has(json!({}), 46, 9);
        assert_eq!(rig.state(), (50, Some([41, 45, 5])));
        // One of the two pending messages is gone.
        rig.deliver(60, 0);
        rig.origin_has(json!({}), 56, 9);
        assert_eq!(rig.state(), (60, Some([41, 55, 10])));
    }
}

#[test]
fn a_filtered_source_of_an_earlier_release_has_no_gap_after_its_last_message() {
    let mut rig = Rig::new("source", json!({"filter_subject": "o"}));
    rig.apply(Action::Copy(Copied {
        source: rig.copier.key().to_owned(),
        up_to: 3,
        ..Copied::default()
    }));
    rig.attach(45, 0, "none");
    rig.heartbeat(50);
    assert_eq!(rig.state(), (50, None));
    assert!(rig.machine.is_watching(rig.copier.key()));
}

#[test]
fn a_migrated_source_takes_its_start_for_its_position() {
    let mut rig = Rig::new("source", json!({"opt_start_seq": 10}));
    rig.apply(Action::Copy(Copied {
        source: rig.copier.key().to_owned(),
        up_to: 3,
        ..Copied::default()
    }));
    rig.copier = leader_of(&rig.machine);
    let asked = format!("{:?}", rig.run(0)).replace('\\', "");
    assert!(asked.contains(r#""opt_start_seq":10"#), "{asked}");
    rig.attach(9, 0, "none");
    rig.heartbeat(9);
    assert_eq!(rig.state(), (9, None));
}

#[test]
fn an_origin_that_withholds_its_info_is_copied_all_the_same() {
    for mut rig in copies(&json!({})) {
        rig.deliver(5, 0);
        let mut now_ns = 0;
        while rig.is_probing(now_ns) {
            now_ns = rig.copier.gaps.watch.next_deadline();
            let headers = status::idle_heartbeat(2, 5, None);
            let heartbeat = Delivered {
                headers,
                ..Delivered::default()
            };
            rig.copier.message(now_ns, heartbeat);
        }
        rig.deliver(9, 0);
        assert_eq!(rig.state(), (9, None));
    }
}
