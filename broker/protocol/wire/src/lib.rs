//! The client and server protocols: parsing and encoding, without sockets.
//!
//! - [`client`]: what clients send, parsed without copying.
//! - [`encode`]: what the server sends to clients.
//! - [`route`]: what servers of one cluster say to each other, both directions.
//! - [`leaf`] and [`gateway`]: how those links differ from routes.
//! - [`proxy`]: what a proxy says about the connection that it passes on.
//! - [`Field`]: the only text that the encoders put on a control line.
//! - [`headers`]: the header block of a message.
//! - [`ServerInfo`] and [`ConnectOptions`]: the JSON bodies of `INFO` and `CONNECT`.
//! - [`Error`]: every reason to refuse a client, with the exact text it is told.
//!
//! This crate must not know accounts, permissions or subscriptions: it turns bytes into operations
//! and back. Nothing a peer sends may panic here, which is why indexing is forbidden. Start with
//! [`client::parse`].

#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::indexing_slicing,
        clippy::panic
    )
)]

pub mod client;
mod connect;
pub mod encode;
mod error;
mod field;
pub mod gateway;
pub mod headers;
mod info;
mod json;
pub mod leaf;
mod lexer;
pub mod lost_pull;
pub mod mqtt;
pub mod oversized;
pub mod proxy;
pub mod reserved;
pub mod route;
pub mod withdrawn_pulls;

pub use connect::{ConnectOptions, SubjectPermission};
pub use error::{CloseReason, Error};
pub use field::{Escaped, Field, FieldBuf};
pub use info::ServerInfo;
