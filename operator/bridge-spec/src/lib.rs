//! What the operator and `weir-bridge` agree on: the part of a Bridge that describes its pipeline, the NATS subjects
//! that the pipeline needs, and the status that it reports.
//!
//! `weir-bridge` is built without Kubernetes libraries, so this crate must not depend on them or on `api`.

mod access;
mod destination;
mod endpoints;
mod pipeline;
mod status;
pub mod template;
#[cfg(test)]
mod tests;
mod validate;

pub use access::{BridgeId, Permissions, STATE_BUCKET, state_stream, state_stream_config};
pub use destination::Destination;
pub use endpoints::*;
pub use pipeline::*;
pub use status::{Gap, LastError, MAX_GAPS, Phase, Report};
pub use validate::{Invalid, parse_duration};
