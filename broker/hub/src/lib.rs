//! Live connections: clients, routes to the other servers, and the fan-out between them.
//!
//! The hub moves messages. It knows accounts, subscriptions, permissions and sockets; it must not
//! know what JetStream is, read configuration, or decide who a user is (an [`Authenticator`] does).
//!
//! Start with [`Hub`], then `client` (the protocol of one client), `deliver` (one message to
//! everyone who wants it) and `connection` (why a delivery wakes nobody up).

mod account;
mod auth;
mod backlog;
mod batch;
mod claimed;
mod client;
mod closed;
mod connection;
mod deliver;
mod delivery;
mod drive;
mod elsewhere;
mod encrypted;
mod hub;
mod info;
mod linger;
mod listener;
mod lookups;
mod mappings;
mod mishap;
mod mistakes;
mod options;
mod outbound;
mod permission;
mod protocol_log;
mod proxied;
mod publisher;
mod rate;
mod reload;
mod reserved;
mod route;
mod sharing;
mod snapshot;
mod subs;
mod subscription;
mod sweeper;
mod trace;
mod traffic;
mod transport;
mod watch;
mod websocket;

pub use ::websocket::Origins;
pub use ::wire::{SubjectPermission, route::compression::Level as CompressionLevel};
pub use account::{Account, AccountLimits, InterestWatcher, UNLIMITED};
pub use auth::{AuthFailure, Authenticator, ConnectRequest, PeerTls};
pub use backlog::Backlog;
pub use closed::{ByKind, Remains};
pub use delivery::{Delivery, Handler, Origin, OriginKind, Publish, SubscriptionId, WatchId};
pub use hub::{Hub, Phase};
pub use info::NotAsked;
pub use lookups::Lookups;
pub use mappings::{Destination, Mapping, MappingError};
pub use options::{
    Admission, Advertised, ClusterOptions, Compression, HandshakeFirst, JetStreamInfo, Limits,
    Lookup, Options, RouteTls, RouteUrl, ServerFacts, TlsOptions, WriteTimeout,
};
pub use protocol_log::set_protocol_log;
pub use publisher::Publisher;
pub use route::{AsyncStream, PeerHello, PeerStreams, RouteEvent, RouteWatcher, host_and_port};
pub use sharing::{
    Access, ClientInfo, Export, Import, Latency, OwedAnswer, ResponseKind, Sampling, ShareKind,
    Sharing,
};
pub use snapshot::{
    AccountSnapshot, ConnectionSnapshot, RouteSnapshot, SubscriptionSnapshot, Totals,
};
pub use trace::{StreamEntry, Told, Trace, TraceWatcher, report::Report, request::MessageTrace};
pub use traffic::Traffic;
pub use watch::{ClientEvent, ClientWatcher};
pub use websocket::{Cookies, WebSocketOptions};
