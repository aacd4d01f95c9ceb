//! MQTT sessions on brokers that are killed.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use async_nats::jetstream::stream::{Config, SubjectTransform};
use e2e::mqtt::{
    Client, Connect, Message, PUBCOMP, PUBREC, PUBREL, Packet, Version::V5, Version::V311, ack,
};
use e2e::{Broker, Cluster, Setup, free_port, until};
use tempfile::TempDir;

const STREAM: &str = "$MQTT_state";
/// Publishes that the writer keeps in flight.
const WINDOW: usize = 8;

async fn start() -> (Cluster, Vec<u16>, TempDir) {
    let files = tempfile::tempdir().unwrap();
    let mut setups = Cluster::setups(3, files.path());
    let ports: Vec<u16> = setups.iter().map(|_| free_port()).collect();
    for (setup, port) in setups.iter_mut().zip(&ports) {
        setup.extra += &format!("mqtt {{ listen: \"127.0.0.1:{port}\", stream_replicas: 3 }}\n");
    }
    (Cluster::start_with(setups).await, ports, files)
}

/// Resumes a session at the first broker that takes it. Also returns whether the session was present.
async fn resume(connect: Connect, ports: &[u16], first: usize) -> (Client, bool) {
    let connect = connect.persistent();
    let mut ports = ports.iter().cycle().skip(first);
    until("a broker takes the device", async || {
        match connect.try_open(*ports.next().unwrap()).await {
            Some((client, answer)) if answer.reason == 0 => Ok((client, answer.session_present)),
            other => Err(other.map(|(_, answer)| answer)),
        }
    })
    .await
}

/// Publishes numbers until told to stop, and then `end`. Returns the last number.
async fn write(ports: &[u16], is_stopped: &Cell<bool>) -> u32 {
    // By number: the message, and whether PUBREC has come.
    let mut in_flight: BTreeMap<u32, (Message, bool)> = BTreeMap::new();
    let (mut last, mut has_ended) = (0, false);
    for attempt in 0.. {
        let (mut client, _) = resume(Connect::new(V311, "writer"), ports, attempt).await;
        for (message, is_received) in in_flight.values_mut() {
            message.duplicate = true;
            match is_received {
                true => client.send(ack(PUBREL, message.packet_id)).await,
                false => client.send(message.encode(V311)).await,
            }
        }
        loop {
            while in_flight.len() < WINDOW && !has_ended {
                (last, has_ended) = (last + 1, is_stopped.get());
                let payload = if has_ended { "end" } else { &last.to_string() };
                let message =
                    Message::new("numbers", payload, 2).numbered((last % 1000 + 1) as u16);
                client.send(message.encode(V311)).await;
                in_flight.insert(last, (message, false));
            }
            if in_flight.is_empty() {
                return last - 1;
            }
            match client.next().await {
                Some(Packet::Ack(PUBREC, id, _)) => {
                    let flight = in_flight.values_mut().find(|it| it.0.packet_id == id);
                    flight.unwrap().1 = true;
                    client.send(ack(PUBREL, id)).await;
                }
                Some(Packet::Ack(PUBCOMP, id, _)) => in_flight.retain(|_, it| it.0.packet_id != id),
                None => break,
                other => panic!("{other:?}"),
            }
        }
    }
    unreachable!()
}

/// Expects the numbers in order until `end`.
async fn read(ports: &[u16], last: &Cell<u32>) {
    let mut unreleased = BTreeSet::new();
    for attempt in 1.. {
        let (mut client, is_present) = resume(Connect::new(V5, "reader"), ports, attempt).await;
        assert!(is_present);
        loop {
            match client.next().await {
                Some(Packet::Publish(message)) if message.text() == "end" => return,
                Some(Packet::Publish(message)) => {
                    if unreleased.insert(message.packet_id) {
                        last.set(last.get() + 1);
                        assert_eq!(message.text(), last.get().to_string());
                    }
                    client.send(ack(PUBREC, message.packet_id)).await;
                }
                Some(Packet::Ack(PUBREL, id, _)) => {
                    unreleased.remove(&id);
                    client.send(ack(PUBCOMP, id)).await;
                }
                None | Some(Packet::Disconnect(..)) => break,
                other => panic!("{other:?}"),
            }
        }
    }
}

