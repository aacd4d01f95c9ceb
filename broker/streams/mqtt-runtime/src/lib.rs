//! The parts of MQTT that need JetStream: session stores, and writes to the streams that capture publishes.
//!
//! The `mqtt` crate has their rules as pure state machines. This code connects them to streams and to the bus.

mod bridge;
mod capture;
mod store;

pub use capture::Capture;
pub use capture::target::store as store_captured;
pub use store::merge::{merge, prepare_merge};
pub use store::{Stores, is_session_store};
