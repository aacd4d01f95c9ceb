//! `bench mqtt`: the same work over MQTT 3.1.1 on Weir, Mosquitto and nats-server, interleaved in one run.
//!
//! Each figure is printed as its median, with the lowest and highest of the rounds.

mod devices;
pub mod fleet;
mod flow;
mod server;

use server::{Kind, Server};

use crate::Outcome;

const USAGE: &str = "usage: bench mqtt [ROUNDS] [weir=PROGRAM] [mosquitto=PROGRAM] [nats-server=PROGRAM] [qos0] [qos1] [stream] [stored] [devices]";
const CASES: [&str; 5] = ["qos0", "qos1", "stream", "stored", "devices"];
const ROUNDS: usize = 5;
const STORED_SESSIONS: usize = 100_000;
/// It would need 8 GB for as many as the others.
const NATS_SERVER_STORED_SESSIONS: usize = 2_000;

pub fn compare(arguments: &[String]) -> Outcome<()> {
    let (mut rounds, mut programs, mut cases) = (ROUNDS, Vec::new(), Vec::new());
    for argument in arguments.iter().cloned() {
        match argument.split_once('=') {
            Some((name, program)) => {
                programs.push((Kind::named(name).ok_or(USAGE)?, program.to_owned()))
            }
            None if CASES.contains(&&*argument) => cases.push(argument),
            None => rounds = argument.parse().map_err(|_| USAGE)?,
        }
    }
    if programs.is_empty() || rounds == 0 {
        return Err(USAGE.into());
    }
    crate::raise_file_limit()?;

    let is_chosen = |case: &str| cases.is_empty() || cases.iter().any(|it| it == case);
    let mut flows = Vec::new();
    for (kind, program) in &programs {
        for (case, qos) in [("qos0", 0), ("qos1", 1), ("stored", 1)] {
            if !is_chosen(case) {
                continue;
            }
            let server = Server::start(*kind, program)?;
            let stored = match (case, kind) {
                ("stored", Kind::NatsServer) => NATS_SERVER_STORED_SESSIONS,
                ("stored", _) => STORED_SESSIONS,
                _ => 0,
            };
            devices::store(&server, stored)?;
            let name = format!("{kind:?}, QoS {qos}, {stored} stored sessions");
            flows.push((Row::new(name, flow::FIGURES), server, qos));
        }
        if is_chosen("stream") && !matches!(kind, Kind::Mosquitto) {
            let row = Row::new(
                format!("{kind:?}, QoS 1, also into a stream"),
                flow::FIGURES,
            );
            flows.push((
                row,
                Server::start_capturing(*kind, program, flow::TOPIC)?,
                1,
            ));
        }
    }
    for _ in 0..rounds {
        for (row, server, qos) in &mut flows {
            row.add(flow::measure(server, *qos))?;
        }
    }
    flows.drain(..).for_each(|(row, ..)| row.print());

    for (kind, program) in programs.iter().filter(|_| is_chosen("devices")) {
        let mut row = Row::new(
            format!("{kind:?}, {} devices", devices::COUNT),
            devices::FIGURES,
        );
        for _ in 0..rounds {
            row.add(devices::measure(&Server::start(*kind, program)?))?;
        }
        row.print();
    }
    Ok(())
}

/// The rounds of one case on one server.
struct Row<const N: usize> {
    name: String,
    figures: [&'static str; N],
    rounds: Vec<[f64; N]>,
}

impl<const N: usize> Row<N> {
    fn new(name: String, figures: [&'static str; N]) -> Self {
        Row {
            name,
            figures,
            rounds: Vec::new(),
        }
    }

    fn add(&mut self, round: Outcome<[f64; N]>) -> Outcome<()> {
        self.rounds
            .push(round.map_err(|error| format!("{}: {error}", self.name))?);
        Ok(())
    }

    /// The values of one figure, in ascending order.
    fn sorted(&self, index: usize) -> Vec<f64> {
        let mut values: Vec<f64> = self.rounds.iter().map(|round| round[index]).collect();
        values.sort_by(f64::total_cmp);
        values
    }

    fn median(&self, index: usize) -> f64 {
        self.sorted(index)[self.rounds.len() / 2]
    }

    fn print(&self) {
        print!("{:<42}", self.name);
        for (index, figure) in self.figures.iter().enumerate() {
            let values = self.sorted(index);
            let [low, median, high] = [0, values.len() / 2, values.len() - 1].map(|at| values[at]);
            let digits = if median < 100.0 { 2 } else { 0 };
            print!("  {figure} {median:.digits$} ({low:.digits$} to {high:.digits$})");
        }
        println!();
    }
}
