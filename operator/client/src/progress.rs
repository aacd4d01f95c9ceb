//! Progress on standard error: a bar on a terminal, and otherwise a line now and then.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

const LINE_EVERY: Duration = Duration::from_secs(5);
const TEMPLATE: &str = "{msg} {wide_bar} {human_pos}/{human_len} {prefix} ({eta} left)";

/// A closed standard error must not interrupt a cut-over, as `eprintln!` would.
pub fn say(stream: &str, text: impl std::fmt::Display) {
    writeln!(std::io::stderr(), "{stream}: {text}").ok();
}

pub struct Progress {
    stream: String,
    activity: &'static str,
    unit: &'static str,
    total: u64,
    bar: Option<ProgressBar>,
    last_line: Instant,
}

impl Progress {
    pub fn new(stream: &str, activity: &'static str, total: u64, unit: &'static str) -> Progress {
        let bar = std::io::stderr().is_terminal().then(|| {
            ProgressBar::new(total)
                .with_style(ProgressStyle::with_template(TEMPLATE).expect("the template is valid"))
                .with_message(format!("{stream}: {activity}"))
                .with_prefix(unit)
        });
        Progress {
            stream: stream.to_owned(),
            activity,
            unit,
            total,
            bar,
            last_line: Instant::now(),
        }
    }

    pub fn set(&mut self, done: u64) {
        let Progress {
            activity,
            total,
            unit,
            ..
        } = *self;
        let done = done.min(total);
        if let Some(bar) = &self.bar {
            bar.set_position(done);
        } else if self.last_line.elapsed() >= LINE_EVERY {
            self.last_line = Instant::now();
            say(
                &self.stream,
                format_args!("{activity} {done}/{total} {unit}"),
            );
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}
