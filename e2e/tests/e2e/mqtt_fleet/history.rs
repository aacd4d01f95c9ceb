//! Everything that happened in a run, and the part of it that explains a violation.

use std::fmt::{self, Write as _};
use std::time::{SystemTime, UNIX_EPOCH};

/// The actor that causes and ends the faults.
pub const FAULTS: &str = "faults";
const VIOLATIONS_SHOWN: usize = 3;
const EVENTS_SHOWN: usize = 60;

/// The index of an event. All devices run on one thread, so it orders what they did and saw.
pub type Tick = usize;

struct Event {
    at: SystemTime,
    actor: String,
    message: Option<usize>,
    text: String,
}

/// With the time of day in UTC, to compare with the brokers' logs.
impl fmt::Display for Event {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = self.at.duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds = time.as_secs();
        write!(
            out,
            "{:02}:{:02}:{:02}.{:03} {} {}",
            seconds / 3600 % 24,
            seconds / 60 % 60,
            seconds % 60,
            time.subsec_millis(),
            self.actor,
            self.text
        )?;
        match self.message {
            Some(id) => write!(out, " (message {id})"),
            None => Ok(()),
        }
    }
}

#[derive(Clone)]
pub struct Violation {
    actor: String,
    message: Option<usize>,
    text: String,
}

impl Violation {
    pub fn new(actor: &str, message: Option<usize>, text: &str) -> Violation {
        Violation {
            actor: actor.to_owned(),
            message,
            text: text.to_owned(),
        }
    }
}

/// Text that a panic prints as it is.
pub struct Report(String);

impl fmt::Debug for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

#[derive(Default)]
pub struct History(Vec<Event>);

impl History {
    pub fn add(&mut self, actor: &str, message: Option<usize>, text: String) -> Tick {
        self.0.push(Event {
            at: SystemTime::now(),
            actor: actor.to_owned(),
            message,
            text,
        });
        self.0.len() - 1
    }

    /// An error if there are violations. It has the events behind the first few.
    pub fn report(&self, violations: &[Violation]) -> Result<(), Report> {
        if violations.is_empty() {
            return Ok(());
        }
        let mut text = format!("{} violations\n", violations.len());
        for it in violations.iter().take(VIOLATIONS_SHOWN) {
            let message = it.message.map(|id| format!(" (message {id})"));
            let message = message.unwrap_or_default();
            writeln!(text, "\n{} {}{message}:", it.actor, it.text).unwrap();
            for event in self.context(it) {
                writeln!(text, "  {event}").unwrap();
            }
        }
        Err(Report(text))
    }

    /// The events of the message, the faults, and the connections and subscriptions of the actor. A quarter of them
    /// precede the publish. Without a message they are the last ones.
    fn context(&self, violation: &Violation) -> Vec<&Event> {
        let is_relevant = |event: &&Event| match event.message {
            Some(_) => event.message == violation.message,
            None => event.actor == violation.actor || event.actor == FAULTS,
        };
        let events = Vec::from_iter(self.0.iter().filter(is_relevant));
        let start = match events.iter().position(|it| it.message.is_some()) {
            Some(publish) => publish.saturating_sub(EVENTS_SHOWN / 4),
            None => events.len().saturating_sub(EVENTS_SHOWN),
        };
        events.into_iter().skip(start).take(EVENTS_SHOWN).collect()
    }
}

impl fmt::Display for History {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|event| writeln!(out, "{event}"))
    }
}
