//! The health of a bridge: whether it moves messages, and if not, why.

use std::net::SocketAddr;

use api::Reason;
use api::bridge::{BridgeError, BridgeGap};
use bridge_spec::{MAX_GAPS, Phase, Report};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use crate::pages;

const REPORT_BYTES_MAX: usize = 256 << 10;
const TEXT_CHARACTERS_MAX: usize = 1024;
/// The reasons that a bridge may report. Any other becomes [`OTHER_REASON`].
const REASONS: [Reason; 5] = [
    Reason::SourceUnavailable,
    Reason::SinkUnavailable,
    Reason::DeadLetterUnavailable,
    Reason::StateUnavailable,
    Reason::MessageRefused,
];
const OTHER_REASON: Reason = Reason::BridgeError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Running,
    /// The bridge recovers by itself once the cause is gone.
    Waiting,
    /// The bridge cannot run until a resource is changed.
    Stalled,
    Paused,
}

/// The content of a Bridge's `Ready` condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    pub state: State,
    pub reason: Reason,
    pub message: String,
}

impl Health {
    pub fn new(state: State, reason: Reason, message: impl ToString) -> Health {
        Health {
            state,
            reason,
            message: line(&message.to_string()),
        }
    }

    pub fn running() -> Health {
        Health::new(State::Running, Reason::Running, "both sides are connected")
    }

    pub fn waiting(reason: Reason, message: impl ToString) -> Health {
        Health::new(State::Waiting, reason, message)
    }

    pub fn stalled(reason: Reason, message: impl ToString) -> Health {
        Health::new(State::Stalled, reason, message)
    }

    pub fn paused() -> Health {
        let message = "spec.paused is set; the position is kept";
        Health::new(State::Paused, Reason::Paused, message)
    }

    pub fn is_running(&self) -> bool {
        self.state == State::Running
    }
}

/// A bridge's report, sanitized so that the API server accepts it and a terminal can show it.
/// The report is untrusted: its error texts come from remote systems, and a tenant may choose the image.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub health: Health,
    pub position: Option<String>,
    pub lag: Option<u64>,
    pub delivered: u64,
    pub dead_letters: u64,
    pub last_error: Option<BridgeError>,
    pub gaps: Vec<BridgeGap>,
}

/// Requests the status report of a `weir-bridge`.
///
/// # Errors
/// If there is no valid response.
pub async fn read(monitor: SocketAddr) -> Result<Reading, pages::Error> {
    let report: Report =
        pages::read_at_most(monitor, None, "/status", 200, REPORT_BYTES_MAX).await?;
    Ok(report.into())
}

impl From<Report> for Reading {
    fn from(report: Report) -> Reading {
        let error = report.last_error.as_ref();
        let known = error.and_then(|error| REASONS.into_iter().find(|it| error.reason == *it));
        let reason = known.unwrap_or(OTHER_REASON);
        let cause = error.map_or("no cause reported", |error| &error.message);
        let health = match report.phase {
            Phase::Running => Health::running(),
            Phase::Starting if error.is_none() => Health::waiting(Reason::Starting, "connecting"),
            Phase::Starting | Phase::Retrying => Health::waiting(reason, cause),
            Phase::Blocked => Health::stalled(reason, cause),
            Phase::Standby => Health::waiting(Reason::Standby, "another instance holds the lease"),
            Phase::Paused => Health::paused(),
        };
        // Integers of the Kubernetes API are signed.
        let signed = |number: u64| number.min(i64::MAX.unsigned_abs());
        let gaps = report.gaps.iter().take(MAX_GAPS).map(|gap| BridgeGap {
            reason: line(&gap.reason),
            range: line(&gap.range),
            time: whole_seconds(&gap.time),
        });
        Reading {
            health,
            position: report.position.as_deref().map(line),
            lag: report.lag.map(signed),
            delivered: signed(report.delivered),
            dead_letters: signed(report.dead_letters),
            last_error: error.map(|error| BridgeError {
                reason: reason.to_string(),
                message: line(&error.message),
                time: whole_seconds(&error.time),
            }),
            gaps: gaps.collect(),
        }
    }
}

fn whole_seconds(time: &str) -> Option<Time> {
    let second = time.parse::<Timestamp>().ok()?.as_second();
    Timestamp::from_second(second.max(0)).ok().map(Time)
}

fn line(text: &str) -> String {
    let printable = |letter: char| if letter.is_control() { ' ' } else { letter };
    let letters = text.chars().take(TEXT_CHARACTERS_MAX);
    letters.map(printable).collect()
}
