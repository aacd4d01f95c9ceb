//! The command line. In a pod's arguments Kubernetes replaces `$(NAME)` by environment variables.

use std::net::SocketAddr;

use api::cluster::FollowOperator;
use clap::{Args, Parser, Subcommand};

/// The Weir operator for Kubernetes.
#[derive(Parser)]
#[command(name = "weir-operator", version)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run the operator.
    Run(Box<Options>),
    /// Remove Weir's finalizers before uninstalling the operator, so that resources can be deleted without it.
    Free(Box<FreeOptions>),
    /// Print the CRDs, for `kubectl apply --server-side -f -`.
    Crds,
    /// Do the work of a Backup or Restore. The operator runs this in a Job.
    #[command(hide = true)]
    BackupJob,
}

#[derive(Args, Clone, Debug)]
pub struct FreeOptions {
    /// Options of the operator being uninstalled.
    #[command(flatten)]
    pub operator: Options,
    /// Fail if any Cluster has deletionProtection enabled. Use it when the CRDs are deleted next.
    #[arg(long)]
    pub before_deletion: bool,
}

#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Comma-separated namespaces to watch. Default: all.
    #[arg(long, value_name = "NAMESPACES", value_delimiter = ',')]
    pub watch_namespace: Vec<String>,
    /// Listen address for /metrics, /healthz and /readyz. 0.0.0.0 includes IPv6.
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:8080")]
    pub metrics_address: SocketAddr,
    /// Enable leader election through a Lease, so that several replicas can run.
    #[arg(long)]
    pub leader_election: bool,
    /// Name of the leader election Lease.
    #[arg(long, value_name = "NAME", default_value = "weir-operator")]
    pub lease_name: String,
    /// Namespace of the leader election Lease. Default: $POD_NAMESPACE, else the Kubernetes client's namespace.
    #[arg(long, value_name = "NAMESPACE")]
    pub lease_namespace: Option<String>,
    /// Unique identity of this replica in leader election. Default: $POD_NAME, else $HOSTNAME.
    #[arg(long, value_name = "NAME")]
    pub identity: Option<String>,
    /// Installation ID in the ownership metadata on the servers, so that several installations can share servers
    /// without conflicts. Default: the UID of the kube-system namespace.
    #[arg(long, value_name = "NAME")]
    pub installation: Option<String>,
    /// Default broker image for Clusters that do not set spec.image.
    #[arg(
        long,
        value_name = "IMAGE",
        default_value = concat!("weir:", env!("CARGO_PKG_VERSION"))
    )]
    pub broker_image: String,
    /// Default of update.followOperator in Clusters: Immediately, InWindow or OnApproval.
    #[arg(long, value_name = "WHEN", default_value = "InWindow", value_parser = parse_follow_operator)]
    pub follow_operator: FollowOperator,
    /// Hold the feature level of Clusters that do not set update.keepRollback.
    #[arg(long)]
    pub keep_rollback: bool,
    /// Comma-separated image pull Secrets for pods that run the default image and name none.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    pub image_pull_secrets: Vec<String>,
    /// Create pods without user and group IDs, for platforms that assign them, such as OpenShift.
    #[arg(long)]
    pub platform_ids: bool,
    /// Default image for Bridges that do not set spec.image.
    #[arg(
        long,
        value_name = "IMAGE",
        default_value = concat!("weir-bridge:", env!("CARGO_PKG_VERSION"))
    )]
    pub bridge_image: String,
    /// Image of backup and restore Jobs, which must be the operator's own. Default: --broker-image.
    #[arg(long, value_name = "IMAGE")]
    pub job_image: Option<String>,
    /// Maximum concurrent reconciliations per kind, for each namespace and Cluster.
    /// All namespaces of a Cluster get four times as many.
    #[arg(long, value_name = "NUMBER", default_value_t = 8, value_parser = clap::value_parser!(u16).range(1..))]
    pub concurrency: u16,
    /// Maximum rate of status writes that only update counters such as `status.messages`, for all resources together.
    /// With 0, counters are updated only along with other changes.
    #[arg(long, value_name = "NUMBER", default_value_t = 5)]
    pub counter_writes_per_second: u16,
    /// Log filter, such as `debug` or `info,kube=debug`.
    #[arg(long, value_name = "FILTER", default_value = "info")]
    pub log_level: String,
}

impl Options {
    /// This replica's identity in leader election and Events.
    pub fn identity(&self) -> String {
        self.identity
            .clone()
            .or_else(|| variable("POD_NAME"))
            .or_else(|| variable("HOSTNAME"))
            .unwrap_or_else(|| format!("weir-operator-{}", std::process::id()))
    }

    pub fn lease_namespace(&self, client: &kube::Client) -> String {
        self.lease_namespace
            .clone()
            .or_else(|| variable("POD_NAMESPACE"))
            .unwrap_or_else(|| client.default_namespace().to_owned())
    }
}

fn parse_follow_operator(text: &str) -> Result<FollowOperator, serde_json::Error> {
    serde_json::from_value(text.into())
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(arguments: &[&str]) -> Options {
        let all = ["weir-operator", "run"].iter().chain(arguments);
        match Cli::parse_from(all).command {
            Command::Run(options) => *options,
            _ => panic!("another command was asked for"),
        }
    }

    #[test]
    fn namespaces_may_be_listed_or_repeated() {
        assert!(run(&[]).watch_namespace.is_empty());
        let listed = run(&["--watch-namespace", "a,b"]);
        let repeated = run(&["--watch-namespace=a", "--watch-namespace=b"]);
        assert_eq!(listed.watch_namespace, ["a", "b"]);
        assert_eq!(listed.watch_namespace, repeated.watch_namespace);
    }

    #[test]
    fn follow_operator_takes_the_values_of_the_field() {
        assert_eq!(run(&[]).follow_operator, FollowOperator::InWindow);
        let given = run(&["--follow-operator=OnApproval"]);
        assert_eq!(given.follow_operator, FollowOperator::OnApproval);
        assert!(parse_follow_operator("Never").is_err());
    }

    #[test]
    fn an_identity_that_is_given_is_used() {
        assert_eq!(run(&["--identity", "me"]).identity(), "me");
        assert!(!run(&[]).identity().is_empty());
    }
}
