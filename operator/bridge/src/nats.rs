//! The NATS side of a bridge. It uses core NATS and the JetStream API as any client does.

mod api;
mod chain;
mod checkpoint;
mod connection;
mod core;
mod dead_letter;
pub mod headers;
mod lease;
mod rewind;
mod stream_log;
mod stream_sink;
mod stream_source;

pub use self::core::{CoreSink, subscribe};
pub use connection::{Nats, check_flags};
pub use dead_letter::DeadLetters;
pub use lease::Lease;
pub use stream_sink::StreamSink;
pub use stream_source::StreamSource;
