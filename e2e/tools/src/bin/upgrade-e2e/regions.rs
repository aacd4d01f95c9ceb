//! A super-cluster whose regions run different releases.

use std::path::Path;

use e2e::upgrade::super_cluster::{self, AWAY_SERVER};
use e2e::upgrade::{inventory, level_is_raised};
use serde_json::json;

pub async fn run(released: &Path) {
    for (region, upgraded) in [
        ("cluster", 0..AWAY_SERVER),
        ("standalone server", AWAY_SERVER..AWAY_SERVER + 1),
    ] {
        println!("super-cluster: only the {region} is upgraded");
        let dir = tempfile::tempdir().expect("temporary directories can be made");
        let setups = super_cluster::setups(dir.path());
        let mut brokers = crate::released::start_at_once(released, setups).await;
        let home = brokers.broker(0).client().await;
        super_cluster::write(&home).await;
        let expected = inventory::take(&home).await;
        for number in upgraded {
            brokers.stop(number).await;
            brokers.setup_mut(number).program = None;
            brokers.restart(number).await;
            if number != AWAY_SERVER {
                let current = [("current", json!(true))];
                brokers
                    .wait_for_safez(number, &format!("n{number}"), &current)
                    .await;
            }
        }
        level_is_raised(&brokers).await;
        let home = brokers.broker(0).client().await;
        let away = brokers.broker(AWAY_SERVER).client().await;
        for client in [&home, &away] {
            inventory::assert_streams(client, &expected).await;
        }
        super_cluster::resume(&home, &away).await;
    }
}
