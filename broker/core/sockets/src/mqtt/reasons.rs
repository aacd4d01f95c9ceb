//! Translates between MQTT's reason codes and the close reasons that monitoring shows.

use ::mqtt::packet::{Error, Reason};
use wire::CloseReason;

/// The error sent to a device when the server closes its connection; `None` if nothing can be sent.
pub(super) fn for_device(closed: CloseReason) -> Option<Error> {
    use CloseReason::*;
    let reason = match closed {
        // A slow consumer's socket is full, and its last packet may be cut short.
        ClientClosed
        | ReadError
        | WriteError
        | SlowConsumerPendingBytes
        | SlowConsumerWriteDeadline => return None,
        ServerShutdown => Reason::ServerShuttingDown,
        StaleConnection => Reason::KeepAliveTimeout,
        AuthenticationExpired => Reason::MaximumConnectTime,
        AuthenticationFailure
        | AuthenticationTimeout
        | ProxyRequired
        | ProxyNotTrusted
        | Revocation
        | MissingAccount
        | TlsHandshakeError => Reason::NotAuthorized,
        MaxConnectionsExceeded | MaxAccountConnectionsExceeded => Reason::QuotaExceeded,
        Kicked => Reason::AdministrativeAction,
        _ => Reason::UnspecifiedError,
    };
    Some(Error::new(reason, closed.name()))
}

/// The close reason that monitoring shows for a connection that the state machine has failed.
pub(super) fn for_monitoring(error: Error) -> CloseReason {
    match error.reason {
        Reason::SessionTakenOver => CloseReason::DuplicateClientId,
        Reason::PacketTooLarge => CloseReason::MaxPayloadExceeded,
        Reason::MalformedPacket => CloseReason::ParseError,
        Reason::UnsupportedProtocolVersion => CloseReason::BadClientProtocolVersion,
        Reason::NotAuthorized | Reason::BadUserNameOrPassword | Reason::BadAuthenticationMethod => {
            CloseReason::AuthenticationFailure
        }
        Reason::ServerUnavailable => CloseReason::SessionStoreUnavailable,
        Reason::QuotaExceeded => CloseReason::SessionQuotaExceeded,
        _ => CloseReason::ProtocolViolation,
    }
}
