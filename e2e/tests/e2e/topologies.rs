//! Random topologies of clusters, gateways and leafnodes deliver as a model says. The `links` suite has more seeds.

use std::process::Command;

use e2e::weir_server;

#[test]
#[ignore = "slow: .ci/full test-slow"]
fn every_subscriber_and_one_member_of_each_group_get_each_message_after_faults() {
    let first = std::env::var("TOPOLOGY_FIRST").unwrap_or("1".to_owned());
    let status = Command::new(e2e::build_program("links"))
        .args(["random", "weir", &first, "3"])
        .env("WEIR_SERVER", weir_server())
        .status();
    assert!(status.expect("the program can be started").success());
}
