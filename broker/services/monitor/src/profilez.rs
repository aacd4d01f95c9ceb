//! `profilez`: where this process spends its time, in the format of `go tool pprof`.
//!
//! A Go program samples its own stacks. This server reports the kernel's statistics for each thread instead: its CPU
//! time and the function that it waits in. There are no allocation or lock profiles; a request for one gets an error
//! that lists the available profiles.

mod encode;

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use serde::Serialize;

use crate::options::ProfilezOptions;
use crate::text;
use crate::threads::{self, TICK, Thread};
use encode::{Profile, Sample};

/// The longest CPU profile that a system request may take.
const MAX_DURATION: Duration = Duration::from_secs(15);

#[derive(Debug, Serialize)]
pub struct Profilez {
    /// In base64.
    pub profile: Option<String>,
    pub error: String,
}

/// The profile that a system request asks for.
pub async fn profilez(options: &ProfilezOptions) -> Profilez {
    let duration = Duration::from_nanos(u64::try_from(options.duration).unwrap_or(0));
    let is_in_range = !duration.is_zero() && duration <= MAX_DURATION;
    let profile = match options.name.as_str() {
        "" => Err("Profile name not specified".to_owned()),
        "cpu" if !is_in_range => Err(format!(
            "Duration {} should be between 0s and 15s",
            text::precise(duration)
        )),
        name => take(name, options.debug > 0, duration).await,
    };
    match profile {
        Ok(profile) => Profilez {
            profile: Some(base64::engine::general_purpose::STANDARD.encode(profile)),
            error: String::new(),
        },
        Err(error) => Profilez {
            profile: None,
            error,
        },
    }
}

/// A profile by the name that Go programs give it; an error if there is none of that name here.
pub(crate) async fn take(name: &str, as_text: bool, duration: Duration) -> Result<Vec<u8>, String> {
    match name {
        "cpu" => {
            let before = threads::all();
            tokio::time::sleep(duration).await;
            Ok(encode::encode(&processor(
                &before,
                &threads::all(),
                duration,
            )))
        }
        "goroutine" | "threadcreate" if as_text => Ok(threads::text(&threads::all()).into_bytes()),
        "goroutine" | "threadcreate" => Ok(encode::encode(&waits(name, &threads::all()))),
        _ => Err(format!(
            "Profile {name:?} not found: available profiles are cpu, goroutine and threadcreate, \
             all based on OS threads"
        )),
    }
}

/// The CPU time that each thread used between two samples.
fn processor(before: &[Thread], after: &[Thread], duration: Duration) -> Profile<'static> {
    let earlier: HashMap<u32, &Thread> = before.iter().map(|thread| (thread.id, thread)).collect();
    let mut samples = Vec::new();
    for thread in after {
        let (user, system) = earlier
            .get(&thread.id)
            .map_or_else(Default::default, |thread| thread.used);
        let used = [
            ("in user mode", thread.used.0.saturating_sub(user)),
            ("in kernel mode", thread.used.1.saturating_sub(system)),
        ];
        for (mode, used) in used.into_iter().filter(|(_, used)| !used.is_zero()) {
            samples.push(Sample {
                stack: vec![format!("{} {mode}", thread.name), thread.name.clone()],
                values: vec![text::nanos(used) / text::nanos(TICK), text::nanos(used)],
            });
        }
    }
    Profile {
        types: vec![("samples", "count"), ("cpu", "nanoseconds")],
        samples,
        taken: SystemTime::now(),
        duration,
        period: ("cpu", "nanoseconds", text::nanos(TICK)),
    }
}

/// The threads, by the kernel function that they wait in.
fn waits<'a>(name: &'a str, threads: &[Thread]) -> Profile<'a> {
    let sample = |thread: &Thread| Sample {
        stack: match thread.waits_in.as_str() {
            "" => vec![thread.name.clone()],
            function => vec![function.to_owned(), thread.name.clone()],
        },
        values: vec![1],
    };
    Profile {
        types: vec![(name, "count")],
        samples: threads.iter().map(sample).collect(),
        taken: SystemTime::now(),
        duration: Duration::ZERO,
        period: (name, "count", 1),
    }
}
