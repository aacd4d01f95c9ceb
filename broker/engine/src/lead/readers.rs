//! Who waits for messages at the leader of a stream, as the other replicas know it.
//!
//! A leader that is killed cannot tell its readers to ask the next one: they would wait until they miss its heartbeats, half a
//! minute later. So the next leader tells them. Requests that are served at once are never written down: under load this costs nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use consensus::NodeId;
use jetstream::consumer::status;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Consumers, Live};
use crate::asset::Asset;
use crate::bus::Outgoing;
use crate::engine::Engine;
use crate::peer::Question;

/// Time between two messages to the other replicas about who waits.
const TELL_EVERY: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Readers of one consumer that are told; those on top notice by themselves that they wait in vain.
const READERS_MAX: usize = 1000;
/// Readers in one message to another server.
const MESSAGE_READERS_MAX: usize = 10_000;
/// How long a former leader has to say that it has told its readers itself.
const COURTESY: Duration = Duration::from_millis(200);

/// Who waits at one consumer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Waiting {
    /// Of the stream.
    group: u64,
    consumer: String,
    readers: Vec<Reader>,
}

/// A pull request that waits.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reader {
    reply: String,
    /// Nanoseconds since 1970.
    expires_ns: Option<i64>,
}

/// What a replica knows of the leader's readers, by consumer.
#[derive(Default)]
pub struct Readers(Mutex<BTreeMap<String, Vec<Reader>>>);

impl Readers {
    fn note(&self, consumer: String, readers: Vec<Reader>) {
        let mut known = self.0.lock();
        match readers.is_empty() {
            true => known.remove(&consumer),
            false => known.insert(consumer, readers),
        };
    }

    /// The leader has told them itself that it leads no more.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    fn take(&self, now_ns: i64) -> Vec<Reader> {
        let known = std::mem::take(&mut *self.0.lock());
        let waits = |reader: &Reader| reader.expires_ns.is_none_or(|expires| expires > now_ns);
        known.into_values().flatten().filter(waits).collect()
    }
}

/// Takes note of what the leaders of streams say.
pub fn note(engine: &Engine, told: Vec<Waiting>) {
    for waiting in told {
        if let Some(asset) = engine.asset_of_group(waiting.group) {
            asset.readers.note(waiting.consumer, waiting.readers);
        }
    }
}

/// Keeps the other replicas of what this server leads informed. Never ends.
pub async fn run(engine: Engine) {
    loop {
        tokio::time::sleep(TELL_EVERY).await;
        for (node, told) in news(&engine) {
            for part in parts(told) {
                tell(&engine, node, Question::Readers { told: part });
            }
        }
    }
}

fn news(engine: &Engine) -> BTreeMap<NodeId, Vec<Waiting>> {
    let mut news: BTreeMap<NodeId, Vec<Waiting>> = BTreeMap::new();
    for asset in engine.assets() {
        let (group, others) = others(&asset);
        let Some(live) = asset.live().filter(|_| !others.is_empty()) else {
            continue;
        };
        for (consumer, readers) in crate::blocking::lock(&live.consumers).take_readers(READERS_MAX)
        {
            for node in &others {
                news.entry(*node).or_default().push(Waiting {
                    group,
                    consumer: consumer.clone(),
                    readers: readers.clone(),
                });
            }
        }
    }
    news
}

/// The stream's group, and who has replicas of it besides this server.
fn others(asset: &Asset) -> (u64, Vec<NodeId>) {
    let here = asset.env.node();
    let assignment = asset.assignment.read();
    let others = assignment.holders().filter(|node| *node != here);
    (assignment.group, others.collect())
}

fn parts(told: Vec<Waiting>) -> Vec<Vec<Waiting>> {
    let (mut parts, mut count) = (vec![Vec::new()], 0);
    for waiting in told {
        count += waiting.readers.len();
        if count > MESSAGE_READERS_MAX {
            count = waiting.readers.len();
            parts.push(Vec::new());
        }
        parts.last_mut().expect("there is one").push(waiting);
    }
    parts
}

fn tell(engine: &Engine, node: NodeId, question: Question) {
    let call = engine
        .env()
        .peers
        .call(node, question.encode(), CALL_TIMEOUT);
    engine.spawn(async move {
        call.await;
    });
}

/// On a leader that has just told its readers that it leads no more: nobody else has to.
pub fn dismissed(engine: &Engine, asset: &Asset) {
    let (group, others) = others(asset);
    for node in others {
        tell(engine, node, Question::ReadersDismissed { group });
    }
}

/// On a new leader: has the readers of the former one ask here, if that one is silent.
pub async fn invite(asset: Arc<Asset>, live: Arc<Live>) {
    tokio::time::sleep(COURTESY).await;
    if !asset.live().is_some_and(|now| Arc::ptr_eq(&now, &live)) {
        return;
    }
    let readers = asset.readers.take(asset.env.now_ns()).into_iter();
    let headers = status::line(status::LEADERSHIP_CHANGE);
    let invitations = readers.map(|reader| Outgoing {
        headers: headers.clone(),
        ..Outgoing::new(reader.reply, "")
    });
    let invitations: Vec<Outgoing> = invitations.collect();
    asset.env.bus.publish(&asset.account(), &invitations);
}

impl Consumers {
    /// Who waits at the consumers that were asked since the last call, if that is news.
    fn take_readers(&mut self, most: usize) -> Vec<(String, Vec<Reader>)> {
        let asked = std::mem::take(&mut self.asked);
        let mut news = Vec::new();
        for consumer in asked {
            let delivery = self.delivery(&consumer);
            let waiting = delivery.into_iter().flat_map(|delivery| delivery.waiting());
            let readers = waiting.take(most).filter_map(|(reply, expires_ns)| {
                let reply = std::str::from_utf8(reply).ok()?.to_owned();
                Some(Reader { reply, expires_ns })
            });
            let readers: Vec<Reader> = readers.collect();
            let is_known = self.with_readers.remove(&consumer);
            if !readers.is_empty() {
                self.with_readers.insert(consumer.clone());
            }
            if is_known || !readers.is_empty() {
                news.push((consumer, readers));
            }
        }
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(reply: &str, expires_ns: Option<i64>) -> Reader {
        let reply = reply.to_owned();
        Reader { reply, expires_ns }
    }

    #[test]
    fn who_still_waits_is_known_once() {
        let readers = Readers::default();
        readers.note(
            "a".into(),
            vec![reader("old", Some(5)), reader("new", None)],
        );
        readers.note("b".into(), vec![reader("late", Some(11))]);
        readers.note("c".into(), vec![reader("served", None)]);
        readers.note("c".into(), Vec::new());
        assert_eq!(
            readers.take(10),
            [reader("new", None), reader("late", Some(11))]
        );
        assert_eq!(readers.take(10), []);
    }
}
