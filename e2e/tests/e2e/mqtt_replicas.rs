//! The MQTT store and a capturing stream on three brokers, with a configuration file's defaults.

use std::collections::BTreeSet;

use e2e::mqtt::Version::{V5, V311};
use e2e::mqtt::{Client, Connect, Message, PUBACK};
use e2e::{Cluster, Setup, free_port, until};
use rustix::process::Signal;
use tempfile::TempDir;

const STORE: &str = "$MQTT_state";

/// With their MQTT ports.
fn setups(files: &TempDir) -> (Vec<Setup>, Vec<u16>) {
    let mut setups = Cluster::setups(3, files.path());
    let ports = Vec::from_iter(setups.iter().map(|_| free_port()));
    for (setup, port) in setups.iter_mut().zip(&ports) {
        setup.extra += &format!("mqtt {{ listen: '127.0.0.1:{port}' }}\n");
    }
    (setups, ports)
}

/// Also returns whether the session was present.
pub(crate) async fn resume(connect: Connect, port: u16) -> (Client, bool) {
    let connect = connect.persistent();
    until("the broker takes the device", async || {
        match connect.try_open(port).await {
            Some((client, connack)) if connack.reason == 0 => Ok((client, connack.session_present)),
            other => Err(other.map(|(_, connack)| connack)),
        }
    })
    .await
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn a_store_that_was_created_on_two_brokers_grows_with_the_cluster() {
    let files = TempDir::new().unwrap();
    let (mut setups, ports) = setups(&files);
    let late = setups.pop().unwrap();
    let mut cluster = Cluster::start_with(setups).await;
    let valve = Connect::new(V311, "valve");
    let (mut device, _) = resume(valve.clone(), ports[0]).await;
    device.subscribe("valve", 1).await;
    device.disconnect().await;
    let (mut control, _) = resume(Connect::new(V311, "control"), ports[0]).await;
    control.publish(Message::new("valve", "open", 1)).await;

    cluster.grow(late).await;
    let context = cluster.jetstream().await;
    until("the store has three replicas", async || {
        let info = e2e::cluster_info(&context, STORE).await?;
        let current = info.replicas.iter().filter(|it| it.current).count();
        (current == 2).then_some(()).ok_or(format!("{info:?}"))
    })
    .await;
    cluster.kill(0).await;
    let (mut device, is_present) = resume(valve, ports[2]).await;
    assert!(is_present);
    assert_eq!(device.receive().await.text(), "open");
}

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn an_acknowledged_reading_is_in_its_stream_although_that_leader_froze() {
    const COUNT: u16 = 100;
    let files = TempDir::new().unwrap();
    let (setups, ports) = setups(&files);
    let mut cluster = Cluster::start_with(setups).await;
    let context = cluster.broker(0).jetstream().await;
    e2e::create_stream(&context, &e2e::stream_config("READINGS", 3)).await;
    let (mut sensor, _) = resume(Connect::new(V311, "sensor"), ports[0]).await;
    cluster.lead(STORE, 0).await;
    cluster.lead("READINGS", 2).await;

    // Like a host that has lost power, it does not reset its connections.
    cluster.broker(2).signal(Signal::STOP);
    for id in 1..=COUNT {
        let reading = Message::new("readings", id.to_string(), 1).numbered(id);
        sensor.send(reading.encode(V311)).await;
    }
    for id in 1..=COUNT {
        assert_eq!(sensor.acknowledgement(PUBACK, id).await, Some(0));
    }
    cluster.kill(2).await;
    let stored = e2e::read_stream(&context, "READINGS").await.messages;
    let number = |payload: &[u8]| String::from_utf8_lossy(payload).parse::<u16>().unwrap();
    let numbers = BTreeSet::from_iter(stored.iter().map(|(_, payload)| number(payload)));
    assert_eq!(numbers, BTreeSet::from_iter(1..=COUNT));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full test-slow"]
async fn backlogs_larger_than_the_memory_fit_every_broker_through_failovers() {
    const MEMORY_BYTES: u64 = 256 << 20;
    const ACCOUNTS: usize = 6;
    const MESSAGES: usize = 110;
    const MESSAGE_BYTES: usize = 500_000;
    let files = TempDir::new().unwrap();
    let (mut setups, ports) = setups(&files);
    let names = Vec::from_iter((0..ACCOUNTS).map(|number| format!("t{number}")));
    let account = |it| format!("{it} {{ jetstream: on, users: [{{user: {it}, password: p}}] }}\n");
    let accounts = String::from_iter(names.iter().map(account));
    for setup in &mut setups {
        setup.memory_bytes = Some(MEMORY_BYTES);
        setup.extra += &format!(
            "accounts {{ $SYS {{ users: [{{user: sys, password: sys}}] }}\n{accounts} }}\nno_auth_user: t0\n"
        );
    }
    let mut cluster = Cluster::start_with(setups).await;
    let session = |role: &str, user: &str| Connect::new(V5, role).login(user, "p");
    for name in &names {
        let (mut archiver, _) = resume(session("archiver", name), ports[0]).await;
        archiver.subscribe("frames", 1).await;
        archiver.disconnect().await;
        let (mut camera, _) = resume(session("camera", name), ports[0]).await;
        for number in 0..MESSAGES {
            let frame = Message::new("frames", vec![number as u8; MESSAGE_BYTES], 1);
            assert_eq!(camera.publish(frame).await, 0);
        }
    }
    let check_peaks = |cluster: &Cluster| {
        for broker in cluster.brokers.iter().flatten() {
            // The kernel can drop the program's own pages, of which a debug build has many.
            let peak =
                broker.process.memory_bytes("VmHWM") - broker.process.memory_bytes("RssFile");
            assert!(peak < MEMORY_BYTES, "{}: {peak}", broker.setup.name);
        }
    };
    for number in 0..3 {
        check_peaks(&cluster);
        cluster.kill(number).await;
        for name in &names {
            assert!(
                resume(session("camera", name), ports[(number + 1) % 3])
                    .await
                    .1
            );
        }
        cluster.restart(number).await;
        cluster.serves().await;
    }
    for name in &names {
        let (mut archiver, _) = resume(session("archiver", name), ports[0]).await;
        for number in 0..MESSAGES {
            assert!(archiver.receive().await.payload == vec![number as u8; MESSAGE_BYTES]);
        }
    }
    check_peaks(&cluster);
}
