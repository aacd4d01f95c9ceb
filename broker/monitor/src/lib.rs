//! Monitoring: nats-server's pages, its health check, and metrics for Prometheus.
//!
//! Every page is a function from [`Sources`], the live parts of a server, and its options to a
//! structure with nats-server's JSON keys; [`serve`] puts them on HTTP and the server's system
//! services put them on the bus. The crate changes nothing and remembers nothing but how often it
//! was asked. Only `metrics` knows Prometheus.
//!
//! Questions that probes and rolling restarts ask have three answers:
//!
//! | question | ask |
//! |---|---|
//! | has the process started, is it alive (a broker that catches up is) | `/healthz?js-enabled-only=true` |
//! | does it take clients, whatever becomes of JetStream | `/healthz?js-server-only=true` |
//! | does it take part in the cluster: JetStream has recovered and knows its meta leader | `/healthz?js-meta-only=true` |
//! | are all its streams in order, too | `/healthz` |
//! | can it be stopped now, and has it caught up | `/safez`, see [`safez`] |
//! | has it a quorum, and what would a forced recovery keep | `/quorumz`, see [`engine::QuorumReport`] |
//!
//! Start with [`varz::varz`], then `http`.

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
mod json;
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
pub use feature_flags::FeatureFlags;
pub use http::{router, serve};
pub use profiling::serve_profiles;
pub use query::BadRequest;
pub use servers::KnownServers;
pub use sources::{
    AccountToken, CertificateEnds, JetStreamFacts, JetStreamLimits, ServerFacts, Sources, Unready,
};
pub use text::now;
pub use trust::{OcspCacheStats, TokenIssuerStats, TrustStats};
