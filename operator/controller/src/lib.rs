//! `weir-operator`: turns the resources of a Kubernetes cluster into running brokers and what they
//! hold.
//!
//! - [`options`]: the command line.
//! - [`manager`]: the life of the program: pages, leadership, one controller for each kind, the end.
//! - [`election`]: one of several replicas works, by a Lease.
//! - [`drive`]: what the controllers of all kinds have in common: backoff, limits, metrics, logs.
//! - [`context`]: what every controller is given.
//! - [`cluster`]: brokers: their pods, configuration, volumes, and how they change.
//! - [`backup`]: Backups, ScheduledBackups and Restores, and the program of their Jobs.
//! - [`misread`]: objects that are not understood: people are told, and they can be deleted.
//! - [`free`]: lets go of all resources, before the operator is uninstalled.
//! - [`secrets`]: Secrets as the place where keys are kept.
//! - [`topology`]: accounts, users, streams, buckets, object stores and consumers.
//!
//! Start at [`manager::run`].

pub mod backoff;
pub mod backup;
pub mod cluster;
pub mod context;
pub mod drive;
pub mod election;
pub mod explain;
pub mod free;
pub mod http;
#[cfg(test)]
mod kubernetes;
pub mod manager;
pub mod metrics;
pub mod misread;
pub mod options;
pub mod pod;
pub mod secrets;
pub mod stop;
pub mod topology;
