//! What the operator and a Job tell each other.

use serde::{Deserialize, Serialize};

/// Where the plan's Secrets, and the Secrets that the resource names, are mounted.
pub const FILES_PATH: &str = "/etc/weir/backup";
pub const VOLUME_PATH: &str = "/backups";
pub const REPORT_PATH: &str = "/dev/termination-log";

/// The plan is the files `plan-0`, `plan-1` and so on, each from a Secret of its own.
pub const PLAN_FILE: &str = "plan";
pub const PASSPHRASE_FILE: &str = "passphrase";
pub const S3_CA_FILE: &str = "s3-ca.crt";
pub const CA_FILE: &str = "ca.crt";
pub const CERTIFICATE_FILE: &str = "tls.crt";
pub const KEY_FILE: &str = "tls.key";
/// A random passphrase, with which a Job encrypts the keys that it returns. They go through its log, because a
/// termination message is too small and the Job has no access to the Kubernetes API.
pub const TRANSPORT_FILE: &str = "transport";
/// Begins each line of those keys.
pub const KEYS_LINE: &str = "encrypted-keys ";

#[derive(Serialize, Deserialize)]
pub struct Plan {
    pub repository: api::backup::Repository,
    pub server: String,
    /// Names and credentials.
    pub accounts: Vec<(String, String)>,
    /// Names of the accounts that the Job need not connect to.
    #[serde(default)]
    pub without_jetstream: Vec<String>,
    pub work: Work,
}

#[derive(Serialize, Deserialize)]
pub enum Work {
    Backup {
        settings: Box<api::backup::BackupSettings>,
        series: String,
        /// `NAMESPACE/UID` of the Cluster or Account.
        source: String,
        keys: Option<backups::keys::Bundle>,
        /// Accounts for which no credentials could be made.
        #[serde(default)]
        unreachable: Vec<backups::format::Missing>,
    },
    /// In these two, the spec has the backup that an earlier Job chose, and `""` for the Restore's own namespace.
    FetchKeys(Box<api::backup::RestoreSpec>),
    Restore {
        spec: Box<api::backup::RestoreSpec>,
        /// Whether the user set `backupId`.
        #[serde(default)]
        is_backup_named: bool,
        run_id: String,
        approval: Option<String>,
        /// The namespace and installation that the streams' resources are in now.
        namespace: String,
        installation: String,
    },
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub error: Option<String>,
    pub backup_id: Option<String>,
    pub backup_time_s: Option<i64>,
    pub streams: Option<u64>,
    pub messages: Option<u64>,
    pub written_bytes: Option<u64>,
    /// The backup was written, but lacks what `error` says.
    pub is_incomplete: bool,
    /// Nothing was restored, and this value approves what `note` says.
    pub approval: Option<String>,
    pub safety_backup_id: Option<String>,
    /// The backup is good, but retention failed as `note` says.
    pub retention_failed: bool,
    pub note: String,
}
