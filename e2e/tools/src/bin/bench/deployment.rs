//! Sets up streams and consumers.

use std::time::Duration;

use serde_json::{Value, json};

use crate::client::Client;
use crate::server::{Server, Setup};
use crate::target::Target;
use crate::{Outcome, ensure};

/// The usual payload.
pub const VALUE: &[u8] = &[b'x'; 128];
/// Asynchronous publishes in flight, as in `nats bench`.
pub const WINDOW: usize = 500;
/// API requests in flight.
pub const API_WINDOW: usize = 32;
/// Jobs in one call of [`publish_fetch_and_ack`]. It is below the default limit on a consumer's waiting pulls.
pub const JOBS_IN_FLIGHT: usize = 100;
pub const SECOND_NS: u64 = 1_000_000_000;
/// A cluster that has no leader yet may drop a request.
const FORMING_TIMEOUT: Duration = Duration::from_millis(500);

/// Servers, of which the first leads the stream `S`, and a client of that one.
pub type Deployment = (Vec<Server>, Client);

/// Starts a server for each replica, and creates the stream `S` on the subjects `s.>`.
pub fn deploy(
    target: &Target,
    setup: Setup,
    replicas: usize,
    config: Value,
) -> Outcome<Deployment> {
    let servers = Server::start_all(target, setup, replicas)?;
    deploy_on(target, servers, replicas, config)
}

/// Creates `S` as soon as the servers can.
pub fn deploy_on(
    target: &Target,
    mut servers: Vec<Server>,
    replicas: usize,
    mut config: Value,
) -> Outcome<Deployment> {
    (config["name"], config["subjects"]) = (json!("S"), json!(["s.>"]));
    (config["num_replicas"], config["max_consumers"]) = (json!(replicas), json!(1_000_000));
    let leader = target.until(|| {
        let mut client = servers[0]
            .connect_with(json!({}), Some(FORMING_TIMEOUT))?
            .with_inbox()?;
        leader(&servers, &client.api("STREAM.CREATE.S", &config)?)
    })?;
    servers.swap(0, leader);
    let client = servers[0].requester()?;
    Ok((servers, client))
}

/// The index of the server that a stream's info names as its leader.
pub fn leader(servers: &[Server], info: &Value) -> Outcome<usize> {
    let leads = |server: &Server| servers.len() == 1 || info["cluster"]["leader"] == server.name;
    Ok(servers.iter().position(leads).ok_or("no leader")?)
}

/// The configuration of a key-value bucket's stream.
pub fn bucket() -> Value {
    json!({"max_msgs_per_subject": 1, "discard": "new", "allow_direct": true, "allow_rollup_hdrs": true, "deny_delete": true})
}

/// The configuration of an ordered push consumer, as watchers and readers of objects use it.
pub fn ordered(deliver_subject: &str, filter: &str, deliver_policy: &str) -> Value {
    json!({
        "deliver_subject": deliver_subject, "filter_subject": filter, "deliver_policy": deliver_policy, "ack_policy": "none",
        "flow_control": true, "idle_heartbeat": 30 * SECOND_NS, "mem_storage": true, "num_replicas": 1,
    })
}

/// Publishes a message to `S` for each number, to the subjects `s.0`, `s.1` and so on in turn.
pub fn fill(
    client: &mut Client,
    numbers: impl Iterator<Item = usize>,
    subjects: usize,
) -> Outcome<usize> {
    client.pipeline(numbers, WINDOW, |client, number| {
        client.queue_request(format_args!("s.{}", number % subjects), VALUE)
    })
}

pub fn expect_messages(client: &mut Client, expected: usize) -> Outcome<()> {
    let found = &client.api("STREAM.INFO.S", &json!({}))?["state"]["messages"];
    ensure(*found == expected, || {
        format!("the stream has {found} of {expected} messages")
    })
}

/// Queues the creation of the stream `T<number>` on the subject `t.<number>`.
pub fn queue_stream(client: &mut Client, number: usize, replicas: usize) {
    let name = format!("T{number}");
    let config = json!({"name": name, "subjects": [format!("t.{number}")], "num_replicas": replicas, "max_consumers": 1_000_000});
    client.queue_api(format_args!("STREAM.CREATE.{name}"), &config);
}

/// Creates the streams `T0`, `T1` and so on.
pub fn create_streams(client: &mut Client, count: usize, replicas: usize) -> Outcome<usize> {
    client.pipeline(0..count, API_WINDOW, |client, number| {
        queue_stream(client, number, replicas)
    })
}

/// Publishes one message to each of the streams `T0`, `T1` and so on.
pub fn publish_to_each(client: &mut Client, count: usize) -> Outcome<usize> {
    client.pipeline(0..count, WINDOW, |client, number| {
        client.queue_request(format_args!("t.{number}"), VALUE)
    })
}

/// Queues the creation of the consumer `C<number>`.
pub fn queue_consumer(client: &mut Client, stream: &str, number: usize, mut config: Value) {
    config["name"] = json!(format!("C{number}"));
    let request = json!({"stream_name": stream, "config": config});
    client.queue_api(format_args!("CONSUMER.CREATE.{stream}.C{number}"), &request);
}

/// The configuration of the durable pull consumer `C<number>`.
pub fn durable(number: usize, filter: &str) -> Value {
    json!({"durable_name": format!("C{number}"), "filter_subject": filter, "ack_policy": "explicit"})
}

/// Creates the consumers `C0`, `C1` and so on of `S`.
pub fn create_consumers(
    client: &mut Client,
    count: usize,
    config: impl Fn(usize) -> Value,
) -> Outcome<usize> {
    client.pipeline(0..count, API_WINDOW, |client, number| {
        queue_consumer(client, "S", number, config(number))
    })
}

pub fn delete_consumers(client: &mut Client, count: usize) -> Outcome<usize> {
    client.pipeline(0..count, API_WINDOW, |client, number| {
        client.queue_request(format_args!("$JS.API.CONSUMER.DELETE.S.C{number}"), b"")
    })
}

/// For each number, publishes a job to `s.<number>`, fetches it from `C<number>` and acknowledges it.
pub fn publish_fetch_and_ack(client: &mut Client, consumers: &[usize]) -> Outcome<usize> {
    client.pipeline(consumers.iter().copied(), WINDOW, |client, number| {
        client.queue_request(format_args!("s.{number}"), VALUE)
    })?;
    fetch_and_ack(client, consumers)
}

/// Fetches one message from `C<number>` for each number, and waits until the acks are confirmed.
pub fn fetch_and_ack(client: &mut Client, consumers: &[usize]) -> Outcome<usize> {
    for number in consumers {
        client.queue_api(format_args!("CONSUMER.MSG.NEXT.S.C{number}"), &json!(1));
    }
    let mut acks = Vec::new();
    for _ in consumers {
        acks.push(client.message()?.reply_subject().ok_or("no job")?);
    }
    client.pipeline(0..acks.len(), WINDOW, |client, index| {
        client.queue_request(&acks[index], b"")
    })
}
