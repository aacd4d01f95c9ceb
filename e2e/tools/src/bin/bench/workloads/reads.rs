//! Reading from streams. An operation is one message.

use serde_json::json;

use super::{payload, scatter};
use crate::client::Client;
use crate::deployment::{
    Deployment, SECOND_NS, WINDOW, bucket, create_consumers, delete_consumers, deploy, durable,
    fill,
};
use crate::measure::{cost, for_a_round, one_at_a_time, repeat, settle};
use crate::options::Conditions;
use crate::row::Round;
use crate::server::{DEFAULTS, LAZY, Setup};
use crate::target::Target;
use crate::{Outcome, ensure};

const MESSAGES: usize = 100_000;
/// Messages that one pull or batched get asks for.
const BATCH: usize = 500;
/// More than one client can fetch one at a time.
const FETCHES_PER_SECOND_MAX: f64 = 100_000.0;
const GETS_IN_FLIGHT: usize = 100;

#[derive(Clone, Copy, PartialEq)]
pub enum Reader {
    /// Pulls while the previous pull is still being answered, and acknowledges each message.
    Consume,
    /// Pulls when all messages of the previous pull have arrived, and acknowledges each.
    Fetch,
    /// Pulls like `Consume`, from a consumer in memory without acknowledgements.
    Ordered,
    BatchedGet,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Encoding {
    Plain,
    Encrypted,
    Compressed,
}

/// Reads a whole stream, again and again.
pub fn sequential(target: &Target, reader: Reader) -> Outcome<Round> {
    let (servers, mut client) = deploy(
        target,
        Setup::jetstream(LAZY),
        1,
        json!({"allow_direct": true}),
    )?;
    let count = fill(
        &mut client,
        0..target.size(MESSAGES).next_multiple_of(BATCH),
        1,
    )?;
    settle(&servers)?;
    Ok(Box::new(move |target| {
        let cost = repeat(target, &servers, |_| match reader {
            Reader::BatchedGet => get_batches(&mut client, count),
            _ => pull(&mut client, reader, "", count),
        })?;
        Ok(cost.figures())
    }))
}

/// Reads through a new consumer, and waits until the server has processed the last acknowledgement.
pub fn pull(client: &mut Client, reader: Reader, filter: &str, count: usize) -> Outcome<usize> {
    create_consumers(client, 1, |number| match reader {
        Reader::Ordered => {
            json!({"filter_subject": filter, "ack_policy": "none", "mem_storage": true})
        }
        _ => durable(number, filter),
    })?;
    let ahead = if reader == Reader::Fetch { 0 } else { BATCH };
    let mut asked = 0;
    for received in 0..count {
        while asked < count && asked <= received + ahead {
            let batch = BATCH.min(count - asked);
            client.queue_api(
                "CONSUMER.MSG.NEXT.S.C0",
                &json!({"batch": batch, "expires": 3600 * SECOND_NS}),
            );
            client.flush()?;
            asked += batch;
        }
        let message = client.message()?;
        message.check()?;
        if reader != Reader::Ordered {
            let reply = message.reply_subject().ok_or("no reply subject")?;
            match received + 1 == count {
                true => client.request(reply, b"+ACK")?,
                false => client.queue_publish(reply, b"+ACK"),
            }
        }
    }
    delete_consumers(client, 1)?;
    Ok(count)
}

fn get_batches(client: &mut Client, count: usize) -> Outcome<usize> {
    for first in (1..=count).step_by(BATCH) {
        client.queue_api(
            "DIRECT.GET.S",
            &json!({"seq": first, "batch": BATCH, "next_by_subj": ">"}),
        );
        client.deliveries(BATCH)?;
        ensure(client.message()?.has_status("204"), || {
            "a batch did not end".into()
        })?;
    }
    Ok(count)
}

/// Fetches one message at a time and acknowledges it without waiting for a confirmation, with each server's default settings.
pub fn fetch_and_ack(target: &Target, replicas: usize) -> Outcome<Round> {
    let (servers, mut client) = deploy(target, Setup::jetstream(DEFAULTS), replicas, json!({}))?;
    create_consumers(&mut client, 1, |number| durable(number, ""))?;
    let Conditions {
        duration, interval, ..
    } = target.conditions;
    let per_second = interval.map_or(FETCHES_PER_SECOND_MAX, |it| it.as_secs_f64().recip());
    // Each round starts by replacing the messages that the one before it took.
    let mut clients = [(client, 2 + (per_second * duration.as_secs_f64()) as usize)];
    Ok(Box::new(move |target| {
        let [(client, missing)] = &mut clients;
        fill(client, 0..std::mem::take(missing), 1)?;
        settle(&servers)?;
        one_at_a_time(target, &servers, &mut clients, |(client, missing), _| {
            *missing += 1;
            client.queue_request(
                "$JS.API.CONSUMER.MSG.NEXT.S.C0",
                br#"{"batch":1,"expires":30000000000}"#,
            );
            let reply = client.message()?.reply_subject().ok_or("no message")?;
            client.queue_publish(reply, b"+ACK");
            client.flush()
        })
    }))
}

/// Gets one key at a time.
pub fn kv_get(target: &Target) -> Outcome<Round> {
    let (servers, mut client) = deploy(target, Setup::jetstream(LAZY), 1, bucket())?;
    let keys = target.size(20_000);
    fill(&mut client, 0..keys, keys)?;
    settle(&servers)?;
    let mut clients = [client];
    Ok(Box::new(move |target| {
        one_at_a_time(target, &servers, &mut clients, |client, number| {
            client.request(
                format_args!("$JS.API.DIRECT.GET.S.s.{}", number % keys),
                b"",
            )
        })
    }))
}

/// A bucket of 300 B values, whose keys are interleaved across groups of one batch each.
struct Bucket {
    keys: usize,
}

impl Bucket {
    fn groups(&self) -> usize {
        self.keys.div_ceil(BATCH)
    }

