//! The JetStream API's configurations, infos and errors, shared by the broker, the operator and the tools.

pub mod account;
pub mod cluster;
pub mod config;
pub mod consumer;
pub mod error;
pub mod json;
pub mod keys;
pub mod level;
pub mod policy;
pub mod source;
pub mod stream;

pub use primitives::timestamp;
