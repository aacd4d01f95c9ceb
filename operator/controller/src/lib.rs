//! `weir-operator`: turns the resources of a Kubernetes cluster into running brokers, and the accounts and streams on them.
//!
//! - [`options`]: the command line.
//! - [`manager`]: the process lifecycle: HTTP endpoints, leader election, one controller for each kind, and shutdown.
//! - [`election`]: leader election among several replicas, through a Lease.
//! - `drive`: the parts that all controllers share: backoff, deadline, metrics and logs. Its `workers` keep Clusters and
//!   namespaces from delaying each other.
//! - `api_client`: deadlines for Kubernetes requests, and the cache of Secrets.
//! - [`context`]: the clients and settings that all controllers share.
//! - [`cluster`]: the brokers' pods, configuration and volumes, and changes to them.
//! - `volume_id`: tells each broker's pod the UID of its volume claim.
//! - [`backup`]: Backups, ScheduledBackups and Restores, and the program that their Jobs run.
//! - [`unparsable`]: reports objects that cannot be parsed, and lets them be deleted.
//! - [`free`]: removes finalizers before the operator is uninstalled.
//! - `migration`: one-time changes to what earlier releases left in the API server.
//! - [`secrets`]: the key store that is backed by Secrets.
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
mod migration;
mod named;
mod names;
pub mod options;
mod owners;
pub mod pod;
#[cfg(test)]
mod released;
pub mod secrets;
pub mod stop;
pub mod topology;
pub mod unparsable;
mod volume_id;
mod workers;
