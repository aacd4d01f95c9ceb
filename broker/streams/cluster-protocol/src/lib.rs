//! What the JetStream servers of a cluster agree on: feature levels, the meta state, and the messages between them.
//! Most types here are stored or sent, so their serialized names are frozen.

pub mod archive_record;
pub mod foreign;
pub mod level;
pub mod meta;
pub mod peer;
mod request_id;
pub mod witness;

pub use request_id::RequestId;
