//! Live connections: the listeners and sessions of clients, routes, leafnodes and gateways.
//!
//! The hub owns the sockets and speaks the protocols; [`routing`] decides where messages go. It must not know what
//! JetStream is, read configuration, or decide who a user is (an [`Authenticator`] does).
//!
//! Start with [`Hub`], then `drive` (the task of one connection) and `client` (the protocol of one client).

mod admission;
mod auth;
mod client;
mod closed;
mod drive;
mod elsewhere;
mod encrypted;
mod gateway;
mod hub;
mod info;
mod leaf;
mod linger;
mod link;
mod listener;
mod mishap;
mod mistakes;
mod mqtt;
mod mqtt_listener;
mod options;
mod packed;
mod proxied;
mod reload;
mod route;
mod snapshot;
mod sweeper;
mod transport;
mod watch;
mod websocket;

pub use ::websocket::Origins;
pub use ::wire::{SubjectPermission, route::compression::Level as CompressionLevel};
pub use auth::{AuthFailure, Authenticator, ConnectRequest};
pub use closed::ByKind;
pub use gateway::{GatewayOptions, GatewayRemote};
pub use hub::{Hub, Phase};
pub use info::NotAsked;
pub use leaf::{
    ClientTls, HttpProxy, LeafListener, LeafOptions, LeafRemote, LeafUrl, Proof, RemoteTerms,
    Signer,
};
pub use link::{GatewayLink, GatewaySnapshot, LeafRemoteStatus, LeafSnapshot, RemoteServer};
pub use mqtt_listener::MqttOptions;
pub use options::{
    Admission, Advertised, ClusterOptions, Compression, HandshakeFirst, JetStreamInfo, Limits,
    LinkTimeouts, Lookup, Options, RouteTls, RouteUrl, ServerFacts, TlsOptions, WriteTimeout,
};
pub use route::{
    AsyncStream, ConfiguredRoute, PeerHello, PeerStreams, RouteEvent, RouteWatcher, host_and_port,
};
pub use routing::account::{Account, AccountLimits, InterestWatcher, UNLIMITED};
pub use routing::backlog::Backlog;
pub use routing::delivery::{
    Delivery, Handler, Origin, OriginKind, Publish, SubscriptionId, WatchId,
};
pub use routing::lookups::Lookups;
pub use routing::mappings::{Destination, Mapping, MappingError};
pub use routing::memory::Memory;
pub use routing::protocol_log::set_protocol_log;
pub use routing::publisher::Publisher;
pub use routing::sharing::{
    Access, ClientInfo, Export, Import, Latency, OwedAnswer, ResponseKind, Sampling, ShareKind,
    Sharing,
};
pub use routing::trace::{
    StreamEntry, Told, Trace, TraceWatcher, report::Report, request::MessageTrace,
};
pub use routing::traffic::Traffic;
pub use routing::{connection::PeerTls, snapshot::Remains};
pub use snapshot::{
    AccountSnapshot, ConnectionSnapshot, RouteSnapshot, SubscriptionSnapshot, Totals,
};
pub use watch::{ClientEvent, ClientWatcher};
pub use websocket::{Cookies, WebSocketOptions};
