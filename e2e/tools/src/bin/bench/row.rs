//! Runs the rounds of one workload on both servers in turn.

use crate::Outcome;
use crate::figures::{Figures, Metric};
use crate::options::Options;
use crate::target::Target;

/// Measures one round. It owns the servers and clients that the rounds share.
pub type Round = Box<dyn FnMut(&Target) -> Outcome<Figures>>;
type Prepare = dyn Fn(&Target) -> Outcome<Round>;

pub struct Row {
    pub name: String,
    prepare: Box<Prepare>,
    has_reference: bool,
    /// What the reference runs instead, if it lacks the feature.
    substitute: Option<Box<Prepare>>,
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

    /// Returns the results of the reference and of Weir.
    pub fn run(&self, options: &Options) -> [Results; 2] {
        let mut sides = options.programs.each_ref().map(|program| {
            (
                Target::new(program, options.conditions),
                None,
                Results::default(),
            )
        });
        let prepares = [
            self.substitute.as_ref().unwrap_or(&self.prepare),
            &self.prepare,
        ];
        for _ in 0..options.rounds {
            let turns = sides.iter_mut().zip(prepares);
            for ((target, prepared, results), prepare) in
                turns.skip(usize::from(!self.has_reference))
            {
                if results.error.is_some() {
                    continue;
                }
                let outcome = target.with_timeout(|| {
                    let mut round = prepared.take().map_or_else(|| prepare(target), Ok)?;
                    let figures = round(target)?;
                    *prepared = Some(round);
                    Ok(figures)
                });
                match outcome {
                    Ok(figures) => results.rounds.push(figures),
                    Err(error) => results.error = Some(error.to_string()),
                }
            }
        }
        sides.map(|(.., results)| results)
    }
}
