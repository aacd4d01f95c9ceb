//! Core NATS traffic, on one server or across a link. An operation is one delivery, or one publish if there are no subscribers.

use std::thread;
use std::time::Duration;

use serde_json::json;

use super::{payload, several};
use crate::client::Client;
use crate::deployment::VALUE;
use crate::figures::Figures;
use crate::measure::{cost, for_a_round, in_parallel, join, one_at_a_time};
use crate::row::Round;
use crate::server::{Access, Server, Setup, free_port, listen, url};
use crate::target::Target;
use crate::{Outcome, ensure};

/// The least that a publisher writes at once.
const WRITE_BYTES: usize = 64 * 1024;
const PROBE_TIMEOUT: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
pub struct Flow {
    pub publishers: usize,
    pub subscribers: usize,
    pub payload_bytes: usize,
    pub subjects: usize,
    /// Empty for plain subscribers.
    pub queue_group: &'static str,
}

#[derive(Clone, Copy)]
pub enum LinkKind {
    Route,
    Leafnode,
    Gateway,
}

impl Flow {
    pub const fn of(publishers: usize, subscribers: usize, payload_bytes: usize) -> Flow {
        Flow {
            publishers,
            subscribers,
            payload_bytes,
            subjects: 1,
            queue_group: "",
        }
    }

    /// The bytes that a publisher writes again and again, and the number of messages in them.
    pub fn block(&self) -> (Vec<u8>, usize) {
        let (mut block, mut count) = (Vec::new(), 0);
        while block.len() < WRITE_BYTES || count < self.subjects {
            block.extend(
                format!(
                    "PUB bench.{} {}\r\n",
                    count % self.subjects,
                    self.payload_bytes
                )
                .as_bytes(),
            );
            block.extend(payload(count, self.payload_bytes));
            block.extend(b"\r\n");
            count += 1;
        }
        (block, count)
    }

    /// Publishes on the first server and subscribes on the last.
    fn prepare(self, target: &Target, servers: Vec<Server>) -> Outcome<Round> {
        let (near, far) = (&servers[0], &servers[servers.len() - 1]);
        let mut publishers = several(self.publishers, |_| near.connect())?;
        let mut subscribers = several(self.subscribers, |_| {
            let mut client = far.connect()?;
            client.queue(format_args!("SUB bench.> {} 1", self.queue_group));
            client.queue("SUB end 2");
            client.sync()?;
            Ok(client)
        })?;
        if servers.len() > 1 {
            await_interest(target, &mut publishers[0], far)?;
        }
        let (block, per_block) = self.block();
        let block = publishers[0].link().pack(&block).into_owned();
        let copies = if self.queue_group.is_empty() {
            self.subscribers
        } else {
            1
        };
        Ok(Box::new(move |target| {
            let exchange = || {
                thread::scope(|scope| {
                    let readers = scope.spawn(|| {
                        in_parallel(&mut subscribers, |client, _| {
                            count_messages(client, self.publishers)
                        })
                    });
                    let blocks =
                        in_parallel(&mut publishers, |client, _| publish(target, client, &block))?;
                    let published = blocks.iter().sum::<usize>() * per_block;
                    let (delivered, expected) =
                        (join(readers)?.iter().sum::<usize>(), published * copies);
                    ensure(delivered == expected, || {
                        format!("{delivered} of {expected} messages arrived")
                    })?;
                    Ok(published.max(delivered))
                })
            };
            cost(&servers, exchange)?.with_memory(&servers)
        }))
    }
}

/// Returns the number of blocks sent. An empty message marks their end.
fn publish(target: &Target, client: &mut Client, block: &[u8]) -> Outcome<usize> {
    let mut blocks = 0;
    for _ in for_a_round(target) {
        client.link().send_packed(block)?;
        blocks += 1;
    }
    client.queue_publish("end", b"");
    client.sync()?;
    Ok(blocks)
}

fn count_messages(client: &mut Client, mut publishers: usize) -> Outcome<usize> {
    let mut count = 0;
    while publishers > 0 {
        match client.message()?.body {
            [] => publishers -= 1,
            _ => count += 1,
        }
    }
    Ok(count)
}

/// Waits until the subscriptions of a linked server have reached the publisher's.
fn await_interest(target: &Target, publisher: &mut Client, far: &Server) -> Outcome<()> {
    // The first probe shows that the link is up. The interest in the second follows all that the link began with.
    for _ in 0..2 {
        let mut probe = far
            .connect_with(json!({}), Some(PROBE_TIMEOUT))?
            .with_inbox()?;
        target.until(|| {
            publisher.queue_publish(probe.inbox(), b"");
            publisher.flush()?;
            probe.message().map(drop)
        })?;
    }
    Ok(())
}

pub fn local(target: &Target, access: Access, flow: Flow) -> Outcome<Figures> {
    let server = Server::start(
        target,
        Setup {
            access,
            ..Setup::default()
        },
    )?;
    flow.prepare(target, vec![server])?(target)
}

/// Two servers with the default settings of their link.
pub fn linked(target: &Target, kind: LinkKind) -> Outcome<Round> {
    let port = free_port();
    let (first, second, url) = (listen(port), listen(free_port()), url(port));
    let configs = match kind {
        LinkKind::Route => [
            format!("cluster {{ name: C, {first} }}"),
            format!("cluster {{ name: C, {second}, routes: [{url:?}] }}"),
        ],
        LinkKind::Leafnode => [
            format!("leafnodes {{ {first} }}"),
            format!("leafnodes {{ remotes: [{{ url: {url:?} }}] }}"),
        ],
        LinkKind::Gateway => [
            format!("gateway {{ name: A, {first} }}"),
            format!("gateway {{ name: B, {second}, gateways: [{{ name: A, url: {url:?} }}] }}"),
        ],
    };
    let servers = several(2, |index| {
        Server::start(target, Setup::default().with(&configs[index]))
    })?;
    Flow::of(1, 1, VALUE.len()).prepare(target, servers)
}

/// One thread is both the requester and the responder, on two connections.
pub fn request_reply(target: &Target) -> Outcome<Round> {
    let servers = [Server::start(target, Setup::default())?];
    let mut responder = servers[0].connect()?;
    responder.queue("SUB service 1");
    responder.sync()?;
    let mut pairs = [(servers[0].requester()?, responder)];
    Ok(Box::new(move |target| {
        one_at_a_time(target, &servers, &mut pairs, |(requester, responder), _| {
            requester.queue_request("service", VALUE);
            requester.flush()?;
            let reply = responder
                .message()?
                .reply_subject()
                .ok_or("no reply subject")?;
            responder.queue_publish(reply, VALUE);
            responder.flush()?;
            requester.message()?.check()
        })
    }))
}
