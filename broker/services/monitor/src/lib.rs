//! Monitoring: nats-server's pages, its health check, and metrics for Prometheus.
//!
//! Every page is a function from [`Sources`], the live parts of a server, and its options to a
//! structure with nats-server's JSON keys; [`serve`] puts them on HTTP and the server's system
//! services put them on the bus. The crate changes no server state, and counts the requests that it
//! serves. Only `metrics` knows Prometheus.
//!
//! Probes and rolling restarts use three endpoints:
//!
//! | Question | Request |
//! |---|---|
//! | Is the process alive, even if it is still catching up? | `/healthz?js-enabled-only=true` |
//! | Does it accept clients, regardless of JetStream's state? | `/healthz?js-server-only=true` |
//! | Has JetStream recovered, and does it know its meta leader? | `/healthz?js-meta-only=true` |
//! | Are all of its streams healthy too? | `/healthz` |
//! | Can it be stopped now, and has it caught up? | `/safez`, see [`safez`] |
//! | Does it have a quorum, and what would a forced recovery keep? | `/quorumz`, see [`engine::QuorumReport`] |
//!
//! Start with [`varz::varz`], then `http`.

mod access;
pub mod accessz;
pub mod accountz;
mod certificate;
mod claims;
pub mod connz;
pub mod diagz;
pub mod expvarz;
mod feature_flags;
pub mod gatewayz;
pub mod healthz;
mod http;
mod index;
mod interest;
pub mod ipqueuesz;
pub mod jsz;
pub mod leafz;
mod limits;
mod metrics;
pub mod options;
mod process;
pub mod profilez;
mod profiling;
pub mod query;
mod quotas;
pub mod raftz;
mod response;
pub mod routez;
pub mod safez;
mod servers;
mod sources;
pub mod statsz;
pub mod subsz;
mod text;
mod threads;
mod troubled;
mod trust;
pub mod varz;

pub use axum::serve::Listener;
pub use claims::claims;
pub use diagnostics::access::{Configuration, Installed};
pub use feature_flags::FeatureFlags;
pub use http::serve;
pub use profiling::serve_profiles;
pub use query::BadRequest;
pub use response::Encoded;
pub use servers::KnownServers;
pub use sources::{
    AccountToken, CertificateEnds, JetStreamConfig, JetStreamFacts, JetStreamLimits, ServerFacts,
    Sources, Unready,
};
pub use text::now;
pub use trust::{OcspCacheStats, TokenIssuerStats, TrustStats};
