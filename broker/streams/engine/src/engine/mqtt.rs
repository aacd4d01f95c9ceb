//! Lets MQTT connections write to streams, for as long as JetStream is on.

use std::pin::Pin;
use std::time::Duration;

use mqtt::capture::{Stream, Streams, Unavailable, Write};

use super::Running;

/// How often a connection that waits checks whether JetStream has been turned on.
const ENGINE_POLL: Duration = Duration::from_millis(50);

impl Streams for Running {
    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            let engine = loop {
                match self.get() {
                    Some(engine) => break engine,
                    None => tokio::time::sleep(ENGINE_POLL).await,
                }
            };
            engine.ready().await;
            engine.mqtt_capture.catch_up().await;
        })
    }

    fn capturing(&self, account: &str, subject: &[u8]) -> Result<Option<Stream>, Unavailable> {
        self.with(|engine| engine.mqtt_capture.stream_for(account, subject))
            .unwrap_or(Err(Unavailable))
    }

    fn write(&self, account: &str, writes: Vec<Write>) {
        self.with(|engine| engine.mqtt_capture.write(account, writes));
    }
}
