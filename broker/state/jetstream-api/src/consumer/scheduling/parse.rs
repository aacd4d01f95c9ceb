//! Reads and validates the scheduling settings in a consumer's metadata.

use std::fmt::Display;

use subject::pattern::tokens;

use super::{OrderBy, Priority, Scheduling, intersect};
use crate::config::StreamConfig;
use crate::consumer::config::dead_letter::refusal;
use crate::consumer::config::{AckPolicy, ConsumerConfig, DeliverPolicy, ReplayPolicy};
use crate::error::ApiError;
use crate::keys::*;

const MAX_TOKEN_POSITION: u64 = 16;
const MAX_PRIORITIES: usize = 16;
const MAX_WEIGHT: u64 = 1000;
/// The highest value of `max-in-flight-per-tenant` and `max-delayed`.
const MAX_MESSAGES: u64 = 1_000_000;
/// Most filters of a consumer with scheduling settings. They are limited because each lane's search is built from them.
const MAX_FILTERS: usize = 64;

fn invalid(key: &str, problem: impl Display) -> ApiError {
    refusal(format!("metadata {key} {problem}"))
}

impl ConsumerConfig {
    /// `None` for an ordinary consumer. An older release may have stored invalid settings, which have no effect.
    pub fn scheduling(&self) -> Option<Scheduling> {
        self.parse_scheduling().ok().flatten()
    }

    pub fn check_scheduling(&self) -> Result<(), ApiError> {
        self.parse_scheduling().map(drop)
    }

    /// Refuses a setting that fits none of the subjects that this consumer can receive from the stream. With such a
    /// setting, all messages would have the same key, tenant or priority.
    pub fn check_scheduling_fits(&self, stream: &StreamConfig) -> Result<(), ApiError> {
        let stores_other_subjects = stream.mirror.is_some()
            || !stream.sources.is_empty()
            || stream.subject_transform.is_some()
            || stream.dead_letter_origins().next().is_some();
        let Some(settings) = self.scheduling().filter(|_| !stores_other_subjects) else {
            return Ok(());
        };
        let mut subjects = Vec::from_iter(stream.subjects.iter().map(|it| it.as_bytes().to_vec()));
        if self.filters().next().is_some() {
            subjects = intersect(&subjects, &Vec::from_iter(self.filters()));
        }
        let fits_none = |fits: &dyn Fn(&[u8]) -> bool| {
            !subjects.is_empty() && !subjects.iter().any(|subject| fits(subject))
        };
        let key_token = match &settings.order_by {
            Some(OrderBy::Tokens(indexes)) => indexes.last().copied(),
            _ => None,
        };
        for (key, index) in [(ORDER_BY, key_token), (FAIR_BY, settings.fair_by)] {
            if let Some(index) = index.filter(|index| fits_none(&|it| has_token(it, *index))) {
                let position = index + 1;
                let problem = format!("names token {position}, which no subject of the stream has");
                return Err(invalid(key, problem));
            }
        }
        for Priority { filter, .. } in &settings.priorities {
            if fits_none(&|it| subject::overlaps(filter.as_bytes(), it)) {
                let problem = format!("has {filter}, which is outside the stream's subjects");
                return Err(invalid(PRIORITIES, problem));
            }
        }
        Ok(())
    }

    /// Refuses an update that would put messages into other lanes.
    pub fn check_same_lanes(&self, new: &ConsumerConfig) -> Result<(), ApiError> {
        let [old, new] = [self, new].map(|config| config.scheduling().unwrap_or_default());
        let [old_filters, new_filters] =
            [&old, &new].map(|it| it.priorities.iter().map(|priority| &priority.filter));
        let (key, what) = if old.order_by != new.order_by {
            (ORDER_BY, "")
        } else if old.fair_by != new.fair_by {
            (FAIR_BY, "")
        } else if !old_filters.eq(new_filters) {
            (PRIORITIES, ", except for its weights")
        } else {
            return Ok(());
        };
        let problem = format!("cannot be added, changed or removed{what}; create a new consumer");
        Err(invalid(key, problem))
    }

