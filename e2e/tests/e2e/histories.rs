//! What was acknowledged stays and the brokers converge, whatever faults and administration overlap.

use std::process::Command;

use e2e::weir_server;

/// The variables that select another run, and their defaults.
const SEED: (&str, &str) = ("HISTORIES_SEED", "1");
const BROKERS: (&str, &str) = ("HISTORIES_BROKERS", "3");

/// The program says what it does, and what this machine does not allow.
#[test]
#[ignore = "slow: .ci/full test-slow"]
fn histories_stay_linearizable_through_every_kind_of_fault() {
    let setting = |(name, default): (&str, &str)| std::env::var(name).unwrap_or(default.to_owned());
    let status = Command::new(env!("CARGO_BIN_EXE_histories"))
        .args(["0", &setting(SEED), "--brokers", &setting(BROKERS)])
        .env("WEIR_SERVER", weir_server())
        .status();
    let status = status.expect("the program can be started");
    assert!(status.success(), "{status}");
}
