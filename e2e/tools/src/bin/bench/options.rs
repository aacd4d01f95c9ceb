//! The command line.

use std::num::NonZeroUsize;
use std::time::Duration;

use crate::Outcome;

const USAGE: &str =
    "usage: bench REFERENCE_SERVER WEIR_SERVER [ROUNDS] [PART_OF_NAME ...] [OPTION ...]
       bench growth DIRECTORY SERVER ...
       bench mqtt [ROUNDS] NAME=PROGRAM ... [CASE ...]
       bench fleet NAME=PROGRAM ... [--shrink N] [--memory MIB] [CASE ...]

  --list          print the names of the rows, as SECTION/ROW, without running them
  --published     run the rows that docs/reference/benchmarks.md shows, and print their tables
  --skip PART     leave out the rows with this in their name
  --slow-disk     add 10 ms to fsyncs and reads; needs strace
  --seconds S     how long a round applies its load (default 0.5)
  --timeout S     the longest that a round may take with its set-up (default 300)
  --shrink N      divide the sizes by N, to try the rows out

A $ in PART_OF_NAME matches the end of the name.";
const ROUNDS: usize = 5;
/// Rows with this in their name run only if a filter has it too.
const ON_REQUEST: &str = "huge";

/// The options that affect a measurement.
#[derive(Clone, Copy)]
pub struct Conditions {
    pub duration: Duration,
    pub timeout: Duration,
    pub shrink: NonZeroUsize,
    pub has_slow_disk: bool,
    /// The time from one operation to the next in a paced row.
    pub interval: Option<Duration>,
}

impl Default for Conditions {
    fn default() -> Self {
        Conditions {
            duration: Duration::from_millis(500),
            timeout: Duration::from_secs(300),
            shrink: NonZeroUsize::MIN,
            has_slow_disk: false,
            interval: None,
        }
    }
}

#[derive(Default)]
pub struct Options {
    /// The reference, then Weir.
    pub programs: [String; 2],
    pub rounds: usize,
    pub conditions: Conditions,
    pub only_lists: bool,
    pub is_published: bool,
    filters: Vec<String>,
    skipped: Vec<String>,
}

impl Options {
    pub fn parse(arguments: Vec<String>) -> Outcome<Options> {
        Options::try_parse(arguments.into_iter()).ok_or(USAGE.into())
    }

    fn try_parse(mut arguments: impl Iterator<Item = String>) -> Option<Options> {
        let seconds = |text: String| Duration::try_from_secs_f64(text.parse().ok()?).ok();
        let (mut options, mut positional) = (Options::default(), Vec::new());
        while let Some(argument) = arguments.next() {
            match &*argument {
                "--list" => options.only_lists = true,
                "--published" => options.is_published = true,
                "--skip" => options.skipped.push(arguments.next()?),
                "--slow-disk" => options.conditions.has_slow_disk = true,
                "--seconds" => options.conditions.duration = seconds(arguments.next()?)?,
                "--timeout" => options.conditions.timeout = seconds(arguments.next()?)?,
                "--shrink" => options.conditions.shrink = arguments.next()?.parse().ok()?,
                unknown if unknown.starts_with("--") => return None,
                _ => positional.push(argument),
            }
        }
        let (programs, rest) = positional.split_first_chunk()?;
        options.programs = programs.clone();
        (options.rounds, options.filters) = match rest.first().map(|it| it.parse()) {
            Some(Ok(0)) => return None,
            Some(Ok(rounds)) => (rounds, rest[1..].to_vec()),
            _ => (ROUNDS, rest.to_vec()),
        };
        Some(options)
    }

    pub fn selects(&self, section: &str, row: &str) -> bool {
        let name = format!("{section}/{row}$");
        let mut matching = self.filters.iter().filter(|part| name.contains(*part));
        let is_selected = match name.contains(ON_REQUEST) {
            true => matching.any(|part| part.contains(ON_REQUEST)),
            false => self.filters.is_empty() || matching.next().is_some(),
        };
        is_selected && !self.skipped.iter().any(|part| name.contains(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Option<Options> {
        Options::try_parse(line.split(' ').map(String::from))
    }

    #[test]
    fn filters_select_sections_and_rows() {
        let options = parse("a b 2 app/ fetch --skip R3").unwrap();
        assert_eq!(options.rounds, 2);
        assert!(options.selects("app", "queue R1"));
        assert!(options.selects("jetstream", "fetch"));
        assert!(!options.selects("jetstream", "consume"));
        assert!(!options.selects("app", "queue R3"));
        assert!(!options.selects("app", "queue R1 huge"));
        assert!(parse("a b huge").unwrap().selects("app", "queue R1 huge"));
    }

    #[test]
    fn a_dollar_matches_the_end_of_a_name() {
        let options = parse("reference weir 1 put$").unwrap();
        assert_eq!((&*options.programs[1], options.rounds), ("weir", 1));
        assert!(options.selects("single", "KV put"));
        assert!(!options.selects("single", "KV put, 16 clients"));
    }

    #[test]
    fn invalid_arguments_are_refused() {
        for line in [
            "a",
            "a b 0",
            "a b --shrink 0",
            "a b --seconds -1",
            "a b --skip",
            "a b --fast",
        ] {
            assert!(parse(line).is_none(), "{line}");
        }
    }
}
