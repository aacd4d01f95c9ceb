//! The format of pprof: one message of protocol buffers (`profile.proto` of github.com/google/pprof).

use std::collections::HashMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prost::Message;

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

pub fn encode(profile: &Profile<'_>) -> Vec<u8> {
    let mut strings = Strings::default();
    // The format requires the first string to be empty.
    strings.index("");
    let taken = profile.taken.duration_since(UNIX_EPOCH).unwrap_or_default();
    let (kind, unit, period) = profile.period;
    let mut message = ProfileMessage {
        time_nanos: taken.as_nanos() as i64,
        duration_nanos: profile.duration.as_nanos() as i64,
        period_type: Some(strings.value_type(kind, unit)),
        period,
        ..ProfileMessage::default()
    };
    for (kind, unit) in &profile.types {
        message.sample_type.push(strings.value_type(kind, unit));
    }
    // Each name is one function at one location of the same number.
    let mut functions: HashMap<&str, u64> = HashMap::new();
    for sample in &profile.samples {
        let ids = sample.stack.iter().map(|name| {
            let next = functions.len() as u64 + 1;
            *functions.entry(name).or_insert(next)
        });
        message.sample.push(SampleMessage {
            location_id: ids.collect(),
            value: sample.values.clone(),
        });
    }
    for (name, id) in functions {
        let line = vec![Line { function_id: id }];
        message.location.push(Location { id, line });
        let name = strings.index(name);
        message.function.push(Function { id, name });
    }
    message.string_table = strings.all;
    message.encode_to_vec()
}

/// The string table, which messages refer to by index.
#[derive(Default)]
struct Strings {
    all: Vec<String>,
    places: HashMap<String, i64>,
}

impl Strings {
    fn index(&mut self, text: &str) -> i64 {
        *self.places.entry(text.to_owned()).or_insert_with(|| {
            self.all.push(text.to_owned());
            self.all.len() as i64 - 1
        })
    }

    fn value_type(&mut self, kind: &str, unit: &str) -> ValueType {
        ValueType {
            kind: self.index(kind),
            unit: self.index(unit),
        }
    }
}

#[derive(Message)]
struct ProfileMessage {
    #[prost(message, repeated, tag = "1")]
    sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    sample: Vec<SampleMessage>,
    #[prost(message, repeated, tag = "4")]
    location: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    function: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    string_table: Vec<String>,
    #[prost(int64, required, tag = "9")]
    time_nanos: i64,
    #[prost(int64, required, tag = "10")]
    duration_nanos: i64,
    #[prost(message, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(int64, required, tag = "12")]
    period: i64,
}

#[derive(Message)]
struct ValueType {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(int64, tag = "2")]
    unit: i64,
}

#[derive(Message)]
struct SampleMessage {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    location_id: Vec<u64>,
    #[prost(int64, repeated, packed = "false", tag = "2")]
    value: Vec<i64>,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, repeated, tag = "4")]
    line: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function_id: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(int64, tag = "2")]
    name: i64,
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
            &[0x32, 0, 0x32, 3, b'c', b'p', b'u', 0x32, 2, b'n', b's'],
            &[0x32, 3, b'w', b'a', b'l'],
            &[0x48, 0, 0x50, 5],
            &[0x5a, 4, 8, 1, 16, 2, 0x60, 1],
        ];
        assert_eq!(encode(&profile), expected.concat());
    }
}
