//! Writes the publishes of MQTT clients to the streams that capture them.

pub(super) mod target;
