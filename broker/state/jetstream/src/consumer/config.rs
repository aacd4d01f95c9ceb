//! The rules that a consumer's configuration must satisfy.

mod defaults;
mod stream_limits;
mod validate;

pub use defaults::{DEFAULT_ACK_WAIT_NS, DEFAULT_MAX_ACK_PENDING, DEFAULT_MAX_WAITING};
pub use jetstream_api::consumer::config::*;
pub use stream_limits::check_consumers;
pub use validate::{
    CreateLimits, StreamFacts, check_group, check_settings, checked, validate_create,
    validate_restored, validate_update,
};
pub(crate) use validate::{check_filters_unique, check_new_filters};

#[cfg(test)]
mod tests;