    fn subject(&self, key: usize) -> String {
        format!("s.{}.{key}", key % self.groups())
    }

    fn start(&self, target: &Target, encoding: Encoding) -> Outcome<Deployment> {
        let (mut options, mut config) = (LAZY.to_owned(), bucket());
        match encoding {
            Encoding::Plain => {}
            Encoding::Encrypted => options += "\nkey: \"a-key-for-benchmarks-only-0123456789\"",
            Encoding::Compressed => config["compression"] = json!("s2"),
        }
        let (servers, mut client) = deploy(target, Setup::jetstream(&options), 1, config)?;
        client.pipeline(0..self.keys, WINDOW, |client, key| {
            client.queue_request(self.subject(key), &payload(key, 300))
        })?;
        settle(&servers)?;
        Ok((servers, client))
    }
}

pub fn random_gets(target: &Target, encoding: Encoding, keys: usize) -> Outcome<Round> {
    let bucket = Bucket { keys };
    let (servers, mut client) = bucket.start(target, encoding)?;
    Ok(Box::new(move |target| {
        let get = |client: &mut Client, number| {
            let subject = bucket.subject(scatter(number, keys));
            client.queue_request(format_args!("$JS.API.DIRECT.GET.S.{subject}"), b"");
        };
        cost(&servers, || {
            client.pipeline(for_a_round(target), GETS_IN_FLIGHT, get)
        })?
        .with_memory(&servers)
    }))
}

/// Each consumer reads one group of an encrypted bucket.
pub fn filtered(target: &Target, keys: usize) -> Outcome<Round> {
    let bucket = Bucket { keys };
    let (servers, mut client) = bucket.start(target, Encoding::Encrypted)?;
    Ok(Box::new(move |target| {
        let cost = repeat(target, &servers, |number| {
            let filter = format!("s.{}.*", number % bucket.groups());
            pull(
                &mut client,
                Reader::Ordered,
                &filter,
                keys / bucket.groups(),
            )
        })?;
        cost.with_memory(&servers)
    }))
}
