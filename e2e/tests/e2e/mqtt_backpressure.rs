//! Devices of many accounts that publish faster than their session stores answer.

use e2e::mqtt::{Connect, Message, PUBACK, Version::V311};
use e2e::{Broker, Setup, free_port, until};
use futures::future::join_all;
use rustix::process::Signal;

const ACCOUNTS: usize = 8;
/// Of each account. Together they exceed the memory of the devices' broker.
const MESSAGES: u16 = 50;
const MESSAGE_BYTES: usize = 200_000;
const MEMORY_BYTES: u64 = 64 << 20;

#[tokio::test]
#[ignore = "slow: .ci/full test-slow"]
async fn devices_are_paused_before_their_requests_close_a_gateway() {
    let files = tempfile::tempdir().unwrap();
    let [store_port, edge_port, east, west] = [(); 4].map(|()| free_port());
    let names = Vec::from_iter((0..ACCOUNTS).map(|number| format!("t{number}")));
    let account = |it| format!("{it} {{ jetstream: on, users: [{{user: {it}, password: p}}] }}\n");
    let accounts = String::from_iter(names.iter().map(account));
    let start = async |name: &str, gateway: u16, mqtt: u16, memory_bytes| {
        let mut setup = Setup::alone(name, files.path());
        setup.memory_bytes = memory_bytes;
        setup.extra += &format!(
            "accounts {{ $SYS {{ users: [{{user: sys, password: sys}}] }}\n{accounts} }}
             mqtt {{ listen: '127.0.0.1:{mqtt}', js_api_timeout: 60s, authorization {{ timeout: 60 }} }}
             gateway {{ name: {name}, listen: '127.0.0.1:{gateway}', gateways: [
                 {{name: east, url: 'nats://127.0.0.1:{east}'}}, {{name: west, url: 'nats://127.0.0.1:{west}'}}] }}\n"
        );
        Broker::start(setup).await
    };
    let connect = async |name: &String, port| {
        let connect = Connect::new(V311, "").login(name, "p");
        connect.open(port).await.0
    };
    let store = start("east", east, store_port, None).await;
    let edge = start("west", west, edge_port, Some(MEMORY_BYTES)).await;
    let mut devices = Vec::new();
    for name in &names {
        // The first connection creates the account's store in its own cluster.
        connect(name, store_port).await;
        devices.push(connect(name, edge_port).await);
    }

    store.signal(Signal::STOP);
    let publish = join_all(devices.iter_mut().map(async |device| {
        for id in 1..=MESSAGES {
            let message = Message::new("data", vec![0; MESSAGE_BYTES], 1).numbered(id);
            device.send(message.encode(V311)).await;
        }
        for id in 1..=MESSAGES {
            assert_eq!(device.acknowledgement(PUBACK, id).await, Some(0));
        }
    }));
    let resume = async {
        until("every account is paused", async || {
            let page = edge.page("/metrics").await.unwrap_or_default();
            let paused = page.lines().filter(|line| {
                line.starts_with("weir_account_backpressure_seconds_total{")
                    && !line.ends_with(" 0")
            });
            let count = paused.count();
            (count == ACCOUNTS).then_some(()).ok_or(count)
        })
        .await;
        store.signal(Signal::CONT);
    };
    tokio::join!(publish, resume);
    assert_eq!(edge.setup.json("/varz").await["slow_consumers"], 0);
}