    fn parse_scheduling(&self) -> Result<Option<Scheduling>, ApiError> {
        let Some(first) = SCHEDULING
            .iter()
            .find(|key| self.metadata.contains_key(**key))
        else {
            return Ok(None);
        };
        for (key, needed) in [
            (ON_MAX_DELIVER, ORDER_BY),
            (TENANT_CAP, FAIR_BY),
            (PRIORITY_MODE, PRIORITIES),
        ] {
            if self.setting(key).is_some() && self.setting(needed).is_none() {
                return Err(invalid(key, format_args!("requires {needed}")));
            }
        }
        self.check_can_be_scheduled(first)?;
        let is_strict = self.choice(PRIORITY_MODE, "strict", "weighted")? == Some(true);
        let order_by = self.setting(ORDER_BY).map(|text| self.order_by(text));
        let fair_by = self.setting(FAIR_BY).map(|text| self.token(FAIR_BY, text));
        let priorities = (self.setting(PRIORITIES)).map(|text| self.priorities(text, is_strict));
        Ok(Some(Scheduling {
            blocks: order_by.is_some() && self.blocks()?,
            order_by: order_by.transpose()?,
            fair_by: fair_by.transpose()?,
            max_in_flight_per_tenant: self.message_count(TENANT_CAP)?,
            priorities: priorities.transpose()?.unwrap_or_default(),
            is_strict,
            max_delayed: self.message_count(MAX_DELAYED)?,
        }))
    }

    fn setting(&self, key: &str) -> Option<&str> {
        self.metadata.get(key).map(|value| value.trim())
    }

    fn check_can_be_scheduled(&self, key: &str) -> Result<(), ApiError> {
        let problem = if self.ack_policy != AckPolicy::Explicit {
            "requires the ack policy explicit".to_owned()
        } else if self.deliver_policy == DeliverPolicy::LastPerSubject {
            "cannot be combined with the deliver policy last_per_subject".to_owned()
        } else if self.replay_policy == ReplayPolicy::Original {
            "cannot be combined with the replay policy original".to_owned()
        } else if self.is_copying() {
            "cannot be set on the consumer of a mirror or source".to_owned()
        } else if self.filters().count() > MAX_FILTERS {
            format!("allows at most {MAX_FILTERS} filter subjects")
        } else {
            return Ok(());
        };
        Err(invalid(key, problem))
    }

    /// Parses a setting with two allowed values: true for `yes`, false for `no`, and `None` if it is unset.
    fn choice(&self, key: &str, yes: &str, no: &str) -> Result<Option<bool>, ApiError> {
        match self.setting(key) {
            Some(value) if value != yes && value != no => {
                Err(invalid(key, format_args!("must be {yes} or {no}")))
            }
            value => Ok(value.map(|value| value == yes)),
        }
    }

    fn message_count(&self, key: &str) -> Result<Option<u64>, ApiError> {
        let problem = || {
            invalid(
                key,
                format_args!("must be a number from 1 to {MAX_MESSAGES}"),
            )
        };
        let count = |text| number(text, MAX_MESSAGES).ok_or_else(problem);
        self.setting(key).map(count).transpose()
    }

    fn blocks(&self) -> Result<bool, ApiError> {
        let has_dead_letters = self.dead_letter_stream().is_some();
        match self.choice(ON_MAX_DELIVER, "block", "continue")? {
            Some(true) if has_dead_letters => Err(invalid(
                ON_MAX_DELIVER,
                format_args!("cannot be block with {}", DEAD_LETTER_STREAM),
            )),
            blocks => Ok(blocks.unwrap_or(!has_dead_letters)),
        }
    }

