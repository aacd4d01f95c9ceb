use serde_json::json;

use super::*;
use crate::config::StreamSource;
use crate::copier::origin::Info;
use crate::lineage::Lineage;
use crate::timestamp::Timestamp;
use Evidence::*;

const SECOND: i64 = 1_000_000_000;
/// The copy has the messages 1 to 10, each stored at the second of its sequence.
const COPIED: u64 = 10;

#[derive(Debug)]
enum Evidence {
    /// The origin responds with this lineage. The copy has `a 1:0`.
    Epochs(&'static str),
    /// It has another identity and was created at second 100. Its first message is from this second, and it ends at this
    /// sequence.
    Replaced { first_s: i64, last_seq: u64 },
    /// It delivers this sequence with the time of this second.
    Message(u64, i64),
}

fn info(first_s: i64, last_seq: u64) -> Info {
    let state = json!({"first_seq": 1, "first_ts": Timestamp(first_s * SECOND), "last_seq": last_seq, "last_ts": Timestamp(200 * SECOND)});
    let info = json!({"config": {"retention": "limits"}, "created": Timestamp(100 * SECOND), "state": state});
    Info::read(info.to_string().as_bytes()).unwrap()
}

/// The standing and the position after the evidence, and the last divergence.
fn outcome(is_mirror: bool, evidence: &[Evidence]) -> (String, u64, Option<Divergence>) {
    let setup = Setup {
        source: StreamSource::default(),
        is_mirror,
        account: String::new(),
        stream: String::new(),
        domain: String::new(),
        is_repeated: false,
    };
    let mut history = OriginHistory::new(
        &setup,
        Position {
            seq: COPIED,
            identity: "a".to_owned(),
        },
    );
    history.load_lineage(Lineage::parse("a 1:0"));
    history.note_last_message(Some(COPIED), COPIED as i64 * SECOND);
    let mut divergence = None;
    for step in evidence {
        divergence = match *step {
            Epochs(text) => history
                .follow_lineage(&setup.source, &Lineage::parse(text).unwrap())
                .err(),
            Replaced { first_s, last_seq } => {
                assert!(history.note_new_identity(true));
                history.follow_info(&setup, &info(first_s, last_seq)).err()
            }
            Message(seq, time_s) => {
                let comparison = history.compare(Some((seq, time_s * SECOND)), seq);
                (comparison == Some(Comparison::Rejected)).then_some(Divergence::Unproven)
            }
        };
    }
    let standing = format!("{:?}", history.standing);
    (
        standing.split('(').next().unwrap().to_owned(),
        history.cursor.handed.seq,
        divergence,
    )
}

const RESTORED: Evidence = Replaced {
    first_s: 1,
    last_seq: 20,
};
const RECREATED: Evidence = Replaced {
    first_s: 150,
    last_seq: 20,
};
const REWOUND: Evidence = Epochs("b 1:0 2:6");

#[test]
fn a_mirror_stops_unless_the_origin_has_all_that_it_copied() {
    let rewound = Divergence::Rewound {
        shared_seq: 6,
        last_seq: COPIED,
    };
    for (evidence, standing, divergence) in [
        (&[Epochs("a 1:0 2:12")][..], "Continuous", None),
        (&[Epochs("b 1:0 2:10")], "Continuous", None),
        (&[REWOUND], "Forked", Some(rewound)),
        (&[REWOUND, Epochs("c 1:0 3:10")], "Continuous", None),
        (&[RECREATED], "Forked", Some(Divergence::Recreated)),
        (
            &[Replaced {
                first_s: 1,
                last_seq: 6,
            }],
            "Forked",
            Some(Divergence::Recreated),
        ),
        (&[RESTORED], "InDoubt", None),
        (&[RESTORED, Message(10, 10)], "Continuous", None),
        (
            &[RESTORED, Message(9, 150)],
            "Forked",
            Some(Divergence::Unproven),
        ),
        (
            &[RESTORED, Message(15, 150)],
            "InDoubt",
            Some(Divergence::Unproven),
        ),
        (&[RESTORED, Epochs("b 1:0 2:10")], "Continuous", None),
        (&[RECREATED, RESTORED], "Forked", None),
        (&[RECREATED, RESTORED, Message(10, 10)], "Continuous", None),
    ] {
        assert_eq!(
            outcome(true, evidence),
            (standing.to_owned(), COPIED, divergence),
            "{evidence:?}"
        );
    }
}

#[test]
fn a_source_continues_where_the_histories_part() {
    for (evidence, standing, position) in [
        (&[Epochs("a 1:0 2:12")][..], "Continuous", COPIED),
        (&[REWOUND], "Continuous", 6),
        (&[Epochs("b 9:0")], "Continuous", COPIED),
        (&[RESTORED], "Replacing", 0),
        (&[RECREATED], "Replacing", 0),
        (&[RECREATED, Epochs("c 1:0 3:10")], "Continuous", COPIED),
    ] {
        assert_eq!(
            outcome(false, evidence),
            (standing.to_owned(), position, None),
            "{evidence:?}"
        );
    }
}
