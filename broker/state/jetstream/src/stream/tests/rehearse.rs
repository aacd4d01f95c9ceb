use super::*;

#[test]
fn a_rehearsal_is_answered_and_changes_nothing() {
    let mut stream = Fixture::new(StreamConfig {
        allow_atomic: true,
        ..config()
    });
    stream.put("a");
    let before = stream.machine.encode_state();
    let answer = |headers: &[(&str, &str)]| {
        let outcome = stream.machine.rehearse(&message("a", headers, "x"));
        outcome.map(|ack| ack.seq).map_err(|error| error.err_code)
    };
    assert_eq!(answer(&[]), Ok(2));
    assert_eq!(answer(&[("Nats-Expected-Last-Sequence", "1")]), Ok(2));
    assert_eq!(answer(&[("Nats-Expected-Last-Sequence", "7")]), Err(10071));
    let batch = [("Nats-Batch-Id", "b"), ("Nats-Batch-Sequence", "3")];
    assert_eq!(answer(&batch), Ok(2));
    assert_eq!(stream.machine.encode_state(), before);
    assert_eq!(stream.machine.store().state().last_seq, 1);
}
