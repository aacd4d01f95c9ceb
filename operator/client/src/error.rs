//! Failures of requests.

use crate::codes;

const SERVICE_UNAVAILABLE: u64 = 503;

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// No server could be reached.
    #[error("broker not reachable: {0}")]
    NotReachable(String),
    /// A server was reached, but the request timed out or had no responders.
    #[error(
        "no response to {subject}; the user may lack permission for it, or the cluster may have no leader yet"
    )]
    NoAnswer { subject: String },
    /// The server answered with an error, so the request had no effect.
    #[error("{description} ({error_code})")]
    Refused {
        /// As in HTTP.
        code: u64,
        /// One of [`codes`], or 0.
        error_code: u64,
        description: String,
    },
    #[error("invalid response to {subject}: {reason}")]
    NotUnderstood { subject: String, reason: String },
}

impl RequestError {
    /// The error code of a refusal.
    pub fn code(&self) -> Option<u64> {
        match self {
            RequestError::Refused { error_code, .. } => Some(*error_code),
            _ => None,
        }
    }

    /// Whether the request may succeed later without a change to it, for example once the cluster has more storage.
    pub fn is_transient(&self) -> bool {
        self.is_outage()
            || matches!(
                self,
                RequestError::Refused {
                    code: SERVICE_UNAVAILABLE,
                    ..
                }
            )
    }

    /// Whether a reconnect or a leader election can end the failure.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(
            self,
            RequestError::NotReachable(_) | RequestError::NoAnswer { .. }
        ) || self.code() == Some(codes::TEMPORARILY_UNAVAILABLE)
    }

    /// Whether a stream or consumer of that name exists already.
    pub fn is_taken(&self) -> bool {
        matches!(
            self.code(),
            Some(codes::STREAM_EXISTS | codes::CONSUMER_NAME_EXISTS | codes::CONSUMER_EXISTS)
        )
    }

    pub fn is_not_found(&self) -> bool {
        matches!(
            self.code(),
            Some(codes::STREAM_NOT_FOUND | codes::CONSUMER_NOT_FOUND)
        )
    }
}

/// The error code, if the cause is a refusal.
pub fn code(error: &anyhow::Error) -> Option<u64> {
    error.downcast_ref::<RequestError>()?.code()
}

/// `None` for a refusal with the code `absent`.
pub fn unless<T>(absent: u64, result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if code(&error) == Some(absent) => Ok(None),
        result => result.map(Some),
    }
}
