//! The input from another server, and the public names of a link's state.
//!
//! - [`subscriptions`]: the interest that the other server has announced.
//! - [`inbound`]: the messages that it sends.
//! - [`pulls`]: the pull requests that a failed route may have lost.

pub mod inbound;
pub mod pulls;
pub mod subscriptions;

pub use crate::{
    link_filter as filter,
    model::link::{Carries, Dialect, Link, Site},
};
