//! Crashes in the cut-over of a move, while the stream takes no writes.

use std::time::Duration;

use e2e::{Ledger, read_stream, until};

use super::regions::Regions;
use super::{EAST, FAR, WEST, stream};

/// The stream is frozen for two round trips. On a slow machine the crash may come later, which must be safe too.
async fn crash_while_frozen(victims: &[usize]) {
    let mut regions = Regions::start(&[1, 1], FAR).await;
    let east = regions.client(EAST).await;
    east.create(&stream("S", "east")).await;
    let ledger = Ledger::default();
    ledger.publish_all(&east.js, "s", 100).await;
    east.create_consumer("S", "C").await;
    assert_eq!(east.consume("S", "C").await, 1);
    let load = ledger.steady_load(east.js.clone(), "s", Duration::from_millis(5));

    let moved = stream("S", "west");
    east.succeeds("STREAM.UPDATE.S", &moved).await;
    regions.logs(EAST, &["stream frozen"]).await;
    for &region in victims {
        regions.kill(region).await;
    }
    for &region in victims {
        regions.restart(region).await;
    }
    // A target that is away for long has the move cancelled.
    until("the stream has moved", async || {
        let info = east.ask("STREAM.UPDATE.S", &moved).await?;
        (info["cluster"]["name"] == "west")
            .then_some(())
            .ok_or(info.to_string())
    })
    .await;
    ledger.grows(5).await;
    load.end().await;
    let west = regions.client(WEST).await;
    assert_eq!(west.consume("S", "C").await, 2);
    ledger.check(&read_stream(&west.js, "S").await);
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn the_source_crashes() {
    crash_while_frozen(&[EAST]).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn the_target_crashes() {
    crash_while_frozen(&[WEST]).await;
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn both_crash() {
    crash_while_frozen(&[EAST, WEST]).await;
}
