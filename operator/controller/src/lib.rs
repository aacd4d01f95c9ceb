//! `weir-operator`: turns the resources of a Kubernetes cluster into running brokers and what they
//! hold.
//!
//! - [`options`]: the command line.
//! - [`manager`]: the life of the program: pages, leadership, one controller for each kind, the end.
//! - [`election`]: one of several replicas works, by a Lease.
//! - `drive`: what the controllers of all kinds have in common: backoff, deadline, metrics, logs. Its `workers` keep
//!   Clusters and namespaces from delaying each other.
//! - `api_client`: deadlines for Kubernetes requests, and the cache of Secrets.
//! - [`context`]: what every controller is given.
//! - [`cluster`]: brokers: their pods, configuration, volumes, and how they change.
//! - [`backup`]: Backups, ScheduledBackups and Restores, and the program of their Jobs.
//! - [`unparsable`]: objects that are not understood: people are told, and they can be deleted.
//! - [`free`]: lets go of all resources, before the operator is uninstalled.
//! - [`secrets`]: Secrets as the place where keys are kept.
//! - [`topology`]: accounts, users, streams, buckets, object stores and consumers.
//!
//! Start at [`manager::run`].

mod account;
mod api_client;
pub mod backoff;
pub mod backup;
pub mod cluster;
mod conditions;
pub mod context;
mod difference;
mod drive;
pub mod election;
pub mod explain;
mod finalizer;
pub mod free;
pub mod http;
#[cfg(test)]
mod kubernetes;
pub mod manager;
pub mod metrics;
mod names;
pub mod options;
pub mod pod;
mod quantity;
pub mod secrets;
pub mod stop;
pub mod topology;
pub mod unparsable;
mod workers;
