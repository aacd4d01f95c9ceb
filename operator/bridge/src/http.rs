//! HTTP: the endpoint and the webhook, and the bridge's own monitoring port.

mod endpoint;
mod headers;
mod idempotency;
pub mod monitor;
mod server;
mod webhook;

pub use endpoint::Endpoint;
pub use webhook::Webhook;
