//! Gateways.

mod options;

pub use self::options::{GatewayOptions, GatewayRemote};
