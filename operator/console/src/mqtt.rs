//! An account's MQTT sessions, connected or not.

use serde_json::{Value, json};

use crate::failure::Failure;
use crate::query::{Name, Query};
use crate::session::Session;

const STREAM: &str = "$MQTT_state";

/// Those whose client id contains `part`, as the broker reports them; null if the account has no session store.
pub async fn sessions(session: &Session, part: &str) -> Result<Value, Failure> {
    let stream = Name::new(STREAM)?;
    // nats-server has no such stream, and would leave the second request unanswered.
    match session.ask(Query::Stream(&stream)).await {
        Err(Failure::Refused(error)) if error.is_not_found() => return Ok(json!(null)),
        info => info?,
    };
    session.ask(Query::MqttSessions(&stream, part)).await
}
