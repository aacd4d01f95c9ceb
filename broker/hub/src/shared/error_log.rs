//! Rate-limited logging of client errors, so that an operator can see why a client cannot connect or publish.

use std::{fmt::Display, net::SocketAddr};

use routing::{claimed::Claimed, connection::Connection, protocol_log};
use wire::Error;

use super::Shared;

/// Clients that keep retrying must not fill the disk.
const LINES_PER_SECOND: u64 = 100;

impl Shared {
    /// Logs a rejected client operation.
    #[cold]
    pub(crate) fn log_violation(&self, connection: &Connection, error: &Error) {
        if self.error_rate.allows(LINES_PER_SECOND) {
            let label = protocol_log::name(connection);
            let message = text(error, &connection.facts.lock().claimed);
            tracing::error!("{label} - {message}");
        }
    }

    /// Logs why an MQTT connection is refused or ended.
    pub(crate) fn log_client_error(&self, connection: &Connection, reason: impl Display) {
        if self.error_rate.allows(LINES_PER_SECOND) {
            tracing::error!("{} - {reason}", protocol_log::name(connection));
        }
    }

    /// Logs why a leafnode or gateway connection was refused or ended.
    pub(crate) fn log_link_error(&self, line: impl Display) {
        if self.error_rate.allows(LINES_PER_SECOND) {
            tracing::error!("{line}");
        }
    }

    /// Logs a client failure that occurred before CONNECT.
    pub(crate) fn log_handshake_error(&self, peer: SocketAddr, cid: u64, reason: impl Display) {
        if self.error_rate.allows(LINES_PER_SECOND) {
            tracing::error!("{peer} - cid:{cid} - {reason}");
        }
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
