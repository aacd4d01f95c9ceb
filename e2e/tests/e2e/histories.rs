//! What clients see is linearizable, whatever happens to the brokers.

use std::process::Command;

use e2e::weir_server;

/// The program says what it does, and what this machine does not allow.
#[test]
#[ignore = "slow: .ci/full test-slow"]
fn histories_stay_linearizable_through_every_kind_of_fault() {
    let mut histories = Command::new(env!("CARGO_BIN_EXE_histories"));
    let status = histories.env("WEIR_SERVER", weir_server()).status();
    let status = status.expect("the program can be started");
    assert!(status.success(), "{status}");
}
