use super::*;

fn at(log: &str, offset: u128, time: i64) -> Position {
    let log = log.into();
    Position { log, offset, time }
}

fn message(position: Position, payload: &'static str) -> Message {
    Message {
        position: Some(position),
        payload: Some(payload.into()),
        ..Message::default()
    }
}

/// A sink that keeps one position, behind the log `a` of the source `S`, which is read from 11 on.
fn started() -> History {
    let history = History::new(Arc::default(), true);
    history.select_sink("sink".to_owned());
    history.set_log("S", Log::new("a", "", 11));
    history
}

fn deliver(history: &History, position: Position) {
    history.confirm(&Positions::from_iter([position.clone()]));
    history.acknowledge("S", &message(position, "x"));
}

fn change(history: &History, change: impl FnOnce(&mut Log)) {
    let mut log = history.log("S").unwrap();
    change(&mut log);
    history.set_log("S", log);
}

/// Opens the sink and the source in two processes in turn. Returns the offset to read next, and the gaps.
fn reopen(history: &History, held: Option<Position>) -> (u128, String) {
    let mut json = serde_json::to_string(&history.snapshot()).unwrap();
    let [first, second] = [(); 2].map(|()| {
        let history = History::new(Arc::default(), true);
        history.restore(serde_json::from_str(&json).unwrap());
        history.check_sink(&held.clone().into_iter().collect());
        change(&history, |log| {
            let name = log.name.clone();
            log.resume(held.as_ref().filter(|held| held.log == name));
        });
        json = serde_json::to_string(&history.snapshot()).unwrap();
        let gaps: Vec<_> = history
            .status
            .gaps()
            .into_iter()
            .map(|it| it.range)
            .collect();
        (history.log("S").unwrap().next, gaps.join(", "))
    });
    assert_eq!(first, second, "a loss is found once");
    first
}

fn check<const N: usize>(history: &History, cases: [(Option<Position>, u128, &str); N]) {
    for (held, next, gaps) in cases {
        let found = reopen(history, held.clone());
        assert_eq!(found, (next, gaps.to_owned()), "{held:?}");
    }
}

#[test]
fn a_log_is_recognized_by_content_whatever_its_timestamps() {
    let history = started();
    history.acknowledge("S", &message(at("a", 9, 50), "a"));
    let mark = history.log("S").unwrap().last.unwrap();
    for (offset, time, payload, evidence) in [
        (9, 50, "a", Evidence::Same),
        (9, 50, "b", Evidence::Different),
        (9, 40, "a", Evidence::Different),
        (10, 50, "a", Evidence::Unknown),
    ] {
        let found = message(at("a", offset, time), payload);
        assert_eq!(mark.compare(&found), evidence);
    }
}

#[test]
fn only_a_sink_that_went_back_resumes_before_passed_offsets() {
    let history = started();
    deliver(&history, at("a", 40, 0));
    history.pass("S", 45);
    let held = |offset| Some(at("a", offset, 0));
    let cases = [
        (held(40), 45, ""),
        (held(50), 51, ""),
        (held(20), 21, ""),
        (None, 11, ""),
    ];
    check(&history, cases);
}

#[test]
fn the_lost_tail_of_a_replaced_log_is_a_gap_and_its_successor_is_refilled() {
    let history = started();
    deliver(&history, at("a", 400, 1));
    history.retire("S", "a".into());
    history.set_log("S", Log::new("b", "", 1));
    // The first confirmation in the new log was not stored.
    check(&history, [(Some(at("b", 5, 2)), 6, "")]);
    deliver(&history, at("b", 30, 2));
    let cases = [
        (Some(at("b", 30, 2)), 31, ""),
        (Some(at("a", 400, 1)), 1, ""),
        (Some(at("a", 200, 1)), 1, "S: 201 to 400"),
        (None, 1, "S: up to 400"),
    ];
    check(&history, cases);
}

#[test]
fn offsets_from_before_a_restore_of_the_source_are_not_compared() {
    let history = started();
    deliver(&history, at("a", 400, 4));
    change(&history, |log| log.fork(201, log.last.unwrap()));
    deliver(&history, at("a", 250, 5));
    let cases = [
        (Some(at("a", 250, 5)), 251, ""),
        (Some(at("a", 400, 4)), 201, ""),
        (Some(at("a", 300, 3)), 201, "S: 301 to 400"),
        (Some(at("a", 100, 1)), 101, "S: 201 to 400"),
        (None, 11, "S: 201 to 400"),
    ];
    check(&history, cases);
}

#[test]
fn a_refill_ends_at_an_edit_of_the_subjects() {
    let history = started();
    deliver(&history, at("a", 40, 0));
    change(&history, |log| log.restart_at(41, true));
    deliver(&history, at("a", 90, 0));
    let cases = [
        (Some(at("a", 40, 0)), 41, ""),
        (Some(at("a", 20, 0)), 41, "S: 21 to 40"),
        (None, 41, "S: up to 40"),
    ];
    check(&history, cases);
}

#[test]
fn another_sink_is_refilled_only_if_it_has_a_position() {
    let history = started();
    deliver(&history, at("a", 40, 0));
    history.select_sink("other".to_owned());
    check(&history, [(None, 41, ""), (Some(at("a", 20, 0)), 21, "")]);
}

#[tokio::test]
async fn a_refill_of_a_log_that_is_no_longer_read_is_a_gap() {
    let history = started();
    deliver(&history, at("a", 40, 0));
    history.check_sink(&Positions::from_iter([at("a", 20, 0)]));
    let opening = async {
        history.set_log("T", Log::new("b", "", 1));
        Ok(())
    };
    history.open_source(opening).await.unwrap();
    let gaps = history.status.gaps();
    assert!(gaps.iter().map(|gap| &gap.range).eq(["S: 21 to 40"]));
}
