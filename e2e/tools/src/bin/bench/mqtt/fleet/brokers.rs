//! A cluster of three with MQTT listeners.

use std::path::Path;

use e2e::mqtt::Version::V311;
use e2e::mqtt::{Client, Connect};
use e2e::{Broker, Cluster, Setup, free_port, until};
use tempfile::TempDir;

use crate::{Outcome, ensure};

pub const COUNT: usize = 3;
/// The stream of Weir's session store.
pub const STORE: &str = "$MQTT_state";

pub struct Brokers {
    pub cluster: Cluster,
    pub ports: Vec<u16>,
    pub files: TempDir,
}

impl Brokers {
    /// Starts them with these further options of the `mqtt` block, and makes the first one the leader of the stream that
    /// holds the messages.
    pub async fn start(
        program: &Path,
        stream: &str,
        mqtt: &str,
        adjust: impl Fn(usize, &mut Setup),
    ) -> Outcome<Brokers> {
        let files = tempfile::tempdir()?;
        let mut setups = Cluster::setups(COUNT, files.path());
        let ports = Vec::from_iter(setups.iter().map(|_| free_port()));
        for (number, setup) in setups.iter_mut().enumerate() {
            setup.program = Some(program.to_owned());
            adjust(number, setup);
            setup.extra += &format!(
                "mqtt {{\nlisten: \"127.0.0.1:{}\"\nstream_replicas: {COUNT}\n{mqtt}\n}}\n",
                ports[number]
            );
        }
        let cluster = Cluster::start_with(setups).await;
        for port in &ports {
            // The first connection creates the streams.
            connect(*port, &Connect::new(V311, "first"))
                .await
                .disconnect()
                .await;
        }
        cluster.lead(stream, 0).await;
        Ok(Brokers {
            cluster,
            ports,
            files,
        })
    }

    pub fn running(&self) -> impl Iterator<Item = &Broker> {
        self.cluster.brokers.iter().flatten()
    }

    pub fn cpu_seconds(&self) -> f64 {
        self.running().map(|it| it.process.cpu_seconds()).sum()
    }

    /// The highest of a size in `/proc/PID/status` among the running brokers.
    pub fn highest_memory_bytes(&self, field: &str) -> u64 {
        let sizes = self.running().map(|it| it.process.memory_bytes(field));
        sizes.max().unwrap_or_default()
    }
}

/// Connects as soon as the broker accepts the device.
pub async fn connect(port: u16, connect: &Connect) -> Client {
    until("the device is accepted", async || {
        match connect.try_open(port).await {
            Some((client, connack)) if connack.reason == 0 => Ok(client),
            other => Err(other.map(|(_, connack)| connack)),
        }
    })
    .await
}

/// A persistent session with one subscription.
pub async fn subscriber(port: u16, client_id: &str, filter: &str, qos: u8) -> Outcome<Client> {
    let mut client = connect(port, &Connect::new(V311, client_id).persistent()).await;
    let granted = client.subscribe(filter, qos).await;
    ensure(granted == qos, || {
        format!("{client_id} got the SUBACK code {granted}")
    })?;
    Ok(client)
}
