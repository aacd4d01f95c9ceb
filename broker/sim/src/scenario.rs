//! One story with three brokers, told step by step instead of drawn from a seed.

use std::time::Duration;

use engine::bus::Outgoing;
use serde_json::Value;
use tokio::time::Instant;

use crate::broker::SYSTEM_ACCOUNT;
use crate::client::Client;
use crate::cluster::Cluster;
use crate::run::Plan;

/// How long an answer may take.
pub const PATIENCE: Duration = Duration::from_secs(5);
/// How long a cluster may take to recover from a fault.
const RECOVERY_MAX: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(20);
/// Tries until the brokers have a leader.
pub const TRIES: usize = 20;

/// Plays a scenario with a cluster that has just been started.
pub fn play(scenario: impl AsyncFnOnce(&mut Cluster)) {
    play_plan(&Plan::new(1), async |cluster| {
        for node in cluster.nodes() {
            cluster.start(node);
        }
        scenario(cluster).await;
    });
}

/// Plays a scenario with brokers that are not started yet.
pub fn play_plan(plan: &Plan, scenario: impl AsyncFnOnce(&mut Cluster)) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let mut cluster = Cluster::new(plan);
        scenario(&mut cluster).await;
    });
}

/// Waits for a condition, and returns what it yields.
///
/// # Panics
/// If that takes longer than a cluster may take to recover.
pub async fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + RECOVERY_MAX;
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(
            Instant::now() < deadline,
            "waited {RECOVERY_MAX:?} until {what}"
        );
        tokio::time::sleep(POLL).await;
    }
}

/// Waits until the running brokers are ready at their feature level, and know their meta leader, each other and all other clusters.
pub async fn until_ready(cluster: &Cluster) {
    let sites = cluster.sites();
    let is_ready = |site: &u64| {
        let nodes: Vec<_> = cluster
            .engines_at(*site)
            .map(|it| it.env().node())
            .collect();
        cluster.engines_at(*site).all(|engine| {
            let knows_all = engine.meta().read(|meta| {
                nodes.iter().all(|node| meta.servers().contains_key(node))
                    && meta.directory().members().len() + 1 == sites.len()
            });
            let env = engine.env();
            engine.is_ready()
                && engine.meta_leader().is_some()
                && engine.meta_leader() == cluster.meta_leader(*site)
                && env.level.get() >= env.offer().ceilings.max_feature_level
                && knows_all
        })
    };
    until("the brokers are ready", || {
        sites.iter().all(is_ready).then_some(())
    })
    .await;
}

/// A user of the system account.
pub fn system_client(cluster: &Cluster) -> Client {
    client(cluster, "system").in_account(SYSTEM_ACCOUNT)
}

/// A client of any broker.
pub fn client(cluster: &Cluster, name: &str) -> Client {
    Client::new(cluster.world.bus.clone(), name, 1)
}

/// Asks the API until somebody answers.
pub async fn ask(client: &mut Client, subject: &str, body: &Value) -> Value {
    for _ in 0..TRIES {
        if let Some(answer) = client.api(subject, body, PATIENCE).await {
            return answer;
        }
    }
    panic!("nobody answers {subject}");
}

/// Publishes to the subject `s` until it is acknowledged; the message's sequence.
pub async fn publish(client: &mut Client) -> u64 {
    for _ in 0..TRIES {
        let ack = client.request(Outgoing::new("s", "x"), PATIENCE).await;
        let ack = ack.and_then(|ack| serde_json::from_slice::<Value>(&ack.payload).ok());
        if let Some(seq) = ack.and_then(|ack| ack["seq"].as_u64()) {
            return seq;
        }
    }
    panic!("nobody stores a message");
}
