//! A rolling upgrade of three processes from the last release under load, and its rollback while the feature level is pinned.

use std::path::Path;

use e2e::upgrade::{
    Release, api, backlogs, complete_objects, content, dead_letters, epochs, files, fixture,
    inventory, lanes, level_is_raised, lost_object, message_ids, move_leader, mqtt, mqtt_pieces,
    pending_parts, rates, shared_archive,
};
use e2e::{Broker, Cluster, read_stream, until};
use serde_json::{Value, json};

use crate::traffic::{STREAMS, Traffic, probe_routes};

const BROKERS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Old,
    New,
    /// The new release, with `max_feature_level` at the level of the old one.
    Pinned,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    Kept,
    /// The broker is killed, so its successor replays the other version's log.
    Crashed,
    /// The successor gets everything from the other two as snapshots.
    Wiped,
}

struct Roll<'a> {
    /// The old release's feature level.
    level: u64,
    released: &'a Path,
    cluster: Cluster,
    /// The further lines of each broker's configuration, without a pin.
    configurations: Vec<String>,
    traffic: Traffic,
    /// Streams that the old release wrote and the load does not touch.
    inventory: Value,
}

pub async fn run(released: &Path) {
    use {Store::*, Version::*};
    // Built now rather than while a broker is down.
    e2e::weir_server();
    let dir = tempfile::tempdir().expect("temporary directories can be made");
    std::fs::create_dir(dir.path().join(fixture::ARCHIVE)).expect("the directory can be made");
    let mut setups = fixture::setups("shared-archive", dir.path());
    let mqtt_port = mqtt::listen(&mut setups)[0];
    let configurations = setups.iter().map(|setup| setup.extra.clone()).collect();
    let mut cluster = crate::released::start(released, setups).await;
    write_features(&mut cluster, mqtt_port, dir.path()).await;
    let inventory = inventory::take(&cluster.client().await).await;
    let traffic = Traffic::start(&cluster).await;
    let mut roll = Roll {
        level: Release::last().level,
        released,
        cluster,
        configurations,
        traffic,
        inventory,
    };

    let stages = [
        (
            "pinned upgrade half-way",
            &[(0, Pinned, Kept), (1, Pinned, Kept)][..],
        ),
        ("snapshots from new to old", &[(2, Old, Wiped)]),
        ("pinned upgrade of the last broker", &[(2, Pinned, Crashed)]),
        (
            "rollback",
            &[(1, Old, Crashed), (0, Old, Kept), (2, Old, Kept)],
        ),
        ("snapshots from old to new", &[(0, New, Wiped)]),
        // Without a pin, the last old broker holds the level.
        ("upgrade", &[(1, New, Crashed)]),
    ];
    for (stage, steps) in stages {
        println!("{stage}");
        for &(number, version, store) in steps {
            roll.replace(number, version, store).await;
            roll.assert_level_is_held().await;
        }
    }
    roll.replace(2, New, Kept).await;
    level_is_raised(&roll.cluster).await;
    if roll.cluster.broker(0).metric("weir_feature_level").await == Some(roll.level) {
        println!("this checkout has the release's feature level");
    } else {
        println!("the feature level is raised; the old release is refused");
        roll.old_release_is_refused(&dir.path().join("empty")).await;
    }

    let ledger = roll.traffic.finish().await;
    let client = roll.cluster.client().await;
    let context = roll.cluster.jetstream().await;
    for number in 0..BROKERS {
        move_leader(&client, STREAMS[0], &format!("n{number}")).await;
        ledger.check(&read_stream(&context, STREAMS[0]).await);
    }
    resume_features(&roll.cluster, mqtt_port).await;
    println!("every replica has every acknowledged message exactly once");
}

async fn write_features(cluster: &mut Cluster, mqtt_port: u16, dir: &Path) {
    // First, while the archive is empty.
    lost_object::lose(cluster, dir).await;
    lost_object::give_up(cluster).await;
    let client = cluster.client().await;
    content::write(&client, BROKERS).await;
    dead_letters::write(&client, BROKERS).await;
    message_ids::write(&client, BROKERS).await;
    lanes::write(&client, BROKERS).await;
    epochs::write(&client).await;
    rates::write(&client, BROKERS).await;
    shared_archive::write(cluster).await;
    backlogs::write(&client, BROKERS).await;
    complete_objects::write(&client, BROKERS).await;
    pending_parts::write(&client, BROKERS).await;
    mqtt::write(mqtt_port, &client).await;
    mqtt_pieces::write(mqtt_port, &client).await;
}

async fn resume_features(cluster: &Cluster, mqtt_port: u16) {
    let client = cluster.client().await;
    content::resume(&client).await;
    dead_letters::resume(&client, BROKERS).await;
    message_ids::resume(&client).await;
    lanes::resume(&client).await;
    epochs::resume(&client).await;
    rates::resume(&client).await;
    shared_archive::resume(cluster).await;
    lost_object::resume(&client).await;
    backlogs::resume(&client).await;
    complete_objects::resume(&client).await;
    pending_parts::resume(&client).await;
    mqtt::resume(mqtt_port).await;
    mqtt_pieces::resume(mqtt_port).await;
}

