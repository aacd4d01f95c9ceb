//! What leafnode and gateway connections have in common.

mod status;

pub use self::status::{
    GatewayLink, GatewaySnapshot, LeafRemoteStatus, LeafSnapshot, RemoteServer,
};
