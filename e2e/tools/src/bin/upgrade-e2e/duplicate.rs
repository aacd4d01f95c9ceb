//! Records a store that is marked as the copy of a running broker's.

use std::path::Path;
use std::process::Command;

use e2e::upgrade::{files, fixture};
use e2e::{Broker, Cluster};

pub async fn record(server: &Path, dir: &Path) {
    let originals = tempfile::tempdir().expect("temporary directories can be made");
    let setups = Cluster::setups(3, originals.path());
    let mut cluster = crate::released::start_at_once(server, setups).await;
    let original = cluster.setup_mut(0).clone();
    let mut copy = fixture::setups("duplicate", dir).remove(0);
    copy.program = original.program;
    copy.routes = original
        .routes
        .map(|(_, routes)| (e2e::free_port(), routes));

    cluster.stop(0).await;
    let mut cp = Command::new("cp");
    cp.arg("-aT").args([&original.store_dir, &copy.store_dir]);
    assert!(cp.status().expect("it runs").success());
    cluster.restart(0).await;
    cluster.serves().await;

    let copy = Broker::spawn(copy);
    copy.logs(fixture::DUPLICATE_REFUSAL).await;
    copy.kill().await;
    assert_eq!(files(dir, "/duplicate").len(), 1, "marks");
}
