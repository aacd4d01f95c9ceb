//! Idle connections.

use super::several;
use crate::Outcome;
use crate::figures::{Figures, Metric};
use crate::measure::{self, cost, memory};
use crate::row::Round;
use crate::server::{Server, Setup};
use crate::target::Target;

const CONNECTIONS: usize = 4000;
const SUBSCRIPTIONS: usize = 4;

/// An operation accepts one connection with its subscriptions.
pub fn accept(target: &Target) -> Outcome<Figures> {
    let servers = [Server::start(target, Setup::default())?];
    let (before, mut held) = (memory(&servers)?.1, Vec::new());
    let cost = cost(&servers, || {
        for number in 0..target.size(CONNECTIONS) {
            let mut client = servers[0].connect()?;
            for sid in 0..SUBSCRIPTIONS {
                client.queue(format_args!("SUB idle.{number}.{sid} {sid}"));
            }
            client.sync()?;
            held.push(client);
        }
        Ok(held.len())
    })?;
    let mut figures = cost.with_memory(&servers)?;
    let each = (memory(&servers)?.1 - before) * 1024.0 / held.len() as f64;
    figures.push((Metric::Lower("KiB each"), each));
    Ok(figures)
}

pub fn at_rest(target: &Target, count: usize) -> Outcome<Round> {
    let servers = [Server::start(target, Setup::default())?];
    let mut clients = several(count, |_| servers[0].connect())?;
    measure::come_to_rest(target);
    Ok(Box::new(move |target| {
        let figures = vec![measure::idle(target, &servers)?, memory(&servers)?];
        clients[0].sync()?;
        Ok(figures)
    }))
}
