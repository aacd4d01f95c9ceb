//! The format of pprof: one message of protocol buffers (`profile.proto` of github.com/google/pprof).

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use primitives::varint;

pub struct Profile<'a> {
    /// What the values of each sample are, and their unit.
    pub types: Vec<(&'a str, &'a str)>,
    pub samples: Vec<Sample>,
    pub taken: SystemTime,
    pub duration: Duration,
    /// Kind, unit and length of the time between two samples.
    pub period: (&'a str, &'a str, i64),
}

pub struct Sample {
    /// Names of functions, the innermost first.
    pub stack: Vec<String>,
    pub values: Vec<i64>,
}

// Numbers of the fields of `Profile`.
const SAMPLE_TYPE: u64 = 1;
const SAMPLE: u64 = 2;
const LOCATION: u64 = 4;
const FUNCTION: u64 = 5;
const STRING_TABLE: u64 = 6;
const TIME_NANOS: u64 = 9;
const DURATION_NANOS: u64 = 10;
const PERIOD_TYPE: u64 = 11;
const PERIOD: u64 = 12;

pub fn encode(profile: &Profile<'_>) -> Vec<u8> {
    let mut strings = Strings::default();
    let mut message = Message::default();
    for (kind, unit) in &profile.types {
        message.message(SAMPLE_TYPE, &value_type(&mut strings, kind, unit));
    }
    // Each name is one function at one location of the same number.
    let mut functions: HashMap<&str, u64> = HashMap::new();
    for sample in &profile.samples {
        let mut encoded = Message::default();
        for name in &sample.stack {
            let next = functions.len() as u64 + 1;
            let id = *functions.entry(name).or_insert(next);
            encoded.number(1, id);
        }
        for value in &sample.values {
            encoded.number(2, *value as u64);
        }
        message.message(SAMPLE, &encoded);
    }
    for (name, id) in functions {
        let (mut line, mut location, mut function) = <(Message, Message, Message)>::default();
        line.number(1, id);
        location.number(1, id);
        location.message(4, &line);
        message.message(LOCATION, &location);
        function.number(1, id);
        function.number(2, strings.index(name));
        message.message(FUNCTION, &function);
    }
    let taken = profile.taken.duration_since(UNIX_EPOCH).unwrap_or_default();
    message.number(TIME_NANOS, taken.as_nanos() as u64);
    message.number(DURATION_NANOS, profile.duration.as_nanos() as u64);
    let (kind, unit, period) = profile.period;
    message.message(PERIOD_TYPE, &value_type(&mut strings, kind, unit));
    message.number(PERIOD, period as u64);
    for text in &strings.all {
        message.bytes(STRING_TABLE, text.as_bytes());
    }
    message.0
}

fn value_type(strings: &mut Strings, kind: &str, unit: &str) -> Message {
    let mut encoded = Message::default();
    encoded.number(1, strings.index(kind));
    encoded.number(2, strings.index(unit));
    encoded
}

/// The string table, which messages refer to by index. The first string is always empty.
struct Strings {
    all: Vec<String>,
    places: HashMap<String, u64>,
}

impl Default for Strings {
    fn default() -> Strings {
        Strings {
            all: vec![String::new()],
            places: HashMap::new(),
        }
    }
}

impl Strings {
    fn index(&mut self, text: &str) -> u64 {
        if let Some(place) = self.places.get(text) {
            return *place;
        }
        let place = self.all.len() as u64;
        self.all.push(text.to_owned());
        self.places.insert(text.to_owned(), place);
        place
    }
}

/// An encoded message.
#[derive(Default)]
struct Message(Vec<u8>);

impl Message {
    fn number(&mut self, field: u64, value: u64) {
        varint::put(&mut self.0, field << 3);
        varint::put(&mut self.0, value);
    }

    fn bytes(&mut self, field: u64, bytes: &[u8]) {
        varint::put(&mut self.0, field << 3 | 2);
        varint::put_bytes(&mut self.0, bytes);
    }

    fn message(&mut self, field: u64, message: &Message) {
        self.bytes(field, &message.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_profile_has_the_bytes_that_the_format_says() {
        let profile = Profile {
            types: vec![("cpu", "ns")],
            samples: vec![Sample {
                stack: vec!["wal".to_owned()],
                values: vec![300],
            }],
            taken: UNIX_EPOCH,
            duration: Duration::from_nanos(5),
            period: ("cpu", "ns", 1),
        };
        let expected: &[&[u8]] = &[
            &[0x0a, 4, 8, 1, 16, 2],
            &[0x12, 5, 8, 1, 16, 0xac, 2],
            &[0x22, 6, 8, 1, 0x22, 2, 8, 1],
            &[0x2a, 4, 8, 1, 16, 3],
            &[0x48, 0, 0x50, 5],
            &[0x5a, 4, 8, 1, 16, 2, 0x60, 1],
            &[0x32, 0, 0x32, 3, b'c', b'p', b'u', 0x32, 2, b'n', b's'],
            &[0x32, 3, b'w', b'a', b'l'],
        ];
        assert_eq!(encode(&profile), expected.concat());
    }
}
