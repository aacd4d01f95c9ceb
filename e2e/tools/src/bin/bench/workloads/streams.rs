//! Writing to streams. An operation is one acknowledged message.

use serde_json::json;

use super::several;
use crate::Outcome;
use crate::deployment::{
    VALUE, bucket, create_consumers, create_streams, deploy, deploy_on, expect_messages, fill,
    ordered, publish_to_each,
};
use crate::measure::{cost, for_a_round, memory, one_at_a_time, repeat, settle};
use crate::row::Round;
use crate::server::{LAZY, Server, Setup};
use crate::target::Target;

pub fn asynchronous(
    target: &Target,
    options: &str,
    replicas: usize,
    storage: &str,
) -> Outcome<Round> {
    let (servers, mut client) = deploy(
        target,
        Setup::jetstream(options),
        replicas,
        json!({"storage": storage}),
    )?;
    let mut stored = 0;
    Ok(Box::new(move |target| {
        let cost = cost(&servers, || {
            fill(&mut client, for_a_round(target), 1).inspect(|count| stored += count)
        })?;
        expect_messages(&mut client, stored)?;
        settle(&servers)?;
        Ok(cost.figures())
    }))
}

pub fn synchronous(
    target: &Target,
    options: &str,
    replicas: usize,
    clients: usize,
) -> Outcome<Round> {
    let (servers, _) = deploy(target, Setup::jetstream(options), replicas, json!({}))?;
    let mut clients = several(clients, |_| servers[0].requester())?;
    Ok(Box::new(move |target| {
        let mut figures = one_at_a_time(target, &servers, &mut clients, |client, _| {
            client.request("s.0", VALUE)
        })?;
        figures.push(memory(&servers)?);
        Ok(figures)
    }))
}

/// Puts new keys, one at a time.
pub fn kv_put(target: &Target) -> Outcome<Round> {
    let (servers, client) = deploy(target, Setup::jetstream(LAZY), 1, bucket())?;
    let mut clients = [(client, 0_usize)];
    Ok(Box::new(move |target| {
        one_at_a_time(target, &servers, &mut clients, |(client, key), _| {
            *key += 1;
            client.request(format_args!("s.{key}"), VALUE)
        })
    }))
}

/// One message at a time passes through a source into an aggregate stream, and on to its consumer.
pub fn sources(target: &Target, count: usize) -> Outcome<Round> {
    const ACTIVE_MAX: usize = 50;
    let servers = vec![Server::start(target, Setup::jetstream(LAZY))?];
    let mut reader = servers[0].requester()?;
    create_streams(&mut reader, count, 1)?;
    let sources: Vec<_> = (0..count)
        .map(|it| json!({"name": format!("T{it}")}))
        .collect();
    let (servers, mut client) = deploy_on(target, servers, 1, json!({"sources": sources}))?;
    create_consumers(&mut client, 1, |_| ordered(reader.inbox(), "", "all"))?;
    reader.deliveries(publish_to_each(&mut client, count)?)?;
    settle(&servers)?;
    Ok(Box::new(move |target| {
        let cost = repeat(target, &servers, |number| {
            client.request(format_args!("t.{}", number % count.min(ACTIVE_MAX)), VALUE)?;
            reader.deliveries(1)?;
            Ok(1)
        })?;
        cost.with_memory(&servers)
    }))
}
