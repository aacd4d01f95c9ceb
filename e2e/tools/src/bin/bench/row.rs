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

    /// Returns the results of the reference and of Weir.
    pub fn run(&self, options: &Options) -> [Results; 2] {
        let mut sides = options.programs.each_ref().map(|program| {
            (
                Target::new(program, options.conditions),
                None,
                Results::default(),
            )
        });
        for _ in 0..options.rounds {
            for (target, prepared, results) in &mut sides[usize::from(!self.has_reference)..] {
                if results.error.is_some() {
                    continue;
                }
                let outcome = target.with_timeout(|| {
                    let mut round = prepared.take().map_or_else(|| (self.prepare)(target), Ok)?;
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
