//! The background tasks that keep this server in line with the cluster's metadata.
//!
//! Each is a struct whose fields are the collaborators that it uses. [`crate::Engine`] starts them.

pub(crate) mod archiving;
mod balance;
pub(crate) mod checkpoints;
pub(crate) mod clocks;
mod convergence;
pub(crate) mod copied;
pub(crate) mod dead_letters;
pub(crate) mod disk_health;
pub(crate) mod failover;
pub(crate) mod housekeeping;
pub(crate) mod memory_reports;
pub(crate) mod reconciler;
pub(crate) mod relocation;
pub(crate) mod repacking;
mod responses;
mod spread;
mod stalls;
mod supervisor;
pub(crate) mod upgrade;
pub(crate) mod uplinks;
pub(crate) mod usage;
