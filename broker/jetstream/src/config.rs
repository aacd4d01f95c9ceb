//! The rules that a stream's configuration must satisfy.

mod level;
mod validate;

pub use jetstream_api::config::*;
pub use validate::{
    Context, Limits, Origin, StreamSubjects, validate_create, validate_restore, validate_update,
};