    fn order_by(&self, text: &str) -> Result<OrderBy, ApiError> {
        if text == "subject" {
            return Ok(OrderBy::Subject);
        }
        let indexes = text.split(',').map(|text| self.token(ORDER_BY, text));
        let mut indexes = indexes.collect::<Result<Vec<_>, _>>()?;
        indexes.sort_unstable();
        match indexes.windows(2).any(|pair| pair[0] == pair[1]) {
            true => Err(invalid(ORDER_BY, "names a token twice")),
            false => Ok(OrderBy::Tokens(indexes)),
        }
    }

    /// Parses a token position, which counts from 1, into an index from 0.
    fn token(&self, key: &str, text: &str) -> Result<usize, ApiError> {
        let Some(position) = number(text, MAX_TOKEN_POSITION) else {
            let what = match key {
                ORDER_BY => "subject, or comma-separated token positions",
                _ => "a token position",
            };
            let problem = format!("must be {what} from 1 to {MAX_TOKEN_POSITION}");
            return Err(invalid(key, problem));
        };
        let index = position as usize - 1;
        match self.has_filter_that(|filter| has_token(filter, index)) {
            true => Ok(index),
            false => Err(invalid(
                key,
                format_args!("names token {position}, which no filter subject of the consumer has"),
            )),
        }
    }

    /// Whether any filter satisfies `fits`. Also true if there are no filters.
    fn has_filter_that(&self, fits: impl Fn(&[u8]) -> bool) -> bool {
        self.filters().next().is_none() || self.filters().any(|filter| fits(filter.as_bytes()))
    }

    fn priorities(&self, text: &str, is_strict: bool) -> Result<Vec<Priority>, ApiError> {
        let entries = text.split(|c: char| c == ',' || c.is_whitespace());
        let entries: Vec<&str> = entries.filter(|entry| !entry.is_empty()).collect();
        if !(1..=MAX_PRIORITIES).contains(&entries.len()) {
            let problem = format!("must list 1 to {MAX_PRIORITIES} subject filters");
            return Err(invalid(PRIORITIES, problem));
        }
        let mut all: Vec<Priority> = Vec::new();
        for entry in entries {
            let priority = priority(entry, is_strict)?;
            let filter = priority.filter.as_str();
            let overlaps = |other: &[u8]| subject::overlaps(filter.as_bytes(), other);
            if let Some(other) = all.iter().find(|other| overlaps(other.filter.as_bytes())) {
                let problem = format!("has overlapping filters: {} and {filter}", other.filter);
                return Err(invalid(PRIORITIES, problem));
            }
            if !self.has_filter_that(overlaps) {
                let problem = format!("has {filter}, which is outside the consumer's filters");
                return Err(invalid(PRIORITIES, problem));
            }
            all.push(priority);
        }
        Ok(all)
    }
}

/// Whether a subject that matches the filter can have a token at this index.
fn has_token(filter: &[u8], index: usize) -> bool {
    tokens(filter).nth(index).is_some() || tokens(filter).last() == Some(b">")
}

fn priority(entry: &str, is_strict: bool) -> Result<Priority, ApiError> {
    let (filter, weight) = match entry.split_once('=') {
        Some(_) if is_strict => {
            let problem = format!("has a weight in {entry:?}, but {PRIORITY_MODE} is strict");
            return Err(invalid(PRIORITIES, problem));
        }
        Some((filter, weight)) => (filter, number(weight, MAX_WEIGHT)),
        None => (entry, is_strict.then_some(1)),
    };
    let Some(weight) = weight else {
        let problem = format!(
            "needs FILTER=WEIGHT with a weight from 1 to {MAX_WEIGHT}, not {entry:?}, unless {PRIORITY_MODE} is strict"
        );
        return Err(invalid(PRIORITIES, problem));
    };
    if !subject::is_valid_subscribe(filter.as_bytes()) {
        let problem = format!("has the invalid subject filter {filter:?}");
        return Err(invalid(PRIORITIES, problem));
    }
    Ok(Priority {
        filter: filter.to_owned(),
        weight: weight as u32,
    })
}

fn number(text: &str, max: u64) -> Option<u64> {
    let number = text.trim().parse().ok();
    number.filter(|number| (1..=max).contains(number))
}
