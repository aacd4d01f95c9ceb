//! Cron patterns of six fields: second, minute, hour, day of the month, month, day of the week.

use jiff::civil::{Date, DateTime};
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Timestamp, ToSpan};

/// A pattern that matches no time within this many days never matches.
const MAX_DAYS: usize = 5 * 366;
const MONTHS: [&str; 12] = [
    "JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
];
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// The values that each field allows.
#[derive(Clone, Debug, PartialEq)]
pub struct Cron {
    seconds: Field,
    minutes: Field,
    hours: Field,
    days: Field,
    months: Field,
    weekdays: Field,
}

/// A set of small numbers.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Field {
    /// Bit `n` stands for `n`.
    bits: u64,
    /// The field was written as `*` or `?`.
    is_star: bool,
}

impl Field {
    fn has(self, value: i8) -> bool {
        self.bits & (1 << value) != 0
    }

    fn from(self, first: i8) -> impl Iterator<Item = i8> {
        (first..60).filter(move |value| self.has(*value))
    }
}

impl Cron {
    pub(super) fn parse(text: &str) -> Option<Cron> {
        let fields: Vec<&str> = text.split_ascii_whitespace().collect();
        let [seconds, minutes, hours, days, months, weekdays] = fields[..] else {
            return None;
        };
        Some(Cron {
            seconds: field(seconds, 0, 59, &[])?,
            minutes: field(minutes, 0, 59, &[])?,
            hours: field(hours, 0, 23, &[])?,
            days: field(days, 1, 31, &[])?,
            months: field(months, 1, 12, &MONTHS)?,
            weekdays: field(weekdays, 0, 6, &WEEKDAYS)?,
        })
    }

    /// The first matching time after `now_ns`, nanoseconds since 1970.
    pub(super) fn next_ns(&self, now_ns: i64, time_zone: &TimeZone) -> Option<i64> {
        let now = Timestamp::from_nanosecond(now_ns.into()).ok()?;
        let local = time_zone.to_datetime(now);
        let mut days = local.date().series(1.day()).take(MAX_DAYS);
        days.find_map(|date| match self.has_day(date) {
            true => self.next_of_day(date, local, now, time_zone),
            false => None,
        })
    }

    /// Whether the pattern matches a date. If both the day of the month and the weekday are restricted, either may match.
    fn has_day(&self, date: Date) -> bool {
        let day = self.days.has(date.day());
        let weekday = self.weekdays.has(date.weekday().to_sunday_zero_offset());
        let matches = match self.days.is_star || self.weekdays.is_star {
            true => day && weekday,
            false => day || weekday,
        };
        matches && self.months.has(date.month())
    }

    fn next_of_day(
        &self,
        date: Date,
        local: DateTime,
        now: Timestamp,
        time_zone: &TimeZone,
    ) -> Option<i64> {
        // On the current day, start the search at the current hour and minute.
        let is_today = local.date() == date;
        let first_hour = if is_today { local.hour() } else { 0 };
        for hour in self.hours.from(first_hour) {
            let is_now = is_today && hour == first_hour;
            let first_minute = if is_now { local.minute() } else { 0 };
            for minute in self.minutes.from(first_minute) {
                for second in self.seconds.from(0) {
                    let time = date.at(hour, minute, second, 0);
                    let found = instant(time, now, time_zone);
                    if found.is_some() {
                        return found;
                    }
                }
            }
        }
        None
    }
}

/// The first instant after `now` at which the local time in the time zone is `time`, if any.
fn instant(time: DateTime, now: Timestamp, time_zone: &TimeZone) -> Option<i64> {
    let offsets = match time_zone.to_ambiguous_timestamp(time).offset() {
        AmbiguousOffset::Gap { .. } => [None, None],
        AmbiguousOffset::Unambiguous { offset } => [Some(offset), None],
        AmbiguousOffset::Fold { before, after } => [Some(before), Some(after)],
    };
    let instants = offsets.into_iter().flatten();
    let instant = instants
        .filter_map(|offset| offset.to_timestamp(time).ok())
        .find(|instant| *instant > now)?;
    i64::try_from(instant.as_nanosecond()).ok()
}

/// Reads a list of values, ranges and steps.
fn field(text: &str, first: u32, last: u32, names: &[&str]) -> Option<Field> {
    let mut bits = 0;
    for part in text.split(',') {
        let (range, step) = match part.split_once('/') {
            Some((range, step)) => (range, Some(number(step).filter(|step| *step > 0)?)),
            None => (part, None),
        };
        let (low, high) = match range.split_once('-') {
            _ if is_star(range) => (first, last),
            Some((low, high)) => (value(low, first, names)?, value(high, first, names)?),
            None => {
                let value = value(range, first, names)?;
                (value, if step.is_some() { last } else { value })
            }
        };
        if low < first || high > last || low > high {
            return None;
        }
        let step = usize::try_from(step.unwrap_or(1)).ok()?;
        bits |= (low..=high)
            .step_by(step)
            .fold(0, |bits, value| bits | 1 << value);
    }
    Some(Field {
        bits,
        is_star: is_star(text),
    })
}

fn is_star(text: &str) -> bool {
    text == "*" || text == "?"
}

/// Parses a number, or the name of a month or weekday.
fn value(text: &str, first: u32, names: &[&str]) -> Option<u32> {
    let mut known = (first..).zip(names);
    match known.find(|(_, name)| name.eq_ignore_ascii_case(text)) {
        Some((value, _)) => Some(value),
        None => number(text),
    }
}

fn number(text: &str) -> Option<u32> {
    match text.bytes().all(|byte| byte.is_ascii_digit()) {
        true => text.parse().ok(),
        false => None,
    }
}
