//! Runs the rounds of one workload on both servers in turn.

use std::time::Duration;

use crate::Outcome;
use crate::figures::{FLOOR, Figures, Metric};
use crate::options::Options;
use crate::target::Target;

/// Measures one round. It owns the servers and clients that the rounds share.
pub type Round = Box<dyn FnMut(&Target) -> Outcome<Figures>>;
type Prepare = dyn Fn(&Target) -> Outcome<Round>;
type Floor = dyn Fn(&Target) -> Outcome<f64>;

const REFERENCE: usize = 0;
const WEIR: usize = 1;
/// Short and paced rows have this many times the rounds.
const ROUNDS_FACTOR: usize = 3;
/// 500 operations a second.
const PACED_INTERVAL: Duration = Duration::from_millis(2);

/// How the two servers take turns.
#[derive(Clone, Copy, PartialEq)]
pub enum Schedule {
    /// They alternate, and so does the one that begins a round.
    Alternating,
    /// More rounds of half the time, for figures that drift with the state of the machine.
    Short,
    /// More rounds, with operations at a fixed interval.
    Paced,
    /// One server finishes before the other starts, for figures that even a waiting server would disturb.
    Consecutive,
}

impl Schedule {
    fn turns(self, rounds: usize) -> Vec<usize> {
        let rounds = match self {
            Schedule::Alternating => rounds,
            Schedule::Short | Schedule::Paced => rounds * ROUNDS_FACTOR,
            Schedule::Consecutive => return [vec![REFERENCE; rounds], vec![WEIR; rounds]].concat(),
        };
        let pattern = [REFERENCE, WEIR, WEIR, REFERENCE];
        pattern.into_iter().cycle().take(2 * rounds).collect()
    }
}

pub struct Row {
    pub name: String,
    prepare: Box<Prepare>,
    has_reference: bool,
    /// What the reference runs instead, if it lacks the feature.
    substitute: Option<Box<Prepare>>,
    floor: Option<Box<Floor>>,
    schedule: Schedule,
}

/// The rounds on one server, up to its first failure.
#[derive(Default)]
pub struct Results {
    pub rounds: Vec<Figures>,
    pub error: Option<String>,
}

impl Results {
    pub fn values(&self, metric: Metric) -> Vec<f64> {
        let figures = self.rounds.iter().flatten();
        figures.filter(|it| it.0 == metric).map(|it| it.1).collect()
    }
}

/// A row whose rounds share one set-up.
pub fn shared(
    name: impl Into<String>,
    prepare: impl Fn(&Target) -> Outcome<Round> + 'static,
) -> Row {
    Row {
        name: name.into(),
        prepare: Box::new(prepare),
        has_reference: true,
        substitute: None,
        floor: None,
        schedule: Schedule::Alternating,
    }
}

/// A row that starts new servers in each round.
pub fn fresh(
    name: impl Into<String>,
    round: impl Fn(&Target) -> Outcome<Figures> + Copy + 'static,
) -> Row {
    shared(name, move |_| Ok(Box::new(round)))
}

impl Row {
    pub fn without_reference(mut self) -> Row {
        self.has_reference = false;
        self
    }

    /// Gives the reference a workload of its own.
    pub fn against(mut self, prepare: impl Fn(&Target) -> Outcome<Round> + 'static) -> Row {
        self.substitute = Some(Box::new(prepare));
        self
    }

    /// Measures a [floor](crate::workloads::floor) after each of Weir's rounds.
    pub fn with_floor(mut self, floor: impl Fn(&Target) -> Outcome<f64> + 'static) -> Row {
        self.floor = Some(Box::new(floor));
        self
    }

    pub fn scheduled(mut self, schedule: Schedule) -> Row {
        self.schedule = schedule;
        self
    }

    /// Returns the results of the reference and of Weir.
    pub fn run(&self, options: &Options) -> [Results; 2] {
        let mut conditions = options.conditions;
        match self.schedule {
            Schedule::Short => conditions.duration /= 2,
            Schedule::Paced => conditions.interval = Some(PACED_INTERVAL),
            Schedule::Alternating | Schedule::Consecutive => {}
        }
        let mut sides = options
            .programs
            .each_ref()
            .map(|program| (Target::new(program, conditions), None, Results::default()));
        let prepares = [
            self.substitute.as_ref().unwrap_or(&self.prepare),
            &self.prepare,
        ];
        let mut turns = self.schedule.turns(options.rounds);
        turns.retain(|&side| side == WEIR || self.has_reference);
        for (turn, &side) in turns.iter().enumerate() {
            let (target, prepared, results) = &mut sides[side];
            if results.error.is_some() {
                continue;
            }
            let outcome = target.with_timeout(|| {
                let mut round = prepared.take().map_or_else(|| prepares[side](target), Ok)?;
                let mut figures = round(target)?;
                // The servers stop after their last turn.
                *prepared = turns[turn + 1..].contains(&side).then_some(round);
                if let Some(floor) = &self.floor
                    && side == WEIR
                {
                    figures.push((FLOOR, floor(target)?));
                }
                Ok(figures)
            });
            match outcome {
                Ok(figures) => results.rounds.push(figures),
                Err(error) => results.error = Some(error.to_string()),
            }
        }
        sides.map(|(.., results)| results)
    }
}
