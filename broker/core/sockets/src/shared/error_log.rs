//! Rate-limited logging of errors, so that an operator can see why a client or server cannot connect or publish.

use std::{
    fmt::Display,
    io::{self, ErrorKind},
    net::SocketAddr,
};

use routing::{claimed::Claimed, connection::Connection, ingress::Breach, protocol_log};
use wire::Error;

use super::Shared;

/// Whether one of Weir's read-only tools is finding out what it may see, which must not count as an incident.
fn is_probe(connection: &Connection, subject: &str) -> bool {
    let is_request =
        subject.starts_with("$SYS.REQ.SERVER.PING.") || subject.starts_with("$JS.API.");
    is_request
        && matches!(
            &*connection.facts.lock().name,
            "weir doctor" | "weir console"
        )
}

impl Shared {
    /// Logs a rejected client operation.
    #[cold]
    pub(crate) fn log_violation(&self, connection: &Connection, error: &Error) {
        self.log_refusal(connection, error, None);
    }

    /// The same, with the reason if the user's confinement caused it.
    #[cold]
    pub(crate) fn log_refusal(
        &self,
        connection: &Connection,
        error: &Error,
        breach: Option<Breach>,
    ) {
        // nats-server does not log this either. A bridge causes it on purpose, as a round trip.
        if matches!(error, Error::InvalidSubject) {
            return;
        }
        let line = || {
            let label = protocol_log::name(connection);
            let message = text(error, &connection.facts.lock().claimed);
            match breach {
                Some(breach) => format!("{label} - {message} - Confined user: {breach}"),
                None => format!("{label} - {message}"),
            }
        };
        self.router.log_error(line);
        let operation = match error {
            Error::PublishDenied { subject } if is_probe(connection, subject) => return,
            Error::PublishDenied { .. } | Error::ReplyDenied { .. } => "publish",
            Error::SubscribeDenied { .. } => "subscribe",
            _ => return,
        };
        let login = connection
            .facts
            .lock()
            .login
            .as_ref()
            .map(|it| (it.account.clone(), it.name_tag.clone()));
        let (account, user) = login.unwrap_or_default();
        let example = || match user.is_empty() {
            true => line(),
            false => format!("user {user:?}: {}", line()),
        };
        self.violations.record(&account, operation, example);
    }

    /// Logs why an MQTT connection is refused or ended.
    pub(crate) fn log_client_error(&self, connection: &Connection, reason: impl Display) {
        self.router
            .log_error(|| format!("{} - {reason}", protocol_log::name(connection)));
    }

    /// Logs why a connection to another server was refused or ended.
    pub(crate) fn log_link_error(&self, line: impl Display) {
        self.router.log_error(|| line.to_string());
    }

    /// Logs a client failure that occurred before CONNECT.
    pub(crate) fn log_handshake_error(&self, peer: SocketAddr, cid: u64, reason: impl Display) {
        self.router
            .log_error(|| format!("{peer} - cid:{cid} - {reason}"));
    }
}

/// Whether this attempt to reach a server, counted from 1, is logged above the debug level.
pub(crate) fn is_attempt_reported(attempt: u64, report_every: u64) -> bool {
    attempt == 1 || attempt.is_multiple_of(report_every)
}

/// Logs a failed attempt to dial a route, gateway or leafnode remote. A failed handshake is always an error: it must
/// not be hidden by earlier attempts that found the server down.
pub(crate) fn log_failed_attempt(
    what: impl Display,
    attempt: u64,
    report_every: u64,
    error: &io::Error,
) {
    let is_refusal = matches!(
        error.kind(),
        ErrorKind::InvalidData | ErrorKind::PermissionDenied
    );
    match is_refusal || is_attempt_reported(attempt, report_every) {
        true => tracing::error!("{what} (attempt {attempt}): {error}"),
        false => tracing::debug!("{what} (attempt {attempt}): {error}"),
    }
}

/// The log text of an error: nats-server's where it has its own, because operators and their alerts search for it.
fn text(error: &Error, claimed: &Claimed) -> String {
    match error {
        Error::AuthorizationViolation | Error::ProxyRequired | Error::ProxyNotTrusted => {
            match claimed.name() {
                "" => "authentication error".to_owned(),
                _ => format!("authentication error - {claimed}"),
            }
        }
        Error::PublishDenied { subject } => format!("Publish Violation - Subject {subject:?}"),
        Error::ReplyDenied { reply } => format!("Publish Violation - Reply {reply:?}"),
        Error::SubscribeDenied {
            subject,
            queue: None,
        } => format!("Subscription Violation - Subject {subject:?}"),
        Error::SubscribeDenied {
            subject,
            queue: Some(queue),
        } => format!("Subscription Violation - Subject {subject:?}, Queue: {queue:?}"),
        Error::MaxPayload => "maximum payload exceeded".to_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_texts_match_nats_server() {
        let subject = || "a".to_owned();
        for (error, user, expected) in [
            (Error::AuthorizationViolation, "", "authentication error"),
            (
                Error::AuthorizationViolation,
                "ann\n",
                r#"authentication error - User "ann\n""#,
            ),
            (
                Error::PublishDenied { subject: subject() },
                "ann",
                r#"Publish Violation - Subject "a""#,
            ),
            (
                Error::SubscribeDenied {
                    subject: subject(),
                    queue: Some("q".to_owned()),
                },
                "ann",
                r#"Subscription Violation - Subject "a", Queue: "q""#,
            ),
            (
                Error::MaxSubscriptions,
                "ann",
                "maximum subscriptions exceeded",
            ),
        ] {
            let claimed = match user {
                "" => Claimed::Nothing,
                user => Claimed::User(user.into()),
            };
            assert_eq!(text(&error, &claimed), expected);
        }
    }
}
