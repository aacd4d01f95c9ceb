//! What is logged, and where to.

use std::path::PathBuf;

use smart_default::SmartDefault;

#[derive(Debug, Clone, PartialEq, SmartDefault)]
pub struct Logging {
    pub debug: bool,
    pub trace: bool,
    /// Trace the system account too.
    pub trace_verbose: bool,
    /// Trace message headers only, not payloads.
    pub trace_headers: bool,
    #[default(true)]
    pub logtime: bool,
    pub logtime_utc: bool,
    pub file: Option<PathBuf>,
    /// The file is rotated at this size; never if absent.
    pub file_size_limit_bytes: Option<u64>,
    /// Rotated files kept; all if absent.
    pub file_max_count: Option<u64>,
    pub syslog: bool,
    pub remote_syslog: Option<String>,
}
