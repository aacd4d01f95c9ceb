//! Live connections: the listeners and sessions of clients, routes, leafnodes and gateways.
//!
//! The hub owns the sockets and speaks the protocols; [`routing`] decides where messages go. The hub must not depend on
//! the JetStream engine, read configuration, or authenticate users (an [`Authenticator`] does). It knows JetStream's reserved
//! subjects, and its MQTT relay creates the session stream through the JetStream API, as a client would.
//!
//! Start with [`Hub`], then `drive` (the task of one connection) and `client` (the protocol of one client).

mod accept;
mod address;
mod auth;
mod client;
mod close;
mod compressed;
mod drive;
mod encrypted;
mod gateway;
mod hub;
mod leaf;
mod linger;
mod link;
mod login;
mod mqtt;
mod options;
mod panics;
mod rejections;
mod route;
mod shared;
mod stream;
mod transport;
mod unsent;
mod websocket;
mod websocket_listener;

pub use self::mqtt::Mqtt;
pub use ::wire::{SubjectPermission, route::compression::Level as CompressionLevel};
pub use address::host_and_port;
pub use auth::{AllowAll, AuthFailure, Authenticator, ConnectRequest};
pub use client::{Clients, LameDuckError};
pub use gateway::Gateways;
pub use hub::{Hub, snapshot::AccountSnapshot};
pub use leaf::Leaves;
pub use link::{GatewayLink, GatewaySnapshot, LeafRemoteStatus, LeafSnapshot, RemoteServer};
pub use options::{
    Admission, Advertised, ClientTls, ClusterOptions, Compression, GatewayOptions, GatewayRemote,
    HandshakeFirst, HttpProxy, JetStreamInfo, LeafListener, LeafOptions, LeafRemote, LeafUrl,
    Limits, Lookup, MqttOptions, Options, RemoteSettings, RouteTls, RouteUrl, ServerMetadata,
    SignedCredentials, Signer, TlsOptions, WebSocketOptions,
};
pub use rejections::{Rejection, Rejections};
pub use route::{
    ConfiguredRoute, PeerHello, PeerStreams, RouteEvent, RouteSnapshot, RouteWatcher, Routes,
};
pub use routing::account::{Account, AccountLimits, InterestWatcher, UNLIMITED};
pub use routing::backlog::Backlog;
pub use routing::claimed::Claimed;
pub use routing::delivery::{
    Delivery, Handler, Origin, OriginKind, Publish, SubscriptionId, WatchId,
};
pub use routing::lookups::Lookups;
pub use routing::mappings::{Destination, Mapping, MappingError};
pub use routing::memory::{SERVER_ACCOUNT, SOCKET_BYTES};
pub use routing::protocol_log::set_protocol_log;
pub use routing::publisher::Publisher;
pub use routing::sharing::{
    Access, ClientInfo, Export, Import, Latency, PendingResponseSnapshot, ResponseKind, Sampling,
    ShareKind, Sharing,
};
pub use routing::trace::{
    FinishedTrace, StreamEntry, Trace, TraceWatcher, report::Report, request::MessageTrace,
};
pub use routing::traffic::Traffic;
pub use routing::{
    Router,
    connection::PeerTls,
    rate::Rate,
    snapshot::{ClosedRecord, ConnectionSnapshot, SubscriptionRef, SubscriptionSnapshot},
};
pub use shared::{ByKind, ClientEvent, ClientWatcher, Phase, Shared, Totals};
pub use stream::{AsyncStream, StreamMemory};
pub use websocket_listener::WebSockets;
