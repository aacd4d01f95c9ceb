//! What certificate authorities say of certificates: of this server's, and of its clients'.

use std::path::PathBuf;
use std::time::Duration;

use smart_default::SmartDefault;

/// Whether clients are shown that this server's certificates are not revoked.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Ocsp {
    pub mode: OcspMode,
    /// Who is asked in place of those that the certificates name.
    pub urls: Vec<String>,
    pub allowed_clock_skew: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OcspMode {
    /// For certificates that demand it.
    #[default]
    Auto,
    /// For all certificates. The server stops when one is revoked.
    Always,
    /// For certificates that demand it. The server stops when one is revoked.
    Must,
    Never,
}

/// Where answers about clients' certificates are kept, for `ocsp_peer` of `tls`.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault)]
pub struct OcspCache {
    /// `None` keeps nothing.
    #[default(Some("_rc_".into()))]
    pub store: Option<PathBuf>,
    /// Keep it in mind that a certificate was revoked, also when the answer is too old.
    pub preserve_revoked: bool,
    /// How often new answers are written to the disk, a second at least.
    #[default(Duration::from_secs(5 * 60))]
    pub save_interval: Duration,
}
