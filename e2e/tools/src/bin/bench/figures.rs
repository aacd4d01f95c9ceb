//! The quantities that workloads measure.

/// The results of one round.
pub type Figures = Vec<(Metric, f64)>;

/// A quantity with its unit, and the direction in which it is better.
#[derive(Clone, Copy, PartialEq)]
pub enum Metric {
    Lower(&'static str),
    Higher(&'static str),
    /// Explains other figures, and is never a loss.
    Neutral(&'static str),
}

impl Metric {
    pub fn name(self) -> &'static str {
        let (Metric::Lower(name) | Metric::Higher(name) | Metric::Neutral(name)) = self;
        name
    }

    /// Whether Weir's figure is worse than the reference's.
    pub fn is_loss(self, weir: f64, reference: f64) -> bool {
        match self {
            Metric::Lower(_) => weir > reference,
            Metric::Higher(_) => weir < reference,
            Metric::Neutral(_) => false,
        }
    }
}

/// User and system time of all servers for one operation.
pub const CPU: Metric = Metric::Lower("CPU, µs");
/// The CPU of a model that makes only the necessary system calls.
pub const FLOOR: Metric = Metric::Neutral("Floor, µs");
pub const RATE: Metric = Metric::Higher("Per second");
/// The resident sets of all servers.
pub const MEMORY: Metric = Metric::Lower("Memory, MiB");
pub const IDLE: Metric = Metric::Lower("Idle, millicores");
pub const SECONDS: Metric = Metric::Lower("Seconds");
pub const P50: Metric = Metric::Lower("p50, ms");
pub const P99: Metric = Metric::Lower("p99, ms");
pub const P999: Metric = Metric::Lower("p99.9, ms");
pub const SLEEPS: Metric = Metric::Lower("Thread sleeps");
pub const LONGEST: Metric = Metric::Lower("Longest, ms");

/// A sample of at least one value.
pub struct Sample(Vec<f64>);

impl Sample {
    pub fn new(mut values: Vec<f64>) -> Option<Sample> {
        values.sort_by(f64::total_cmp);
        (!values.is_empty()).then_some(Sample(values))
    }

    /// Interpolates between the two nearest values.
    pub fn quantile(&self, fraction: f64) -> f64 {
        let rank = fraction * (self.0.len() - 1) as f64;
        let (below, above) = (self.0[rank as usize], self.0[rank.ceil() as usize]);
        below + (above - below) * rank.fract()
    }

    pub fn median(&self) -> f64 {
        self.quantile(0.5)
    }
}