impl Roll<'_> {
    async fn replace(&mut self, number: usize, version: Version, store: Store) {
        println!("  n{number}: {version:?} release, store {store:?}");
        self.settled().await;
        match store {
            Store::Crashed => self.cluster.kill(number).await,
            Store::Kept | Store::Wiped => self.cluster.stop(number).await,
        }
        self.traffic.flows().await;
        self.assert_level_is_held().await;
        let setup = self.cluster.setup_mut(number);
        setup.program = (version == Version::Old).then(|| self.released.to_owned());
        setup.extra = self.configurations[number].clone();
        if version == Version::Pinned {
            let pinned = format!("jetstream {{ max_feature_level: {},", self.level);
            setup.extra = setup.extra.replace("jetstream {", &pinned);
        }
        let store_dir = setup.store_dir.clone();
        if store == Store::Wiped {
            std::fs::remove_dir_all(&store_dir).expect("the store can be removed");
        }
        self.cluster.restart(number).await;
        self.verify(number).await;
        if store == Store::Wiped {
            // A broker that never stopped has these files only from snapshots.
            assert_eq!(files(&store_dir, "/meta/meta").len(), 1, "meta snapshots");
            let snapshots = files(&store_dir, "/current").len();
            assert!(snapshots >= STREAMS.len(), "{snapshots} stream snapshots");
            println!("    installed the meta snapshot and {snapshots} stream snapshots");
        }
    }

    async fn settled(&self) {
        for number in 0..BROKERS {
            let ready = [("safe", json!(true)), ("current", json!(true))];
            self.cluster
                .wait_for_safez(number, &format!("n{number}"), &ready)
                .await;
        }
    }

    /// Makes a broker lead everything, so that its replicas are read and the others apply its commands.
    async fn verify(&mut self, number: usize) {
        self.settled().await;
        let server = format!("n{number}");
        self.lead_meta(number, &server).await;
        let client = self.cluster.broker((number + 1) % BROKERS).client().await;
        api(
            &client,
            "STREAM.CREATE.SCRATCH",
            json!({"name": "SCRATCH", "num_replicas": BROKERS}),
        )
        .await;
        api(&client, "STREAM.DELETE.SCRATCH", Value::Null).await;
        for (stream, expected) in self.inventory.as_object().expect("streams") {
            move_leader(&client, stream, &server).await;
            inventory::assert_preserved(
                stream,
                expected,
                &inventory::of_stream(&client, stream).await,
            );
        }
        for stream in STREAMS {
            move_leader(&client, stream, &server).await;
        }
        self.traffic.flows().await;
        probe_routes(&self.cluster).await;
        assert!(
            !self
                .cluster
                .broker(number)
                .log()
                .contains("unsupported peer RPC")
        );
    }

    async fn lead_meta(&self, number: usize, server: &str) {
        until(&format!("{server} leads the meta group"), async || {
            let jsz = self
                .cluster
                .system_request(
                    number,
                    "$SYS.REQ.SERVER.PING.JSZ",
                    json!({"server_name": server}),
                )
                .await?;
            let meta = &jsz["data"]["meta_cluster"];
            if meta["leader"] == server {
                return Ok(());
            }
            let placement = json!({"placement": {"preferred": server}});
            self.cluster
                .system_request(number, "$JS.API.META.LEADER.STEPDOWN", placement)
                .await?;
            Err(meta.to_string())
        })
        .await;
    }

    async fn assert_level_is_held(&self) {
        let brokers = self.cluster.brokers.iter().flatten();
        for broker in brokers.filter(|broker| broker.setup.program.is_none()) {
            assert_eq!(broker.metric("weir_feature_level").await, Some(self.level));
        }
    }

    /// It does not start on an upgraded store, and is not admitted with an empty one.
    async fn old_release_is_refused(&mut self, empty_dir: &Path) {
        self.settled().await;
        self.cluster.stop(2).await;
        let mut setup = self.cluster.setup_mut(2).clone();
        setup.program = Some(self.released.to_owned());
        let mut old = Broker::spawn(setup.clone());
        assert!(!old.exited().await.success());
        old.logs("unsupported meta checkpoint format version").await;

        // With an archive, the configuration names the store directory too.
        let [used, empty] =
            [setup.store_dir.as_path(), empty_dir].map(|it| it.display().to_string());
        setup.extra = setup.extra.replace(&used, &empty);
        setup.store_dir = empty_dir.to_owned();
        // Clients must not fail over to it.
        setup.client_port = e2e::free_port();
        let old = Broker::start(setup).await;
        for number in 0..2 {
            self.cluster
                .broker(number)
                .logs("no common feature level")
                .await;
        }
        self.traffic.flows().await;
        assert!(!old.log().contains("jetstream cluster joined"));
        old.kill().await;
        self.cluster.restart(2).await;
        self.verify(2).await;
    }
}