#[tokio::test]
async fn qos_2_is_exactly_once_while_the_brokers_are_killed_in_turn() {
    let (mut cluster, ports, _files) = start().await;
    let (mut reader, _) = resume(Connect::new(V5, "reader"), &ports, 0).await;
    assert_eq!(reader.subscribe("numbers", 2).await, 2);
    reader.disconnect().await;
    let (last, is_stopped) = (Cell::new(0), Cell::new(false));
    let kill = async {
        let context = cluster.jetstream().await;
        let flows = async || {
            let goal = last.get() + 30;
            until("messages flow", async || {
                (last.get() >= goal).then_some(()).ok_or(last.get())
            })
            .await;
        };
        for number in 0..3 {
            cluster.settled(&context, STREAM).await;
            flows().await;
            cluster.kill(number).await;
            flows().await;
            cluster.restart(number).await;
        }
        is_stopped.set(true);
    };
    let (written, (), ()) = tokio::join!(write(&ports, &is_stopped), read(&ports, &last), kill);
    assert_eq!(last.get(), written);
}

#[tokio::test]
async fn sessions_move_between_brokers_and_outlive_them() {
    let (mut cluster, ports, _files) = start().await;
    let (mut first, _) = resume(Connect::new(V5, "device"), &ports[..1], 0).await;
    assert_eq!(first.subscribe("commands/#", 1).await, 1);
    let (mut device, is_present) = resume(Connect::new(V5, "device"), &ports[1..2], 0).await;
    assert!(is_present);
    assert_eq!(first.closed().await, Some(0x8E), "session taken over");
    // As large as a packet may be, so that the frames that carry it are longer than `max_payload`.
    let large = "x".repeat((1 << 20) - 200);
    let (mut writer, _) = resume(Connect::new(V311, "writer"), &ports[2..], 0).await;
    for _ in 0..2 {
        writer.publish(Message::new("commands", &large, 1)).await;
        assert!(device.receive().await.text() == large);
    }
    device.disconnect().await;
    writer
        .publish(Message::new("commands/a", "queued", 1))
        .await;
    writer
        .publish(Message::new("state", "kept", 1).retained())
        .await;

    for number in 0..3 {
        cluster.kill(number).await;
    }
    for number in 0..3 {
        cluster.restart(number).await;
    }
    let (mut device, is_present) = resume(Connect::new(V5, "device"), &ports, 2).await;
    assert!(is_present);
    assert_eq!(device.receive().await.text(), "queued");
    device.subscribe("state", 1).await;
    assert_eq!(device.receive().await.text(), "kept");
}

#[tokio::test]
async fn a_journal_in_a_newer_format_is_refused_and_left_alone() {
    let (files, port) = (tempfile::tempdir().unwrap(), free_port());
    let broker = Broker::start(Setup {
        extra: format!("mqtt {{ listen: \"127.0.0.1:{port}\", js_api_timeout: 100ms }}"),
        ..Setup::alone("one", files.path())
    })
    .await;
    // Clients cannot publish to the journal's subject, but a stream can be told to store under it.
    let config = Config {
        subjects: vec!["$MQTT.state".into(), "future".into()],
        subject_transform: Some(SubjectTransform {
            source: "future".into(),
            destination: "$MQTT.state".into(),
        }),
        ..e2e::stream_config(STREAM, 1)
    };
    let context = async_nats::jetstream::new(broker.client().await);
    e2e::create_stream(&context, &config).await;
    let format_3 = context.publish("future", "\x03".into()).await.unwrap();
    format_3.await.unwrap();

    let broker = Broker::start(broker.kill().await).await;
    broker.logs("format 3, which needs a newer release").await;
    let (_, answer) = Connect::new(V5, "device").try_open(port).await.unwrap();
    assert_eq!(answer.reason, 0x88, "server unavailable");
    let context = async_nats::jetstream::new(broker.client().await);
    assert_eq!(e2e::read_stream(&context, STREAM).await.messages.len(), 1);
}
